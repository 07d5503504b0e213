/* Carries HTTP between connections with a handshake, such as TLS, and plain sockets. libmicrohttpd has TLS only by GnuTLS, which would need
 * certificates and options of its own. So it gets one end of a socket pair for each client, and does not know of TLS.
 *
 * One thread at a time uses a relay. */
#ifndef ANNEAL_NET_FRONTEND_HTTP_RELAY_H
#define ANNEAL_NET_FRONTEND_HTTP_RELAY_H

#include "net/frontend/server/listener.h"

struct relay;

/* Gets the plain socket of a client, and must close it. */
typedef void relay_take(void *arg, int fd, const struct sockaddr *peer, socklen_t peer_len);

/* Serves the clients of a listening socket. Takes ownership of `fd`, even on failure. Returns NULL on failure. */
struct relay *relay_open(const struct listener *listener, int fd, relay_take *take, void *arg);
void relay_close(struct relay *r);
/* A descriptor that is readable while relay_run has something to do. */
int relay_fd(const struct relay *r);
/* Never blocks. Returns the milliseconds until the next call is due. */
int relay_run(struct relay *r, int64_t now_ms);

#endif
