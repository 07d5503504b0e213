#include "lattice/values/dot.h"

#include <assert.h>
#include <string.h>

#include "core/locks.h"
#include "core/mem.h"
#include "core/rng.h"
#include "lattice/values/past.h"

int replica_id_compare(struct replica_id a, struct replica_id b) {
    if (a.node != b.node) return a.node < b.node ? -1 : 1;
    return (a.incarnation > b.incarnation) - (a.incarnation < b.incarnation);
}

/* ---------------------------------------------------------------- replicas
 * Chunks never move once they are there, so a reader that got an index by a message or a
 * shard's lock may look it up while another thread adds. Slots, which find the index of an id, are read
 * and moved under the lock alone: open addressing, at most half full. */

#define CHUNK 512u

struct replica {
    struct replica_id id;
    uint64_t heir; /* atomic */
    uint32_t region; /* atomic */
};

struct replicas {
    pthread_mutex_t lock;
    struct replica *chunks[(REPLICAS_MAX + CHUNK) / CHUNK];
    struct past *past;
    uint32_t count; /* index 0 included; atomic */
    uint32_t *slots;
    uint32_t slot_count;
};

struct replicas *replicas_new(void) {
    struct replicas *replicas = mem_zero(1, sizeof *replicas);
    lock_init(&replicas->lock, LOCK_REPLICAS);
    replicas->chunks[0] = mem_zero(CHUNK, sizeof(struct replica));
    replicas->past = past_new();
    replicas->count = 1;
    return replicas;
}

void replicas_free(struct replicas *replicas) {
    for (uint32_t i = 0; i < sizeof replicas->chunks / sizeof *replicas->chunks; i++) mem_free(replicas->chunks[i]);
    mem_free(replicas->slots);
    past_free(replicas->past);
    pthread_mutex_destroy(&replicas->lock);
    mem_free(replicas);
}

static struct replica *replica_at(const struct replicas *replicas, uint32_t index) {
    struct replica *chunk = __atomic_load_n(&replicas->chunks[index / CHUNK], __ATOMIC_ACQUIRE);
    assert(chunk);
    return &chunk[index % CHUNK];
}

struct replica_id replicas_id(const struct replicas *replicas, uint32_t index) { return replica_at(replicas, index)->id; }
uint32_t replica_region(const struct replicas *replicas, uint32_t index) {
    return __atomic_load_n(&replica_at(replicas, index)->region, __ATOMIC_RELAXED);
}
void replicas_set_region(struct replicas *replicas, uint32_t index, uint32_t region) {
    __atomic_store_n(&replica_at(replicas, index)->region, region, __ATOMIC_RELAXED);
}
uint32_t replicas_count(const struct replicas *replicas) { return __atomic_load_n(&replicas->count, __ATOMIC_ACQUIRE); }
struct past *replicas_past(const struct replicas *replicas) { return replicas->past; }

struct dot replicas_heir(const struct replicas *replicas, uint32_t index) {
    return (struct dot){__atomic_load_n(&replica_at(replicas, index)->heir, __ATOMIC_ACQUIRE)};
}

void replicas_set_heir(struct replicas *replicas, uint32_t index, struct dot heir) {
    __atomic_store_n(&replica_at(replicas, index)->heir, heir.v, __ATOMIC_RELEASE);
}

static uint32_t *slot_of(const struct replicas *replicas, struct replica_id id) {
    uint64_t state = id.node ^ id.incarnation * 0x9e3779b97f4a7c15u;
    uint32_t mask = replicas->slot_count - 1, at = (uint32_t)rng_mix(&state) & mask;
    while (replicas->slots[at] && replica_id_compare(replicas_id(replicas, replicas->slots[at]), id) != 0) at = (at + 1) & mask;
    return &replicas->slots[at];
}

static void grow_slots(struct replicas *replicas) {
    mem_free(replicas->slots);
    replicas->slot_count = replicas->slot_count ? 2 * replicas->slot_count : CHUNK;
    replicas->slots = mem_zero(replicas->slot_count, sizeof *replicas->slots);
    for (uint32_t i = 1; i < replicas->count; i++) *slot_of(replicas, replicas_id(replicas, i)) = i;
}

static enum status add_replica(struct replicas *replicas, struct replica_id id) {
    uint32_t at = replicas->count;
    if (at > REPLICAS_MAX) return STATUS_ERR_LIMIT;
    struct replica *chunk = replicas->chunks[at / CHUNK];
    if (!chunk) chunk = mem_zero(CHUNK, sizeof *chunk);
    chunk[at % CHUNK].id = id;
    __atomic_store_n(&replicas->chunks[at / CHUNK], chunk, __ATOMIC_RELEASE);
    __atomic_store_n(&replicas->count, at + 1, __ATOMIC_RELEASE);
    return STATUS_OK;
}

enum status replicas_intern(struct replicas *replicas, struct replica_id id, uint32_t *index) {
    enum status status = STATUS_OK;
    pthread_mutex_lock(&replicas->lock);
    if (2 * replicas->count >= replicas->slot_count) grow_slots(replicas);
    uint32_t *slot = slot_of(replicas, id);
    if (!*slot && (status = add_replica(replicas, id)) == STATUS_OK) *slot = replicas->count - 1;
    if (status == STATUS_OK) *index = *slot;
    pthread_mutex_unlock(&replicas->lock);
    return status;
}

