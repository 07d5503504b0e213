#include "lattice/values/element.h"

#include <assert.h>
#define XXH_INLINE_ALL /* with lengths and seeds that the compiler knows, a hash takes a third of the instructions */
#include <xxhash.h>

#include "lattice/values/hash.h"

/* ------------------------------------------------------------ increments */

__int128 increment_value(const struct increment *i) {
    if (!increment_live(i)) return 0;
    return i->floor_n >= i->gen ? fixed_add(i->total, -i->floor) : i->total;
}

/* Merges two entries of one replica: the later increment brings the total, the later reset the floor. */
static void increment_join(struct increment *into, const struct increment *from) {
    assert(into->replica == from->replica);
    if (from->n > into->n) {
        into->n = from->n;
        into->gen = from->gen;
        into->clock = from->clock;
        into->total = from->total;
    }
    if (from->floor_n > into->floor_n || (from->floor_n == into->floor_n && from->floor > into->floor)) { /* floors of a plan may differ */
        into->floor_n = from->floor_n;
        into->floor = from->floor;
    }
}

/* Index of the first entry with this replica or a greater one. */
static uint32_t increment_place(const struct element *e, uint32_t replica) {
    uint32_t low = 0, high = e->increment_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (e->increments[middle].replica < replica) low = middle + 1;
        else high = middle;
    }
    return low;
}

struct increment *element_increment(const struct element *e, uint32_t replica) {
    uint32_t at = increment_place(e, replica);
    if (at == e->increment_count || e->increments[at].replica != replica) return NULL;
    return &e->increments[at];
}

void element_place_increment(struct element *e, const struct increment *i) {
    uint32_t at = increment_place(e, i->replica);
    struct increment *place = &e->increments[at];
    if (at == e->increment_count || place->replica != i->replica) {
        memmove(place + 1, place, (e->increment_count - at) * sizeof *place);
        e->increment_count++;
    }
    *place = *i;
}

void element_put_increment(struct element *e, const struct increment *i, struct mem_account *account) {
    size_t bytes = e->increment_count * sizeof *i;
    if (!element_increment(e, i->replica)) e->increments = mem_retake(account, e->increments, bytes, bytes + sizeof *i);
    element_place_increment(e, i);
}

bool increment_heard(const struct increment *here, const struct increment *from, uint64_t applied, struct increment *out) {
    struct increment floor = {.replica = from->replica, .floor_n = from->floor_n, .floor = from->floor};
    bool known = from->n != 0 && from->n <= applied;
    bool ahead = from->floor_n > applied;
    if (!here && known && !ahead) return false;
    *out = here ? *here : (struct increment){.replica = from->replica};
    increment_join(out, known ? &floor : from);
    return true;
}

/* True if `from` goes on with a generation that was forgotten here, and neither side knows a floor at `needed` or beyond. */
static bool lacks_floor(const struct increment *here, const struct increment *from, uint64_t applied, uint64_t needed) {
    bool began_here = from->gen <= applied && (!here || (here->n < from->gen && here->floor_n < needed));
    return from->n > applied && began_here && from->floor_n < needed;
}

bool increment_misses_reset(const struct increment *here, const struct increment *from, uint64_t applied) {
    return lacks_floor(here, from, applied, from->gen);
}

bool increment_may_miss_reset(const struct increment *here, const struct increment *from, uint64_t applied) {
    return lacks_floor(here, from, applied, applied);
}

void increment_increase(struct increment *i, uint64_t n, uint64_t clock, __int128 by) {
    assert(n > i->n);
    if (!increment_live(i)) {
        i->gen = n;
        i->total = 0;
        i->clock = clock;
    }
    i->clock = (i->clock & ~MARK_TIMED) | (clock & MARK_TIMED);
    i->total = fixed_add(i->total, by);
    i->n = n;
}

bool element_reset_increments(struct element *e) {
    bool any = false;
    for (uint32_t i = 0; i < e->increment_count; i++) any |= increment_reset(&e->increments[i]);
    return any;
}

void element_drop_increments_if(struct element *e, bool (*gone)(const struct increment *i, const void *arg),
                                const void *arg, struct mem_account *account) {
    uint32_t count = e->increment_count, kept = 0;
    for (uint32_t i = 0; i < count; i++)
        if (!gone(&e->increments[i], arg)) e->increments[kept++] = e->increments[i];
    if (kept == count) return;
    struct increment *fewer = kept ? mem_take(account, kept * sizeof *fewer) : NULL;
    if (kept) memcpy(fewer, e->increments, kept * sizeof *fewer);
    mem_give(account, e->increments, count * sizeof *fewer);
    e->increments = fewer;
    e->increment_count = kept;
}

static bool is_ahead(const struct increment *i, const struct vclock *applied) {
    return i->floor_n > vclock_get(applied, i->replica);
}

bool increment_over(const struct increment *i, const void *applied) { return !increment_live(i) && !is_ahead(i, applied); }

bool element_awaits(const struct element *e, const struct vclock *applied) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (is_ahead(&e->increments[i], applied)) return true;
    return false;
}

bool element_has_increments(const struct element *e) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) return true;
    return false;
}

/* If a sum is cut at the greatest number, the result depends on the order. The order is that of this node's replica
 * indexes, so nodes would differ. Therefore positive and negative values are summed separately: within each of the two sums
 * the order does not matter. */
