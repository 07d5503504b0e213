#include "net/commands/types/scan_evicted.h"

#include "core/minmax.h"
#include "gossip/fetch/key_names.h"
#include "lattice/eviction/lacked.h"
#include "net/clients/session.h"
#include "net/engine/patience.h"

#define FETCHED_TOGETHER 16U /* few, since the sizes of the values are unknown */
#define KEYS_PER_POLL 2048U  /* their names fit into one answer */
#define AHEAD_KEYS_MAX ((size_t)(UNNAMED_POLLS_MAX - 1) * KEYS_PER_POLL)
#define BYTES_PER_ASKED_KEY 128U
#define MEMORY_PART 4U /* of maxmemory, for all scans together */
#define BUDGET_BYTES_MIN (2U << 20)
#define BUDGET_BYTES_MAX (16U << 20) /* within the margin of the memory bound */

static struct key_name *keys_of(const struct buf *keys) { return (struct key_name *)(void *)keys->data; }
static size_t count_of(const struct buf *keys) { return keys->len / sizeof(struct key_name); }
size_t unnamed_count(const struct unnamed_keys *u) { return count_of(&u->batch.keys); }

/* ------------------------------------------------------------- finding keys */

static bool asks_peers(const struct call *call, const struct shard *shard) { return shard_lacked_count(shard) && call->session; }

static bool first_evicted(const struct call *call, const struct shard *shard, uint32_t cursor, uint64_t *hash) {
    return asks_peers(call, shard) && shard_evicted_keys(shard, (uint64_t)cursor << (64 - TABLE_TAG_BITS), hash, 1);
}

static bool next_evicted(const struct shard *shard, uint64_t *hash) { return ++*hash && shard_evicted_keys(shard, *hash, hash, 1); }

uint32_t unnamed_find_end(const struct call *call, uint32_t index, uint32_t cursor, size_t want) {
    const struct shard *shard = call->node->shards[index];
    uint64_t hash;
    bool has_one = first_evicted(call, shard, cursor, &hash);
    for (size_t count = 1; has_one && count < want && count < UNNAMED_MOST; count++) has_one = next_evicted(shard, &hash);
    return has_one ? table_tag(hash) + 1 : TABLE_TAGS;
}

/* A partly present key has its name here. */
static bool needs_name(const struct call *call, struct shard *shard, uint64_t hash) {
    return !shard_is_spilled(shard, hash) && shard_may_be_evicted(shard, call->database, hash, call->now_ms) &&
           !shard_listed_key(shard, hash, call->now_ms) && shard_lacked_purged(shard, hash) != PURGED_SURELY;
}

/* A write may change a key's type. So for SCAN with TYPE, it changes the id too. */
static struct key_name key_at(const struct unnamed_keys *u, const struct call *call, uint32_t index, uint64_t hash) {
    uint64_t version = scan_needs_types(u->options) ? shard_evicted_sum(call->node->shards[index], hash) : 0;
    return (struct key_name){.hash = hash, .id = hash + rng_mix(&version), .shard = index};
}

static struct name_cache *cache_of(struct unnamed_keys *u, const struct call *call) {
    if (!u->cache) u->cache = name_cache_take(call->node->gossip, u->options->has_match ? u->options->match : bytes_str("*"));
    return u->cache;
}

size_t unnamed_add(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor, uint32_t end) {
    struct shard *shard = call->node->shards[index];
    size_t count = 0;
    uint64_t hash;
    for (bool has_one = first_evicted(call, shard, cursor, &hash); has_one && table_tag(hash) < end; has_one = next_evicted(shard, &hash)) {
        if (!needs_name(call, shard, hash)) continue;
        struct key_name key = key_at(u, call, index, hash);
        struct cached_name cached = name_cache_find(cache_of(u, call), key.id);
        if (cached.state == NAME_MATCH) u->visit(cached.stored_name, cached.type, u->arg);
        if (cached.state == NAME_UNKNOWN || cached.state == NAME_WITHHELD) buf_put(&u->batch.keys, &key, sizeof key);
        ++*(cached.state == NAME_UNKNOWN ? &u->misses : &u->hits);
        count++;
    }
    return count;
}

static bool add_next(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor) {
    struct shard *shard = call->node->shards[index];
    uint64_t hash;
    for (bool has_one = first_evicted(call, shard, cursor, &hash); has_one; has_one = next_evicted(shard, &hash)) {
        if (!shard_may_be_evicted(shard, call->database, hash, call->now_ms) || shard_is_spilled(shard, hash)) continue;
        buf_put(&u->batch.keys, &(struct key_name){.hash = hash, .shard = index}, sizeof(struct key_name));
        return true;
    }
    return false;
}

bool unnamed_draw(struct unnamed_keys *u, const struct call *call, uint32_t index, struct rng *rng) {
    return add_next(u, call, index, table_tag(rng_next(rng))) || add_next(u, call, index, 0);
}

