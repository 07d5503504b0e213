/* Prefetches what a command needs of its shard, so that the cache misses overlap. */
#include "lattice/access/prefetch.h"

#include "lattice/cache/state.h"

#define CACHE_LINE 64U
#define KEY_BYTES_MOST 640U
/* With jemalloc a shard begins at the start of a cache line, so the compiler knows which lines the members from `first` to `last` have. */
#define FETCH_MEMBERS(shard, first, last) fetch_lines(shard, offsetof(struct shard_cache, first), offsetof(struct shard_cache, last))
static inline void fetch_lines(const struct shard *shard, size_t first, size_t last) {
#pragma GCC unroll 8
    for (size_t line = first / CACHE_LINE; line <= last / CACHE_LINE; line++) table_fetch((const char *)shard + line * CACHE_LINE);
}

void shard_expect_state(const struct shard *shard) {
    FETCH_MEMBERS(shard, replication.shard.lock, replication.shard.config.total);
    FETCH_MEMBERS(shard, replication.shard.clock, replication.shard.live);
    FETCH_MEMBERS(shard, replication.log.newest, replication.overtaken.account.held);
    FETCH_MEMBERS(shard, told, held.latest_ms);
}

void shard_expect(const struct shard *shard, uint64_t key_hash, bool writes) {
    shard_expect_state(shard);
    if (writes) table_fetch(&shard->cells[cell_index(key_hash, KIND_STRING)]);
    if (writes) table_fetch(&shard->cells[cell_index(key_hash, KIND_EXPIRY)]);
    key_expect(shard, key_hash);
}

const void *shard_guess(struct shard *shard, struct key_ref ref, bool writes) {
    shard_assert_held(shard);
    const struct heat *heat = &cache_of(shard)->heat;
    if (writes && cache_of(shard)->watches_use && heat->gone) table_fetch(gone_place(heat, ref.hash));
    table_fetch(shard->context.applied.at);
    if (writes) table_fetch(replication_of(shard)->log.newest);
    if (writes) table_fetch(replication_of(shard)->log.end);
    return key_guess(shard, ref);
}

/* A key's length is unknown until it is loaded, so this uses the mean. Larger keys are often collections in many pieces. */
void prefetch_keys(const struct shard *typical, const void *const *keys, size_t count) {
    uint64_t mean = __atomic_load_n(&typical->told_bytes, __ATOMIC_RELAXED) / (shard_key_count(typical) + 1);
    for (size_t i = 0; i < count; i++) table_fetch(keys[i]);
    for (size_t i = 0; i < count; i++) {
        const char *key = keys[i];
        table_fetch(key + CACHE_LINE);
        table_fetch(key + 96); /* a key may begin late in its cache line */
        for (size_t at = 96 + CACHE_LINE; at < mean && mean <= KEY_BYTES_MOST; at += CACHE_LINE) table_fetch(key + at);
    }
}
