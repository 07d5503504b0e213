#include "net/peers/keepalive.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>

#include "core/minmax.h"

#define IDLE_S 3
#define PROBES 5 /* one each second */
#define GAP_FDS 16384

void keepalive_start(int fd) {
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){IDLE_S}, sizeof(int));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){1}, sizeof(int));
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &(int){PROBES}, sizeof(int));
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
}

union endpoint {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static bool is_same(const union endpoint *a, const nng_sockaddr *b) {
    if (b->s_family == NNG_AF_INET)
        return a->any.sa_family == AF_INET && a->v4.sin_port == b->s_in.sa_port && a->v4.sin_addr.s_addr == b->s_in.sa_addr;
    return a->any.sa_family == AF_INET6 && a->v6.sin6_port == b->s_in6.sa_port &&
           memcmp(a->v6.sin6_addr.s6_addr, b->s_in6.sa_addr, sizeof b->s_in6.sa_addr) == 0;
}

/* nng tells a connection's addresses, but not its socket. A new socket gets the lowest free number, so a long gap ends the search. */
static int find_socket(const nng_sockaddr *local, const nng_sockaddr *remote) {
    for (int fd = 0, last_open = 0; fd - last_open < GAP_FDS; fd++) {
        union endpoint at = {0};
        bool is_socket = getsockname(fd, &at.any, &(socklen_t){sizeof at}) == 0;
        if (is_socket || errno != EBADF) last_open = fd;
        if (is_socket && is_same(&at, local) && getpeername(fd, &at.any, &(socklen_t){sizeof at}) == 0 && is_same(&at, remote)) return fd;
    }
    return -1;
}

int keepalive_start_pipe(nng_pipe pipe) {
    nng_sockaddr local, remote;
    if (nng_pipe_get_addr(pipe, NNG_OPT_LOCADDR, &local) || nng_pipe_get_addr(pipe, NNG_OPT_REMADDR, &remote)) return -1;
    int fd = find_socket(&local, &remote);
    if (fd >= 0) keepalive_start(fd);
    return fd;
}

int64_t keepalive_left_ms(int fd) {
    struct tcp_info info = {0};
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info}) || !(info.tcpi_unacked || info.tcpi_probes))
        return INT64_MAX;
    return max_i64(0, KEEPALIVE_DEAD_MS + (int64_t)info.tcpi_rtt / 1000 - info.tcpi_last_ack_recv);
}
