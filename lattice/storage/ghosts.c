#include "lattice/storage/ghosts.h"

#include <assert.h>
#include <string.h>

/* The time of an expiry stands where others have their field's hash, above the kind. */
#define TIME_BITS 60u
#define TIME_NEVER ((UINT64_C(1) << TIME_BITS) - 1)

/* A ghost's dot shares a word with its flags and its database. A counter that is too long for that needs the bits of the replica's index, so the
 * word then has a place in the list `busy`.
 *
 *   word := learned:1 timed:1 unwanted:1 database:7 counted:1 (0 index:20 counter:32 | 1 place:14 counter:38) */
#define GHOST_LEARNED (UINT64_C(1) << 63)
#define GHOST_TIMED (UINT64_C(1) << 62)
#define GHOST_UNWANTED (UINT64_C(1) << 61)
#define GHOST_DATABASE_SHIFT 54u
#define GHOST_DATABASE_MAX 127u
#define GHOST_COUNTS_KEY (UINT64_C(1) << 53) /* at the key's first ghost in `strings` or in `others` */
#define GHOST_COUNTS_EXPIRY GHOST_TIMED      /* at its first expiry, since only values are timed */
#define GHOST_BUSY (UINT64_C(1) << 52)
#define SHORT_COUNTER_BITS 32u
#define BUSY_MAX (GHOST_BUSY >> GHOST_COUNTER_BITS)
_Static_assert(DATABASES_MAX <= GHOST_DATABASE_MAX && (uint64_t)REPLICAS_MAX << SHORT_COUNTER_BITS < GHOST_BUSY, "a word has room for them");

#define OTHERS_MOST 256u /* ghosts of one key that are searched one by one */

static uint32_t busy_place(const struct ghosts *g, uint32_t replica) {
    uint32_t at = 0;
    while (at < g->busy_count && g->busy[at] != replica) at++;
    return at;
}

static uint64_t pack_dot(struct ghosts *g, struct dot dot) {
    if (!(dot_counter(dot) >> SHORT_COUNTER_BITS)) return (uint64_t)dot_replica(dot) << SHORT_COUNTER_BITS | dot_counter(dot);
    uint32_t at = busy_place(g, dot_replica(dot));
    if (at == g->busy_count) {
        assert(at < BUSY_MAX); /* each of them has written to this shard 4 billion times */
        g->busy = mem_realloc(g->busy, ++g->busy_count * sizeof *g->busy);
        g->busy[at] = dot_replica(dot);
    }
    return GHOST_BUSY | (uint64_t)at << GHOST_COUNTER_BITS | dot_counter(dot);
}

static struct dot unpack_dot(const struct ghosts *g, uint64_t word) {
    unsigned bits = word & GHOST_BUSY ? GHOST_COUNTER_BITS : SHORT_COUNTER_BITS;
    uint32_t above = (uint32_t)((word & (GHOST_BUSY - 1)) >> bits);
    return dot_make(word & GHOST_BUSY ? g->busy[above] : above, word & ((UINT64_C(1) << bits) - 1));
}

bool ghost_takes_time(int64_t at_ms) { return at_ms == EXPIRY_NEVER || (at_ms >= 0 && (uint64_t)at_ms < TIME_NEVER); }

static uint64_t word_of(const struct ghost *g) {
    if (g->field_hash != KIND_EXPIRY) return g->field_hash;
    return (g->at_ms == EXPIRY_NEVER ? TIME_NEVER : (uint64_t)g->at_ms) << 3 | KIND_EXPIRY;
}

static struct ghost ghost_from(const struct ghosts *all, const void *record, bool others) {
    uint64_t words[4];
    if (others) memcpy(words, record, 32);
    else memcpy(words + 1, record, 24), words[0] = words[1], words[1] = KIND_STRING;
    struct ghost g = {.key_hash = words[0], .field_hash = words[1], .dot = unpack_dot(all, words[2]), .hash = words[3],
                      .timed = words[2] & GHOST_TIMED, .learned = words[2] & GHOST_LEARNED,
                      .database = (uint8_t)(words[2] >> GHOST_DATABASE_SHIFT & GHOST_DATABASE_MAX)};
    if (kind_of(words[1]) != KIND_EXPIRY) return g;
    g.field_hash = KIND_EXPIRY;
    g.timed = false;
    g.at_ms = words[1] >> 3 == TIME_NEVER ? EXPIRY_NEVER : (int64_t)(words[1] >> 3);
    return g;
}

static struct ghost ghost_from_overflow(const struct ghosts *all, uint64_t key_hash, const uint64_t *words) {
    return ghost_from(all, (uint64_t[]){key_hash, words[0], words[1], words[2]}, true);
}

