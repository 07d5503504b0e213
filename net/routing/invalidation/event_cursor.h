/* Records the writes of a group whose keyspace events a node has received (net/slots/event_stream.h). It is a version vector over all
 * shards: a **source** is the hash of a shard and a replica. Not thread-safe.
 *
 *   cursor := is-whole since time count (source counter)*      packed as in core/pack.h. Unless it is whole, it has only changes */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_EVENT_CURSOR_H
#define ANNEAL_NET_ROUTING_INVALIDATION_EVENT_CURSOR_H

#include "core/pack.h"
#include "core/sorted.h"
#include "net/clients/events.h"

/* The classes that a cursor covers. expiry_events.h covers `expired`, and `keymiss` belongs to no write. */
#define CURSOR_CLASSES (~(int64_t)(EVENT_EXPIRED | EVENT_MISS | EVENT_TO_KEY | EVENT_TO_NAME))

/* Starts as {0}. */
struct event_cursor {
    bool is_whole;
    int64_t since_ms, at_ms; /* when the node's events began; the time of the last change */
    struct sorted counters;
    struct mem_account account;
};

void event_cursor_raise(struct event_cursor *c, uint64_t source, uint64_t counter);
bool event_cursor_covers(const struct event_cursor *c, uint64_t source, uint64_t counter);
void event_cursor_pack(const struct event_cursor *c, struct buf *out);
void event_cursor_join(struct event_cursor *c, struct unpacker *packed);
void event_cursor_clear(struct event_cursor *c);

#endif
