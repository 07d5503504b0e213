/* The keyspace events of the last minute, for nodes that have missed them. Its owner defines the records. Not thread-safe. */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_EVENT_BACKLOG_H
#define ANNEAL_NET_ROUTING_INVALIDATION_EVENT_BACKLOG_H

#include "core/fifo.h"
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

#endif
