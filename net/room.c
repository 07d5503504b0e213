#include "net/room.h"

#include "net/node.h"

#define AT_ONCE_BYTES 8192u /* that are freed in a shard while it is locked */
#define VAIN_MOST 32u       /* shards in a row where nothing can go, before all are tried in turn */

/* LRU and LFU are the same here: test/bench/hits.c shows that this finds more keys than either of Redis's. */
static bool goes_by_use(uint32_t policy) {
    return policy == ROOM_ALLKEYS_LRU || policy == ROOM_VOLATILE_LRU || policy == ROOM_ALLKEYS_LFU || policy == ROOM_VOLATILE_LFU;
}

/* So that the sum over all shards is off by 1 to 2 % at most. */
static uint64_t step_for(const struct node *node, uint64_t most) {
    uint64_t step = most / node->shard_count / 64;
    return !most || step > MEM_STEP ? MEM_STEP : step ? step : 1;
}

void room_set(struct node *node, uint64_t most, enum room_policy policy) {
    atomic_store(&node->memory.step, step_for(node, most));
    atomic_store(&node->room.most, most);
    atomic_store(&node->room.policy, policy);
    purges_limit(&node->purges, policy == ROOM_NOEVICTION ? 0 : most / 8);
    if (room_watches_use(node)) atomic_store(&node->room.watched, true);
    gossip_evicts(node->gossip, policy == ROOM_NOEVICTION ? 0 : most);
}

bool room_watches_use(const struct node *node) {
    uint32_t policy = atomic_load_explicit(&node->room.policy, memory_order_relaxed);
    return atomic_load_explicit(&node->room.most, memory_order_relaxed) && goes_by_use(policy);
}

static struct eviction eviction_by(uint32_t policy) {
    enum evict_by by = goes_by_use(policy) ? EVICT_UNUSED : policy == ROOM_VOLATILE_TTL ? EVICT_TTL : EVICT_RANDOM;
    return (struct eviction){.by = by, .expiring = policy <= ROOM_VOLATILE_TTL};
}

/* Returns how many keys went. */
static size_t evict_from(struct node *node, uint32_t shard, const struct eviction *how, struct rng *rng, uint64_t bytes) {
    if (!node_enter(node, shard)) return 0;
    size_t evicted = shard_evict(node->shards[shard], how, rng, bytes, node_now(node).wall_ms);
    node_unlock(node, shard);
    atomic_fetch_add_explicit(&node->room.evicted, evicted, memory_order_relaxed);
    return evicted;
}

/* Of two shards the one with more keys, since few large shards would be the exception otherwise. */
static uint32_t any_shard(const struct node *node, struct rng *rng) {
    uint32_t a = (uint32_t)rng_below(rng, node->shard_count), b = (uint32_t)rng_below(rng, node->shard_count);
    return shard_key_count(node->shards[a]) >= shard_key_count(node->shards[b]) ? a : b;
}

static bool is_over(const struct node *node, uint64_t most) { return node_mem_about(node) > most; }

static bool evict_until(struct node *node, uint64_t most, const struct eviction *how, struct rng *rng) {
    uint32_t vain = 0, first = 0;
    while (is_over(node, most) && vain < VAIN_MOST + node->shard_count) {
        uint64_t over = node_mem_about(node) - most, bytes = over < AT_ONCE_BYTES ? over + MEM_STEP : AT_ONCE_BYTES;
        uint32_t shard = vain < VAIN_MOST ? any_shard(node, rng) : first++ % node->shard_count;
        vain = evict_from(node, shard, how, rng, bytes) ? 0 : vain + 1;
    }
    return !is_over(node, most);
}

#define GHOST_BYTES 32u /* about */
#define AGAIN_US 5000 /* twice as long after each time in vain, */
#define AGAIN_DOUBLED 7u /* at most so often */

/* Ghosts may take a quarter of the room. Beyond that, the coldest ones are deleted for all nodes. */
static void limit_ghosts(struct node *node, uint64_t most, struct eviction how, struct rng *rng) {
    how.how = EVICT_GHOSTS;
    for (uint32_t vain = 0; atomic_load_explicit(&node->memory.ghosts, memory_order_relaxed) > most / 4 / GHOST_BYTES && vain < VAIN_MOST;)
        vain = evict_from(node, any_shard(node, rng), &how, rng, AT_ONCE_BYTES) ? 0 : vain + 1;
}

static bool end_round(struct node *node, bool made, int64_t now_us) {
    struct room *room = &node->room;
    uint32_t vain = atomic_load_explicit(&room->vain, memory_order_relaxed);
    if (!made) atomic_store_explicit(&room->again_us, now_us + ((int64_t)AGAIN_US << vain), memory_order_relaxed);
    if (made || vain < AGAIN_DOUBLED) atomic_store_explicit(&room->vain, made ? 0 : vain + 1, memory_order_relaxed);
    return made;
}

