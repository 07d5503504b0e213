#include "net/node/last_invalidation.h"

#include "core/big_endian.h"
#include "gossip/replication/joining.h"
#include "lattice/merging/merging.h"
#include "net/node/node.h"

#define CAUGHT_UP_MS 1000 /* without a pull or a late write */
#define STEP_BACK_MS_MAX 500

void last_invalidation_init(struct node *node) {
    node->last_invalidation.shard = node_locate(node, bytes_str(INVALIDATION_KEY), &node->last_invalidation.key);
}

/* A peer's time on the disk may come from an initial sync that a crash has interrupted. The rest of the cache would then seem late. */
void last_invalidation_recover(struct node *node) {
    struct shard *shard = node->shards[node->last_invalidation.shard];
    shard_lock(shard);
    time_raise(&node->cache_keys.invalidated_ms, shard_own_invalidation(shard));
    shard_unlock(shard);
}

void last_invalidation_forget(struct node *node) {
    node->cache_keys.serves = false;
    node->cache_keys.invalidated_ms = node->last_invalidation.own_ms = 0;
}

void last_invalidation_note(struct node *node, int64_t now_ms) {
    if (now_ms < node->last_invalidation.own_ms) return;
    time_raise(&node->cache_keys.invalidated_ms, now_ms + INVALIDATION_AHEAD_MS);
    if (time_raise(&node->last_invalidation.own_ms, now_ms + INVALIDATION_AHEAD_MS)) node->last_invalidation.is_unsaved = true;
}

void last_invalidation_flushed(struct node *node, uint32_t shard) {
    if (shard == node->last_invalidation.shard && node->last_invalidation.own_ms) node->last_invalidation.is_unsaved = true;
}

bool last_invalidation_save(struct node *node) {
    struct last_invalidation *last = &node->last_invalidation;
    uint8_t text[sizeof(int64_t)];
    if (!atomic_load_explicit(&last->is_unsaved, memory_order_relaxed) || !node_enter_merging(node, last->shard)) return false;
    if (atomic_exchange(&last->is_unsaved, false)) {
        shard_merge_key(node->shards[last->shard], last->key.hash);
        put_big_endian(text, (uint64_t)node->cache_keys.invalidated_ms, sizeof text);
        shard_set(node->shards[last->shard], last->key, bytes_of(text, sizeof text), false, node_now(node).wall_ms);
        shard_note_expiring(node->shards[last->shard]);
    }
    return node_unlock(node, last->shard);
}

void last_invalidation_adopt(struct node *node) {
    struct cache_keys *c = &node->cache_keys;
    if (atomic_load_explicit(&c->received_ms, memory_order_relaxed) && c->serves && node_now(node).wall_ms > c->behind_ms + CAUGHT_UP_MS)
        time_raise(&c->invalidated_ms, atomic_exchange(&c->received_ms, 0));
}

/* After the cluster's time has stepped back, each new write would seem older than the last invalidation. */
static void limit_to_now(const struct node *node, _Atomic int64_t *time_ms) {
    int64_t was_ms = *time_ms, now_ms = node_now(node).wall_ms;
    if (was_ms > now_ms + STEP_BACK_MS_MAX) atomic_compare_exchange_strong(time_ms, &was_ms, now_ms);
}

void last_invalidation_tick(struct node *node, bool serves, bool has_leaves) {
    struct cache_keys *c = &node->cache_keys;
    if (!c->serves || !serves) c->serves = serves && gossip_has_synced(node->gossip);
    if (has_leaves)
        c->sets_read_ms = INT64_MAX;
    else
        limit_to_now(node, &c->sets_read_ms);
    limit_to_now(node, &node->last_invalidation.own_ms);
    limit_to_now(node, &c->invalidated_ms);
    limit_to_now(node, &c->behind_ms);
    last_invalidation_adopt(node);
    last_invalidation_save(node);
}
