/* Lazy free removes a large collection in two steps. First it leaves its key, and its tally leaves the shard's sums. That takes
 * constant time. Later shard_sweep frees its elements, some at a time. Until then they count as the shard's memory.
 *
 * Counters cannot be freed lazily, since each must keep its floors. Nor can hashes with field TTLs. Both go in slices (cache/reclaim.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_STORAGE_LAZY_FREE_H
#define ANNEAL_LATTICE_STORAGE_LAZY_FREE_H

#include "lattice/storage/tally.h"

struct lazy_free {
    struct part *first; /* linked by `next` */
    size_t at;          /* the next table slot of `first` */
};

/* An element that stays when its collection is freed lazily. */
struct survivor {
    uint64_t field_hash;
    struct bytes name; /* as for handle_find */
};

bool key_may_free_lazily(const struct key *key, const struct tally *tally);
/* Removes all elements of the tally but the survivors. Survivors may repeat, and need not exist. Settle the key afterwards. */
void key_free_lazily(struct shard *shard, struct key *key, const struct tally *tally, const struct survivor *survivors, size_t count);
/* Counts a job that frees memory in slices: 1 at its start, -1 at its end. */
void shard_count_reclaims(struct shard *shard, int by);

#endif
