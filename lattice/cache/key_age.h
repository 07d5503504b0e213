/* The times of a key's writes. The key must be in memory, and its shard locked. */
#ifndef ANNEAL_LATTICE_CACHE_KEY_AGE_H
#define ANNEAL_LATTICE_CACHE_KEY_AGE_H

#include "lattice/storage/keys.h"

struct key_age {
    int64_t oldest_ms, newest_ms;
    bool has_increments; /* only the first increment of each node has a time */
};
struct key_age key_age_of(struct shard *shard, struct key *key);

#endif
