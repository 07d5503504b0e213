/* Evicts the keys of a shard that are too large for their node. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_OVERSIZED_H
#define ANNEAL_LATTICE_EVICTION_OVERSIZED_H

#include "lattice/cache/features.h"

/* Part of a shard: its last oversized keys that left ghosts, since a ghost has no size. */
#define OVERSIZED_KEPT 4U
struct oversized_ghosts {
    struct oversized_ghost {
        uint64_t key_hash, sum, bytes; /* sum: shard_evicted_sum */
    } at[OVERSIZED_KEPT];
};

struct oversized_keys {
    uint64_t evicted;
    uint64_t staying_bytes; /* the size of the keys that cannot be evicted yet */
    bool is_exempt;         /* one of those keys has no TTL, and the policy is volatile */
};

/* Evicts the keys that take more than `bytes` and cannot spill, and adds to *sum. It reads all elements of the shard. */
void shard_evict_oversized(struct shard *shard, const struct eviction *how, uint64_t bytes, int64_t now_ms, struct oversized_keys *sum);
/* The size of a key that was evicted as oversized, and has not changed since. 0: it is unknown. */
uint64_t shard_oversized_bytes(const struct shard *shard, uint64_t key_hash);
void oversized_end_slices(struct shard *shard, uint64_t key_hash); /* a collection that is evicted in slices has all its ghosts now */

#endif
