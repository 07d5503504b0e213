/* An element is the smallest thing that is merged: a string, a field of a hash, a member of a set, an expiry. It has two
 * parts, which are merged separately: a register for writes, and a counter for increments.
 *
 * Register: a list of siblings (dot, clock, value). A write removes all siblings that its node has seen, and adds one.
 * Concurrent writes leave several. Reads show the newest one, by clock, then by replica id. The others are kept until a
 * write has seen them: if a merge dropped them, nodes could differ.
 *   order   a < b if b has seen all dots of a, and kept fewer of a's siblings. The least one is empty and has seen nothing.
 *   join    A sibling that both sides have stays. One that only one side has stays unless the other side's context has its
 *           dot: then the other side removed it (Almeida, Shoker, Baquero 2018).
 *
 * Counter: one entry for each replica that increments. README.md explains the entries. A merge takes the maximum of each
 * entry, so it is idempotent, commutative and associative.
 *
 * Threads: hold the lock of the shard that the element belongs to. */
#ifndef ANNEAL_LATTICE_ELEMENT_H
#define ANNEAL_LATTICE_ELEMENT_H

#include "core/bytes.h"
#include "core/mem.h"
#include "lattice/values/dot.h"
#include "lattice/values/fixed.h"
#include "lattice/values/marks.h"
#include "lattice/values/patchable.h"

struct sibling {
    struct dot dot;
    uint64_t clock; /* hybrid logical clock, which decides between concurrent writes, and marks (marks.h) */
    uint8_t *data;  /* owned, unless the element is a view (packed.h); NULL if len is 0 */
    uint32_t len;
};

static inline bool sibling_is_patchable(const struct sibling *s) { return s->clock & MARK_PATCHABLE; }
/* The size of the allocation that a sibling of a loose element has. */
static inline size_t sibling_size(const struct sibling *s) { return sibling_is_patchable(s) ? patchable_size(s->len) : s->len; }

struct increment {
    uint32_t replica; /* only this replica changes n, gen and total */
    uint64_t n;       /* counter of its newest increment */
    uint64_t gen;     /* counter of the first increment of this generation */
    uint64_t clock; /* of the increment `gen`, and marks */
    __int128 total;   /* of the increments since gen, fixed point */
    uint64_t floor_n; /* increments up to this one were reset ... */
    __int128 floor;   /* ... when the total was this */
};

struct element {
    struct sibling *siblings; /* owned, sorted by dot */
    uint32_t sibling_count;
    uint32_t increment_count;
    struct increment *increments; /* sorted by replica index */
};

static inline bool increment_live(const struct increment *i) { return i->n > i->floor_n; }
/* Resets the entry's increments. False if it was dead already. */
static inline bool increment_reset(struct increment *i) {
    if (!increment_live(i)) return false;
    i->floor_n = i->n;
    i->floor = i->total;
    return true;
}
static inline bool element_has_dead(const struct element *e) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (!increment_live(&e->increments[i])) return true;
    return false;
}
/* The entry's share of the counter's value: 0 if it is dead, which means that all of its increments were reset. */
__int128 increment_value(const struct increment *i);

void element_fini(struct element *e, struct mem_account *account);

/* True if clients see the element: it has a sibling or a live increment. */
bool element_live(const struct element *e);
bool element_has_increments(const struct element *e); /* true if any is live */
/* The sum of the live increments. If it is too large, it is the greatest number, whatever the order of the entries. */
__int128 element_sum(const struct element *e);
bool sibling_is_newer(const struct sibling *a, const struct sibling *b, const struct replicas *replicas);
/* The sibling that reads show; NULL if there is none. */
const struct sibling *element_newest(const struct element *e, const struct replicas *replicas);
const struct sibling *element_find(const struct element *e, struct dot dot);
struct increment *element_increment(const struct element *e, uint32_t replica);

/* Adds a sibling. The element must not have its dot yet. It copies the value, or becomes a holder of a patchable one. */
void element_add(struct element *e, struct dot dot, uint64_t clock, struct bytes value,
                 struct mem_account *account);
/* Removes the siblings for which gone() is true, and returns how many. */
uint32_t element_drop_if(struct element *e, bool (*gone)(struct dot dot, const void *arg),
                         const void *arg, struct mem_account *account);
/* Merges `from`, a replica's entry on another node, into `here`, the entry of that replica on this node, which may be NULL.
 * The result goes to *out. False: there is to be no entry. `applied` is up to where that replica's writes are applied here.
 * If `from` is not beyond it and `here` is NULL, the entry was dead here and has been forgotten, and stays so. There is one
 * exception: a floor beyond `applied` is kept, because the increments that it resets may still arrive. */
bool increment_heard(const struct increment *here, const struct increment *from, uint64_t applied, struct increment *out);
/* True if `from` includes increments that were reset here, and its sender does not know of that reset. This shows when its
 * first increment is applied here, but `here` has nothing of it: it was reset and forgotten. */
bool increment_misses_reset(const struct increment *here, const struct increment *from, uint64_t applied);
/* Also true if the sender knows of a reset, but a later one may have been forgotten here. Only a floor at `applied` or beyond rules that out. */
bool increment_may_miss_reset(const struct increment *here, const struct increment *from, uint64_t applied);
/* Adds the replica's next increment, with counter n. If the entry was dead, a new generation begins. */
void increment_increase(struct increment *i, uint64_t n, uint64_t clock, __int128 by);
/* Stores `i` as the entry of its replica. */
void element_put_increment(struct element *e, const struct increment *i, struct mem_account *account);
void element_place_increment(struct element *e, const struct increment *i); /* without allocating: the array has room for one more */
/* For SET and DEL: resets all increments that are here. True if any was live. */
bool element_reset_increments(struct element *e);
/* Removes the entries for which gone() is true. */
void element_drop_increments_if(struct element *e, bool (*gone)(const struct increment *i, const void *arg),
                                const void *arg, struct mem_account *account);
/* True if the entry is dead and may be forgotten, once all members have applied its reset. `applied` is a struct vclock.
 * False if the floor is beyond it: the increments that it resets may still arrive. */
bool increment_over(const struct increment *i, const void *applied);
/* true if a floor waits for increments that are not applied yet */
bool element_awaits(const struct element *e, const struct vclock *applied);

/* The element's part of the shard's audit hash. It is 0 if nothing is live, so a node that has forgotten a dead entry has
 * the same hash as one that has not. */
uint64_t element_hash(const struct element *e, const struct replicas *replicas, uint64_t key_hash,
                      uint64_t field_hash);

/* The summands of element_hash. A write that replaces one of them need not hash the others. */

uint64_t sibling_content_hash(const struct sibling *s); /* the part of sibling_hash that reads the value */
uint64_t sibling_hash_with(const struct sibling *s, uint64_t content, const struct replicas *replicas, uint64_t key_hash,
                           uint64_t field_hash);
static inline uint64_t sibling_hash(const struct sibling *s, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash) {
    return sibling_hash_with(s, sibling_content_hash(s), replicas, key_hash, field_hash);
}
uint64_t increment_hash(const struct increment *inc, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash);

#endif