uint32_t replicas_find(struct replicas *replicas, struct replica_id id) {
    pthread_mutex_lock(&replicas->lock);
    uint32_t index = replicas->slot_count ? *slot_of(replicas, id) : 0;
    pthread_mutex_unlock(&replicas->lock);
    return index;
}

/* ----------------------------------------------------------------- vectors */

#define FEW_ENTRIES 8u
#define ENTRIES_AT_ONCE 4u /* a vector has room for a multiple of these */

/* The place of the replica's entry, or where it would go. */
static inline uint32_t entry_place(const struct vclock *v, uint32_t replica) {
    uint32_t low = 0, high = v->count;
    while (high - low > FEW_ENTRIES) {
        uint32_t middle = low + (high - low) / 2;
        if (v->at[middle].replica < replica) low = middle + 1;
        else high = middle;
    }
    while (low < high && v->at[low].replica < replica) low++;
    return low;
}

static inline bool has_entry(const struct vclock *v, uint32_t at, uint32_t replica) { return at < v->count && v->at[at].replica == replica; }

static bool has_heir(const struct vclock *v, uint32_t replica) {
    struct dot heir = v->heirs ? replicas_heir(v->heirs, replica) : (struct dot){0};
    uint32_t at = heir.v ? entry_place(v, dot_replica(heir)) : v->count;
    return has_entry(v, at, dot_replica(heir)) && v->at[at].counter >= dot_counter(heir);
}

uint64_t vclock_search(const struct vclock *v, uint32_t replica) {
    uint32_t at = entry_place(v, replica);
    return has_entry(v, at, replica) ? v->at[at].counter : has_heir(v, replica) ? DOT_COUNTER_MAX : 0;
}

void vclock_raise(struct vclock *v, uint32_t replica, uint64_t counter) {
    uint32_t at = has_entry(v, 0, replica) ? 0 : entry_place(v, replica); /* the first is mostly this node's */
    if (has_entry(v, at, replica)) {
        if (counter > v->at[at].counter) v->at[at].counter = counter;
        return;
    }
    if (counter == 0 || has_heir(v, replica)) return;
    if (v->count % ENTRIES_AT_ONCE == 0) v->at = mem_realloc(v->at, (v->count + ENTRIES_AT_ONCE) * sizeof *v->at);
    memmove(v->at + at + 1, v->at + at, (v->count++ - at) * sizeof *v->at);
    v->at[at] = (struct vclock_entry){replica, counter};
}

void vclock_drop(struct vclock *v, uint32_t replica) {
    uint32_t at = entry_place(v, replica);
    if (has_entry(v, at, replica)) memmove(v->at + at, v->at + at + 1, (--v->count - at) * sizeof *v->at);
}

static void drop_inherited(struct vclock *v) {
    for (uint32_t i = v->heirs ? v->count : 0; i > 0; i--)
        if (has_heir(v, v->at[i - 1].replica)) vclock_drop(v, v->at[i - 1].replica);
}

void vclock_inherit(struct vclock *v, const struct replicas *replicas) {
    for (uint32_t i = 0; i < v->count && !v->heirs; i++)
        if (replica_is_past(replicas, v->at[i].replica)) v->heirs = replicas;
    drop_inherited(v);
}

void vclock_drop_retired(struct vclock *v, const struct replicas *replicas) {
    for (uint32_t i = v->count; i > 0; i--)
        if (replica_is_retired(replicas, v->at[i - 1].replica)) vclock_drop(v, v->at[i - 1].replica);
}

void vclock_join(struct vclock *into, const struct vclock *from) {
    if (!into->count) {
        vclock_replace(into, from);
        return;
    }
    VCLOCK_EACH(e, from) vclock_raise(into, e->replica, e->counter);
    if (from->heirs) into->heirs = from->heirs;
    drop_inherited(into);
}

void vclock_meet(struct vclock *into, const struct vclock *other) {
    struct vclock both = {.heirs = other->heirs ? into->heirs : NULL};
    VCLOCK_EACH(e, into) {
        uint64_t theirs = vclock_get(other, e->replica);
        vclock_raise(&both, e->replica, theirs < e->counter ? theirs : e->counter);
    }
    VCLOCK_EACH(e, other) {
        if (has_heir(into, e->replica)) vclock_raise(&both, e->replica, e->counter);
    }
    vclock_fini(into);
    *into = both;
}

bool vclock_covers(const struct vclock *a, const struct vclock *b) {
    for (uint32_t i = 0; i < b->count; i++) {
        const struct vclock_entry *e = &b->at[i];
        if (e->counter > (has_entry(a, i, e->replica) ? a->at[i].counter : vclock_search(a, e->replica))) return false;
    }
    return true;
}

