/* Carries deletes across shard_reset.
 *
 * Deletes leave no tombstones. But it has deleted a key if it had applied all writes of that key, and lacks it. So its vector and the
 * hashes of its keys are enough to find these keys again in the data of other nodes. A key with any other write stays whole.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_DELETED_H
#define ANNEAL_LATTICE_CACHE_DELETED_H

#include "lattice/storage/keys.h"

/* Starts as {0}, which deletes nothing. */
struct deleted {
    struct vclock applied; /* with an entry for each retired replica, since heirs may change */
    struct buf present;    /* 32 bits of the hash of each key, sorted. A collision only spares a key */
};

void deleted_note(struct deleted *d, const struct shard *shard);
void deleted_spare_own(struct deleted *d, const struct shard *shard,
                       uint64_t after); /* the shard may never have had its writes after this one */
void deleted_repeat(const struct deleted *d, struct shard *shard, int64_t now_ms);
void deleted_fini(struct deleted *d);
bool key_dots_exceed(struct shard *shard, uint64_t key_hash, const struct vclock *vector); /* checks live writes, including evicted ones */

#endif
