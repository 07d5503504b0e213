/* Scans the evicted keys of all shards, and asks peers for their names, one batch at a time.
 *
 * Threads: one at a time, with no shard locked. */
#ifndef ANNEAL_NET_NODE_NAME_SCAN_H
#define ANNEAL_NET_NODE_NAME_SCAN_H

#include "gossip/fetch/key_names.h"
#include "net/node/node.h"

/* Starts as {0}. */
struct name_scan {
    uint32_t next_shard; /* equals the shard count when the scan is done */
    uint64_t next_hash;
    struct buf batch;            /* array of struct key_name */
    struct key_names_poll *poll; /* NULL: no batch is open */
};

/* Opens a batch of the next `count` keys, or of those among them that pass `needs_name` if that is not NULL. Stops at a busy shard. */
void name_scan_ask(struct name_scan *s, struct node *node, size_t count, bool (*needs_name)(const struct shard *shard, uint64_t key_hash));
/* Ends the open batch, if there is one, and passes each of its keys to `take` if that is not NULL. */
void name_scan_end_batch(struct name_scan *s, struct node *node, void (*take)(void *arg, const struct key_name *key), void *arg);

#endif
