/* The binary protocol of memcached. A client speaks it if its first byte is PACKET_REQUEST. Sans-I/O.
 *
 * Each packet is checked, and becomes one call of a command of net/frontend/memcached/commands/memcached_binary.h. */
#ifndef ANNEAL_NET_FRONTEND_MEMCACHED_BINARY_H
#define ANNEAL_NET_FRONTEND_MEMCACHED_BINARY_H

#include "net/frontend/memcached/commands/memcached_binary.h"

struct binary_client {
    struct session *session;               /* NULL: the client does not speak this protocol */
    const struct command *const *commands; /* by enum memcached_command */
    uint64_t skips;                        /* bytes of a refused packet that are still to come */
    uint64_t taken, seen; /* input offsets: the start of the query, and the end of the last packet whose fetches have started */
};

/* The session and the commands outlive the client. From now on the errors of the session are packets. */
void binary_init(struct binary_client *c, struct session *s, const struct command *const *commands);
/* Implements protocol.data. */
bool binary_take_data(struct binary_client *c, struct bytes *query, struct buf *out);

#endif
