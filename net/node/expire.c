#include "net/node/expire.h"

#include "core/minmax.h"
#include "gossip/replication/expired.h"
#include "lattice/expiry/revival.h"
#include "lattice/merging/merging.h"
#include "net/node/node.h"

#define GRACE_MS 5000 /* the node that wrote a key gets this long to remove it first */
#define AT_ONCE 128   /* keys examined per hold of a shard's lock */
#define SLICE 2048    /* work (shard_expiry_work) of one call: a millisecond or two */
/* A busy thread calls rarely, so it does more work per call. Otherwise keys would expire faster than they are removed. */
#define WORK_A_MS 400
#define SLICE_MOST 65536
#define DECIDED_SLICE_MOST 8192 /* their steps are long because of the slice itself, which goes through the Raft log */
#define CATCH_UP_MOST (UINT64_C(1) << 20)

#define EARLY_AT_ONCE_BYTES 8192U                /* bytes freed per hold of a shard's lock */
#define EARLY_A_STEP_BYTES (UINT64_C(256) << 10) /* so that clients wait for some milliseconds only */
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
            shard_note_expiring(node->shards[shard]);
            node_unlock(node, shard);
        }
        atomic_fetch_add_explicit(&node->expire.early, early, memory_order_relaxed);
        removed += of_shard;
        vain = of_shard ? 0 : vain + 1;
    }
    return removed;
}

static size_t keep_budget(struct node *node, bool *more) {
    enum expired_wait wait = gossip_expired_wait(node->gossip);
    bool minority = wait == EXPIRED_WAIT_IN_MINORITY;
    if (!minority || !atomic_load(&node->expire.had_bytes)) atomic_store(&node->expire.had_bytes, node_mem_about(node) + 1);
    bool is_long = wait >= EXPIRED_WAIT_IN_MAJORITY || (!maxmemory(node) && gossip_expired_are_put_off(node->gossip));
    if (!is_long || (maxmemory(node) && (minority || !room_evicts(node)))) return 0;
    uint64_t held = budget_held_bytes(node), most = budget_for_expired(node) + (minority ? atomic_load(&node->expire.had_bytes) : 0);
    if (held <= most) return 0;
    size_t removed = expire_early(node, held - most < EARLY_A_STEP_BYTES ? held - most : EARLY_A_STEP_BYTES);
    *more = *more || (removed && held - most > EARLY_A_STEP_BYTES);
    return removed;
}

/* Returns true if more is due in this shard. */
static bool expire_shard(struct node *node, uint32_t index, struct now now, bool only_hides, size_t *removed, uint64_t *work) {
    struct shard *shard = node->shards[index];
    if (!node_enter_merging(node, index)) return false; /* locked before the time is read, so that no write of a peer comes in between */
    bool knows_time = gossip_removes_expired(node->gossip);
    int64_t next_ms = INT64_MAX, now_ms = gossip_now(node->gossip, now).wall_ms;
    int64_t sure_ms = knows_time ? now_ms : gossip_earliest_ms(node->gossip, now.mono_us);
    room_watch_use(node, index);
    if (!shard_is_merging(shard)) shard_sweep_purged(shard, sure_ms);
    shard_set_peers(shard, gossip_expired_wait(node->gossip) != EXPIRED_WAIT_FOR_NOBODY, now_ms - sure_ms);
    uint64_t before = shard_expiry_work(shard);
    if (!only_hides) *removed += shard_expire_due(shard, now_ms, knows_time ? GRACE_MS : GRACE_FOREVER, AT_ONCE, &next_ms);
    uint64_t done = shard_expiry_work(shard) - before;
    shard_note_expiring(shard);
    node_unlock(node, index);
    *work += done;
    return next_ms <= now_ms && done;
}

void expire_catch_up(struct node *node, uint32_t shard) {
    struct now now = node_now(node);
    size_t removed = 0;
    for (uint64_t work = 0; expire_shard(node, shard, now, false, &removed, &work) && work < CATCH_UP_MOST;) continue;
}

static uint64_t slice_of(const struct expire_round *round, int64_t now_us) {
    int64_t work = round->goes_on ? (now_us - round->paused_us) / 1000 * WORK_A_MS : 0;
    return work < SLICE ? SLICE : (uint64_t)work;
}

size_t expire_slice(struct node *node, uint32_t first, uint32_t step, struct expire_round *round) {
    struct now now = node_now(node);
    uint32_t shards = first < node->shard_count ? (node->shard_count - first - 1) / step + 1 : 0;
    uint64_t work = 0,
             most = min_u64(slice_of(round, now.mono_us), shard_has_raft_format(node->shards[0]) ? DECIDED_SLICE_MOST : SLICE_MOST);
    size_t removed = 0;
    for (uint32_t i = 0; i < shards && work < most; i++) {
        uint32_t shard = first + round->next++ % shards * step;
        while (expire_shard(node, shard, now, round->only_hides, &removed, &work) && work < most) continue;
    }
    round->goes_on = work >= most;
    if (first == 0) budget_keep(node);
    if (first == 0) removed += keep_budget(node, &round->goes_on);
    if (round->goes_on) round->paused_us = node_now(node).mono_us;
    return removed;
}

/* Locking a shard performs its revivals. A shard that a slow script holds merges nothing meanwhile. */
void expire_revive(struct node *node) {
    if (!atomic_load_explicit(&node->memory.revives, memory_order_relaxed) || atomic_load(&node->room.replays)) return;
    atomic_store(&node->memory.revives, false);
    for (uint32_t i = 0; i < node->shard_count; i++)
        if (revival_is_due(node->shards[i]) && node_enter(node, i)) node_unlock(node, i);
}

void expire_hold(struct node *node, int64_t from_ms) { gossip_hold_expired(node->gossip, from_ms); }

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