static struct ghost ghost_with_hash(const struct handle *handle, const struct sibling *sibling, uint64_t hash) {
    struct ghost g = {.key_hash = handle->key_hash, .field_hash = handle->field_hash, .dot = sibling->dot, .hash = hash,
                      .database = (uint8_t)database_of(key_name(handle->key))};
    if (g.field_hash == KIND_EXPIRY) g.at_ms = expiry_time(sibling->data);
    else g.timed = sibling->clock & MARK_TIMED;
    return g;
}

struct ghost ghost_of_sibling(const struct shard *shard, const struct handle *handle, const struct sibling *sibling) {
    struct sibling one = *sibling;
    struct element alone = {.siblings = &one, .sibling_count = 1};
    return ghost_with_hash(handle, sibling, element_hash(&alone, shard->config.replicas, handle->key_hash, handle->field_hash));
}

struct ghost ghost_in_change(const struct shard *shard, const struct handle *handle, const struct sibling *sibling) {
    bool is_hashed = handle->was_hash && handle->element->sibling_count == 1 && !handle->element->increment_count;
    return is_hashed ? ghost_with_hash(handle, sibling, handle->was_hash) : ghost_of_sibling(shard, handle, sibling);
}

uint64_t ghost_hash(const struct shard *shard, uint64_t key_hash, uint64_t field_hash, const struct payload *value) {
    struct sibling one = payload_sibling(value);
    struct element alone = {.siblings = &one, .sibling_count = 1};
    return element_hash(&alone, shard->config.replicas, key_hash, field_hash);
}

bool ghost_is_of(const struct shard *shard, const struct ghost *ghost, const struct payload *value) {
    return ghost_hash(shard, ghost->key_hash, ghost->field_hash, value) == ghost->hash;
}

/* ------------------------------------------------------------------ walking */

struct ghost_walk ghosts_of(const struct shard *shard, uint64_t key_hash) {
    return (struct ghost_walk){.key_hash = key_hash, .of_key = true, .at = sorted_find(&shard->ghosts.strings, key_hash)};
}

struct ghost_walk ghosts_all(void) { return (struct ghost_walk){0}; }

static void *record_from(const struct sorted *s, uint64_t from) {
    struct sorted_at at = sorted_find(s, from);
    return sorted_next(s, &at);
}

static struct ghost_overflow *overflow_of(const struct ghosts *g, uint64_t key_hash) {
    return g->overflowed ? sorted_with(&g->overflows, sorted_find(&g->overflows, key_hash), key_hash) : NULL;
}

/* Leaves the overflows out. */
static bool next_by_key(const struct ghosts *g, struct ghost_walk *w, struct ghost *out) {
    for (;;) {
        const struct sorted *from = w->others ? &g->others : &g->strings;
        const void *record = w->of_key ? sorted_with(from, w->at, w->key_hash) : sorted_next(from, &w->at);
        if (record) {
            *out = ghost_from(g, record, w->others);
            w->at.at++;
            return true;
        }
        if (w->others) return false;
        w->others = true;
        w->at = w->of_key ? sorted_find(&g->others, w->key_hash) : (struct sorted_at){0};
    }
}

/* False if there is no such overflow. */
static bool enter_overflow(struct ghost_walk *w, const struct ghost_overflow *overflow, uint64_t field_hash) {
    if (!overflow) return false;
    w->overflow = overflow;
    w->at = sorted_find(&overflow->fields, field_hash);
    return true;
}

static bool read_overflow(const struct ghosts *g, struct ghost_walk *w, const uint64_t *words, struct ghost *out) {
    if (!words) return false;
    *out = ghost_from_overflow(g, w->overflow->key_hash, words);
    w->at.at++;
    return true;
}

bool ghosts_next(const struct shard *shard, struct ghost_walk *w, struct ghost *out) {
    const struct ghosts *g = &shard->ghosts;
    if (!w->overflow && next_by_key(g, w, out)) return true;
    if (!w->overflow && !enter_overflow(w, w->of_key ? overflow_of(g, w->key_hash) : record_from(&g->overflows, 0), 0)) return false;
    while (!read_overflow(g, w, sorted_next(&w->overflow->fields, &w->at), out)) {
        uint64_t next = w->overflow->key_hash + 1;
        if (w->of_key || !next || !enter_overflow(w, record_from(&g->overflows, next), 0)) return false;
    }
    return true;
}

