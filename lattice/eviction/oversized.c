#include "lattice/eviction/oversized.h"

#include "core/minmax.h"
#include "lattice/cache/state.h"

static void remember(struct shard *shard, uint64_t hash, uint64_t bytes) {
    struct oversized_ghost *at = cache_of(shard)->oversized.at;
    size_t replaced = 0;
    while (replaced + 1 < OVERSIZED_KEPT && at[replaced].key_hash != hash) replaced++;
    memmove(at + 1, at, replaced * sizeof *at);
    *at = (struct oversized_ghost){hash, shard_evicted_sum(shard, hash), bytes};
}

void oversized_end_slices(struct shard *shard, uint64_t key_hash) {
    struct oversized_ghost *at = cache_of(shard)->oversized.at;
    for (size_t i = 0; i < OVERSIZED_KEPT; i++)
        if (at[i].key_hash == key_hash) at[i].sum = shard_evicted_sum(shard, key_hash);
}

uint64_t shard_oversized_bytes(const struct shard *shard, uint64_t key_hash) {
    const struct oversized_ghost *at = cache_of(shard)->oversized.at;
    for (size_t i = 0; i < OVERSIZED_KEPT; i++)
        if (at[i].key_hash == key_hash && (shard->reclaims || at[i].sum == shard_evicted_sum(shard, key_hash))) return at[i].bytes;
    return 0;
}

static void evict_one(struct shard *shard, const struct eviction *how, uint64_t hash, uint64_t bytes, int64_t now_ms,
                      struct oversized_keys *sum) {
    bool is_exempt = how->expiring && expiry_due(shard, shard_key_by_hash(shard, hash), hash, NULL) == EXPIRY_NEVER;
    uint32_t reclaims = shard->reclaims;
    if (!is_exempt) shard_evict_key(shard, how, hash, now_ms);
    const struct key *rest = shard->reclaims > reclaims ? NULL : shard_key_by_hash(shard, hash);
    uint64_t rest_bytes = rest ? key_mem_bytes(rest, 0) : 0;
    sum->is_exempt |= is_exempt;
    if (rest_bytes > bytes)
        sum->staying_bytes += rest_bytes;
    else
        sum->evicted++;
}

/* Reads all elements, since a sample could miss a collection's one large element, or overestimate the others. */
void shard_evict_oversized(struct shard *shard, const struct eviction *how, uint64_t bytes, int64_t now_ms, struct oversized_keys *sum) {
    shard_assert_held(shard);
    if (shard->spill) bytes = max_u64(bytes, shard->spill->port->key_bytes_max);
    if (shard->account.held <= bytes) return;
    size_t count;
    struct key **keys = keys_list(shard, &count);
    while (count--) {
        const struct key *key = keys[count];
        uint64_t size = key_live(key) && !database_is_hidden(database_of(key_name(key))) ? key_mem_bytes(key, 0) : 0;
        if (size <= bytes) continue;
        uint64_t hash = key_hash(shard, key);
        evict_one(shard, how, hash, bytes, now_ms, sum);
        if (shard_has_ghosts(shard, hash)) remember(shard, hash, size);
    }
    mem_free((void *)keys);
}
