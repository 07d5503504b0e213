/* Delivers the event `expired` once in a cluster with groups, although its source may change.
 *
 * All nodes of a group see a key expire, and so do both groups of a key that migrates. Each keeps a **backlog** of these events, and sends
 * it to a node that has lost its line to the group. The subscriber's node drops repeats, which it knows by key and expiry time.
 * The backlog and the table of delivered events each take up to 2 MB, or 1/64 of maxmemory. Beyond that the older half is dropped.
 *
 * Threads: any. The lock is taken last. */
#ifndef ANNEAL_NET_ROUTING_EXPIRY_EVENTS_H
#define ANNEAL_NET_ROUTING_EXPIRY_EVENTS_H

#include "core/pack.h"
#include "net/clients/host.h"

struct expiry_events *expiry_events_new(void);
void expiry_events_free(struct expiry_events *all);

void expiry_events_take(struct host *h, struct unpacker *item); /* the fields of EXPIRED (protocol.h) */
/* Returns the expiry time from which a backlog can repeat no event that this node has delivered. */
int64_t expiry_events_known_ms(struct host *h);
void expiry_events_put_backlog(struct host *h, int64_t since_ms, struct buf *items);

#endif
