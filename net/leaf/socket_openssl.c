/* Each dial looks its name up anew, in a thread that hands the addresses over by a socket pair. So a dial can be given up at any time. It
 * begins at a random address, which spreads leaves over the members behind a name. */
#include "net/leaf/socket_openssl.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/minmax.h"
#include "core/os_posix.h"
#include "core/thread_posix.h"
#include "net/options.h"
#include "net/peers/address.h"
#include "net/tls/client_openssl.h"

#define ADDRESSES_MAX 32U
#define CONNECT_US (750 * MS) /* for each address but the last */

struct found {
    int error; /* of getaddrinfo */
    size_t count;
    struct sockaddr_in6 addresses[ADDRESSES_MAX]; /* or sockaddr_in */
};

struct leaf_socket {
    enum { LOOKS_UP, CONNECTS, SHAKES_HANDS, IS_OPEN, HAS_FAILED } stage;
    int fd;
    SSL *tls; /* NULL: plain */
    struct config *config;
    struct address to;
    struct found found;
    size_t first, tried;
    int64_t connect_us;
    bool read_wants_write, is_full, has_read;
    char error[256];
};

static void fail(struct leaf_socket *s, const char *what, const char *why) {
    s->stage = HAS_FAILED;
    snprintf(s->error, sizeof s->error, "%s: %s", what, why);
}

/* ---------------------------------------------------------------- the name */

struct question {
    struct address name;
    int fd;
};

static void find(const struct address *name, struct found *out) {
    struct addrinfo *list;
    char port[8];
    snprintf(port, sizeof port, "%u", name->ports.direct);
    out->error = getaddrinfo(name->host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV}, &list);
    if (out->error) return;
    for (const struct addrinfo *one = list; one && out->count < ADDRESSES_MAX; one = one->ai_next)
        if (one->ai_addrlen <= sizeof *out->addresses) memcpy(&out->addresses[out->count++], one->ai_addr, one->ai_addrlen);
    freeaddrinfo(list);
}

static void *answer(void *question) {
    struct question *q = question;
    struct found found = {0};
    find(&q->name, &found);
    send(q->fd, &found, sizeof found, MSG_NOSIGNAL);
    close(q->fd);
    mem_free(q);
    return NULL;
}

static bool ask(struct leaf_socket *s) {
    int pair[2];
    pthread_t thread;
    if (socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair)) return false;
    struct question *q = mem_alloc(sizeof *q);
    *q = (struct question){s->to, pair[1]};
    s->fd = pair[0];
    if (thread_start(&thread, answer, q)) return !pthread_detach(thread);
    close(q->fd);
    mem_free(q);
    return false;
}

/* ---------------------------------------------------------------- the dial */

