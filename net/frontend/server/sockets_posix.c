#include "net/frontend/server/sockets_posix.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* One address of a list. */
struct place {
    struct sockaddr_storage at;
    socklen_t len;
    bool optional;
};

static bool read_place(const char *text, uint16_t port, struct place *out) {
    *out = (struct place){.optional = *text == '-'};
    struct sockaddr_in *four = (struct sockaddr_in *)&out->at;
    struct sockaddr_in6 *six = (struct sockaddr_in6 *)&out->at;
    text += out->optional;
    if (inet_pton(AF_INET, strcmp(text, "*") ? text : "0.0.0.0", &four->sin_addr) == 1) {
        out->at.ss_family = AF_INET;
        four->sin_port = htons(port);
        out->len = sizeof *four;
    } else if (inet_pton(AF_INET6, strcmp(text, "::*") ? text : "::", &six->sin6_addr) == 1) {
        out->at.ss_family = AF_INET6;
        six->sin6_port = htons(port);
        out->len = sizeof *six;
    }
    return out->len != 0;
}

/* Copies the next word of a list to `word`, cut to its size. Returns false at the end. */
static bool next_address(const char **list, char *word, size_t size) {
    *list += strspn(*list, ", ");
    size_t len = strcspn(*list, ", ");
    snprintf(word, size, "%.*s", (int)len, *list);
    *list += len;
    return len != 0;
}

bool tcp_is_host(const char *host, struct buf *error) {
    char word[INET6_ADDRSTRLEN + 2];
    struct place place;
    int count = 0;
    for (; next_address(&host, word, sizeof word); count++)
        if (!read_place(word, 0, &place)) return BUF_FAIL(error, "'%s' is not a numeric address", word);
    if (!count || count > TCP_ADDRESSES_MAX) buf_printf(error, "there must be 1 to %d addresses", TCP_ADDRESSES_MAX);
    return count && count <= TCP_ADDRESSES_MAX;
}

/* Returns -1 on failure, with errno. A socket for IPv6 takes no clients of IPv4, so that "0.0.0.0 ::" is possible. */
static int listen_at(struct place *p, int backlog, uint16_t *port) {
    int one = 1, fd = socket(p->at.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return -1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (p->at.ss_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof one);
    if (bind(fd, (struct sockaddr *)&p->at, p->len) || listen(fd, backlog > 0 ? backlog : 511) ||
        getsockname(fd, (struct sockaddr *)&p->at, &p->len)) {
        int why = errno;
        close(fd);
        errno = why;
        return -1;
    }
    *port = ntohs(p->at.ss_family == AF_INET ? ((struct sockaddr_in *)&p->at)->sin_port : ((struct sockaddr_in6 *)&p->at)->sin6_port);
    return fd;
}

/* Opens a socket for each address, all with the same port. */
static bool tcp_listen(struct listener *l, struct buf *fds) {
    const char *list = l->address;
    char word[INET6_ADDRSTRLEN + 2];
    int count = 0;
    while (next_address(&list, word, sizeof word)) {
        struct place place;
        if (count == TCP_ADDRESSES_MAX || !read_place(word, l->port, &place)) return false;
        int fd = listen_at(&place, l->backlog, &l->port);
        if (fd < 0 && (!place.optional || (errno != EADDRNOTAVAIL && errno != EAFNOSUPPORT))) return false;
        if (fd < 0) continue;
        buf_put(fds, &fd, sizeof fd);
        count++;
    }
    return count > 0;
}

void tcp_format_address(const struct sockaddr_storage *from, char *out, size_t size) {
    char text[INET6_ADDRSTRLEN] = "?";
    if (from->ss_family == AF_INET6) {
        const struct sockaddr_in6 *a = (const struct sockaddr_in6 *)from;
        inet_ntop(AF_INET6, &a->sin6_addr, text, sizeof text);
        snprintf(out, size, "[%s]:%u", text, (unsigned)ntohs(a->sin6_port));
    } else {
        const struct sockaddr_in *a = (const struct sockaddr_in *)from;
        inet_ntop(AF_INET, &a->sin_addr, text, sizeof text);
        snprintf(out, size, "%s:%u", text, (unsigned)ntohs(a->sin_port));
    }
}

bool tcp_is_local(const char *peer) {
    static const char *const prefixes[] = {"127.", "[::1]:", "[::ffff:127."};
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
        if (strncmp(peer, prefixes[i], strlen(prefixes[i])) == 0) return true;
    return false;
}

static void tcp_open(struct link *link, const struct sockaddr_storage *peer) {
    int fd = link->fd, one = 1, seconds = link->listener->keepalive_s, step = seconds / 3 > 0 ? seconds / 3 : 1, probes = 3;
    struct sockaddr_storage local = {0};
    socklen_t len = sizeof local;
    (void)!getsockname(fd, (struct sockaddr *)&local, &len); /* fails if the client is gone already: the address is 0.0.0.0:0 then */
    tcp_format_address(peer, link->peer, sizeof link->peer);
    tcp_format_address(&local, link->local, sizeof link->local);
    link->is_local = tcp_is_local(link->peer);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (seconds <= 0) return;
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &seconds, sizeof seconds);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &step, sizeof step);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
}

