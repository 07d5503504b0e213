/* The messages that wait for the link to one leaf, in their order. Starts as {0}. */
#ifndef ANNEAL_NET_LEAF_MEMBER_MESSAGE_BACKLOG_H
#define ANNEAL_NET_LEAF_MEMBER_MESSAGE_BACKLOG_H

#include "core/bytes.h"
#include "core/fifo.h"

struct message_backlog {
    struct fifo items;
    size_t bytes; /* of memory */
};

/* `topic` is a hash of the subscription. Items with the topic 0 are never dropped. */
void message_backlog_add(struct message_backlog *b, uint64_t topic, struct bytes item);
void message_backlog_take(struct message_backlog *b, size_t enough_bytes, struct buf *frame);
/* Drops all items of the largest topics, and calls `dropped` with one item of each. That may add items. False: there was no topic. */
bool message_backlog_shed(struct message_backlog *b, void (*dropped)(void *arg, struct bytes item), void *arg);
void message_backlog_fini(struct message_backlog *b);

#endif