bool ghosts_seek(const struct shard *shard, struct ghost_walk *w, uint64_t field_hash, struct ghost *out) {
    const struct ghosts *g = &shard->ghosts;
    if (kind_of(field_hash) == KIND_KEY) return ghosts_next(shard, w, out);
    if (!w->overflow) {
        uint64_t mask = ghosts_can_seek(field_hash) ? UINT64_MAX : KIND_SHORT_MASK;
        if (w->others) w->at = sorted_seek(&g->others, w->at, w->key_hash, mask, field_hash & mask);
        if (next_by_key(g, w, out)) return true;
        if (!enter_overflow(w, overflow_of(g, w->key_hash), field_hash)) return false;
    }
    return read_overflow(g, w, sorted_with(&w->overflow->fields, w->at, field_hash), out);
}

bool ghosts_have(const struct shard *shard, uint64_t key_hash) {
    const struct ghosts *g = &shard->ghosts;
    return sorted_with(&g->strings, sorted_find(&g->strings, key_hash), key_hash) || sorted_with(&g->others, sorted_find(&g->others, key_hash), key_hash);
}

bool ghosts_have_value(const struct shard *shard, uint64_t key_hash) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost)) return true;
    return false;
}

bool dot_is_evicted(const struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct dot dot) {
    struct ghost ghost;
    if (shard_is_whole(shard)) return false;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_seek(shard, &w, field_hash, &ghost);)
        if (ghost.dot.v == dot.v && ghost.field_hash == field_hash) return true;
    return false;
}

int64_t ghosts_expiry(const struct shard *shard, uint64_t key_hash, uint32_t *origin) {
    int64_t latest = INT64_MIN;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_seek(shard, &w, KIND_EXPIRY, &ghost);) {
        if (ghost.field_hash != KIND_EXPIRY || ghost.at_ms <= latest) continue;
        latest = ghost.at_ms;
        *origin = dot_replica(ghost.dot);
    }
    return latest;
}

struct ghosts_summary ghosts_summarise(const struct shard *shard, uint64_t key_hash) {
    struct ghosts_summary s = {.expiry = INT64_MIN};
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) {
        ++*(ghost.learned ? &s.lacked : &s.spilled);
        s.sum += ghost.hash;
        s.database = ghost.database;
        if (ghost.field_hash == KIND_EXPIRY && ghost.at_ms > s.expiry) s.expiry = ghost.at_ms;
        s.has_spilled_value |= !ghost.learned && ghost.field_hash != KIND_EXPIRY && !kind_is_remark(kind_of(ghost.field_hash));
    }
    return s;
}

/* The word with a ghost's dot and flags is the last but one. */
static uint64_t *flags_of(const struct sorted *in, void *record) { return (uint64_t *)record + in->width / sizeof(uint64_t) - 2; }

static bool has_learned(const struct ghost_overflow *overflow) {
    void *record;
    for (struct sorted_at at = {0}; overflow && (record = sorted_next(&overflow->fields, &at)); at.at++)
        if (*flags_of(&overflow->fields, record) & GHOST_LEARNED) return true;
    return false;
}

/* Both kinds are read together, so that a kind without learned ghosts is not read to its end for each one of the other. */
bool ghosts_next_learned(const struct shard *shard, uint64_t from, uint64_t *key_hash) {
    const struct sorted *kinds[2] = {&shard->ghosts.strings, &shard->ghosts.others};
    struct sorted_at at[2] = {sorted_find(kinds[0], from), sorted_find(kinds[1], from)};
    for (;;) {
        uint64_t *next[2] = {sorted_next(kinds[0], &at[0]), sorted_next(kinds[1], &at[1])};
        size_t first = !next[0] || (next[1] && *next[1] < *next[0]);
        if (!next[first]) return false;
        *key_hash = *next[first];
        if (*flags_of(kinds[first], next[first]) & GHOST_LEARNED) return true;
        at[first].at++;
        if (first && !sorted_with(kinds[1], at[1], *key_hash) && has_learned(overflow_of(&shard->ghosts, *key_hash))) return true;
    }
}

/* ----------------------------------------------------------------- changing */

static uint64_t *cell_of(struct shard *shard, const struct ghost *g) { return &shard->cells[cell_index(g->key_hash, g->field_hash)]; }

static void count_learned(struct ghosts *g, uint64_t more) { __atomic_store_n(&g->learned, g->learned + more, __ATOMIC_RELAXED); }

/* `more` may wrap around. */
static void count_in_total(const struct shard *shard, uint64_t more, bool learned) {
    struct mem_total *total = shard->config.total;
    if (total && more) atomic_fetch_add_explicit(shard->spill && !learned ? &total->spilled : &total->ghosts, more, memory_order_relaxed);
}