/* `error`: that of the address before. */
static void connect_next(struct leaf_socket *s, int error) {
    s->stage = CONNECTS;
    s->connect_us = os_mono_us();
    for (; s->tried < s->found.count; error = errno) {
        const struct sockaddr_in6 *address = &s->found.addresses[(s->first + s->tried++) % s->found.count];
        if (s->fd >= 0) close(s->fd);
        s->fd = socket(address->sin6_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (s->fd >= 0 && (!connect(s->fd, (const struct sockaddr *)address, sizeof *address) || errno == EINPROGRESS)) return;
    }
    if (s->found.error)
        fail(s, "cannot look up the name", gai_strerror(s->found.error));
    else
        fail(s, "cannot connect", strerror(error));
}

static void await_connection(struct leaf_socket *s) {
    int error = ETIMEDOUT;
    if (poll(&(struct pollfd){.fd = s->fd, .events = POLLOUT}, 1, 0) > 0)
        getsockopt(s->fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
    else if (s->tried == s->found.count || os_mono_us() - s->connect_us < CONNECT_US)
        return;
    if (error) {
        connect_next(s, error);
        return;
    }
    setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    s->stage = config_bool(s->config, OPTION_UPSTREAM_TLS) ? SHAKES_HANDS : IS_OPEN;
    if (s->stage == IS_OPEN) return;
    struct buf why = {0};
    s->tls = tls_client_new(s->config, s->to.host, s->fd, &why);
    buf_put_byte(&why, 0);
    if (s->tls)
        SSL_set_mode(s->tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    else
        fail(s, "TLS", (const char *)why.data);
    buf_fini(&why);
}

static const char *why_closed(const struct leaf_socket *s) {
    return s->has_read ? "the member has closed it"
                       : "it was closed without an answer; check upstream-tls, and that this is a client port, not an HTTP or gossip port";
}

static void note_tls_stop(struct leaf_socket *s, int result) {
    int error = SSL_get_error(s->tls, result);
    s->read_wants_write = error == SSL_ERROR_WANT_WRITE;
    if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE)
        fail(s, "the TLS connection has failed", tls_client_error(s->tls, why_closed(s)));
}

static void go_on_dialling(struct leaf_socket *s) {
    if (s->stage == LOOKS_UP && recv(s->fd, &s->found, sizeof s->found, 0) > 0) connect_next(s, EADDRNOTAVAIL);
    if (s->stage == CONNECTS) await_connection(s);
    if (s->stage != SHAKES_HANDS) return;
    int result = SSL_connect(s->tls);
    if (result == 1)
        s->stage = IS_OPEN;
    else
        note_tls_stop(s, result);
}

struct leaf_socket *leaf_socket_open(const char *address, struct config *config) {
    struct leaf_socket *s = mem_alloc(sizeof *s);
    *s = (struct leaf_socket){.fd = -1, .config = config, .first = (uint32_t)os_entropy()};
    if (!address_read(address, &s->to)) {
        fail(s, "cannot connect", "this is not host:port");
    } else if (address_is_ip(s->to.host)) {
        find(&s->to, &s->found);
        connect_next(s, EADDRNOTAVAIL);
    } else if (!ask(s)) {
        fail(s, "cannot look up the name", "no thread or file descriptor is free");
    }
    return s;
}

void leaf_socket_close(struct leaf_socket *s) {
    SSL_free(s->tls);
    if (s->fd >= 0) close(s->fd);
    mem_free(s);
}

/* --------------------------------------------------------------- the bytes */

const char *leaf_socket_error(const struct leaf_socket *s) { return s->stage == HAS_FAILED ? s->error : NULL; }

struct pollfd leaf_socket_awaits(const struct leaf_socket *s) {
    return (struct pollfd){.fd = s->fd, .events = s->stage == CONNECTS || s->read_wants_write || s->is_full ? POLLIN | POLLOUT : POLLIN};
}

size_t leaf_socket_read(struct leaf_socket *s, void *data, size_t room) {
    go_on_dialling(s);
    if (s->stage != IS_OPEN) return 0;
    ssize_t got = s->tls ? SSL_read(s->tls, data, (int)room) : recv(s->fd, data, room, 0);
    if (got > 0) {
        s->has_read = true;
        return (size_t)got;
    }
    if (s->tls)
        note_tls_stop(s, (int)got);
    else if (!got || (errno != EAGAIN && errno != EINTR))
        fail(s, "the connection is lost", got && errno != ECONNRESET ? strerror(errno) : why_closed(s));
    return 0;
}

/* The next read reports a failure, after the member's last words. */
size_t leaf_socket_write(struct leaf_socket *s, struct bytes bytes) {
    size_t total = 0;
    if (s->stage != IS_OPEN) return 0;
    while (total < bytes.len) {
        size_t len = min_u64(bytes.len - total, INT32_MAX);
        ssize_t sent = s->tls ? SSL_write(s->tls, bytes.data + total, (int)len) : send(s->fd, bytes.data + total, len, MSG_NOSIGNAL);
        if (sent <= 0) break;
        total += (size_t)sent;
    }
    s->is_full = total < bytes.len;
    if (s->tls && s->is_full) ERR_clear_error();
    return total;
}
