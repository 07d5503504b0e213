/* Evicts the keys of a shard that are too large for their node. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_OVERSIZED_H
#define ANNEAL_LATTICE_CACHE_OVERSIZED_H

#include "lattice/cache/features.h"

struct oversized_keys {
    uint64_t evicted;
    uint64_t staying_bytes; /* of those that cannot go yet */
    bool is_exempt;         /* one of those has no TTL, and the policy is volatile */
};

/* Evicts the keys that take more than `bytes` and cannot spill, and adds to *sum. It reads all elements of the shard. */
void shard_evict_oversized(struct shard *shard, const struct eviction *how, uint64_t bytes, int64_t now_ms, struct oversized_keys *sum);

#endif
