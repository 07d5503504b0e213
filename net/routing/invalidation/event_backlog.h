/* The keyspace events of the last minute, for nodes that have missed them. Its owner defines the records. Not thread-safe. */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_EVENT_BACKLOG_H
#define ANNEAL_NET_ROUTING_INVALIDATION_EVENT_BACKLOG_H

#include "core/fifo.h"
#include "core/pack.h"
#include "net/clients/events.h"
#include "net/node/node.h"

#define EVENT_BACKLOG_MS 60000

struct event_backlog_page {
    struct fifo_link link;
    int64_t last_us;
    size_t len, cap;
    uint8_t records[];
};

/* Starts as {0}. It counts in the node's queues (core/queues.h). */
struct event_backlog {
    struct fifo pages;
    uint64_t bytes, counted;
};
static inline struct bytes event_backlog_records(const struct event_backlog_page *page) { return bytes_of(page->records, page->len); }

size_t event_backlog_limit(const struct node *node); /* the usual value for `bytes_max` */
void event_backlog_add(struct event_backlog *b, struct node *node, struct bytes records,
                       size_t bytes_max);                              /* drops the oldest pages beyond bytes_max */
void event_backlog_expire(struct event_backlog *b, struct node *node); /* call it from time to time */
void event_backlog_clear(struct event_backlog *b, struct node *node);

/* Records the writes of a group whose keyspace events a node has received (net/groups/event_stream.h). It is a version vector over all
 * shards: a **source** is the hash of a shard and a replica. Not thread-safe.
 *
 *   cursor := is-whole since time count (source counter)*      packed as in core/pack.h. Unless it is whole, it has only changes */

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
