/* TLS over TCP, as a kind of connection (net/frontend/server/listener.h), and the certificates that it uses.
 *
 * New certificates and options hold for new handshakes. A connection keeps those that it began with. Any thread may call these functions.
 * SIGPIPE must be ignored. */
#ifndef ANNEAL_NET_FRONTEND_TLS_TLS_H
#define ANNEAL_NET_FRONTEND_TLS_TLS_H

#include "core/config.h"
#include "net/frontend/server/listener.h"

struct host;
struct tls;

/* The `settings` of its listeners are a struct tls. */
extern const struct connection_kind tls_kind;

/* True if the options name a port with TLS. */
bool tls_is_wanted(const struct config *config);
/* Starts a thread that loads renewed files. Returns NULL on failure, and *error says why. The host must outlive it. */
struct tls *tls_open(struct host *host, struct buf *error);
void tls_close(struct tls *tls);
/* Reads the files again. On failure the old ones stay in use, and *error says why. */
bool tls_reload(struct tls *tls, struct buf *error) MUST_CHECK;
/* As config_set. If a pair is about TLS, all files are read again, and nothing is set unless they can be used. */
enum status tls_set_options(struct tls *tls, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) MUST_CHECK;

/* Speeds up OpenSSL's reads and writes. It has no effect once OpenSSL has allocated anything, so call it first. */
void tls_reuse_buffers(void);

#endif
