/* Retired replicas. Each start of a node is a new replica, so vectors would grow for ever.
 *
 * A replica that has ended, and whose writes all members have, is **retired** by a **step**. A step is a dot of a **past**: a
 * pseudo-replica whose counter is the time of its last step. That dot is the **heir** of the retired replicas. A vector that has it covers
 * all their writes, and has no entries for them.
 *
 *   before   {a:7, b:3, c:9}        a and b have ended
 *   after    {c:9, past:1700}       the heir of a and b is past:1700
 *
 * Values keep their dots, so nothing is rewritten, and a message that names a retired replica tells its heir. Only increments move: they
 * are added to the entry of the past (replication/fold.c). A cluster has one past, or several if clusters were joined.
 *
 * The **history** lists the last steps with their replicas. A node needs it to merge data from before a step, of which no later message
 * says anything. A step that has left the history is **forgotten**, and data from before it cannot be merged any more.
 *
 *   history := plan-past plan-step count (past forgotten count (step count (replica point writes)*)*)*
 *
 * Threads: any. */
#ifndef ANNEAL_LATTICE_PAST_H
#define ANNEAL_LATTICE_PAST_H

#include "lattice/values/wire.h"

/* The node id of every past. Its incarnation has 32 bits, and is not 0. */
#define PAST_NODE UINT64_C(0x70617374)
static inline bool is_past(struct replica_id id) { return id.node == PAST_NODE && id.incarnation && id.incarnation <= UINT32_MAX; }
static inline bool replica_is_past(const struct replicas *replicas, uint32_t index) { return is_past(replicas_id(replicas, index)); }

struct past *past_new(void); /* for replicas_new */
void past_free(struct past *past);

/* Sets this node's replica. It gets no heir, so its writes count until the node resyncs. */
void past_set_self(struct replicas *replicas, uint32_t self);
bool past_has_retired_self(const struct replicas *replicas);
/* This node has dropped its data: it forgets all steps and heirs. */
void past_on_resync(struct replicas *replicas, uint32_t self);

/* The planned or last step; {0}: none. Until a shard has the step, its resets must also cancel what the step folds. */
struct dot past_plan(const struct replicas *replicas);
void past_set_plan(struct replicas *replicas, struct dot step); /* ignored if a later plan is known */

/* The replicas of a step. Initialise it with {0}. */
struct retired {
    struct vclock points; /* for each replica: gossip's point (points.c) + 1 */
    struct vclock writes; /* for each replica: how many of its writes the step covers, in all shards together */
};
void retired_fini(struct retired *retired);
/* Adds a step. The oldest steps are forgotten while the history has more than `keep` replicas. */
void past_take_step(struct replicas *replicas, struct dot step, const struct retired *retired, uint32_t keep);
uint64_t past_changes(const struct replicas *replicas);                  /* grows with each change of the history or the plan */
uint64_t past_sum(const struct replicas *replicas);                      /* a checksum of history and plan; 0: there is no plan yet */
struct dot past_last(const struct replicas *replicas);                   /* the last step of the past with the lowest id; {0}: none */
uint64_t past_forgotten(const struct replicas *replicas, uint32_t past); /* the past's last forgotten step; 0: none */
/* False: the history lacks the replica. */
bool past_recalls(const struct replicas *replicas, uint32_t index, uint64_t *point, uint64_t *writes);
/* True if the replica was retired by a step that is forgotten. */
bool past_has_forgotten(const struct replicas *replicas, uint32_t index);

/* UNKNOWN: the vector has a step that the history lacks. TOO_OLD: it ends before a forgotten step. */
enum past_verdict { PAST_FITS, PAST_UNKNOWN, PAST_TOO_OLD };
enum past_verdict past_judge(const struct replicas *replicas, const struct vclock *v);

/* Records an heir from a message, if the history has the step or the message was stored. Forgotten steps count unless the message is
 * foreign. */
void past_hear_heir(struct replicas *replicas, uint32_t index, struct dot heir, enum wire_source source);
void past_trust(struct replicas *replicas, const struct vclock *stored); /* the history learns the steps of this vector */

/* Appends the history, as a message. */
void past_write(const struct replicas *replicas, struct buf *out);
/* How another history relates to ours. FORKED: each has steps that the other lacks; nothing was merged. REPLACED: it was merged, but had
 * forgotten all our steps, whose heirs are dropped. */
enum past_relation { PAST_MERGED, PAST_REPLACED, PAST_MALFORMED, PAST_FORKED_AHEAD, PAST_FORKED_BEHIND };
/* Merges a history. FORKED_BEHIND: the histories conflict, and this node's loses. */
enum past_relation past_read(struct replicas *replicas, struct bytes history);

/* The history is stored at the end of the member table. Nothing is appended while it is empty. */
void past_append(const struct replicas *replicas, struct buf *table);
void past_read_appended(struct replicas *replicas, struct bytes table);

#endif
