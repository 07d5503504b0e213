#include "net/node/oversized.h"

#include "core/log.h"
#include "core/minmax.h"
#include "lattice/cache/oversized.h"
#include "lattice/cache/reclaim.h"
#include "net/node/node.h"

#define MARGIN_PART 32U /* 1/32 of maxmemory is left for the node's tables and replication logs */
#define LEAST_BYTES (1U << 20)
#define AGAIN_US 1000
#define SEARCH_PART 16 /* fruitless searches take at most 1/16 of the time */
#define WARN_US 60000000

/* Only a shard larger than the limit can hold an oversized key. */
static uint64_t bytes_if_large(const struct shard *shard, uint64_t limit) {
    uint64_t bytes = shard_mem_about(shard);
    return bytes > limit ? bytes : 0;
}

static uint64_t large_shards_bytes(const struct node *node, uint64_t limit) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) bytes += bytes_if_large(node->shards[i], limit);
    return bytes;
}

static struct oversized_keys search(struct node *node, uint64_t limit) {
    struct oversized_keys found = {0};
    struct eviction how = room_eviction(node);
    uint64_t searched = 0;
    if (how.how == EVICT_SHARED) how.how = EVICT_KEYS; /* no peer has room for the value either */
    how.takes_watched = how.how == EVICT_KEYS;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        struct shard *shard = node->shards[i];
        if (!bytes_if_large(shard, limit) || !node_enter_merging(node, i)) continue;
        if (!shard_has_reclaims(shard)) shard_evict_oversized(shard, &how, limit, node_now(node).wall_ms, &found);
        if (!shard_has_reclaims(shard) && shard_mem_bytes(shard) > limit) searched += shard_mem_bytes(shard);
        if (found.evicted) atomic_store(&node->room.oversized.resets_us, node_now(node).mono_us + oom_patience_us(node));
        node_unlock(node, i);
    }
    atomic_store(&node->room.oversized.searched_bytes, searched);
    room_count_evicted(node, how.how, found.evicted);
    return found;
}

static void warn(struct oversized *o, const struct oversized_keys *found, int64_t now_us) {
    if ((!found->evicted && !found->is_exempt) || now_us < atomic_load(&o->warns_us)) return;
    atomic_store(&o->warns_us, now_us + WARN_US);
    log_line(LOG_WARNING, "a single key is too large for maxmemory, %s",
             found->evicted ? "and was evicted" : "and has no TTL, so writes are refused. Find it with redis-cli --memkeys, and delete it");
}

static void forget(struct oversized *o) {
    if (!atomic_load(&o->searched_bytes) && !atomic_load(&o->since_us) && !atomic_load(&o->staying_bytes)) return;
    atomic_store(&o->searched_bytes, 0);
    atomic_store(&o->since_us, 0);
    atomic_store(&o->staying_bytes, 0);
}

bool oversized_evict(struct node *node) {
    struct oversized *o = &node->room.oversized;
    uint64_t most = atomic_load(&node->room.most), limit = max_u64(most - most / MARGIN_PART, LEAST_BYTES);
    bool may_have_one = node_mem_about(node) > most + most / MARGIN_PART && room_evicts(node) && !atomic_load(&node->room.replays);
    uint64_t bytes = may_have_one ? large_shards_bytes(node, limit) : 0, searched = atomic_load(&o->searched_bytes);
    if (!bytes) {
        forget(o);
        return false;
    }
    int64_t now_us = node_now(node).mono_us;
    if (now_us < atomic_load(&o->again_us) && max_u64(bytes, searched) - min_u64(bytes, searched) < limit / 2) return false;
    struct oversized_keys found = search(node, limit);
    atomic_store(&o->again_us, now_us + AGAIN_US + SEARCH_PART * (node_now(node).mono_us - now_us));
    warn(o, &found, now_us);
    int64_t since_us = atomic_load(&o->since_us);
    if (!since_us || found.evicted) since_us = now_us;
    atomic_store(&o->since_us, found.staying_bytes ? since_us : 0);
    if (found.staying_bytes && !found.is_exempt) gossip_request_acks(node->gossip);
    uint64_t staying = found.is_exempt || now_us - since_us < oom_patience_us(node) ? found.staying_bytes : 0;
    atomic_store(&o->is_exempt, found.is_exempt);
    return atomic_exchange(&o->staying_bytes, staying) < staying || found.evicted;
}
