#include "lattice/cache/features.h"

#include "core/minmax.h"
#include "lattice/eviction/evicted_keys.h"
#include "lattice/cache/state.h"

#define LOOKS 8U /* keys that are read for each sample */
#define HASH_SAMPLES 16U

struct sample {
    double sum_ms;
    size_t count;
};

static void add(struct sample *s, int64_t at_ms, int64_t now_ms) {
    if (at_ms == EXPIRY_NEVER || at_ms <= now_ms) return;
    s->sum_ms += (double)at_ms - (double)now_ms;
    s->count++;
}

/* The expiry heap finds the few keys that expire among many others, and those that are not in memory. */
static struct sample sample_hints(const struct shard *shard, unsigned database, size_t looks, int64_t now_ms) {
    const struct due_heap *hints = &cache_of(shard)->due;
    struct sample s = {0};
    for (size_t i = 0; i < hints->count; i += hints->count / max_u64(looks, 1) + 1) {
        uint64_t hash = hints->items[i].key_hash;
        const struct key *key = shard_key_by_hash(shard, hash);
        if (key ? database_of(key_name(key)) == database : evicted_is_of(shard, hash, database))
            add(&s, expiry_due(shard, key, hash, NULL), now_ms);
    }
    return s;
}

/* A table has the order of the hashes, so its first keys are a fair sample. */
double shard_mean_ttl(const struct shard *shard, unsigned database, size_t samples, int64_t now_ms) {
    struct sample s = {0};
    size_t at = 0, looks = samples * LOOKS;
    for (const struct key *key; s.count < samples && looks-- && (key = table_next(base_keys(shard, database), &at));)
        if (key_live(key)) add(&s, key_expiry(key), now_ms);
    if (samples && !s.count) s = sample_hints(shard, database, samples * LOOKS, now_ms);
    return s.count ? s.sum_ms / (double)s.count : 0;
}

uint64_t shard_timed_hashes(const struct shard *shard, unsigned database) {
    const struct pairs *schedule = &cache_of(shard)->fields.schedule;
    uint64_t all = pairs_count(schedule), looks = min_u64(all, HASH_SAMPLES), found = 0;
    if (!shard->bases) return database ? 0 : all;
    for (uint64_t i = 0; i < looks; i++) {
        const struct key *key = shard_key_by_hash(shard, pairs_at(schedule, i * all / looks).value);
        found += key && database_of(key_name(key)) == database;
    }
    return looks ? found * all / looks : 0;
}