/* True if it has changed. */
static bool set_learned(uint64_t *flags, bool learned) {
    bool changes = !(*flags & GHOST_LEARNED) == learned;
    if (changes) *flags ^= GHOST_LEARNED;
    return changes;
}

static uint64_t set_learned_in(const struct sorted *in, uint64_t key_hash, bool learned) {
    uint64_t changed = 0;
    void *record;
    for (struct sorted_at at = sorted_find(in, key_hash); (record = sorted_with(in, at, key_hash)); at.at++)
        changed += set_learned(flags_of(in, record), learned);
    return changed;
}

void ghosts_set_learned(struct shard *shard, uint64_t key_hash, bool learned) {
    uint64_t changed = set_learned_in(&shard->ghosts.strings, key_hash, learned) + set_learned_in(&shard->ghosts.others, key_hash, learned);
    const struct ghost_overflow *overflow = overflow_of(&shard->ghosts, key_hash);
    void *record;
    for (struct sorted_at at = {0}; overflow && (record = sorted_next(&overflow->fields, &at)); at.at++)
        changed += set_learned(flags_of(&overflow->fields, record), learned);
    count_learned(&shard->ghosts, learned ? changed : 0 - changed);
    count_in_total(shard, changed, learned);
    count_in_total(shard, 0 - changed, !learned);
    if (learned && shard->config.total) atomic_fetch_add_explicit(&shard->config.total->learned, changed, memory_order_relaxed);
}

static void add_to_count(struct hidden *counts, uint64_t flag, uint64_t more) {
    uint64_t *count = flag == GHOST_COUNTS_KEY ? &counts->keys : &counts->timed;
    __atomic_store_n(count, *count + more, __ATOMIC_RELAXED);
}

static void set_counted(struct shard *shard, uint64_t *flags, uint64_t flag, bool counts) {
    if (!(*flags & flag) != counts) return;
    unsigned database = *flags >> GHOST_DATABASE_SHIFT & GHOST_DATABASE_MAX;
    *flags ^= flag;
    table_make(shard, database);
    add_to_count(&shard->evicted, flag, counts ? 1 : UINT64_MAX);
    if (database) add_to_count(&base_find(shard, database)->evicted, flag, counts ? 1 : UINT64_MAX);
}

void ghosts_set_counted(struct shard *shard, uint64_t key_hash, bool counts_key, bool counts_expiry) {
    const struct sorted *strings = &shard->ghosts.strings, *others = &shard->ghosts.others;
    struct sorted_at at = sorted_find(others, key_hash);
    void *string = sorted_get(strings, key_hash), *other = sorted_with(others, at, key_hash);
    void *expiry = shard->ghosts.timed ? sorted_with(others, sorted_seek(others, at, key_hash, KIND_SHORT_MASK, KIND_EXPIRY), key_hash) : NULL;
    if (string) set_counted(shard, flags_of(strings, string), GHOST_COUNTS_KEY, counts_key);
    if (other) set_counted(shard, flags_of(others, other), GHOST_COUNTS_KEY, counts_key && !string);
    if (expiry) set_counted(shard, flags_of(others, expiry), GHOST_COUNTS_EXPIRY, counts_expiry);
}

static uint32_t others_most(const struct shard *shard) { return shard_large(shard) < OTHERS_MOST ? shard_large(shard) : OTHERS_MOST; }

static bool overflows(const struct shard *shard, uint64_t key_hash) {
    struct sorted_at at = sorted_find(&shard->ghosts.others, key_hash);
    at.at += others_most(shard) - 1;
    return sorted_with(&shard->ghosts.others, at, key_hash);
}

static void add_to_overflow(struct shard *shard, uint64_t key_hash, const uint64_t *words) {
    struct ghosts *g = &shard->ghosts;
    if (!overflow_of(g, key_hash)) sorted_add(&g->overflows, &(struct ghost_overflow){key_hash, {.width = 3 * sizeof *words}}, &shard->aside);
    g->overflowed++;
    sorted_add(&overflow_of(g, key_hash)->fields, words, &shard->aside);
}

void ghosts_add(struct shard *shard, const struct ghost *g) {
    uint64_t dot = pack_dot(&shard->ghosts, g->dot) | (g->learned ? GHOST_LEARNED : 0) | (g->timed ? GHOST_TIMED : 0) | (uint64_t)g->database << GHOST_DATABASE_SHIFT;
    if (g->field_hash == KIND_EXPIRY) dot &= ~GHOST_COUNTS_EXPIRY;
    uint64_t words[4] = {g->key_hash, dot, g->hash};
    bool others = g->field_hash != KIND_STRING;
    if (others) words[1] = word_of(g), words[2] = dot, words[3] = g->hash;
    if (g->learned) count_learned(&shard->ghosts, 1);
    if (others && g->field_hash != KIND_EXPIRY && overflows(shard, g->key_hash)) add_to_overflow(shard, g->key_hash, words + 1);
    else sorted_add(others ? &shard->ghosts.others : &shard->ghosts.strings, words, &shard->aside);
    shard->ghosts.timed += g->field_hash == KIND_EXPIRY;
    *cell_of(shard, g) += g->hash;
    if (!shard->config.total) return;
    atomic_store_explicit(&shard->config.total->evicts, true, memory_order_relaxed);
    count_in_total(shard, 1, g->learned);
}

