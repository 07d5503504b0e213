#include "net/node/oom.h"

#include "core/log.h"
#include "core/minmax.h"
#include "gossip/fetch/holders.h"
#include "gossip/services/trips.h"
#include "lattice/eviction/oldest.h"
#include "lattice/eviction/oversized.h"
#include "net/node/node.h"

#define FLOOR_BYTES (UINT64_C(1) << 20)
#define OVERDRAFT_BYTES (UINT64_C(4) << 20)
#define PATIENCE_US_LEAST 1000000
#define STEP_BYTES_MOST (UINT64_C(256) << 10)
#define ESTIMATE_SLOTS 2048U
#define ESTIMATE_US 50000
#define WATCH_US 500000
#define SEARCH_PART 16 /* fruitless searches take at most 1/16 of the time */
#define SENDING_US 20000
#define RESETS_US 100000 /* near peers have confirmed resets by then */
#define RESETS_US_MOST 30000000

void oom_init(struct oom *s) {
    s->floor_bytes = FLOOR_BYTES;
    oom_set(s, 0, false, true);
}

/* A write must finish within evicted-writes-ms, so the patience is shorter. */
void oom_set(struct oom *s, int64_t evicted_writes_ms, bool deletes, bool sheds) {
    int64_t us = evicted_writes_ms * 1000 / 3 * 2;
    atomic_store(&s->patience_us, us > PATIENCE_US_LEAST ? us : PATIENCE_US_LEAST);
    atomic_store(&s->deletes, deletes);
    atomic_store(&s->sheds, sheds);
}

int64_t oom_patience_us(const struct node *node) { return atomic_load(&node->room.oom.patience_us) + gossip_distance_us(node->gossip); }

uint64_t oom_overdraft(uint64_t most) { return (most / 2 < OVERDRAFT_BYTES ? most / 2 : OVERDRAFT_BYTES) + most / 64; }

bool oom_is_below_floor(const struct node *node) { return node_mem_about(node) < node->room.oom.floor_bytes; }

/* A last resort follows a search through all shards, so it frees more than the next write needs. */
static uint64_t aim_of(const struct node *node, uint64_t most) {
    uint64_t limit = most > node->room.oom.floor_bytes ? most : node->room.oom.floor_bytes;
    return limit - (limit / 64 < STEP_BYTES_MOST ? limit / 64 : STEP_BYTES_MOST);
}

bool oom_has_larger_member(const struct node *node) {
    enum company company = gossip_company(node->gossip);
    return company != COMPANY_ALONE && company != COMPANY_LARGEST;
}

bool oom_spares_lasting(const struct node *node) {
    return gossip_has_volatile_peer(node->gossip) && gossip_company(node->gossip) == COMPANY_LARGEST &&
           !atomic_load(&node->room.oom.deletes);
}

/* ------------------------------------------------------- ghosts and counters */

/* A node that is far too small for the keys of a larger one is misconfigured, and must not empty that node. */
static bool may_delete(struct node *node, uint64_t most) {
    if (!oom_has_larger_member(node)) return true;
    return atomic_load(&node->room.oom.deletes) && sub_or_zero(node_mem_about(node), budget_excess(node)) <= 2 * most &&
           gossip_has_writes(node->gossip);
}

static bool delete_oldest(struct node *node, uint64_t aim, struct eviction how) {
    uint64_t keys;
    how.how = EVICT_OLDEST;
    bool is_done = room_evict_to(node, aim, how, &keys);
    if (keys && oom_has_larger_member(node) && !atomic_fetch_add(&node->room.oom.deleted, keys))
        log_line(LOG_WARNING, "maxmemory is too small for the names and counters of all keys: the keys that were written longest ago are "
                              "deleted on all nodes, also on larger ones. Raise maxmemory, or set evict-everywhere to no");
    return is_done;
}

static uint64_t estimate_residue(struct node *node, int64_t now_us, bool is_capped) {
    uint64_t bytes = 0;
    struct rng rng;
    rng_seed(&rng, (uint64_t)now_us);
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (!node_enter(node, i)) continue;
        bytes += shard_residue_bytes(node->shards[i], &rng, ESTIMATE_SLOTS / node->shard_count + 1, is_capped);
        node_unlock(node, i);
    }
    return bytes;
}

uint64_t oom_residue_bytes(struct node *node) { return estimate_residue(node, node_now(node).mono_us, true); }

