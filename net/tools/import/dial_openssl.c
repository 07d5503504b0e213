#include "net/tools/import/dial.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "net/dial/dialler_posix.h"
#include "net/frontend/tls/client_openssl.h"

#define PATIENCE_MS 10000 /* for each step of connecting, and for sending */
#define READ_BYTES (256u << 10)

static bool fail(struct dial *d, const char *what, const char *why) {
    snprintf(d->error, sizeof d->error, "%s: %s", what, why);
    return false;
}

static bool fail_tls(struct dial *d, const char *what) {
    return fail(d, what, tls_client_error(d->tls, "the source has closed the connection"));
}

static bool await(struct dial *d, short events, const char *what) {
    for (int waited_ms = 0; waited_ms < PATIENCE_MS; waited_ms += DIAL_LOOK_MS) {
        if (poll(&(struct pollfd){.fd = d->fd, .events = events}, 1, DIAL_LOOK_MS) > 0) return true;
        if (atomic_load(d->stops)) break;
    }
    return fail(d, what, "the source does not answer");
}

/* A slow lookup is awaited: after a failover, the last address may be that of a server with old data. */
static bool connect_to(struct dial *d, const struct source_url *url) {
    struct dialler_config config = {.host = url->host, .port = url->port, .timeout_us = PATIENCE_MS * INT64_C(1000), .awaits_lookup = true};
    struct dialler *dialler = dialler_open(&config);
    struct dialler_result result;
    int64_t pause_us;
    while ((pause_us = dialler_step(dialler, &result)) && !atomic_load(d->stops)) usleep((useconds_t)pause_us);
    dialler_close(dialler);
    if (pause_us) return fail(d, "cannot connect", "the source does not answer");
    d->fd = result.fd;
    return d->fd >= 0 || fail(d, result.what, result.why);
}

/* Returns what to poll for before a call of TLS is repeated, or 0 if it has failed. */
static short wanted(const struct dial *d, int result) {
    int error = SSL_get_error(d->tls, result);
    return (short)(error == SSL_ERROR_WANT_READ ? POLLIN : error == SSL_ERROR_WANT_WRITE ? POLLOUT : 0);
}

static bool shake_hands(struct dial *d, const char *host, struct config *config) {
    struct buf why = {0};
    d->tls = tls_client_new(config, host, d->fd, &why);
    if (!d->tls) snprintf(d->error, sizeof d->error, "%.*s", (int)why.len, (const char *)why.data);
    buf_fini(&why);
    if (!d->tls) return false;
    for (int result; (result = SSL_connect(d->tls)) != 1;) {
        short events = wanted(d, result);
        if (!events) return fail_tls(d, "TLS");
        if (!await(d, events, "TLS")) return false;
    }
    return true;
}

bool dial_open(struct dial *d, const struct source_url *url, struct config *config, const atomic_bool *stops) {
    *d = (struct dial){.fd = -1, .stops = stops};
    return connect_to(d, url) && (!url->is_secure || shake_hands(d, url->host, config));
}

void dial_close(struct dial *d) {
    SSL_free(d->tls);
    if (d->fd >= 0) close(d->fd);
    d->tls = NULL;
    d->fd = -1;
}

bool dial_send(struct dial *d, struct bytes bytes) {
    while (bytes.len) {
        ssize_t sent = d->tls ? SSL_write(d->tls, bytes.data, (int)bytes.len) : send(d->fd, bytes.data, bytes.len, MSG_NOSIGNAL);
        if (sent > 0) {
            bytes = bytes_of(bytes.data + sent, bytes.len - (size_t)sent);
            continue;
        }
        short events = (short)(d->tls ? wanted(d, (int)sent) : errno == EAGAIN || errno == EINTR ? POLLOUT : 0);
        if (!events) return d->tls ? fail_tls(d, "cannot send") : fail(d, "cannot send", strerror(errno));
        if (!await(d, events, "cannot send")) return false;
    }
    return true;
}

ssize_t dial_receive(struct dial *d, struct buf *in, int wait_ms) {
    buf_reserve(in, READ_BYTES);
    for (;; wait_ms = 0) {
        ssize_t got = d->tls ? SSL_read(d->tls, in->data + in->len, READ_BYTES) : recv(d->fd, in->data + in->len, READ_BYTES, 0);
        if (got > 0) {
            in->len += (size_t)got;
            return got;
        }
        short events = (short)(d->tls ? wanted(d, (int)got) : got && (errno == EAGAIN || errno == EINTR) ? POLLIN : 0);
        if (!events && d->tls) fail_tls(d, "the connection is lost");
        if (!events && !d->tls) fail(d, "the connection is lost", got ? strerror(errno) : "the source has closed it");
        if (!events) return -1;
        if (!wait_ms || poll(&(struct pollfd){.fd = d->fd, .events = events}, 1, wait_ms) <= 0) return 0;
    }
}