static void forget_partial(struct shard *shard, uint64_t key_hash) {
    struct sorted *partial = &shard->ghosts.partial;
    struct sorted_at at = sorted_find(partial, key_hash);
    if (sorted_with(partial, at, key_hash) && !ghosts_have(shard, key_hash)) sorted_remove(partial, at, &shard->aside);
}

struct taking {
    struct shard *shard;
    bool others;
    bool (*gone)(const struct ghost *ghost, void *arg);
    void *arg;
    size_t count, learned;
    struct ghost_overflow *overflow; /* the one that the records are in, or NULL */
};

static bool take_record(const void *record, void *arg) {
    struct taking *t = arg;
    struct ghost g = t->overflow ? ghost_from_overflow(&t->shard->ghosts, t->overflow->key_hash, record) : ghost_from(&t->shard->ghosts, record, t->others);
    if (!t->gone(&g, t->arg)) return false;
    uint64_t flags = ((const uint64_t *)record)[t->others && !t->overflow ? 2 : 1];
    set_counted(t->shard, &flags, GHOST_COUNTS_KEY, false);
    if (g.field_hash == KIND_EXPIRY) set_counted(t->shard, &flags, GHOST_COUNTS_EXPIRY, false);
    t->shard->ghosts.timed -= g.field_hash == KIND_EXPIRY;
    if (g.learned) count_learned(&t->shard->ghosts, (uint64_t)-1);
    *cell_of(t->shard, &g) -= g.hash;
    t->count++;
    t->learned += g.learned;
    return true;
}

/* Keys are found by their ghosts among `others`. */
static void move_to_others(struct shard *shard, struct ghost_overflow *from) {
    uint64_t words[4] = {from->key_hash};
    for (uint32_t moved = 0; from->fields.count && moved < others_most(shard); moved++) {
        struct sorted_at at = sorted_find(&from->fields, words[1]);
        memcpy(words + 1, sorted_next(&from->fields, &at), from->fields.width);
        sorted_remove(&from->fields, at, &shard->aside);
        sorted_add(&shard->ghosts.others, words, &shard->aside);
    }
}

static void take_from_overflow(struct taking *t, uint64_t element) {
    struct ghosts *g = &t->shard->ghosts;
    struct sorted *fields = &t->overflow->fields;
    uint64_t before = fields->count, key_hash = t->overflow->key_hash;
    if (element == KIND_KEY) sorted_remove_all_if(fields, take_record, t, &t->shard->aside);
    else sorted_remove_if(fields, element, take_record, t, &t->shard->aside);
    if (!sorted_has(&g->others, key_hash)) move_to_others(t->shard, t->overflow);
    g->overflowed -= before - fields->count;
    if (!fields->count) sorted_remove(&g->overflows, sorted_find(&g->overflows, key_hash), &t->shard->aside);
}

/* gone() is false for all elements but this one. KIND_KEY: any may go. */
static size_t take(struct shard *shard, uint64_t key_hash, uint64_t element, bool (*gone)(const struct ghost *ghost, void *arg), void *arg) {
    struct taking t = {shard, false, gone, arg, 0, 0, NULL};
    sorted_remove_if(&shard->ghosts.strings, key_hash, take_record, &t, &shard->aside);
    t.others = true;
    if (ghosts_can_seek(element)) sorted_remove_sought(&shard->ghosts.others, key_hash, element, take_record, &t, &shard->aside);
    else sorted_remove_if(&shard->ghosts.others, key_hash, take_record, &t, &shard->aside);
    t.overflow = overflow_of(&shard->ghosts, key_hash);
    if (t.overflow) take_from_overflow(&t, element);
    count_in_total(shard, 0 - (uint64_t)t.learned, true);
    count_in_total(shard, (uint64_t)t.learned - t.count, false);
    if (t.count && shard->ghosts.partial.count) forget_partial(shard, key_hash);
    return t.count;
}

size_t ghosts_take_if(struct shard *shard, uint64_t key_hash, bool (*gone)(const struct ghost *ghost, void *arg), void *arg) {
    return take(shard, key_hash, KIND_KEY, gone, arg);
}