/* ------------------------------------------------------------ reading ahead */

/* Returns how many keys may be read ahead. Half of the room is left for other scans. */
static size_t room_ahead(struct node *node) {
    uint64_t most = atomic_load(&node->room.most);
    uint64_t budget = most ? min_u64(BUDGET_BYTES_MAX, max_u64(BUDGET_BYTES_MIN, most / MEMORY_PART)) : BUDGET_BYTES_MAX;
    return min_u64(AHEAD_KEYS_MAX, name_cache_room(node->gossip, budget, node_now(node).mono_us) / 2 / BYTES_PER_ASKED_KEY);
}

struct reading {
    struct unnamed_keys *u;
    uint64_t cursor;
    size_t keys_max, looks_left;
};

static bool add_ahead(struct call *call, uint32_t index, void *reading) {
    struct reading *r = reading;
    struct shard *shard = call->node->shards[index];
    struct buf *ahead = &r->u->batch.ahead;
    uint64_t hash;
    for (bool has_one = first_evicted(call, shard, (uint32_t)(r->cursor % TABLE_TAGS), &hash); has_one;
         has_one = next_evicted(shard, &hash)) {
        r->cursor = (uint64_t)index * TABLE_TAGS + table_tag(hash);
        if (count_of(ahead) == r->keys_max || !r->looks_left--) return false;
        struct key_name key = key_at(r->u, call, index, hash);
        if (name_cache_find(r->u->cache, key.id).state == NAME_UNKNOWN && needs_name(call, shard, hash)) buf_put(ahead, &key, sizeof key);
    }
    r->cursor = ((uint64_t)index + 1) * TABLE_TAGS;
    return true;
}

/* Returns the cursor at which it has stopped. */
static uint64_t read_ahead(struct call *call, struct reading r) {
    call_each_shard(call, (uint32_t)(r.cursor / TABLE_TAGS), add_ahead, &r);
    name_cache_count(call->node->gossip, r.u->cache, count_of(&r.u->batch.ahead) * BYTES_PER_ASKED_KEY);
    return r.cursor;
}

/* A busy node evicts keys all the time, so a few misses do not mean that the scan has left the cached range. But a transaction or script
 * stops eviction, and one round trip then serves all its calls. */
static void read_ahead_if_due(struct unnamed_keys *u, struct call *call, bool pauses, uint64_t cursor) {
    bool has_left_range = u->misses > u->hits || u->misses >= UNNAMED_MOST;
    size_t room = room_ahead(call->node);
    if (!room || (has_left_range && room < AHEAD_KEYS_MAX / 4)) name_cache_clear(call->node->gossip, u->cache);
    if (has_left_range || (u->misses && !pauses))
        read_ahead(call, (struct reading){u, cursor, room_ahead(call->node), pauses ? 2 * AHEAD_KEYS_MAX : SIZE_MAX});
    u->hits = u->misses = 0;
}

/* ------------------------------------------------------------------- asking */

static void ask(struct unnamed_keys *u, struct node *node, const struct buf *keys, size_t per_poll) {
    struct bytes pattern = u->cache ? buf_bytes(&u->cache->pattern) : bytes_str("*");
    for (size_t at = 0; at < count_of(keys); at += per_poll)
        u->batch.polls[u->batch.poll_count++] =
            key_names_ask(node->gossip, keys_of(keys) + at, min_u64(per_poll, count_of(keys) - at), &pattern);
    u->batch.progress_us = node_now(node).mono_us | 1;
}

/* The timeout restarts with each answer. A scan cannot miss as a read does, so it also waits with `evicted-reads-ms 0`. */
static bool is_wait_over(const struct call *call, void *batch) {
    struct unnamed_batch *b = batch;
    int64_t now_us = node_now(call->node).mono_us, patience_us = patience_of_writes_us(call->session->host);
    size_t answered = 0;
    for (size_t i = 0; i < b->poll_count; i++) answered += key_names_have_come(b->polls[i]);
    if (answered > b->answered) b->progress_us = now_us;
    b->answered = answered;
    return answered == b->poll_count || now_us - b->progress_us >= (patience_us ? patience_us : patience_with_ssd_us(call->session->host));
}

static bool is_answered(const struct key_name *key) {
    return key->type != KEY_NONE || key->is_mismatch || key->needs_value || key->is_lost;
}

static void end_polls(struct unnamed_batch *b, struct node *node) {
    while (b->poll_count) key_names_end(node->gossip, b->polls[--b->poll_count]);
}

static void move_to_cache(struct buf *keys, struct name_cache *cache) {
    for (size_t i = 0; i < count_of(keys); i++) {
        if (cache && is_answered(&keys_of(keys)[i])) name_cache_add(cache, &keys_of(keys)[i]);
        buf_fini(&keys_of(keys)[i].name);
    }
    buf_fini(keys);
}

