/* Estimates the memory of ghosts and counters, and finds the least recently written key, for a node that they have filled.
 *
 * A node without a limit does not report which keys its clients use, and ghosts have no clocks. But a dot tells an age: the number of
 * writes that its replica has made in the shard since. A key is as young as its youngest write, so a session that is refreshed stays young.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_OLDEST_H
#define ANNEAL_LATTICE_EVICTION_OLDEST_H

#include "lattice/cache/features.h"

/* The oldest of the keys that were offered. Starts as {0}. */
struct oldest {
    bool is_found;
    struct key *key; /* NULL: the key has only ghosts */
    uint64_t hash, age;
};
void oldest_offer(struct oldest *oldest, struct shard *shard, struct key *key, uint64_t hash);

/* Estimates the keys' memory with all values evicted, sampling `slots` of each table. It errs low if `is_capped`; otherwise one large key
 * may skew the sample. */
uint64_t shard_residue_bytes(struct shard *shard, struct rng *rng, unsigned slots, bool is_capped);

#endif
