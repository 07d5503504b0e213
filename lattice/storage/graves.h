/* A large collection is removed in two steps. First it is **buried**: it leaves its key, and its tally leaves the shard's sums. That takes
 * constant time. Later shard_sweep frees its elements, some at a time. Until then they count as the shard's memory.
 *
 * Counters cannot be buried, since each must keep its floors. Nor can hashes with field TTLs. Both are removed in slices (cache/reclaim.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_GRAVES_H
#define ANNEAL_LATTICE_STORAGE_GRAVES_H

#include "lattice/storage/tally.h"

struct graves {
    struct part *first; /* linked by `next` */
    size_t at;          /* the next table slot of `first` */
};

/* An element that stays when its collection is buried. */
struct survivor {
    uint64_t field_hash;
    struct bytes name; /* as for handle_find */
};

bool key_may_bury(const struct key *key, const struct tally *tally);
/* Removes all elements of the tally but the survivors. Survivors may repeat, and need not exist. Settle the key afterwards. */
void key_bury(struct shard *shard, struct key *key, const struct tally *tally, const struct survivor *survivors, size_t count);
/* Counts a job that frees memory in slices: 1 at its start, -1 at its end. */
void shard_count_reclaims(struct shard *shard, int by);

#endif