struct dropping {
    uint64_t element; /* KIND_KEY: any */
    bool (*in_scope)(const struct ghost *ghost, const void *scope);
    const void *scope;
    bool (*gone)(struct dot dot, const void *arg);
    const void *arg;
    enum kind kind; /* for the hook */
    int64_t was_due; /* for the hook */
};

static bool is_dropped(const struct ghost *ghost, void *arg) {
    struct dropping *d = arg;
    bool goes = (d->element == KIND_KEY || ghost->field_hash == d->element) && (!d->in_scope || d->in_scope(ghost, d->scope)) && d->gone(ghost->dot, d->arg);
    if (goes && ghost_is_value(ghost)) d->kind = kind_of(ghost->field_hash);
    if (goes && ghost->field_hash == KIND_EXPIRY && ghost->at_ms > d->was_due) d->was_due = ghost->at_ms;
    return goes;
}

static size_t drop(struct shard *shard, uint64_t key_hash, struct dropping *d) {
    d->kind = KIND_KEY;
    d->was_due = INT64_MIN;
    size_t count = take(shard, key_hash, d->element, is_dropped, d);
    if (count) shard->hooks->ghosts_removed(shard, key_hash, d->kind, d->was_due);
    return count;
}

size_t ghosts_drop_if(struct shard *shard, uint64_t key_hash, uint64_t field_hash, bool (*gone)(struct dot dot, const void *arg), const void *arg) {
    if (!ghosts_count(&shard->ghosts)) return 0;
    struct dropping d = {.element = kind_of(field_hash) == KIND_KEY ? KIND_KEY : element_of(field_hash), .gone = gone, .arg = arg};
    return drop(shard, key_hash, &d);
}

void ghosts_drop_all_if(struct shard *shard, const uint64_t *only, bool (*in_scope)(const struct ghost *ghost, const void *scope), const void *scope,
                        bool (*gone)(struct dot dot, const void *arg), const void *arg) {
    struct dropping d = {KIND_KEY, in_scope, scope, gone, arg, KIND_KEY, INT64_MIN};
    if (only) drop(shard, *only, &d);
    for (uint64_t hash = 0; !only && ghosts_next_key(shard, hash, &hash);) {
        drop(shard, hash, &d);
        if (!++hash) break;
    }
}

/* The key's first ghost has the note. */
bool ghosts_set_wanted(struct shard *shard, uint64_t key_hash, bool wanted) {
    const struct ghosts *g = &shard->ghosts;
    uint64_t *words = sorted_with(&g->strings, sorted_find(&g->strings, key_hash), key_hash), *dot = words ? &words[1] : NULL;
    if (!dot && (words = sorted_with(&g->others, sorted_find(&g->others, key_hash), key_hash))) dot = &words[2];
    if (!dot) return false;
    bool was = !(*dot & GHOST_UNWANTED);
    *dot = wanted ? *dot & ~GHOST_UNWANTED : *dot | GHOST_UNWANTED;
    return was;
}

void ghosts_set_all_unwanted(struct shard *shard) {
    uint64_t *words;
    for (struct sorted_at at = {0}; (words = sorted_next(&shard->ghosts.strings, &at)); at.at++) words[1] |= GHOST_UNWANTED;
    for (struct sorted_at at = {0}; (words = sorted_next(&shard->ghosts.others, &at)); at.at++) words[2] |= GHOST_UNWANTED;
}

void key_note_partial(struct shard *shard, uint64_t key_hash) {
    if (!ghosts_count(&shard->ghosts) || key_is_partial(shard, key_hash) || !ghosts_have(shard, key_hash)) return;
    sorted_add(&shard->ghosts.partial, &key_hash, &shard->aside);
}

void ghosts_learn(struct shard *shard, const struct ghost *ghost) {
    struct ghost learned = *ghost;
    learned.learned = true;
    ghosts_add(shard, &learned);
    if (shard->config.total) atomic_fetch_add_explicit(&shard->config.total->learned, 1, memory_order_relaxed);
    if (shard_key_by_hash(shard, ghost->key_hash)) key_note_partial(shard, ghost->key_hash);
    shard->touched = true;
}

void ghost_arrived(struct shard *shard, const struct ghost *g, bool is_new) {
    struct key_ref key = {ghost_is_value(g) ? g->key : (struct bytes){0}, g->key_hash};
    shard->hooks->arrived_evicted(shard, &(struct bare_write){key, kind_of(g->field_hash), g->dot, g->at_ms, g->clock}, is_new);
}