/* The estimate varies, so the warning has hysteresis. */
void oom_watch_residue(struct node *node, uint64_t most) {
    struct oom *s = &node->room.oom;
    if (!room_evicts(node) || !oom_has_larger_member(node) || most < s->floor_bytes || atomic_load(&node->room.replays)) return;
    if (gossip_company_traits(node->gossip) & COMPANY_UNMET) return;
    int64_t now_us = node_now(node).mono_us, due_us = atomic_load(&s->watch_us);
    if (now_us < due_us || !atomic_compare_exchange_strong(&s->watch_us, &due_us, now_us + WATCH_US)) return;
    uint64_t residue = node_mem_about(node) > most / 3 ? estimate_residue(node, now_us, true) : 0;
    atomic_store(&s->residue, residue);
    atomic_store(&s->is_crowded, residue > most / (atomic_load(&s->is_crowded) ? 3 : 2));
}

bool oom_is_crowded(const struct node *node) {
    return atomic_load(&node->room.oom.is_crowded) && room_evicts(node) && oom_has_larger_member(node);
}

void oom_limit_residue(struct node *node, uint64_t most, struct eviction how) {
    struct oom *s = &node->room.oom;
    if (most < s->floor_bytes || !atomic_load(&s->deletes)) return;
    int64_t now_us = node_now(node).mono_us, due_us = atomic_load(&s->estimate_us);
    if (now_us >= due_us && atomic_compare_exchange_strong(&s->estimate_us, &due_us, now_us + ESTIMATE_US)) {
        uint64_t residue = estimate_residue(node, now_us, true), surplus = sub_or_zero(residue, most / 4 * 3);
        atomic_store(&s->surplus, surplus && may_delete(node, most) ? (int64_t)surplus : 0);
        if (residue < most / 2) atomic_store(&s->estimate_us, now_us + INT64_C(4) * ESTIMATE_US);
    }
    int64_t surplus = atomic_load(&s->surplus);
    if (surplus <= 0) return;
    uint64_t over = room_bytes_over(node, most), left = sub_or_zero(over, (uint64_t)surplus);
    atomic_fetch_sub(&s->surplus, (int64_t)(over - left + MEM_STEP));
    delete_oldest(node, most + left, how);
}

/* Other memory may be filling the node, such as a large value that a client waits for. So keys of larger nodes keep half of the room. */
static bool delete_for_rest(struct node *node, uint64_t most, struct eviction how) {
    uint64_t aim = aim_of(node, most);
    bool helps =
        !oom_has_larger_member(node) || estimate_residue(node, node_now(node).mono_us, false) >= aim / 2 + room_bytes_over(node, aim);
    how.own_only = false; /* own_only would spare hot keys, and a few large collections may all be hot */
    return helps && may_delete(node, most) && delete_oldest(node, aim, how);
}

/* -------------------------------------------------------- unconfirmed values */

static bool evict_trusting(struct node *node, uint64_t aim, struct eviction how, enum evict_how fate, enum evict_trust trust) {
    how.how = fate;
    how.trust = trust;
    how.keeps_counters = true;
    how.own_only = false;
    how.culls = 0;
    return room_evict_to(node, aim, how, &(uint64_t){0});
}

/* Large values may take long to reach another region. Hot values give way to them, so that small writes need not wait. */
static bool make_way_for_large(struct node *node, uint64_t aim, struct eviction how) {
    return gossip_gets_ghosts(node->gossip) && atomic_load(&node->unconfirmed.bytes) &&
           evict_trusting(node, aim, how, EVICT_VALUES, TRUST_NONE);
}

/* The node that wrote a value keeps it, so this node may evict the values of peers. */
static bool leave_to_writers(struct node *node, uint64_t aim, struct eviction how) {
    bool has_unconfirmed = false;
    how.finds_unconfirmed = &has_unconfirmed;
    bool is_done = evict_trusting(node, aim, how, EVICT_VALUES, TRUST_WRITERS);
    atomic_store(&node->room.oom.has_unconfirmed, has_unconfirmed);
    return is_done;
}

bool oom_awaits_peer(const struct node *node) {
    return atomic_load(&node->room.oom.has_unconfirmed) && gossip_reaches_larger(node->gossip);
}

/* A ghost is never worse than a delete: if no node has its value, the key is found to be lost. */
bool oom_give_up(struct node *node, uint64_t most, struct eviction how, int64_t short_us) {
    struct oom *s = &node->room.oom;
    if (oom_is_below_floor(node) || atomic_load(&node->room.replays)) return false;
    uint64_t aim = aim_of(node, most), over = room_bytes_over(node, most), began = atomic_load(&s->began_bytes);
    bool keeps_own = gossip_reaches_larger(node->gossip);
    if (keeps_own && make_way_for_large(node, aim, how) && aim <= most) return true;
    if (keeps_own) gossip_needs_holder(node->gossip, node_now(node).mono_us);
    if (!began || over < began) atomic_store(&s->began_bytes, began = over);
    if (short_us >= oom_patience_us(node) && gossip_company(node->gossip) != COMPANY_UNKNOWN) atomic_store(&s->is_overdue, true);
    if (!atomic_load(&s->is_overdue)) {
        uint64_t allowed = began + oom_overdraft(most);
        if (over > allowed) evict_trusting(node, aim + allowed, how, EVICT_VALUES, TRUST_WRITERS);
        return false;
    }
    bool is_done = oom_has_larger_member(node) &&
                   (leave_to_writers(node, aim, how) || (!keeps_own && evict_trusting(node, aim, how, EVICT_VALUES, TRUST_SENT)));
    if (!room_bytes_over(node, most)) return true;
    /* Values that were just written become evictable in a moment, so no key is deleted for them. */
    if (!is_done && short_us >= SENDING_US)
        is_done = (!keeps_own && evict_trusting(node, aim, how, EVICT_UNSHARED, TRUST_SENT)) || delete_for_rest(node, most, how);
    return is_done && aim <= most;
}

