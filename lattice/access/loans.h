/* A slow script lends its shards, so that no thread waits for its end.
 *
 * Some work needs a shard's lock, cannot be put off, and changes no key: a client that disconnects ends its WATCH. Such a thread
 * **borrows** the shard. The script pauses between two commands until the shard is given back, and keeps the lock all the while.
 *
 * A borrower holds no other shard. It must not change keys or show them to a client. */
#ifndef ANNEAL_LATTICE_ACCESS_LOANS_H
#define ANNEAL_LATTICE_ACCESS_LOANS_H

#include "lattice/shard.h"

enum loan {
    LOAN_NONE, /* the shard was locked as usual */
    LOAN_ASKED,
    LOAN_UNCHANGED,
    LOAN_HALF_WRITTEN, /* the shard has some of the script's writes */
};

enum loan shard_borrow(struct shard *shard); /* never returns LOAN_ASKED */
void shard_give_back(struct shard *shard);
uint64_t shard_own_before_script(const struct shard *shard); /* shard_own, when the lender locked it */

bool loans_are_asked(void); /* a thread waits to borrow some shard */
/* Lends the shard if a thread has asked for it, and otherwise returns at once. Hold the shard's lock. */
void shard_lend(struct shard *shard, bool has_written);

/* False: a slow script has the shard, which is then not locked. */
bool shard_wait_unless_slow(struct shard *shard) MUST_CHECK;
static inline bool shard_lock_unless_slow(struct shard *shard) { return shard_try_lock_first(shard) || shard_wait_unless_slow(shard); }
/* Locks the shard for work that can be retried. False: the holder is slow, and has kept the shard for 2 ms more. */
bool shard_lock_or_give_up(struct shard *shard) MUST_CHECK;

#endif
