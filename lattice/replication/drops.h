/* Increments that arrive after their reset was forgotten.
 *
 * Example: `c` counts 5, and is partitioned. `a` deletes the counter, runs short of memory, and forgets the reset. `c` counts 3 more, and
 * comes back with a total of 8. No node knows any more that 5 of them were reset. So `a` resets all 8, as if its delete had come last. It
 * reports the entry as **dropped**, and takes a dot, so that the other nodes pull the new floor.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_DROPS_H
#define ANNEAL_LATTICE_REPLICATION_DROPS_H

#include "lattice/storage/keys.h"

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
