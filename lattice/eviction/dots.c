#include "lattice/eviction/dots.h"

#include <stdlib.h>

#include "lattice/cache/state.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/past.h"

/* --------------------------------------------------------------------- sets */

/* The first range that does not end before `v`. */
static uint32_t place_of(const struct dot_set *set, uint64_t v) {
    uint32_t low = 0, high = set->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (set->at[middle].last.v < v)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* No dot has the counter 0, so ranges of two replicas never touch. */
void dot_set_add(struct dot_set *set, struct dot_range range) {
    if (range.first.v > range.last.v) return;
    uint32_t from = place_of(set, range.first.v - 1), to = from;
    for (; to < set->count && set->at[to].first.v - 1 <= range.last.v; to++) {
        if (set->at[to].first.v < range.first.v) range.first = set->at[to].first;
        if (set->at[to].last.v > range.last.v) range.last = set->at[to].last;
    }
    if (from == to && set->count == set->cap) {
        set->cap = 2 * set->cap + 2;
        set->at = mem_realloc(set->at, set->cap * sizeof range);
    }
    if (to != from + 1) memmove(set->at + from + 1, set->at + to, (set->count - to) * sizeof range);
    set->count = set->count + 1 - (to - from);
    set->at[from] = range;
}

void dot_set_add_except(struct dot_set *set, struct dot_range range, const struct dot_set *except) {
    if (range.first.v > range.last.v) return;
    for (uint32_t i = place_of(except, range.first.v); i < except->count && except->at[i].first.v <= range.last.v; i++) {
        dot_set_add(set, (struct dot_range){range.first, {except->at[i].first.v - 1}});
        if (except->at[i].last.v >= range.last.v) return;
        range.first.v = except->at[i].last.v + 1;
    }
    dot_set_add(set, range);
}

void dot_set_join(struct dot_set *into, const struct dot_set *from) {
    DOT_SET_EACH (range, from) dot_set_add(into, *range);
}

bool dot_set_covers(const struct dot_set *set, struct dot_range range) {
    if (range.first.v > range.last.v) return true;
    uint32_t i = place_of(set, range.last.v);
    return i < set->count && set->at[i].first.v <= range.first.v;
}

bool dot_set_overlaps(const struct dot_set *set, struct dot_range range) {
    uint32_t i = place_of(set, range.first.v);
    return range.first.v <= range.last.v && i < set->count && set->at[i].first.v <= range.last.v;
}

static bool has(const struct dot_set *set, struct dot dot) { return dot_set_covers(set, (struct dot_range){dot, dot}); }

uint64_t dot_set_size(const struct dot_set *set) {
    uint64_t size = 0;
    DOT_SET_EACH (range, set) size += range->last.v - range->first.v + 1;
    return size;
}

void dot_set_fini(struct dot_set *set) {
    mem_free(set->at);
    *set = (struct dot_set){0};
}

/* Converts the list to a set, and frees the list. */
static struct dot_set set_of(struct buf *list) {
    struct dot_set set = {0};
    struct dot *dots = (struct dot *)(void *)list->data;
    size_t count = list->len / sizeof *dots;
    if (count) qsort(dots, count, sizeof *dots, dot_compare);
    for (size_t i = 0; i < count; i++) dot_set_add(&set, (struct dot_range){dots[i], dots[i]});
    buf_fini(list);
    return set;
}

/* ------------------------------------------------------------------- ghosts */

/* Ghosts of one key are adjacent, so only the last hash can be a duplicate. */
static void note_key(struct buf *keys, size_t most, uint64_t hash) {
    if (!keys || keys->len >= most * sizeof hash) return;
    if (!keys->len || memcmp(keys->data + keys->len - sizeof hash, &hash, sizeof hash) != 0) buf_put(keys, &hash, sizeof hash);
}

void shard_find_had(const struct shard *shard, const struct dot_set *asked, struct dot_set *had, struct buf *keys, size_t keys_max) {
    struct buf list = {0};
    struct ghost ghost;
    bool lacks_retired = false;
    shard_assert_held(shard);
    for (struct ghost_walk w = ghosts_all(); shard_lacks_values(shard) && ghosts_next(shard, &w, &ghost);) {
        if (!ghost.learned) continue;
        lacks_retired = lacks_retired || replica_is_retired(shard->config.replicas, dot_replica(ghost.dot));
        if (!has(asked, ghost.dot)) continue;
        buf_put(&list, &ghost.dot, sizeof ghost.dot);
        note_key(keys, keys_max, ghost.key_hash);
    }
    struct dot_set lacked = set_of(&list);
    DOT_SET_EACH (range, asked) {
        uint32_t replica = dot_replica(range->first);
        struct dot applied = dot_make(replica, vclock_get(shard_applied(shard), replica));
        if (lacks_retired && replica_is_past(shard->config.replicas, replica)) continue;
        dot_set_add_except(had, (struct dot_range){range->first, applied.v < range->last.v ? applied : range->last}, &lacked);
    }
    dot_set_fini(&lacked);
}

void shard_drop_lacked(const struct shard *shard, struct dot_set *set) {
    struct buf list = {0};
    struct ghost ghost;
    shard_assert_held(shard);
    if (!set->count || !shard_lacked_count(shard)) return;
    for (struct ghost_walk w = ghosts_all(); ghosts_next(shard, &w, &ghost);)
        if ((ghost.learned || !shard->spill) && has(set, ghost.dot)) buf_put(&list, &ghost.dot, sizeof ghost.dot);
    struct dot_set lacked = set_of(&list), rest = {0};
    DOT_SET_EACH (range, set) dot_set_add_except(&rest, *range, &lacked);
    dot_set_fini(&lacked);
    dot_set_fini(set);
    *set = rest;
}

struct dot_range shard_dots_since_mark(const struct shard *shard) {
    return dots_after(shard->config.self, shard->own_marked, shard_own(shard));
}

uint64_t shard_bytes_since_mark(const struct shard *shard) { return shard->own_bytes; }

struct dot_set *shard_dots_elsewhere(struct shard *shard) {
    shard_assert_held(shard);
    return &cache_of(shard)->dots_elsewhere;
}

bool dot_is_elsewhere(const struct shard *shard, struct dot dot) {
    return dot_counter(dot) <= vclock_get(&cache_of(shard)->elsewhere, dot_replica(dot)) || has(&cache_of(shard)->dots_elsewhere, dot);
}

static struct dot_range beyond_elsewhere(const struct shard *shard, struct dot_range own) {
    uint64_t whole = vclock_get(&cache_of(shard)->elsewhere, shard->config.self);
    return whole < dot_counter(own.first) ? own : dots_after(shard->config.self, whole, dot_counter(own.last));
}

bool shard_has_unconfirmed(const struct shard *shard, struct dot_range dots) {
    return dot_replica(dots.first) == shard->config.self &&
           !dot_set_covers(&cache_of(shard)->dots_elsewhere, beyond_elsewhere(shard, dots));
}

/* ------------------------------------------------------------------ one key */

static void add_unconfirmed(const struct shard *shard, struct dot first, struct dot last, struct dot_set *out) {
    if (dot_replica(first) != shard->config.self) return;
    dot_set_add_except(out, beyond_elsewhere(shard, (struct dot_range){first, last}), &cache_of(shard)->dots_elsewhere);
}

static void add_unconfirmed_of(struct shard *shard, struct handle *handle, void *out) {
    const struct element *e = handle->element;
    for (uint32_t i = 0; i < e->sibling_count; i++) add_unconfirmed(shard, e->siblings[i].dot, e->siblings[i].dot, out);
    for (uint32_t i = 0; i < e->increment_count; i++) {
        struct dot dot = dot_make(e->increments[i].replica, e->increments[i].n);
        if (increment_live(&e->increments[i])) add_unconfirmed(shard, dot, dot, out);
    }
}

void shard_find_unconfirmed(struct shard *shard, uint64_t key_hash, struct dot_set *out) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    const struct tally *tally = key ? tally_next(key, NULL) : NULL;
    struct ghost ghost;
    if (key && !tally) key_each(shard, key, add_unconfirmed_of, out);
    for (; tally; tally = tally_next(key, tally))
        for (const struct writer *w = tally->writers; w < tally->writers + tally->writer_count; w++)
            if (w->writes) add_unconfirmed(shard, dot_make(w->replica, 1), dot_make(w->replica, w->newest), out);
    for (struct ghost_walk w = ghosts_of(shard, key_hash); shard->spill && ghosts_next(shard, &w, &ghost);)
        add_unconfirmed(shard, ghost.dot, ghost.dot, out);
}

bool shard_ghosts_are_by(const struct shard *shard, uint64_t key_hash, writer_test *test, const void *arg) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (!test(arg, dot_replica(ghost.dot), ghost.learned)) return false;
    return true;
}

struct testing {
    writer_test *test;
    const void *arg;
    bool all;
};

static void test_element(struct shard *shard, struct handle *handle, void *arg) {
    struct testing *t = arg;
    (void)shard;
    for (uint32_t i = 0; i < handle->element->sibling_count; i++)
        t->all = t->all && t->test(t->arg, dot_replica(handle->element->siblings[i].dot), false);
}

bool shard_values_are_by(struct shard *shard, uint64_t key_hash, writer_test *test, const void *arg) {
    struct testing t = {test, arg, true};
    struct key *key = shard_key_by_hash(shard, key_hash);
    if (key) key_each(shard, key, test_element, &t);
    return t.all;
}

uint64_t shard_key_bytes(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    bool live = key && (!key_has_fields(key) || key_live_elements(key));
    return live ? key_mem_bytes(key, 8) : 0;
}
