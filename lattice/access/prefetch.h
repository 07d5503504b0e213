/* Prefetches several keys at once. It needs no lock. */
#ifndef ANNEAL_LATTICE_ACCESS_PREFETCH_H
#define ANNEAL_LATTICE_ACCESS_PREFETCH_H

#include "lattice/shard.h"

/* The part of shard_expect that needs no key. Most shards were last used hundreds of commands ago. */
void shard_expect_state(const struct shard *shard);
/* `keys` are results of shard_guess, of any shards. */
void prefetch_keys(const struct shard *typical, const void *const *keys, size_t count);

#endif
