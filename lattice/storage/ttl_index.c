#include "lattice/storage/ttl_index.h"

#include "lattice/storage/state.h"

/* -------------------------------------------------------------- small hashes */

static void each_in_small(const struct key *key, int64_t after_ms, end_visit *visit, void *arg) {
    struct ttl_index *ttl_index = key_ttl_index(key);
    struct small_walk walk = small_walk(key);
    struct end {
        const struct field *field;
        int64_t ms;
    } ends[SMALL_COUNT_MAX], one;
    size_t count = 0;
    while ((one.field = small_next(&walk))) {
        one.ms = field_end(ttl_index->shard, key, one.field);
        if (one.ms == EXPIRY_NEVER) continue;
        size_t at = count++;
        for (; at && ends[at - 1].ms > one.ms; at--) ends[at] = ends[at - 1];
        ends[at] = one;
    }
    ttl_index->bound_ms = count ? ends->ms : EXPIRY_NEVER;
    for (size_t i = 0; i < count; i++)
        if (ends[i].ms > after_ms && !visit(ends[i].field, ends[i].ms, arg)) return;
}

static bool count_end(const struct field *field, int64_t end_ms, void *count) {
    (void)field, (void)end_ms;
    ++*(uint64_t *)count;
    return true;
}

static bool take_end(const struct field *field, int64_t end_ms, void *out) {
    (void)field;
    *(int64_t *)out = end_ms;
    return false;
}

/* -------------------------------------------------------------- loose hashes */

static struct pairs *ends_of(const struct key *key) { return &key_loose_ttl_index(key)->ends; }

struct visiting {
    const struct key *key;
    struct pair end;
    end_visit *visit;
    void *arg;
};

/* Several fields may have one tag. */
static bool stops_at(void *field, const void *arg) {
    const struct visiting *v = arg;
    return field_end(key_ttl_index(v->key)->shard, v->key, field) == v->end.key && !v->visit(field, v->end.key, v->arg);
}

static void each_in_loose(const struct key *key, int64_t after_ms, end_visit *visit, void *arg) {
    const struct pairs *ends = ends_of(key);
    struct visiting v = {.key = key, .visit = visit, .arg = arg};
    key_ttl_index(key)->bound_ms = ttl_index_first_after(key, INT64_MIN);
    for (uint64_t rank = pairs_until(ends, after_ms); pairs_next(ends, &rank, &v.end);)
        if (field_with_tag(key, (uint32_t)v.end.value, stops_at, &v)) return;
}

/* ---------------------------------------------------------------- both forms */

void ttl_index_each_after(const struct key *key, int64_t after_ms, end_visit *visit, void *arg) {
    (is_small(key) ? each_in_small : each_in_loose)(key, after_ms, visit, arg);
}

int64_t ttl_index_first_after(const struct key *key, int64_t after_ms) {
    int64_t first_ms = EXPIRY_NEVER;
    if (is_small(key)) {
        each_in_small(key, after_ms, take_end, &first_ms);
        return first_ms;
    }
    uint64_t rank = pairs_until(ends_of(key), after_ms);
    return rank < pairs_count(ends_of(key)) ? pairs_at(ends_of(key), rank).key : first_ms;
}

int64_t ttl_index_bound_after(const struct key *key, int64_t after_ms) {
    int64_t bound_ms = key_ttl_index(key)->bound_ms;
    return bound_ms > after_ms ? bound_ms : ttl_index_first_after(key, after_ms);
}

uint64_t ttl_index_ended(const struct key *key) {
    const struct ttl_index *ttl_index = key_ttl_index(key);
    uint64_t later = 0;
    if (ttl_index->bound_ms > ttl_index->now_ms) return 0;
    if (!is_small(key)) return pairs_until(ends_of(key), ttl_index->now_ms);
    each_in_small(key, ttl_index->now_ms, count_end, &later);
    return ttl_index->timed - later;
}

bool ttl_index_look(const struct key *key, struct ttl_index *ttl_index, int64_t now_ms) {
    bool is_step_back = now_ms < ttl_index->held_until_ms && now_ms >= ttl_index->held_until_ms - STEP_BACK_MS;
    ttl_index->now_ms = is_step_back ? ttl_index->held_until_ms : now_ms;
    return ttl_index->timed && ttl_index->timed == key_live_elements(key) && ttl_index_ended(key) == ttl_index->timed;
}

bool ttl_index_hides(const struct ttl_index *ttl_index, const struct key *key, const struct field *field) {
    return ttl_index->bound_ms <= ttl_index->now_ms && field_end(ttl_index->shard, key, field) <= ttl_index->now_ms;
}

bool key_has_field_expiries(const struct key *key) {
    const struct ttl_index *ttl_index = key_ttl_index(key);
    return ttl_index && ttl_index->timed > ttl_index_ended(key);
}

void ttl_index_move(struct shard *shard, const struct key *key, uint64_t field_hash, int64_t was_ms, int64_t is_ms) {
    if (was_ms == is_ms) return;
    struct ttl_index *ttl_index = key_ttl_index(key);
    ttl_index->timed += (uint32_t)(is_ms != EXPIRY_NEVER) - (was_ms != EXPIRY_NEVER);
    if (is_ms < ttl_index->bound_ms || !ttl_index->timed) ttl_index->bound_ms = is_ms;
    if (is_small(key)) return;
    if (was_ms != EXPIRY_NEVER) pairs_remove(ends_of(key), (struct pair){was_ms, table_tag(field_hash)}, &shard->aside);
    if (is_ms != EXPIRY_NEVER) pairs_add(ends_of(key), (struct pair){is_ms, table_tag(field_hash)}, &shard->aside);
    if (was_ms <= ttl_index->held_until_ms) ttl_index->bound_ms = ttl_index_first_after(key, INT64_MIN);
}