static ssize_t socket_read(struct link *link, void *data, size_t len) { return recv(link->fd, data, len, 0); }
static ssize_t socket_write(struct link *link, const void *data, size_t len) { return send(link->fd, data, len, MSG_NOSIGNAL); }

static int socket_unacked(const struct link *link) {
    int bytes = 0;
    return ioctl(link->fd, SIOCOUTQ, &bytes) < 0 ? 0 : bytes;
}

/* A reset tells the client that its replies are incomplete, and lets the kernel free its buffer. */
static void tcp_close(struct link *link, bool cut) {
    static const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    if (cut) setsockopt(link->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    close(link->fd);
}

const struct connection_kind tcp_kind = {
    .listen = tcp_listen, .open = tcp_open, .read = socket_read, .write = socket_write, .unacked = socket_unacked, .close = tcp_close};

/* ------------------------------------------------------------ Unix sockets */

/* A process that was killed leaves its socket behind. Other files, and the socket of a running server, stay. */
static void remove_dead_socket(const struct sockaddr_un *at) {
    struct stat is;
    if (lstat(at->sun_path, &is) != 0 || !S_ISSOCK(is.st_mode)) return;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return;
    if (connect(fd, (const struct sockaddr *)at, sizeof *at) != 0 && errno == ECONNREFUSED) unlink(at->sun_path);
    close(fd);
}

/* The mode is set before listen, so no client connects under a laxer one. */
static bool unix_listen(struct listener *l, struct buf *fds) {
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    mode_t mode = *(const mode_t *)l->settings;
    if ((size_t)snprintf(at.sun_path, sizeof at.sun_path, "%s", l->address) >= sizeof at.sun_path) {
        errno = ENAMETOOLONG;
        return false;
    }
    remove_dead_socket(&at);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return false;
    buf_put(fds, &fd, sizeof fd);
    return bind(fd, (struct sockaddr *)&at, sizeof at) == 0 && (!mode || chmod(at.sun_path, mode) == 0) && listen(fd, l->backlog) == 0;
}

/* Redis names both ends "path:0". A long path loses its beginning. */
static void unix_open(struct link *link, const struct sockaddr_storage *peer) {
    struct sockaddr_un at = {0};
    socklen_t len = sizeof at - 1;
    (void)peer;
    (void)!getsockname(link->fd, (struct sockaddr *)&at, &len);
    size_t path_len = strlen(at.sun_path), room = sizeof link->peer - sizeof ":0";
    snprintf(link->peer, sizeof link->peer, "%.*s:0", (int)room, at.sun_path + (path_len > room ? path_len - room : 0));
    memcpy(link->local, link->peer, sizeof link->local);
    link->is_local = true;
}

static void unix_close(struct link *link, bool cut) {
    (void)cut;
    close(link->fd);
}

const struct connection_kind unix_kind = {
    .listen = unix_listen, .open = unix_open, .read = socket_read, .write = socket_write, .unacked = socket_unacked, .close = unix_close};
