/* Prefetches the members of a shard, so that their cache misses overlap. Commands use shard_expect and shard_guess of shard.h. */
#ifndef ANNEAL_LATTICE_PREFETCH_H
#define ANNEAL_LATTICE_PREFETCH_H

#include "lattice/shard.h"

/* Call it before a delta is encoded or merged. It needs no lock. */
void shard_expect_delta(const struct shard *shard, bool merges);

#endif
