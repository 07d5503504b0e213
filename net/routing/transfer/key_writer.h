/* Writes the records of a key transfer (key_transfer.h) among a node's merged keys, while the slot map or the rule hides them from clients. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_WRITER_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_WRITER_H

#include "net/node/node.h"
#include "net/routing/transfer/key_slices.h"

/* A wait for peers between two slices of a key. */
struct slice_pace {
    int64_t since_us, asks_us;
};
bool slice_pace_waits(struct slice_pace *pace, struct node *node, uint32_t shard, int64_t now_us); /* the shard is locked */

/* The receiver's state between batches. Starts as {0}. */
struct key_writer {
    bool has_part; /* a key still lacks its last slice, and is pinned */
    struct buf name;
    uint32_t replica;
    struct slice_pace pace;
    const char *failure; /* completes "node N ..." */
};
/* The shard is locked. Returns why it has failed, or NULL. */
const char *key_writer_write(struct key_writer *w, struct call *call, struct place *to, struct key_transfer *t);
void key_writer_fini(struct key_writer *w, struct node *node); /* deletes the part of a key. No shard may be locked */

#endif
