/* The use count of a key that arrives from another keyspace, as in a slot migration (uses.c). */
#ifndef ANNEAL_LATTICE_CACHE_ARRIVAL_H
#define ANNEAL_LATTICE_CACHE_ARRIVAL_H

#include "lattice/storage/keys.h"

/* Gives the key its use count from the old keyspace, since the write that moved it is not a use. Hold the shard's lock. */
void shard_key_arrived(struct shard *shard, struct key_ref ref, unsigned uses);

#endif
