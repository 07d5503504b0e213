/* Causal delivery for the resets of counters: a peer applies a delta only after all resets that its sender had applied.
 *
 * Example: `a` counts 5, `b` runs SET k 100, and `a` counts 1 more. Without the SET, that increment would make the counter 1 on a third
 * node. And once `a` has forgotten the reset, its own SET k 0 would make it 5 there.
 *
 * So a shard has a vector with the last write of each replica that reset an increment. Answers carry that vector. A delta carries it only
 * if it has changed since the delta before, which the receiver has applied. Both need format level 3. Evictions that have left a remainder
 * (remainders.h) count as resets, too.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_RESETS_H
#define ANNEAL_LATTICE_REPLICATION_RESETS_H

#include "lattice/values/dot.h"

struct shard;

/* Part of a shard. Starts as {0}. */
struct resets {
    struct vclock last;
    uint64_t told_by;      /* the own write whose delta must carry `last` */
    struct vclock awaited; /* resets that delayed deltas wait for */
    uint64_t heard;        /* see shard_resets_heard */
};
void resets_fini(struct resets *resets);

void resets_note_own(struct shard *shard);                          /* the current write resets an increment */
void resets_join(struct shard *shard, const struct vclock *theirs); /* call it after applying the message that carried `theirs` */
void resets_drop_retired(struct shard *shard);
/* The vector to send with a delta of this node's writes after `after`, or with an answer if that is 0. NULL: none is needed. */
const struct vclock *resets_to_tell(const struct shard *shard, uint64_t after);
/* True if a delta with this vector must wait. The shard then awaits the missing reset. */
bool resets_delay(struct shard *shard, const struct vclock *theirs, uint32_t origin);
/* True from a delayed delta until an awaited reset is applied. */
bool shard_awaits_reset(const struct shard *shard);
uint64_t shard_resets_heard(const struct shard *shard); /* grows whenever a merge brings a reset */

#endif