void ghosts_fini(struct shard *shard) {
    count_in_total(shard, 0 - shard->ghosts.learned, true);
    count_in_total(shard, shard->ghosts.learned - ghosts_count(&shard->ghosts), false);
    sorted_fini(&shard->ghosts.strings, &shard->aside);
    sorted_fini(&shard->ghosts.others, &shard->aside);
    struct ghost_overflow *overflow;
    for (struct sorted_at at = {0}; (overflow = sorted_next(&shard->ghosts.overflows, &at)); at.at++) sorted_fini(&overflow->fields, &shard->aside);
    sorted_fini(&shard->ghosts.overflows, &shard->aside);
    sorted_fini(&shard->ghosts.partial, &shard->aside);
    mem_free(shard->ghosts.busy);
    shard->ghosts = GHOSTS_EMPTY;
}

/* ----------------------------------------------------------- evicted keys */

uint64_t shard_evicted_count(const struct shard *shard) { return ghosts_count(&shard->ghosts); }

static bool first_from(const struct sorted *s, uint64_t from, uint64_t *out) {
    const void *record = record_from(s, from);
    if (record) memcpy(out, record, sizeof *out);
    return record;
}

bool ghosts_next_key(const struct shard *shard, uint64_t from, uint64_t *key_hash) {
    uint64_t found[2];
    size_t count = first_from(&shard->ghosts.strings, from, found);
    count += first_from(&shard->ghosts.others, from, found + count);
    if (count) *key_hash = found[count == 2 && found[1] < found[0]];
    return count;
}

size_t shard_evicted_keys(const struct shard *shard, uint64_t from, uint64_t *out, size_t most) {
    shard_assert_held(shard);
    size_t count = 0;
    while (count < most && ghosts_next_key(shard, from, &out[count]) && (from = out[count++] + 1)) {}
    return count;
}

bool evicted_next_of(const struct shard *shard, unsigned first, unsigned last, uint64_t *key_hash) {
    struct ghost ghost;
    while (ghosts_next_key(shard, *key_hash, key_hash)) {
        struct ghost_walk w = ghosts_of(shard, *key_hash);
        if (ghosts_next(shard, &w, &ghost) && ghost.database >= first && ghost.database <= last) return true;
        if (!++*key_hash) break;
    }
    return false;
}

bool evicted_are_all_of(const struct shard *shard, unsigned database) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_all(); ghosts_next(shard, &w, &ghost);)
        if (ghost.database != database) return false;
    return true;
}

bool shard_lacks_values(const struct shard *shard) { return __atomic_load_n(&shard->ghosts.learned, __ATOMIC_RELAXED) > 0; }

bool shard_has_ghosts(const struct shard *shard, uint64_t key_hash) {
    shard_assert_held(shard);
    return ghosts_count(&shard->ghosts) && ghosts_have(shard, key_hash);
}

/* Ghosts have no clocks. So they cannot tell which of concurrent values wins, and with that which expiry counts. */
static bool has_rivals(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    struct view view;
    struct ghost ghost;
    uint32_t values = key ? key_string_element(key, &view)->sibling_count : 0;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) values += ghost.field_hash == KIND_STRING;
    return values > 1;
}

static bool has_expiry_of_others(const struct shard *shard, uint64_t key_hash, struct dot value) {
    uint32_t origin;
    return ghosts_expiry(shard, key_hash, &origin) != EXPIRY_NEVER && origin != dot_replica(value);
}

/* An expiry that came apart from an evicted string, or from another node, may belong to a value that this one has replaced. */
static bool has_loose_expiry(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost.field_hash == KIND_STRING && !ghost.timed) return (key && key_has_expiry(key)) || has_expiry_of_others(shard, key_hash, ghost.dot);
    return false;
}

/* The other way round: the string is here, and its expiry is not. A message may bring a value back without it. */
static bool has_loose_string(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    struct view view;
    uint32_t origin;
    if (!key || ghosts_expiry(shard, key_hash, &origin) == INT64_MIN) return false;
    const struct element *string = key_string_element(key, &view);
    return string->sibling_count > 1 || (string->sibling_count && !element_is_timed(string));
}

/* For a key with an evicted value and no expiry: true if it is an orphan (lifetime.h). */
static bool is_all_timed(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (!ghost.timed && !kind_is_remark(kind_of(ghost.field_hash))) return false;
    return !key || !key_live(key) || key_verdict(key) == VERDICT_ORPHAN;
}

