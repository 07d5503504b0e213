/* Finds TCP connections that have died silently, as when a NAT gateway loses its table.
 *
 * A connection is dead if the other kernel acknowledges nothing for some seconds. So a slow link and a peer that does not read stay
 * connected. Keepalive probes cover an idle connection. They pause while data is unacknowledged, and TCP_USER_TIMEOUT would then start
 * its time anew, so the sending end also asks keepalive_left_ms. */
#ifndef ANNEAL_NET_PEERS_KEEPALIVE_H
#define ANNEAL_NET_PEERS_KEEPALIVE_H

#include <nng/nng.h>

#define KEEPALIVE_DEAD_MS 7000

void keepalive_start(int fd);
/* Starts keepalive on a connection of nng. Returns its socket, which is valid until NNG_PIPE_EV_REM_POST, or -1 if it has ended. Finding
 * the socket briefly holds each file of the process, as lsof does. epoll keeps reporting a closed file while it is held, so all code must
 * remove a socket from epoll before closing it. */
int keepalive_start_pipe(nng_pipe pipe);
/* How long the connection may still be silent. 0: it is dead. INT64_MAX: it awaits no acknowledgement. */
int64_t keepalive_left_ms(int fd);

#endif
