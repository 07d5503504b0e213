#include "net/leaf/socket_openssl.h"

#include <errno.h>
#include <openssl/err.h>
#include <unistd.h>

#include "core/minmax.h"
#include "core/os_posix.h"
#include "net/dial/dialler_posix.h"
#include "net/options/options.h"
#include "net/peers/address.h"
#include "net/frontend/tls/client_openssl.h"

struct leaf_socket {
    enum { CONNECTS, SHAKES_HANDS, IS_OPEN, HAS_FAILED } stage;
    int fd;
    SSL *tls; /* NULL: no TLS */
    struct config *config;
    struct address to;
    struct dialler *dialler; /* set while connecting */
    int64_t pause_us;        /* until the dialler's next step */
    bool read_wants_write, is_full, has_read;
    char error[256];
};

static void fail(struct leaf_socket *s, const char *what, const char *why) {
    s->stage = HAS_FAILED;
    snprintf(s->error, sizeof s->error, "%s: %s", what, why);
}

/* ------------------------------------------------------------------ dialling */

static void await_connection(struct leaf_socket *s) {
    struct dialler_result result;
    s->pause_us = dialler_step(s->dialler, &result);
    if (s->pause_us) return;
    dialler_close(s->dialler);
    s->dialler = NULL;
    s->fd = result.fd;
    if (s->fd < 0) {
        fail(s, result.what, result.why);
        return;
    }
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
    if (s->stage == CONNECTS) await_connection(s);
    if (s->stage != SHAKES_HANDS) return;
    int result = SSL_connect(s->tls);
    if (result == 1)
        s->stage = IS_OPEN;
    else
        note_tls_stop(s, result);
}

/* A random first address spreads leaves over the members behind a name. */
struct leaf_socket *leaf_socket_open(const char *address, struct config *config) {
    struct leaf_socket *s = mem_alloc(sizeof *s);
    *s = (struct leaf_socket){.fd = -1, .config = config};
    if (address_read(address, &s->to))
        s->dialler = dialler_open(&(struct dialler_config){.host = s->to.host, .port = s->to.port, .first = (uint32_t)os_entropy()});
    else
        fail(s, "cannot connect", "this is not host:port");
    return s;
}

void leaf_socket_close(struct leaf_socket *s) {
    dialler_close(s->dialler);
    SSL_free(s->tls);
    if (s->fd >= 0) close(s->fd);
    mem_free(s);
}

/* ------------------------------------------------------- reading and writing */

const char *leaf_socket_error(const struct leaf_socket *s) { return s->stage == HAS_FAILED ? s->error : NULL; }

struct pollfd leaf_socket_awaits(const struct leaf_socket *s, int64_t *wait_us) {
    if (s->stage == CONNECTS) *wait_us = min_i64(*wait_us, s->pause_us);
    if (s->stage == HAS_FAILED) *wait_us = 0;
    return (struct pollfd){.fd = s->fd, .events = s->read_wants_write || s->is_full ? POLLIN | POLLOUT : POLLIN};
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

/* A failure is reported by the next read, so that the member's last bytes are read first. */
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
