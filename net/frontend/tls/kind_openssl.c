/* A connection with TLS. OpenSSL reads and writes the socket itself.
 *
 * A client gets its state only when its first bytes look like TLS, so a silent one costs no OpenSSL memory. OpenSSL keeps errors in a queue
 * of the thread, where one would be taken for that of the next connection. So each failure empties the queue. */
#include <errno.h>
#include <openssl/err.h>

#include "core/mem.h"
#include "net/clients/host.h"
#include "net/frontend/server/hints.h"
#include "net/frontend/server/sockets_posix.h"
#include "net/frontend/tls/context_openssl.h"
#include "net/frontend/tls/settings_openssl.h"

#define HELLO_HEAD_BYTES 9 /* the record header, and the handshake message's type and length */

struct secured {
    SSL *ssl;
    bool starved; /* OpenSSL has buffered only part of a record */
    bool ended;   /* the client has closed its side */
    bool broken;
};

static struct host *host_of(const struct link *link) { return tls_host(link->listener->settings); }

static bool tls_listen(struct listener *l, struct buf *fds) { return tcp_kind.listen(l, fds); }
static void tls_begin(struct link *link, const struct sockaddr_storage *peer) { tcp_kind.open(link, peer); }
static int tls_unacked(const struct link *link) { return tcp_kind.unacked(link); }

static enum handshake fail(struct link *link, enum hint hint, const char *why) {
    struct host *h = host_of(link);
    atomic_fetch_add(&h->tls_handshakes_failed, 1);
    hint_log(hint, node_now(h->node).mono_us, link, why);
    ERR_clear_error();
    return HANDSHAKE_FAILED;
}

/* Returns HANDSHAKE_DONE when the link has its state. A client that leaves without a byte is a health check, and no failure. */
static enum handshake await_hello(struct link *link) {
    uint8_t head[HELLO_HEAD_BYTES] = {0};
    ssize_t got = recv(link->fd, head, sizeof head, MSG_PEEK);
    if (got <= 0) return got < 0 && (errno == EAGAIN || errno == EINTR) ? HANDSHAKE_WAITS : HANDSHAKE_FAILED;
    if (head[0] != SSL3_RT_HANDSHAKE)
        return fail(link, HINT_PLAIN_ON_TLS_PORT, "it does not speak TLS; it needs rediss://, https:// or --tls");
    if (((unsigned)head[6] << 16 | (unsigned)head[7] << 8) > TLS_HANDSHAKE_BYTES_MAX)
        return fail(link, HINT_HANDSHAKE, "its hello is too long");
    struct secured *s = link->state = mem_zero(1, sizeof *s);
    s->ssl = tls_new_connection(link->listener->settings);
    return s->ssl && SSL_set_fd(s->ssl, link->fd) == 1 ? HANDSHAKE_DONE : fail(link, HINT_HANDSHAKE, "out of memory");
}

static const char *why_failed(const SSL *ssl) {
    long verdict = SSL_get_verify_result(ssl);
    unsigned long error = ERR_peek_error();
    if (verdict != X509_V_OK) return X509_verify_cert_error_string(verdict);
    if (ERR_GET_REASON(error) == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) return "it has no certificate, and tls-auth-clients is yes";
    const char *why = ERR_reason_error_string(error);
    return why ? why : "it has left in the handshake";
}

static enum handshake tls_handshake(struct link *link) {
    enum handshake step = link->state ? HANDSHAKE_DONE : await_hello(link);
    if (step != HANDSHAKE_DONE) return step;
    SSL *ssl = ((struct secured *)link->state)->ssl;
    int error = SSL_get_error(ssl, SSL_accept(ssl));
    link->wants_write = error == SSL_ERROR_WANT_WRITE;
    if (error == SSL_ERROR_NONE) {
        atomic_fetch_add(&host_of(link)->tls_handshakes, 1);
        atomic_fetch_add(&host_of(link)->tls_handshakes_resumed, SSL_session_reused(ssl) == 1);
        return HANDSHAKE_DONE;
    }
    if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE) return fail(link, HINT_HANDSHAKE, why_failed(ssl));
    return BIO_number_read(SSL_get_rbio(ssl)) > TLS_HANDSHAKE_BYTES_MAX ? fail(link, HINT_HANDSHAKE, "its handshake is too long")
                                                                        : HANDSHAKE_WAITS;
}

/* Notes why a read or write has moved no bytes, and returns OpenSSL's error code. */
static int note_stop(struct secured *s) {
    int error = SSL_get_error(s->ssl, 0);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return error;
    if (error == SSL_ERROR_ZERO_RETURN)
        s->ended = true;
    else
        s->broken = true;
    ERR_clear_error();
    return error;
}

static ssize_t moved(const struct secured *s, size_t bytes) {
    if (bytes) return (ssize_t)bytes;
    errno = s->broken ? EPROTO : EAGAIN;
    return -1;
}

/* Takes all records that were read ahead. A drained socket is not asked again, since epoll tells when more has come. */
static ssize_t tls_read(struct link *link, void *data, size_t len) {
    struct secured *s = link->state;
    size_t total = 0;
    s->starved = link->wants_write = false;
    while (!s->ended && !s->broken && total < len) {
        size_t got = 0;
        if (SSL_read_ex(s->ssl, (uint8_t *)data + total, len - total, &got) != 1) {
            link->wants_write = note_stop(s) == SSL_ERROR_WANT_WRITE;
            s->starved = true;
            break;
        }
        total += got;
        if (!SSL_has_pending(s->ssl)) break;
    }
    return !total && s->ended ? 0 : moved(s, total);
}

static ssize_t tls_write(struct link *link, const void *data, size_t len) {
    struct secured *s = link->state;
    size_t total = 0;
    while (!s->broken && total < len) {
        size_t put = 0;
        if (SSL_write_ex(s->ssl, (const uint8_t *)data + total, len - total, &put) != 1) {
            s->broken = note_stop(s) != SSL_ERROR_WANT_WRITE;
            break;
        }
        total += put;
    }
    return moved(s, total);
}

/* An EOF or error after the last bytes also counts as pending. */
static bool tls_pending(const struct link *link) {
    const struct secured *s = link->state;
    return s->ended || s->broken || (!s->starved && SSL_has_pending(s->ssl));
}

static void tls_end(struct link *link, bool cut) {
    struct secured *s = link->state;
    if (s) {
        if (s->ssl && !cut && !s->broken && SSL_is_init_finished(s->ssl)) SSL_shutdown(s->ssl);
        SSL_free(s->ssl);
        ERR_clear_error();
        mem_free(s);
    }
    tcp_kind.close(link, cut);
}

const struct connection_kind tls_kind = {.listen = tls_listen,
                                         .state_bytes = 16U << 10,
                                         .open = tls_begin,
                                         .handshake = tls_handshake,
                                         .read = tls_read,
                                         .write = tls_write,
                                         .pending = tls_pending,
                                         .unacked = tls_unacked,
                                         .close = tls_end};
