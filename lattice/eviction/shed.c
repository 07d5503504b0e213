#include "lattice/eviction/shed.h"

#include "lattice/cache/writes.h"

/* Remixes the hash: tables index by its top bits, so the remaining keys must be spread over those. */
bool shed_has(const struct shard *shard, uint64_t key_hash) {
    return key_hash * UINT64_C(0x9e3779b97f4a7c15) >> 40 < cache_of(shard)->shed.gone;
}

size_t shard_shed(struct shard *shard, uint32_t kept, bool is_last, int64_t now_ms) {
    shard_assert_held(shard);
    struct buf hashes = {0};
    struct key *key;
    uint64_t hash;
    cache_of(shard)->shed.gone = SHED_ALL - kept;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));) {
        hash = key_hash(shard, key);
        bool has_writes = key_live(key) || key_has_expiry(key) || shard_has_ghosts(shard, hash);
        if (shed_has(shard, hash) && has_writes && !database_is_hidden(database_of(key_name(key)))) buf_put(&hashes, &hash, sizeof hash);
    }
    for (uint64_t from = 0; shard_evicted_keys(shard, from, &hash, 1) && (from = hash + 1);)
        if (shed_has(shard, hash) && !shard_key_by_hash(shard, hash)) buf_put(&hashes, &hash, sizeof hash);
    size_t count = hashes.len / sizeof hash;
    for (size_t i = count; i--;) { /* backwards, since the keys are sorted: see core/table.h */
        memcpy(&hash, hashes.data + i * sizeof hash, sizeof hash);
        key_end(shard, shard_key_by_hash(shard, hash), hash, REMOVAL_NOT_LOADED, now_ms);
    }
    buf_fini(&hashes);
    for (hash = 0; is_last && shard_lacked_keys(shard, hash, &hash, 1); count++)
        key_end(shard, shard_key_by_hash(shard, hash), hash, REMOVAL_NOT_LOADED, now_ms);
    if (count) shard_forget_shed(shard);
    return count;
}

bool shed_is_patched(const struct shard *shard, uint64_t key_hash) { return sorted_get(&cache_of(shard)->shed.patched, key_hash); }

void shed_misses_patch(struct shard *shard, uint64_t key_hash, bool is_due) {
    struct shed *s = &cache_of(shard)->shed;
    s->lacks_base |= is_due && shard_has_ghosts(shard, key_hash);
    s->patched.width = sizeof key_hash;
    if (s->lacks_base && !shed_is_patched(shard, key_hash)) sorted_add(&s->patched, &key_hash, &s->account);
}

bool shard_lacks_base(const struct shard *shard) { return cache_of(shard)->shed.lacks_base; }

void shard_end_load(struct shard *shard) {
    sorted_fini(&cache_of(shard)->shed.patched, &cache_of(shard)->shed.account);
    cache_of(shard)->shed = (struct shed){0};
}
