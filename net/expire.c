#include "net/expire.h"

#include "net/node.h"

#define GRACE_MS 5000 /* keys that another node wrote are left to that node for so long */
#define AT_ONCE 128   /* keys that are looked at while a shard is locked once */
#define A_STEP 8192   /* keys that are looked at in one call; beyond it, each shard is only locked once */

#define EARLY_AT_ONCE_BYTES 8192U              /* that are freed while a shard is locked once */
#define EARLY_A_STEP_BYTES (UINT64_C(4) << 20) /* so that clients wait for some milliseconds only */
#define WARN_US 60000000

static uint64_t held_bytes(const struct node *node) { return atomic_load_explicit(&node->memory.held_bytes, memory_order_relaxed); }
static uint64_t maxmemory(const struct node *node) { return atomic_load_explicit(&node->room.most, memory_order_relaxed); }

size_t expire_early(struct node *node, uint64_t bytes) {
    uint64_t before = held_bytes(node), aim = before > bytes ? before - bytes : 0, share = bytes / node->shard_count + 1;
    size_t removed = 0;
    for (uint32_t vain = 0; held_bytes(node) > aim && vain < node->shard_count;) {
        uint32_t shard = atomic_fetch_add_explicit(&node->expire.next_shard, 1, memory_order_relaxed) % node->shard_count;
        size_t of_shard = 0, early = 0;
        if (node_enter(node, shard)) {
            uint64_t most = share < EARLY_AT_ONCE_BYTES ? share : EARLY_AT_ONCE_BYTES;
            of_shard = shard_expire_early(node->shards[shard], most, node_now(node).wall_ms, &early);
            node_unlock(node, shard);
        }
        atomic_fetch_add_explicit(&node->expire.early, early, memory_order_relaxed);
        removed += of_shard;
        vain = of_shard ? 0 : vain + 1;
    }
    return removed;
}

static size_t keep_budget(struct node *node) {
    enum expired_wait wait = gossip_expired_wait(node->gossip);
    bool minority = wait == EXPIRED_WAIT_IN_MINORITY;
    if (!minority || !atomic_load(&node->expire.had_bytes)) atomic_store(&node->expire.had_bytes, node_mem_about(node) + 1);
    if (wait < EXPIRED_WAIT_IN_MAJORITY || (minority && maxmemory(node))) return 0;
    uint64_t held = held_bytes(node), most = budget_for_expired(node) + (minority ? atomic_load(&node->expire.had_bytes) : 0);
    if (held <= most) return 0;
    return expire_early(node, held - most < EARLY_A_STEP_BYTES ? held - most : EARLY_A_STEP_BYTES);
}

/* Returns true if more is due in this shard. */
static bool expire_shard(struct node *node, uint32_t index, struct now now, size_t *removed) {
    struct shard *shard = node->shards[index];
    if (!node_enter(node, index)) return false; /* locked before the time is read, so that no write of a peer comes in between */
    bool knows_time = gossip_removes_expired(node->gossip);
    int64_t next_ms, now_ms = gossip_now(node->gossip, now).wall_ms;
    int64_t sure_ms = knows_time ? now_ms : gossip_earliest_ms(node->gossip, now.mono_us);
    room_watch_use(node, shard);
    shard_sweep_purged(shard, sure_ms);
    shard_set_company(shard, gossip_expired_wait(node->gossip) != EXPIRED_WAIT_FOR_NOBODY, now_ms - sure_ms);
    *removed += shard_expire_due(shard, now_ms, knows_time ? GRACE_MS : GRACE_FOREVER, AT_ONCE, &next_ms);
    node_unlock(node, index);
    return next_ms <= now_ms;
}

size_t node_expire(struct node *node, uint32_t first, uint32_t step) {
    struct now now = node_now(node);
    size_t removed = 0, looked = 0;
    for (uint32_t i = first; i < node->shard_count; i += step)
        while (expire_shard(node, i, now, &removed) && (looked += AT_ONCE) < A_STEP) continue;
    if (first == 0) budget_keep(node);
    return first == 0 ? removed + keep_budget(node) : removed;
}

uint64_t expire_warns(struct node *node) {
    struct expire *e = &node->expire;
    uint64_t since = atomic_load_explicit(&e->early, memory_order_relaxed) - e->warned_of;
    if (!since) return 0;
    int64_t now_us = node_now(node).mono_us;
    if (e->warned_us && now_us - e->warned_us < WARN_US) return 0;
    e->warned_us = now_us;
    e->warned_of += since;
    return since;
}