static bool is_evicted(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms, int64_t *expiry) {
    bool here = key && key_live(key);
    if (here && !key_is_partial(shard, key_hash)) return false;
    if (!ghosts_have(shard, key_hash) || (!here && !ghosts_have_value(shard, key_hash))) return false;
    uint32_t origin;
    int64_t at = ghosts_expiry(shard, key_hash, &origin), other = key && key_has_expiry(key) ? key_expiry(key) : INT64_MIN;
    if (other > at) at = other;
    if (at == INT64_MIN && is_all_timed(shard, key_hash, key)) return false;
    *expiry = at == INT64_MIN ? EXPIRY_NEVER : at;
    return *expiry > now_ms;
}

bool shard_is_evicted(struct shard *shard, struct key_ref ref, int64_t now_ms, int64_t *expiry) {
    shard_assert_held(shard);
    return ghosts_count(&shard->ghosts) && is_evicted(shard, shard_key_by_ref(shard, ref), ref.hash, now_ms, expiry);
}

/* A hash with field TTLs ends with its last field. */
static bool has_field_ttls(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (kind_of(ghost.field_hash) == KIND_FIELD_TTL) return true;
    return key && key_ttl_index(key);
}

bool evicted_expiry_is_unsure(const struct shard *shard, uint64_t key_hash, const struct key *key) {
    uint32_t origin;
    if (!ghosts_have_value(shard, key_hash)) return has_loose_string(shard, key_hash, key);
    if (has_field_ttls(shard, key_hash, key)) return true;
    bool expires = (key && key_has_expiry(key)) || ghosts_expiry(shard, key_hash, &origin) != INT64_MIN;
    return expires ? has_rivals(shard, key_hash, key) || has_loose_expiry(shard, key_hash, key) : is_all_timed(shard, key_hash, key);
}

bool shard_expiry_is_unsure(struct shard *shard, struct key_ref ref) {
    return shard_has_ghosts(shard, ref.hash) && evicted_expiry_is_unsure(shard, ref.hash, shard_key_by_ref(shard, ref));
}

bool shard_may_be_evicted(struct shard *shard, unsigned database, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    struct ghost_walk w = ghosts_of(shard, key_hash);
    struct ghost ghost;
    int64_t expiry;
    return ghosts_next(shard, &w, &ghost) && ghost.database == database &&
           (key || is_evicted(shard, key, key_hash, now_ms, &expiry) || evicted_expiry_is_unsure(shard, key_hash, key));
}

int64_t evicted_due(const struct shard *shard, uint64_t key_hash, const struct key *key, uint32_t *origin) {
    int64_t at = ghosts_expiry(shard, key_hash, origin);
    if (key && key_has_expiry(key) && key_expiry(key) >= at) {
        at = key_expiry(key);
        *origin = expiry_origin(key);
    }
    if (at == INT64_MIN) return EXPIRY_NEVER;
    return at == EXPIRY_NEVER && !(key && key_live(key)) && !ghosts_have_value(shard, key_hash) ? 0 : at; /* a PERSIST that outlived its key */
}

static struct ghost_walk others_from(const struct shard *shard, uint32_t tag) {
    return (struct ghost_walk){.others = true, .at = sorted_find(&shard->ghosts.others, (uint64_t)tag << (64 - TABLE_TAG_BITS))};
}

void evicted_each_expiry(const struct shard *shard, uint32_t from, uint32_t to, void (*visit)(int64_t at_ms, uint64_t key_hash, void *arg),
                         void *arg) {
    struct ghost ghost;
    for (struct ghost_walk w = others_from(shard, from); shard->ghosts.timed && next_by_key(&shard->ghosts, &w, &ghost) && table_tag(ghost.key_hash) < to;)
        if (ghost.field_hash == KIND_EXPIRY) visit(ghost.at_ms, ghost.key_hash, arg);
}

uint32_t evicted_tag_after(const struct shard *shard, uint32_t from, size_t count) {
    struct ghost ghost;
    for (struct ghost_walk w = others_from(shard, from); shard->ghosts.timed && next_by_key(&shard->ghosts, &w, &ghost);)
        if (!count--) return table_tag(ghost.key_hash) + 1;
    return TABLE_TAGS;
}

bool key_lacks_notes(const struct shard *shard, uint64_t key_hash) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (kind_of(ghost.field_hash) == KIND_NOTE) return true;
    return false;
}

/* ------------------------------------------------------------ evicted dots */

bool evicted_dots_exceed(const struct shard *shard, uint64_t key_hash, const struct vclock *vector) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (database_is_hidden(ghost.database) || dot_counter(ghost.dot) > vclock_get(vector, dot_replica(ghost.dot))) return true;
    return false;
}

uint64_t evicted_untimed_sum(const struct shard *shard, uint64_t key_hash) {
    uint64_t sum = 0;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost) && !ghost.timed && !ghost.learned) sum += ghost.dot.v;
    return sum;
}
