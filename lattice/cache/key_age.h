/* The time of a key's oldest write. The key must be in memory, and its shard locked. */
#ifndef ANNEAL_LATTICE_CACHE_KEY_AGE_H
#define ANNEAL_LATTICE_CACHE_KEY_AGE_H

#include "lattice/storage/keys.h"

int64_t key_oldest_ms(struct shard *shard, struct key *key); /* only the first increment of each node has a time */

#endif