bool oom_lends(const struct node *node) {
    uint64_t most = atomic_load(&node->room.most);
    if (oom_is_below_floor(node) && atomic_load(&node->room.policy) > ROOM_VOLATILE_TTL) return room_evicts(node);
    return room_evicts(node) && node_mem_about(node) <= most + budget_slack(node) / 2 + oom_overdraft(most);
}

void oom_end(struct oom *s) {
    if (!atomic_load_explicit(&s->began_bytes, memory_order_relaxed) && !atomic_load_explicit(&s->is_overdue, memory_order_relaxed)) return;
    atomic_store(&s->began_bytes, 0);
    atomic_store(&s->is_overdue, false);
    atomic_store(&s->has_unconfirmed, false);
}

/* -------------------------------------------------------------------- resets */

static bool is_full_of_stuck(const struct node *node, uint64_t most) {
    return atomic_load_explicit(&node->memory.stuck_bytes, memory_order_relaxed) > most / 4 * 3;
}

/* Refusing writes would free none of these resets, and they cannot outnumber the counters that the node had. */
bool oom_grant(struct node *node, uint64_t most) {
    struct oom *s = &node->room.oom;
    if (!is_full_of_stuck(node, most) || gossip_resets_wait(node->gossip) == RESETS_WAIT_NOT) return false;
    uint64_t more = room_bytes_over(node, most) + budget_slack(node) / 2, granted = atomic_load(&s->granted);
    return granted + more <= most / 2 && atomic_compare_exchange_strong(&s->granted, &granted, granted + more) &&
           !room_bytes_over(node, most);
}

/* Returns 0 if writes need not wait. Otherwise *aim is the memory left for everything but the resets. */
static uint64_t over_by_resets(const struct node *node, uint64_t most, uint64_t *aim) {
    uint64_t slack = budget_slack(node), beyond = node_mem_about(node) > most + slack ? sub_or_zero(budget_moving_bytes(node), slack) : 0;
    *aim = sub_or_zero(most, beyond);
    return !beyond ? 0 : room_bytes_over(node, *aim) + sub_or_zero(beyond, most);
}

bool oom_limit_resets(struct node *node, uint64_t most) {
    struct oom *s = &node->room.oom;
    uint64_t aim, over = over_by_resets(node, most, &aim);
    int64_t since_us = atomic_load_explicit(&s->resets_us, memory_order_relaxed);
    if (atomic_load_explicit(&s->granted, memory_order_relaxed) && !is_full_of_stuck(node, most)) atomic_store(&s->granted, 0);
    if (!over && since_us) atomic_store(&s->resets_us, 0);
    if (!over) return true;
    int64_t now_us = node_now(node).mono_us;
    if (!since_us) atomic_store(&s->resets_us, since_us = now_us);
    if (now_us < atomic_load(&node->room.oversized.resets_us)) return false;
    bool is_urgent = over > oom_overdraft(most) || now_us - since_us >= oom_patience_us(node);
    if ((!is_urgent && now_us - since_us < RESETS_US) || now_us < atomic_load(&s->again_us)) return false;
    struct eviction how = room_eviction(node);
    how.keeps_counters = true;
    how.spares = is_urgent ? HEAT_COUNT_HOT : ROOM_WARM_USES;
    if (!room_evict_to(node, aim, how, &(uint64_t){0}))
        atomic_store(&s->again_us, now_us + RESETS_US + SEARCH_PART * (node_now(node).mono_us - now_us));
    return !over_by_resets(node, most, &aim);
}

bool oom_resets_are_overdue(const struct node *node) {
    int64_t since_us = atomic_load_explicit(&node->room.oom.resets_us, memory_order_relaxed);
    return since_us && node_now(node).mono_us - since_us >= RESETS_US_MOST;
}

/* --------------------------------------------------------------- oversized */

#define MARGIN_PART 32U /* 1/32 of maxmemory is left for the node's tables and replication logs */
#define LEAST_BYTES (1U << 20)
#define AGAIN_US 1000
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
