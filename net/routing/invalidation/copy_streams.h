/* Invalidates the copies that a node's leaves keep of other groups' keys.
 *
 *   leaf  <--  its member  <--  stream (protocol.h)  <--  the serving node of the key's group
 *
 * The member is one holder in the serving node's index (copy_index.h), for all its leaves, and passes invalidations on to them. They go
 * ahead of replies and events, as STALE does. The member sends:
 *
 *   COPIES_PING    time most      about every 100 ms. most: how many entries it may have; 0: it has no leaves any more
 *   COPY_FORGET    id
 *
 * The serving node sends:
 *
 *   COPY_INVALID   id
 *   COPIES_SUSPECT slots          they have moved, or the node has dropped all entries of the member
 *   COPIES_PONG    time           all changes before the PING were reported */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_COPY_STREAMS_H
#define ANNEAL_NET_ROUTING_INVALIDATION_COPY_STREAMS_H

#include "net/routing/serving/downstream.h"

/* -------------------------------------------- the serving node, as the owner */

bool downstream_copies_add(struct downstream *peer, uint64_t id) MUST_CHECK; /* as copy_index_add. Any thread */
void downstream_copies_take(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u);
void downstream_copies_put(struct downstream *peer); /* appends the waiting items to peer->stale */
/* Invalidates the keys of a leaf's request that a third group has run. That group's own COPY_INVALID takes another stream than the
 * reply. */
void downstream_copies_note_relayed(struct buf *stale, struct bytes dependencies);
void downstream_copies_end(struct downstream *peer);

/* ----------------------------------------------------------------- the member */

struct copy_streams *copy_streams_new(struct host *host);
void copy_streams_free(struct copy_streams *c);
/* One thread at a time, with no shard locked. No fetch may begin between copy_index_forget and its COPY_FORGET. */
int64_t copy_streams_step(struct copy_streams *c, int64_t now_us); /* returns when it is due again */
void copy_streams_forget(struct copy_streams *c, const uint64_t *ids, size_t count);
/* The route must be locked. */
void copy_streams_take(const struct route_link *link, enum serving_item item, struct unpacker *u);
void copy_streams_lost(const struct route_link *link);
/* Visits the packed slots of each group whose changes of the last `age_ms` may be unreported. Any thread. */
void copy_streams_each_age(struct copy_streams *c, void (*visit)(void *arg, uint64_t age_ms, struct bytes slots), void *arg);

#endif
