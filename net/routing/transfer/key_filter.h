/* Finds the evicted keys that a walk (key_walk.h) does not want, by asking peers for their names. The walk then need not fetch their values.
 * The filter runs a little ahead of a walk over all shards, so that small shards share a round trip.
 * Where all nodes evict, most ghosts are of keys that no member has any more. These are unwanted too.
 *
 * Threads: one at a time, with no shard locked. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_FILTER_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_FILTER_H

#include "net/node/name_scan.h"

/* Starts as {0}. */
struct key_filter {
    struct name_scan scan;
    struct sorted unwanted; /* hashes */
    struct mem_account account;
};
void key_filter_fini(struct key_filter *f, struct node *node);

typedef bool key_test(const void *arg, struct bytes stored_name);
enum key_filter_step { KEY_FILTER_MORE, KEY_FILTER_WAIT, KEY_FILTER_DONE /* the walk may begin with `shard` */ };
enum key_filter_step key_filter_step(struct key_filter *f, struct node *node, uint32_t shard, key_test *wants, const void *arg);
/* True, once, if the key is unwanted. Shards may be locked. */
bool key_filter_takes(struct key_filter *f, uint64_t key_hash);

#endif
