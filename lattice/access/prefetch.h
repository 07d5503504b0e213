/* Prefetches several keys at once. It needs no lock. */
#ifndef ANNEAL_LATTICE_ACCESS_PREFETCH_H
#define ANNEAL_LATTICE_ACCESS_PREFETCH_H

#include "lattice/shard.h"

/* `keys` are results of shard_guess, of any shards. */
void prefetch_keys(const struct shard *typical, const void *const *keys, size_t count);

#endif
