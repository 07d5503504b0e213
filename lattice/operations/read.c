/* Client reads that span several features: they skip expired and purged keys. */
#include "lattice/cache/state.h"
#include "lattice/merging/merging.h"

/* True if KEYS, SCAN and RANDOMKEY show the key. */
static bool is_listed(const struct shard *shard, const struct key *key, int64_t now_ms) {
    return key_visible(key, now_ms) && !key_is_purged(shard, key);
}

struct key *shard_listed_key(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key = shard_key_by_hash(shard, key_hash);
    return key && is_listed(shard, key, now_ms) ? key : NULL;
}

static struct key *next_listed(const struct shard *shard, const struct table *table, size_t *at, int64_t now_ms) {
    struct key *key;
    while ((key = table_next(table, at)))
        if (is_listed(shard, key, now_ms)) return key;
    return NULL;
}

#define RANDOM_TRIES 32

struct key *shard_key_random(struct shard *shard, unsigned database, struct rng *rng, int64_t now_ms) {
    shard_assert_held(shard);
    const struct table *table = base_keys(shard, database);
    for (int i = 0; i < RANDOM_TRIES; i++) {
        struct key *key = table_random(table, rng);
        if (key && is_listed(shard, key, now_ms)) return key;
    }
    size_t at = table->count ? (size_t)rng_below(rng, table_end(table)) : 0;
    struct key *key = next_listed(shard, table, &at, now_ms);
    at = 0;
    return key ? key : next_listed(shard, table, &at, now_ms);
}

struct key *shard_key_next(struct shard *shard, struct keys_at *at, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key;
    while ((key = keys_next(shard, at)))
        if (is_listed(shard, key, now_ms)) return key;
    return NULL;
}

struct key_visit {
    const struct shard *shard;
    void (*visit)(struct key *key, void *arg);
    void *arg;
    int64_t now_ms;
};

static void visit_visible(void *item, void *arg) {
    const struct key_visit *v = arg;
    if (is_listed(v->shard, item, v->now_ms)) v->visit(item, v->arg);
}

uint32_t shard_key_scan(struct shard *shard, unsigned database, uint32_t cursor, size_t want, int64_t now_ms,
                        void (*visit)(struct key *key, void *arg), void *arg) {
    shard_assert_held(shard);
    struct key_visit v = {shard, visit, arg, now_ms};
    return table_scan(base_keys(shard, database), cursor, want, visit_visible, &v);
}

bool shard_watch_broken(struct shard *shard, struct key_ref ref, const struct watch *watch, int64_t now_ms) {
    shard_assert_held(shard);
    shard_merge_key(shard, ref.hash);
    fields_hold(shard, shard_key_by_ref(shard, ref), ref.hash, now_ms);
    uint64_t state = watched_state(shard, ref.hash);
    const struct key *key = shard_find(shard, ref, now_ms);
    bool exists = key && !key_is_purged(shard, key);
    int64_t expiry;
    if (!exists && watch->had_expired && !shard_is_evicted(shard, ref, now_ms, &expiry))
        return false; /* at most, the expired key was removed meanwhile */
    return state != watch->state || (watch->existed && !exists);
}
