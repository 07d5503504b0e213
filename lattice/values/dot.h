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

#define REPLICAS_MAX 65535u

/* The ids of all replicas that this node has heard of. Each has an index, from 1 on, which is shorter than the id. Indexes
 * of one node mean nothing to another. Index 0 is none. */
struct replicas;
struct replicas *replicas_new(void);
void replicas_free(struct replicas *replicas);
enum status replicas_intern(struct replicas *replicas, struct replica_id id, uint16_t *index) MUST_CHECK;
struct replica_id replicas_id(const struct replicas *replicas, uint16_t index);

struct dot {
    uint64_t v; /* replica index << 48 | counter; 0 is no dot */
};
_Static_assert(sizeof(struct dot) == 8, "a dot is held by every element");

#define DOT_COUNTER_MAX ((UINT64_C(1) << 48) - 1)
static inline struct dot dot_make(uint16_t replica, uint64_t counter) {
    return (struct dot){(uint64_t)replica << 48 | (counter & DOT_COUNTER_MAX)};
}
static inline uint16_t dot_replica(struct dot dot) { return (uint16_t)(dot.v >> 48); }
static inline uint64_t dot_counter(struct dot dot) { return dot.v & DOT_COUNTER_MAX; }

/* A counter for each replica index. Missing entries are 0. Initialise it with {0}. */
struct vclock {
    uint64_t *counter;
    uint32_t count;
};
static inline uint64_t vclock_get(const struct vclock *v, uint16_t replica) {
    return replica < v->count ? v->counter[replica] : 0;
}
void vclock_raise(struct vclock *v, uint16_t replica, uint64_t counter); /* never lowers it */
void vclock_join(struct vclock *into, const struct vclock *from);
bool vclock_covers(const struct vclock *a, const struct vclock *b); /* true if a >= b for all replicas */
void vclock_copy(struct vclock *to, const struct vclock *from);     /* to is overwritten, not freed */
void vclock_fini(struct vclock *v);

struct context {
    struct vclock applied;
    struct vclock prefix;
    struct dot *extra; /* sorted; only dots beyond `applied` and `prefix` */
    uint32_t extra_count, extra_cap;
};
bool context_has_extra(const struct context *c, struct dot dot);
static inline bool context_has(const struct context *c, struct dot dot) {
    uint16_t replica = dot_replica(dot);
    uint64_t counter = dot_counter(dot);
    return counter <= vclock_get(&c->applied, replica) || counter <= vclock_get(&c->prefix, replica) ||
           (c->extra_count && context_has_extra(c, dot));
}
/* Adds a dot of a write that has not arrived here. */
void context_add(struct context *c, struct dot dot);
void context_add_all(struct context *c, const struct dot *sorted, uint32_t count); /* dots may repeat */
int dot_compare(const void *a, const void *b); /* compares two struct dot, for qsort and bsearch */
/* All writes of the replica up to `counter` are applied now. */
void context_apply(struct context *c, uint16_t replica, uint64_t counter);
/* Adds all dots of `from`, without changing `applied`. context_merge_applied takes the greater `applied` for each replica. */
void context_merge(struct context *into, const struct context *from);
void context_merge_applied(struct context *into, const struct context *from);
void context_copy(struct context *to, const struct context *from); /* to is overwritten, not freed */
size_t context_bytes(const struct context *c); /* memory that it points to */
void context_fini(struct context *c);

#endif