static void end_batch(struct unnamed_keys *u, struct node *node) {
    end_polls(&u->batch, node);
    move_to_cache(&u->batch.keys, u->cache);
    move_to_cache(&u->batch.ahead, u->cache);
    u->batch = (struct unnamed_batch){0};
    if (u->cache) name_cache_count(node->gossip, u->cache, 0);
}

static bool has_names(struct unnamed_keys *u, struct call *call, bool pauses, uint64_t cursor) {
    struct unnamed_batch *b = &u->batch;
    if (!pauses && u->cache && call->mono_us <= u->cache->timed_out_us) return true; /* its prefetch has waited already */
    if (!b->progress_us) {
        if (u->cache) read_ahead_if_due(u, call, pauses, cursor);
        ask(u, call->node, &b->keys, count_of(&b->keys));
        ask(u, call->node, &b->ahead, KEYS_PER_POLL);
        if (!pauses) call_wait_in_place(call, is_wait_over, b);
    }
    if (pauses && !is_wait_over(call, b)) return false;
    end_polls(b, call->node);
    return true;
}

void unnamed_prefetch(struct call *call, const struct scan_options *options, uint64_t cursor) {
    struct node *node = call->node;
    struct unnamed_keys u = {.options = options};
    struct name_cache *cache = cache_of(&u, call);
    /* Later pages of a scan need not look at all keys again. */
    read_ahead(call, (struct reading){&u, cursor, 1, cursor ? AHEAD_KEYS_MAX / 2 : SIZE_MAX});
    if (u.batch.ahead.len && room_ahead(node) < AHEAD_KEYS_MAX / 8) name_cache_clear(node->gossip, cache);
    bool goes_on = u.batch.ahead.len > 0;
    u.batch.ahead.len = 0;
    for (size_t room; goes_on && (room = room_ahead(node)) >= KEYS_PER_POLL; end_batch(&u, node)) {
        cursor = read_ahead(call, (struct reading){&u, cursor, room, SIZE_MAX});
        ask(&u, node, &u.batch.ahead, KEYS_PER_POLL);
        call_wait_in_place(call, is_wait_over, &u.batch);
        bool is_late = u.batch.answered < u.batch.poll_count;
        if (is_late) cache->timed_out_us = node_now(node).mono_us;
        goes_on = !is_late && cursor / TABLE_TAGS < node->shard_count;
    }
    unnamed_fini(&u, node, false);
}

/* ----------------------------------------------------------------- visiting */

struct naming {
    const struct unnamed_keys *u;
    struct met_keys *met;
    size_t fetched;
};

/* The key may have changed since the scan found it, and the peer may have missed a purge. Returns false if its name is out of reach. */
static bool look_at(struct call *call, uint32_t index, void *naming) {
    struct naming *n = naming;
    const struct unnamed_keys *u = n->u;
    const struct key_name *asked = &keys_of(&u->batch.keys)[u->batch.seen];
    struct shard *shard = call->node->shards[index];
    uint64_t hash = asked->hash;
    const struct key *key = shard_listed_key(shard, hash, call->now_ms);
    if (key) u->visit(key_name(key), key_type(shard, key), u->arg);
    if (key || !shard_may_be_evicted(shard, call->database, hash, call->now_ms) || shard_lacked_purged(shard, hash) == PURGED_SURELY)
        return true;
    if (asked->type != KEY_NONE) u->visit(buf_bytes(&asked->name), asked->type, u->arg);
    bool needs_value = asked->needs_value || (asked->is_lost && !n->met->may_omit && room_seeks(call->node, index, hash));
    if (needs_value) met_keys_fetch(n->met, call, index, hash);
    n->fetched += needs_value;
    return is_answered(asked);
}

enum met_news unnamed_visit_some(struct unnamed_keys *u, struct call *call, bool pauses, struct met_keys *met, uint64_t cursor) {
    struct unnamed_batch *b = &u->batch;
    if (!has_names(u, call, pauses, cursor)) return MET_WAITS;
    for (struct naming n = {.u = u, .met = met}; b->seen < unnamed_count(u) && n.fetched < FETCHED_TOGETHER; b->seen++)
        if (!call_shard(call, keys_of(&b->keys)[b->seen].shard, look_at, &n) && !met->may_omit) return met_refuse_unreachable(call);
    if (b->seen == unnamed_count(u)) end_batch(u, call->node);
    return MET_ALL;
}

void unnamed_fini(struct unnamed_keys *u, struct node *node, bool has_scan_ended) {
    end_batch(u, node);
    if (!u->cache) return;
    u->cache->is_finished = has_scan_ended;
    name_cache_return(node->gossip, &u->cache, node_now(node).mono_us);
}
