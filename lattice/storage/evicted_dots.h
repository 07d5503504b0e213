/* Queries on a key's evicted or spilled writes. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_EVICTED_DOTS_H
#define ANNEAL_LATTICE_STORAGE_EVICTED_DOTS_H

#include "lattice/storage/keys.h"

/* True if an evicted write of the key is beyond the vector. For a hidden key, any evicted write counts. */
bool evicted_dots_exceed(const struct shard *shard, uint64_t key_hash, const struct vclock *vector);
/* Sums the dots of locally evicted values that were written without a TTL. */
uint64_t evicted_untimed_sum(const struct shard *shard, uint64_t key_hash);

#endif