void vclock_copy(struct vclock *to, const struct vclock *from) {
    *to = (struct vclock){.count = from->count, .heirs = from->heirs};
    size_t room = (from->count + ENTRIES_AT_ONCE - 1) / ENTRIES_AT_ONCE * ENTRIES_AT_ONCE;
    if (from->count) to->at = memcpy(mem_alloc(room * sizeof *from->at), from->at, from->count * sizeof *from->at);
}

void vclock_replace(struct vclock *to, const struct vclock *from) {
    vclock_fini(to);
    vclock_copy(to, from);
}

void vclock_fini(struct vclock *v) {
    mem_free(v->at);
    *v = (struct vclock){0};
}

/* ---------------------------------------------------------------- contexts */

static uint32_t extra_place(const struct context *c, struct dot dot) {
    uint32_t low = 0, high = c->extra_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (c->extra[middle].v < dot.v)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool context_has_extra(const struct context *c, struct dot dot) {
    uint32_t at = extra_place(c, dot);
    return at < c->extra_count && c->extra[at].v == dot.v;
}

void context_add(struct context *c, struct dot dot) {
    if (context_has(c, dot)) return;
    uint32_t at = extra_place(c, dot);
    if (c->extra_count == c->extra_cap) {
        c->extra_cap = c->extra_cap ? c->extra_cap * 2 : 8;
        c->extra = mem_realloc(c->extra, c->extra_cap * sizeof *c->extra);
    }
    memmove(c->extra + at + 1, c->extra + at, (c->extra_count - at) * sizeof *c->extra);
    c->extra[at] = dot;
    c->extra_count++;
}

int dot_compare(const void *a, const void *b) {
    uint64_t x = ((const struct dot *)a)->v, y = ((const struct dot *)b)->v;
    return (x > y) - (x < y);
}

#define FEW 8u

/* Merges two sorted lists. A DEL of a large set brings all its dots, and inserting them one by one would move the rest each
 * time. */
void context_add_all(struct context *c, const struct dot *sorted, uint32_t count) {
    for (; count && context_has(c, *sorted); sorted++) count--;
    if (count < FEW) {
        while (count--) context_add(c, *sorted++);
        return;
    }
    uint32_t cap = c->extra_count + count, kept = 0, at = 0;
    struct dot *extra = mem_alloc(cap * sizeof *extra);
    for (uint32_t i = 0; i < count; i++) {
        while (at < c->extra_count && c->extra[at].v < sorted[i].v) extra[kept++] = c->extra[at++];
        bool repeats = i > 0 && sorted[i].v == sorted[i - 1].v;
        if (!repeats && !context_has(c, sorted[i])) extra[kept++] = sorted[i];
    }
    while (at < c->extra_count) extra[kept++] = c->extra[at++];
    mem_free(c->extra);
    c->extra = extra;
    c->extra_count = kept;
    c->extra_cap = cap;
}

static void prune(struct context *c) {
    uint32_t kept = 0;
    for (uint32_t i = 0; i < c->extra_count; i++) {
        uint64_t counter = dot_counter(c->extra[i]);
        uint32_t replica = dot_replica(c->extra[i]);
        if (counter > vclock_get(&c->applied, replica) && counter > vclock_get(&c->prefix, replica))
            c->extra[kept++] = c->extra[i];
    }
    c->extra_count = kept;
}

/* Only looks at the replica's own dots in `extra`. Every write calls this, and `extra` may have many dots of others. */
void context_apply(struct context *c, uint32_t replica, uint64_t counter) {
    vclock_raise(&c->applied, replica, counter);
    if (!c->extra_count) return;
    struct dot last = dot_make(replica, vclock_get(&c->applied, replica));
    uint32_t from = extra_place(c, dot_make(replica, 0)), to = extra_place(c, last);
    to += to < c->extra_count && c->extra[to].v == last.v;
    if (to == from) return;
    memmove(c->extra + from, c->extra + to, (c->extra_count - to) * sizeof *c->extra);
    c->extra_count -= to - from;
}

void context_merge(struct context *into, const struct context *from) {
    vclock_join(&into->prefix, &from->applied);
    vclock_join(&into->prefix, &from->prefix);
    context_add_all(into, from->extra, from->extra_count);
    if (into->extra_count) prune(into);
}

void context_merge_applied(struct context *into, const struct context *from) {
    vclock_join(&into->applied, &from->applied);
    if (into->extra_count) prune(into);
}

void context_copy(struct context *to, const struct context *from) {
    *to = (struct context){0};
    vclock_copy(&to->applied, &from->applied);
    vclock_copy(&to->prefix, &from->prefix);
    if (!from->extra_count) return;
    to->extra_count = to->extra_cap = from->extra_count;
    to->extra = mem_alloc(to->extra_cap * sizeof *to->extra);
    memcpy(to->extra, from->extra, to->extra_count * sizeof *to->extra);
}

size_t context_bytes(const struct context *c) {
    return (c->applied.count + c->prefix.count) * sizeof *c->applied.at + c->extra_cap * sizeof *c->extra;
}

void context_fini(struct context *c) {
    vclock_fini(&c->applied);
    vclock_fini(&c->prefix);
    mem_free(c->extra);
    *c = (struct context){0};
}
