/* Accepts the clients of listeners whose kind has a handshake, and hands each one over when that is done.
 *
 * At most GREETER_LINKS_MAX handshakes are under way, each for patience_ms. If one more client comes, the address with most handshakes
 * loses its oldest. So a flood from some addresses keeps no other address out. A newcomer from that address displaces only a client that
 * has stalled; otherwise the next ones wait in the backlog. So thousands of clients of one machine can connect at once.
 *
 * One thread at a time uses a greeter. */
#ifndef ANNEAL_NET_FRONTEND_SERVER_GREETER_H
#define ANNEAL_NET_FRONTEND_SERVER_GREETER_H

#include "core/status.h"
#include "net/frontend/server/listener.h"

#define GREETER_LINKS_MAX 512u

struct greeter;

/* `admit` gets each link whose handshake is done, and must close it in the end. Returns NULL on failure, with errno. */
struct greeter *greeter_open(int64_t patience_ms, void (*admit)(void *arg, struct link *link), void *arg);
/* Ends the handshakes that are under way. */
void greeter_close(struct greeter *g);
/* Adds a listening socket. The listener and the socket stay the caller's, and must outlive the greeter. */
bool greeter_listen(struct greeter *g, const struct listener *listener, int fd) MUST_CHECK;
/* A descriptor that is readable while greeter_run has something to do. */
int greeter_fd(const struct greeter *g);
/* Does a few steps, and never blocks. Returns the milliseconds until the next call is due. */
int greeter_run(struct greeter *g, int64_t now_ms);

#endif
