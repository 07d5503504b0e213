/* Dots and causal contexts.
 *
 * A dot names one write: (replica, counter). Example: a:5 is the fifth write of replica a. A context is the set of all dots
 * that a shard has heard of. A value whose dot is in the context of a node that does not have the value was removed there.
 * A context has three parts:
 *
 *   applied   for each replica, the counter up to which all writes were applied here, without a gap
 *   prefix    for each replica, up to where a FLUSHALL had seen its writes
 *   extra     single dots beyond both: writes that were removed before they arrived here
 *
 * Merges ask whether any part has a dot. Peers are told `applied` alone, as progress. See "Dotted version
 * vectors", Almeida, Baquero, Gonçalves, Preguiça, Fonte 2014.
 *
 * Threads: `struct replicas` may be used by all threads at any time. Vectors and contexts belong to a shard: hold its lock. */
#ifndef ANNEAL_LATTICE_DOT_H
#define ANNEAL_LATTICE_DOT_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "core/status.h"

/* A replica is one run of a node. After a restart the node has a new incarnation, and is a new replica. */
struct replica_id {
    uint64_t node;
    uint64_t incarnation;
};
int replica_id_compare(struct replica_id a, struct replica_id b);

#define DOT_COUNTER_BITS 44u
#define REPLICAS_MAX ((UINT32_C(1) << (64 - DOT_COUNTER_BITS)) - 1)

/* The ids of all replicas that this node has heard of. Each has an index, from 1 on, which is shorter than the id. Indexes
 * of one node mean nothing to another. Index 0 is none. */
struct replicas;
struct replicas *replicas_new(void);
void replicas_free(struct replicas *replicas);
enum status replicas_intern(struct replicas *replicas, struct replica_id id, uint32_t *index) MUST_CHECK;
struct replica_id replicas_id(const struct replicas *replicas, uint32_t index);
uint32_t replica_region(const struct replicas *replicas, uint32_t index); /* a hash of its name. 0: this node's region, or unknown */
void replicas_set_region(struct replicas *replicas, uint32_t index, uint32_t region);
uint32_t replicas_count(const struct replicas *replicas); /* all indexes are below it */
uint32_t replicas_find(struct replicas *replicas, struct replica_id id); /* 0: it has no index */

struct dot {
    uint64_t v; /* replica index << DOT_COUNTER_BITS | counter; 0 is no dot */
};
_Static_assert(sizeof(struct dot) == 8, "a dot is held by every element");

#define DOT_COUNTER_MAX ((UINT64_C(1) << DOT_COUNTER_BITS) - 1)
static inline struct dot dot_make(uint32_t replica, uint64_t counter) {
    return (struct dot){(uint64_t)replica << DOT_COUNTER_BITS | (counter & DOT_COUNTER_MAX)};
}
static inline uint32_t dot_replica(struct dot dot) { return (uint32_t)(dot.v >> DOT_COUNTER_BITS); }
static inline uint64_t dot_counter(struct dot dot) { return dot.v & DOT_COUNTER_MAX; }

/* The step that has retired the replica (past.h); {0}: none has. */
struct dot replicas_heir(const struct replicas *replicas, uint32_t index);
static inline bool replica_is_retired(const struct replicas *replicas, uint32_t index) { return replicas_heir(replicas, index).v; }
void replicas_set_heir(struct replicas *replicas, uint32_t index, struct dot heir); /* for past.c, as the next one */
struct past *replicas_past(const struct replicas *replicas);

/* A counter for each replica. Missing entries are 0, but DOT_COUNTER_MAX for a retired replica whose heir the vector has. Initialise it with {0}. */
struct vclock {
    struct vclock_entry {
        uint32_t replica;
        uint64_t counter; /* never 0 */
    } *at;                /* sorted by replica */
    uint32_t count;
    const struct replicas *heirs; /* where to look them up; NULL: it has no entry of a past */
};
#define VCLOCK_EACH(entry, v) for (const struct vclock_entry *entry = (v)->at; entry && entry < (v)->at + (v)->count; entry++)
uint64_t vclock_search(const struct vclock *v, uint32_t replica);
static inline uint64_t vclock_get(const struct vclock *v, uint32_t replica) {
    return v->count && v->at->replica == replica ? v->at->counter : vclock_search(v, replica); /* the first is mostly this node's */
}
void vclock_raise(struct vclock *v, uint32_t replica, uint64_t counter); /* never lowers it */
void vclock_drop(struct vclock *v, uint32_t replica);
/* Call it after entries of a past were raised. It drops those of the replicas that they stand for. */
void vclock_inherit(struct vclock *v, const struct replicas *replicas);
void vclock_drop_retired(struct vclock *v, const struct replicas *replicas); /* for vectors of other numbers than counters */
void vclock_join(struct vclock *into, const struct vclock *from);
void vclock_meet(struct vclock *into, const struct vclock *other);  /* takes the lower counter of each replica */
bool vclock_covers(const struct vclock *a, const struct vclock *b); /* true if a >= b for all replicas */
void vclock_copy(struct vclock *to, const struct vclock *from);     /* to is overwritten, not freed */
void vclock_replace(struct vclock *to, const struct vclock *from);  /* to is freed first */
void vclock_fini(struct vclock *v);

struct context {
    struct vclock applied;
    struct vclock prefix;
    struct dot *extra; /* sorted; only dots beyond `applied` and `prefix` */
    uint32_t extra_count, extra_cap;
};
bool context_has_extra(const struct context *c, struct dot dot);
static inline bool context_has(const struct context *c, struct dot dot) {
    uint32_t replica = dot_replica(dot);
    uint64_t counter = dot_counter(dot);
    return counter <= vclock_get(&c->applied, replica) || counter <= vclock_get(&c->prefix, replica) ||
           (c->extra_count && context_has_extra(c, dot));
}
/* Adds a dot of a write that has not arrived here. */
void context_add(struct context *c, struct dot dot);
void context_add_all(struct context *c, const struct dot *sorted, uint32_t count); /* dots may repeat */
int dot_compare(const void *a, const void *b); /* compares two struct dot, for qsort and bsearch */
/* All writes of the replica up to `counter` are applied now. */
void context_apply(struct context *c, uint32_t replica, uint64_t counter);
/* Adds all dots of `from`, without changing `applied`. context_merge_applied takes the greater `applied` for each replica. */
void context_merge(struct context *into, const struct context *from);
void context_merge_applied(struct context *into, const struct context *from);
void context_copy(struct context *to, const struct context *from); /* to is overwritten, not freed */
size_t context_bytes(const struct context *c); /* memory that it points to */
void context_fini(struct context *c);

#endif
