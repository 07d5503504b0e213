/* The writes of a key whose values are evicted, or on an SSD. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_EVICTED_DOTS_H
#define ANNEAL_LATTICE_STORAGE_EVICTED_DOTS_H

#include "lattice/storage/keys.h"

/* Also true if the key is hidden from clients, and has any such write. */
bool evicted_dots_exceed(const struct shard *shard, uint64_t key_hash, const struct vclock *vector);
/* The sum of the dots of the values that were evicted here, and written under no expiry. */
uint64_t evicted_untimed_sum(const struct shard *shard, uint64_t key_hash);

#endif
