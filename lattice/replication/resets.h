/* Causal delivery for the resets of counters: a peer applies a delta only after all resets that its sender had applied.
 *
 * Example: `a` counts 5, `b` runs SET k 100, and `a` counts 1 more. Without the SET, that increment would make the counter 1 on a third
 * node. And once `a` has forgotten the reset, its own SET k 0 would make it 5 there.
 *
 * So a shard has a vector with the last write of each replica that reset an increment. Answers carry that vector. A delta carries it only
 * if it has changed since the delta before, which the receiver has applied. Evictions that have left a remainder
 * (remainders.h) count as resets, too.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_RESETS_H
#define ANNEAL_LATTICE_REPLICATION_RESETS_H

#include "lattice/storage/keys.h"
#include "lattice/values/dot.h"

struct shard;

/* Part of a shard. Starts as {0}. */
struct resets {
    struct vclock last;
    uint64_t carried_by;   /* the own write whose delta must carry `last` */
    struct vclock awaited; /* resets that delayed deltas wait for */
    uint64_t heard;        /* see shard_resets_merged */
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
uint64_t shard_resets_merged(const struct shard *shard); /* grows whenever a merge brings a reset */

/* Increments that arrive after their reset was forgotten.
 *
 * Example: `c` counts 5, and is partitioned. `a` deletes the counter, runs short of memory, and forgets the reset. `c` counts 3 more, and
 * comes back with a total of 8. No node knows any more that 5 of them were reset. So `a` resets all 8, as if its delete had come last. It
 * reports the entry as **dropped**, and takes a dot, so that the other nodes pull the new floor.
 *
 * Threads: hold the shard's lock. */

struct arrived_increment {
    struct bytes key, field;
    enum kind kind;
    const struct increment *entry; /* the entry as received */
};

struct drop_listener {
    void (*dropped)(void *arg, uint32_t shard, const struct arrived_increment *one); /* called in the middle of a merge */
    void *arg;
};
void shard_report_drops(struct shard *shard, struct drop_listener listener); /* call it before other threads use the shard */

/* As shard_stable, but revocations stay. So do the resets of replicas that have no entry in `among`, unless that is NULL. */
bool shard_stable_among(struct shard *shard, const struct vclock *stable, const struct vclock *among);

/* Call drops_begin and drops_end around the merge of an answer. */
void drops_begin(struct shard *shard, bool is_pulled);
void drops_end(struct shard *shard, int64_t now_ms);
/* Returns the entry to merge in place of the one that has arrived. */
struct increment drops_sift(struct shard *shard, const struct element *here, const struct arrived_increment *one);

#endif
