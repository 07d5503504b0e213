/* Delivers the event `expired` once in a cluster with groups or decided keys, although its source may change.
 *
 * All nodes of a group see a key expire, and so may both sides of a key transfer. The subscriber's node drops repeats, which it knows by
 * key and expiry time. Each node of a group keeps a backlog of these events, and sends it to a node that has lost its stream to the group.
 * The backlog and the table of delivered events each take up to 2 MB, or 1/64 of maxmemory. Beyond that the oldest are dropped.
 *
 * A node may notice an expiry late, as when it reads the key's name from its SSD. So a key that has moved away still counts if it expired
 * before the transfer ended. Later expiries do not count, since the new owner may have changed the TTL.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_EXPIRY_EVENTS_H
#define ANNEAL_NET_ROUTING_INVALIDATION_EXPIRY_EVENTS_H

#include "core/pack.h"
#include "net/clients/host.h"

#define EXPIRY_OF_ABORTED_COPY 1 /* removes a part of a key without an event */

struct expiry_events *expiry_events_new(void);
void expiry_events_free(struct expiry_events *all, struct node *node);
void expiry_events_note_rule(struct host *h); /* after each change of host_rule */

/* `item` has the fields of EXPIRED (protocol.h). Events of this node's group are passed on to the nodes that it serves. */
void expiry_events_take(struct host *h, struct unpacker *item, bool is_of_own_group);
/* Returns the expiry time from which a backlog can repeat no event that this node has delivered. */
int64_t expiry_events_known_ms(struct host *h);
void expiry_events_put_backlog(struct host *h, int64_t since_ms, struct buf *items);

#endif
