/* Lets threads read one hot key at the same time (core/latch.h).
 *
 * A shard opens to readers when two threads have read the same key, one after the other. It closes when a thread locks it. So a lone
 * thread, and keys that are seldom read, use the lock.
 *
 * A thread that has entered may call read-only functions, such as shard_peek, for a key for which shard_read_changes_nothing is true. */
#ifndef ANNEAL_LATTICE_ACCESS_READERS_H
#define ANNEAL_LATTICE_ACCESS_READERS_H

#include "core/lanes.h"
#include "lattice/shard.h"

/* Uses word number `index` of each lane as the shard's reader slot. A `reader` is the number of a thread's private lane. Call it before
 * other threads start. */
void shard_set_reader_slots(struct shard *shard, const struct lanes *slots);

/* The functions down to shard_contention need no lock. */
bool shard_try_begin_read(struct shard *shard, unsigned reader) MUST_CHECK; /* false: the shard is closed */
void shard_end_read(struct shard *shard, unsigned reader);
/* Notes a read of a closed shard. True if the one before was of the same key, by another reader. */
bool shard_is_hot(struct shard *shard, unsigned reader, uint64_t key_hash);
/* Opens the shard to readers. False: the lock was still taken at `until_us` (monotonic clock). */
bool shard_open(struct shard *shard, unsigned reader, int64_t until_us) MUST_CHECK;
/* shard_try_lock for work that may be left undone, such as a prefetch: it also fails if the shard is open. */
bool shard_try_lock_closed(struct shard *shard) MUST_CHECK;
struct shard_contention {
    uint64_t lock_waits;   /* times that a thread has waited for the lock */
    uint64_t shared_reads; /* reads without the lock, as of the last shard_lock */
};
struct shard_contention shard_contention(const struct shard *shard);

/* True if a client's read of the key would write nothing: the key is absent without leftovers, or has the highest use count and needs no
 * upkeep. *exists says which. `any_size`: the read looks at one element only, so it is short also in a large collection. */
bool shard_read_changes_nothing(struct shard *shard, struct key_ref ref, bool any_size, int64_t now_ms, bool *exists);

#endif