/* Expired keys that wait for their members go before live keys are deleted, and before a write is refused. */
static bool drop_expired(struct node *node, uint64_t most) {
    while (is_over(node, most) && atomic_load_explicit(&node->memory.held_keys, memory_order_relaxed))
        if (!expire_early(node, node_mem_about(node) - most + MEM_STEP)) break;
    return !is_over(node, most);
}

bool room_make(struct node *node) {
    uint64_t most = atomic_load_explicit(&node->room.most, memory_order_relaxed);
    if (!most || !is_over(node, most)) return true;
    uint32_t policy = atomic_load_explicit(&node->room.policy, memory_order_relaxed);
    enum company company = gossip_company(node->gossip);
    if (policy == ROOM_NOEVICTION) return drop_expired(node, most);
    if (company == COMPANY_UNKNOWN) return false;
    int64_t now_us = node_now(node).mono_us;
    if (now_us < atomic_load_explicit(&node->room.again_us, memory_order_relaxed)) return false;
    struct eviction how = eviction_by(policy);
    how.all_sizes = node->room.all_sizes;
    struct rng rng;
    rng_seed(&rng, atomic_fetch_add_explicit(&node->room.rounds, 1, memory_order_relaxed));
    if (company == COMPANY_LARGEST || company == COMPANY_ALONE) limit_ghosts(node, most, how, &rng);
    bool made = company != COMPANY_ALONE && evict_until(node, most, &how, &rng);
    if (!made && company != COMPANY_HEARD) {
        how.how = company == COMPANY_CUT_OFF ? EVICT_UNSHARED : EVICT_KEYS;
        bool waits = gossip_expired_wait(node->gossip) == EXPIRED_WAIT_BRIEFLY; /* they are about to go anyway */
        made = (!waits && drop_expired(node, most)) || evict_until(node, most, &how, &rng) || drop_expired(node, most);
    }
    if (!made && company == COMPANY_HEARD) gossip_request_acks(node->gossip); /* values can go as soon as another node is known to have them */
    return end_round(node, made, now_us);
}

#define SHORT_AFTER 3u /* rounds in vain; before that, others may only not have said yet what they have */
#define WARN_US 60000000

bool room_is_short(const struct node *node) {
    uint64_t most = atomic_load_explicit(&node->room.most, memory_order_relaxed);
    return most && is_over(node, most) &&
           (atomic_load(&node->room.policy) == ROOM_NOEVICTION || atomic_load_explicit(&node->room.vain, memory_order_relaxed) >= SHORT_AFTER);
}

bool room_warns(struct node *node) {
    if (!room_is_short(node)) return false;
    int64_t now_us = node_now(node).mono_us;
    if (node->room.warned_us && now_us - node->room.warned_us < WARN_US) return false;
    node->room.warned_us = now_us;
    return true;
}

#define FILLS_MIN 16u
#define FILLS_MOST 2048u
#define FILLS_A_SHARD 64u

static bool has_room(const struct node *node) {
    uint64_t most = atomic_load_explicit(&node->room.most, memory_order_relaxed);
    return !most || node_mem_about(node) < most / 10 * 9;
}

/* Asks for more at a time while values come, and for a few while none does: maybe nobody has them. */
void room_fill(struct node *node) {
    struct room *room = &node->room;
    if (!atomic_load_explicit(&node->memory.evicts, memory_order_relaxed) || !has_room(node)) return;
    uint64_t hashes[FILLS_A_SHARD], filled = atomic_load_explicit(&node->memory.filled, memory_order_relaxed);
    room->fills = filled != room->filled ? room->fills * 2 : room->fills / 2;
    room->fills = room->fills < FILLS_MIN ? FILLS_MIN : room->fills > FILLS_MOST ? FILLS_MOST : room->fills;
    room->filled = filled;
    struct rng rng;
    struct now now = node_now(node);
    rng_seed(&rng, atomic_fetch_add_explicit(&room->rounds, 1, memory_order_relaxed));
    uint32_t first = (uint32_t)rng_below(&rng, node->shard_count), asked = 0;
    for (uint32_t i = 0; i < node->shard_count && asked < room->fills; i++) {
        uint32_t shard = (first + i) % node->shard_count;
        if (!shard_try_lock(node->shards[shard])) continue;
        size_t count = shard_evicted_keys(node->shards[shard], rng_percent(&rng, 50) ? rng_next(&rng) : 0, hashes, FILLS_A_SHARD);
        shard_unlock(node->shards[shard]);
        for (size_t k = 0; k < count && asked < room->fills; k++, asked++) gossip_fetch(node->gossip, shard, hashes[k], now.mono_us);
    }
    if (asked) gossip_flush(node->gossip);
}
