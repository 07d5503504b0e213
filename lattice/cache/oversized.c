#include "lattice/cache/oversized.h"

#include "core/minmax.h"
#include "lattice/cache/state.h"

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

/* Samples of a collection could miss its one large element, or take all elements for as large. */
void shard_evict_oversized(struct shard *shard, const struct eviction *how, uint64_t bytes, int64_t now_ms, struct oversized_keys *sum) {
    shard_assert_held(shard);
    if (shard->spill) bytes = max_u64(bytes, shard->spill->port->key_bytes_max);
    if (shard->account.held <= bytes) return;
    size_t count;
    struct key **keys = keys_list(shard, &count);
    while (count--) {
        const struct key *key = keys[count];
        if (key_live(key) && !database_is_hidden(database_of(key_name(key))) && key_mem_bytes(key, 0) > bytes)
            evict_one(shard, how, key_hash(shard, key), bytes, now_ms, sum);
    }
    mem_free((void *)keys);
}
