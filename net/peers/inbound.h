/* The connections that peers make to this node. Accepts them, and reads their frames, as nng's SUB and PULL sockets would.
 *
 * nng's own listener is not used, because anybody could block it. It keeps every connection for 10 s, even if nothing is sent, so
 * silent ones would take all file descriptors of the process. Here a connection counts as a **stranger** until it has sent a frame that the
 * cluster's key opens, which members do at once. There may be strangers_max strangers, each for stranger_ms. If one more connects, one of
 * them, chosen at random, is closed. So a member needs a stranger's place only for two round trips.
 *
 *   peer:  greeting:8                      (length:8 frame)*
 *   node:            greeting:8            (nothing more)
 *
 * Threads: a thread of its own reads, and calls `take`. While `take` waits, nothing is read, so TCP slows the peers down. */
#ifndef ANNEAL_NET_PEERS_INBOUND_H
#define ANNEAL_NET_PEERS_INBOUND_H

#include <nng/nng.h>
#include <stdbool.h>
#include <stdint.h>

#include "core/status.h"

#define INBOUND_PORTS 2

struct inbound_config {
    const char *host; /* name, IPv4 or IPv6 address; "" is every IPv4 address */
    uint16_t ports[INBOUND_PORTS]; /* 0: any free one. Each takes both kinds of connection, so they may be equal */
    bool one_port;                 /* the second port is the first */
    uint32_t frame_bytes_max;
    uint32_t connections_max, strangers_max; /* connections_max includes the strangers */
    int64_t stranger_ms;
    /* Gets each frame, and must free it. If from_stranger is true, returns whether the cluster's key opens the frame. */
    bool (*take)(void *arg, nng_msg *frame, bool from_stranger);
    void *arg;
};

struct inbound_stats {
    uint64_t connections, strangers; /* how many there are now */
    uint64_t refused;                /* connections that were refused because of connections_max */
    uint64_t strangers_ended;        /* strangers that were closed: they sent something else, or nothing in time, or made room for another */
};

struct inbound;
/* Returns NULL on failure, with *status ERR_BUSY if a port is taken, ERR_INVALID if the host does not exist, or ERR_IO. */
struct inbound *inbound_open(const struct inbound_config *config, enum status *status) MUST_CHECK;
/* Waits until `take` returns. */
void inbound_close(struct inbound *in);
uint16_t inbound_port(const struct inbound *in, int which);
void inbound_stats(struct inbound *in, struct inbound_stats *out);

#endif