__int128 element_sum(const struct element *e) {
    if (e->increment_count == 1) return fixed_add(increment_value(e->increments), 0);
    unsigned __int128 up = 0, down = 0;
    const unsigned __int128 most = ((unsigned __int128)1 << 127) - 1;
    for (uint32_t i = 0; i < e->increment_count; i++) {
        __int128 value = increment_value(&e->increments[i]);
        unsigned __int128 *side = value < 0 ? &down : &up;
        unsigned __int128 size = value < 0 ? (unsigned __int128)0 - (unsigned __int128)value
                                           : (unsigned __int128)value;
        *side = size > most - *side ? most : *side + size;
    }
    return (__int128)up - (__int128)down;
}

/* -------------------------------------------------------------- siblings */

void element_add(struct element *e, struct dot dot, uint64_t clock, struct bytes value,
                 struct mem_account *account) {
    uint32_t count = e->sibling_count, at = 0;
    while (at < count && e->siblings[at].dot.v < dot.v) at++;
    assert(at == count || e->siblings[at].dot.v != dot.v);
    struct sibling fresh = {.dot = dot, .clock = clock, .len = (uint32_t)value.len};
    if (sibling_is_patchable(&fresh)) patchable_hold(value, account), fresh.data = (uint8_t *)(uintptr_t)value.data;
    else if (value.len) fresh.data = memcpy(mem_take(account, value.len), value.data, value.len);
    struct sibling *grown = mem_take(account, (count + 1) * sizeof *grown);
    if (at > 0) memcpy(grown, e->siblings, at * sizeof *grown);
    if (at < count) memcpy(grown + at + 1, e->siblings + at, (count - at) * sizeof *grown);
    grown[at] = fresh;
    mem_give(account, e->siblings, count * sizeof *grown);
    e->siblings = grown;
    e->sibling_count = count + 1;
}

uint32_t element_drop_if(struct element *e, bool (*gone)(struct dot dot, const void *arg),
                         const void *arg, struct mem_account *account) {
    uint32_t count = e->sibling_count, kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct sibling s = e->siblings[i];
        if (!gone(s.dot, arg))
            e->siblings[kept++] = s;
        else if (sibling_is_patchable(&s))
            patchable_release(bytes_of(s.data, s.len), account);
        else
            mem_give(account, s.data, s.len);
    }
    if (kept == count) return 0;
    struct sibling *fewer = kept ? mem_take(account, kept * sizeof *fewer) : NULL;
    if (kept) memcpy(fewer, e->siblings, kept * sizeof *fewer);
    mem_give(account, e->siblings, count * sizeof *fewer);
    e->siblings = fewer;
    e->sibling_count = kept;
    return count - kept;
}

const struct sibling *element_find(const struct element *e, struct dot dot) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (e->siblings[i].dot.v == dot.v) return &e->siblings[i];
    return NULL;
}

bool sibling_is_newer(const struct sibling *a, const struct sibling *b, const struct replicas *replicas) {
    if (clock_of(a->clock) != clock_of(b->clock)) return clock_of(a->clock) > clock_of(b->clock);
    return replica_id_compare(replicas_id(replicas, dot_replica(a->dot)), replicas_id(replicas, dot_replica(b->dot))) > 0;
}

const struct sibling *element_newest(const struct element *e, const struct replicas *replicas) {
    const struct sibling *best = NULL;
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (!best || sibling_is_newer(&e->siblings[i], best, replicas)) best = &e->siblings[i];
    return best;
}

/* --------------------------------------------------------------- element */

bool element_live(const struct element *e) { return e->sibling_count > 0 || element_has_increments(e); }

static bool every_dot(struct dot dot, const void *arg) {
    (void)dot;
    (void)arg;
    return true;
}

void element_fini(struct element *e, struct mem_account *account) {
    element_drop_if(e, every_dot, NULL, account);
    mem_give(account, e->increments, e->increment_count * sizeof *e->increments);
    *e = (struct element){0};
}

uint64_t sibling_content_hash(const struct sibling *s) {
    return sibling_is_patchable(s) ? patchable_head(s->data)->sum + dot_counter(s->dot) : hash_content(bytes_of(s->data, s->len), dot_counter(s->dot));
}

__attribute__((flatten)) uint64_t sibling_hash_with(const struct sibling *s, uint64_t content, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash) {
    struct replica_id id = replicas_id(replicas, dot_replica(s->dot));
    uint64_t words[6] = {key_hash, field_hash, id.node, id.incarnation, s->clock, content};
    return XXH3_64bits_withSeed(words, sizeof words, 1);
}

__attribute__((flatten)) uint64_t increment_hash(const struct increment *inc, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash) {
    if (!increment_live(inc)) return 0;
    struct replica_id id = replicas_id(replicas, inc->replica);
    __int128 value = increment_value(inc);
    uint64_t words[7] = {key_hash, field_hash, id.node, id.incarnation, inc->n,
                         (uint64_t)value, (uint64_t)((unsigned __int128)value >> 64)};
    return XXH3_64bits_withSeed(words, sizeof words, 2);
}

/* A sum over the entries. So it does not depend on their order, which differs between nodes. */
uint64_t element_hash(const struct element *e, const struct replicas *replicas, uint64_t key_hash, uint64_t field_hash) {
    uint64_t sum = 0;
    for (uint32_t i = 0; i < e->sibling_count; i++) sum += sibling_hash(&e->siblings[i], replicas, key_hash, field_hash);
    for (uint32_t i = 0; i < e->increment_count; i++) sum += increment_hash(&e->increments[i], replicas, key_hash, field_hash);
    return sum;
}
