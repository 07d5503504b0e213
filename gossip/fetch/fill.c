/* Fetches evicted values without a client, while there is room for them.
 *
 * A **pass** goes through all ghosts, in the order of shards and hashes, and has some fetches under way at a time. When it has ended, this
 * node has all values of the members that were present throughout. The members may then rely on it (elsewhere.c), and a node that has just
 * started is ready (joining.c). Another pass follows while ghosts are left: at once if new ghosts or members have come, else with a growing
 * backoff.
 *
 * Only one node of a region asks other regions, and it forwards the values to its neighbours. A node that was full lately does not ask them
 * either, since it would soon drop what has crossed the link.
 *
 * A full node makes no pass. With a volatile- policy it still **scans** its ghosts for persistent keys, those without a TTL, and fetches
 * these. Where all nodes are full, such a value would otherwise never leave its writer's region. */
#include "core/minmax.h"
#include "gossip/eviction/holdings.h"
#include "gossip/fetch/far_values.h"
#include "gossip/fetch/holders.h"
#include "lattice/invalidation/cache_keys.h"
#include "lattice/eviction/lacked.h"
#include "lattice/eviction/oversized.h"

#define UNDER_WAY_BYTES (2U << 20)
#define UNDER_WAY_MAX 512U
#define SMALL_PART 64U /* at most this fraction of maxmemory is in flight */
#define FIRST_ANSWER_BYTES (256U << 10)
#define FAR_UNDER_WAY_MAX 1024U /* fetches from other regions; their sender queues only names */
#define SWEEP_KEYS 256U         /* keys per sweep step, and the most in flight from one member */
#define FAR_BYTES_A_US 50       /* as fast as a node with a limit can make room */
#define FREE_PART 6U            /* a node that evicts fills until this fraction of its memory is free (net/node/room.c) */
#define FAR_LOOK_MS 10
#define SCAN_KEYS 1024U /* keys per scan step */
#define WAS_FULL_MS 60000
#define HEALED_BEATS 3
#define LONG_QUEUE_MS 2000
#define STALLED_BEATS 5
#define PAUSE_MS 1000
#define PAUSE_MS_MAX 30000
#define NEWS_MS 50
#define FULL_MS 10 /* a node that spills has room again in a moment */

void gossip_fills(struct gossip *g, bool has_room) {
    atomic_bool *now = &g->services->fill.has_room;
    if (atomic_load_explicit(now, memory_order_relaxed) != has_room) atomic_store(now, has_room);
}

bool fill_has_room(const struct gossip *g) {
    return (own_maxmemory(g) == UINT64_MAX && !gossip_spill_memory(g)) || atomic_load(&g->services->fill.has_room);
}

void fill_soon(struct gossip *g) {
    g->services->fill.pause_us = 0;
    g->services->fill.hands_over = true;
}

void fill_answered(struct gossip *g, uint64_t bytes_a_key) {
    struct fill *f = &g->services->fill;
    uint64_t before = f->answer_bytes ? f->answer_bytes : FIRST_ANSWER_BYTES;
    f->answer_bytes = bytes_a_key > before ? bytes_a_key : (3 * before + bytes_a_key) / 4 + 1;
}

/* After a partition, a neighbour takes some heartbeats to say that it reaches the other side again. That is no reason to fill in its
 * place. */
static void note_unreached(struct gossip *g) {
    struct fill *f = &g->services->fill;
    size_t len = 0;
    for (uint32_t i = 0; i < g->relay.region_count; i++) len += g->relay.regions[i].target ? 0 : strlen(g->relay.regions[i].name) + 1;
    if (len < f->unreached_len) f->changed_us = g->now.mono_us;
    if (len < f->unreached_len && g->now.mono_us - f->unreached_us < HEALED_BEATS * g->config.heartbeat_ms * MS) return;
    f->unreached_len = len;
    f->unreached_us = g->now.mono_us;
}

/* A long queue does not mean that the neighbour cannot get them. */
static bool has_long_queue(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (!g->members[i]->near && g->members[i]->ack_us > LONG_QUEUE_MS * MS && member_answers(g, g->members[i])) return true;
    return false;
}

static void update_far_state(struct gossip *g) {
    struct fill *f = &g->services->fill;
    uint64_t ghosts = atomic_load(&g->config.memory->ghosts), learned = atomic_load(&g->config.memory->learned);
    bool has_larger = gossip_company(g) == COMPANY_HEARD || gossip_company(g) == COMPANY_CUT_OFF;
    bool is_small = own_maxmemory(g) != UINT64_MAX && !gossip_spill_memory(g) && has_larger;
    if (!is_small || !ghosts || f->full_bytes != own_maxmemory(g)) f->full_until_us = 0;
    if (is_small && ghosts && !fill_has_room(g)) f->full_until_us = g->now.mono_us + WAS_FULL_MS * MS;
    if (ghosts != f->seen_ghosts || learned != f->seen_learned || (ghosts && has_long_queue(g))) f->changed_us = g->now.mono_us;
    f->full_bytes = own_maxmemory(g);
    f->seen_ghosts = ghosts;
    f->seen_learned = learned;
    g->own.far_state.declines_values = g->now.mono_us < f->full_until_us;
    g->own.far_state.fills = fill_has_room(g) && !g->own.far_state.declines_values;
}

/* A node without a limit that has joined fills for the region: the first, by id, that reaches no fewer regions than this one. */
static bool neighbour_fills(const struct gossip *g) {
    bool could = own_maxmemory(g) == UINT64_MAX && g->own.joined;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!m->near || !member_answers(g, m) || !m->far_state.fills || maxmemory_of(m) < own_maxmemory(g)) continue;
        if (m->unreached.len > g->services->fill.unreached_len) continue;
        bool can = maxmemory_of(m) == UINT64_MAX && m->replication->report.joined;
        if (can != could ? can : maxmemory_of(m) > own_maxmemory(g) || m->id.node < g->config.self.node) return true;
    }
    return false;
}

/* If no value comes for long, the neighbour may not reach the member that has them. */
static bool may_stay_near(const struct gossip *g) {
    const struct fill *f = &g->services->fill;
    if (!g->relay.region_count || f->hands_over) return false;
    return g->own.far_state.declines_values ||
           (g->now.mono_us - f->changed_us < STALLED_BEATS * g->config.heartbeat_ms * MS && neighbour_fills(g));
}

static bool has_news(const struct gossip *g) {
    uint64_t pass = values_pass(g);
    for (uint32_t i = 0; i < g->member_count && pass; i++)
        if (member_answers(g, g->members[i]) && g->members[i]->replication->room.asked_in != pass) return true;
    return !pass;
}

static void begin_pass(struct gossip *g) {
    struct fill *f = &g->services->fill;
    assert(!f->runs);
    f->runs = true;
    f->shard = 0;
    f->hash = 0;
    f->learned = atomic_load(&g->config.memory->learned);
    f->stays_near = may_stay_near(g);
    f->hands_over = false;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        m->replication->room.being_asked = member_answers(g, m) && (m->near || !f->stays_near);
    }
}

/* Limits the pass to this region once the node is full. It would otherwise resume whenever a write frees some room. */
static void keep_pass_near(struct gossip *g) {
    g->services->fill.stays_near = true;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (!g->members[i]->near) g->members[i]->replication->room.being_asked = false;
}

static void end_pass(struct gossip *g) {
    struct fill *f = &g->services->fill;
    struct elsewhere *e = &g->replication->elsewhere;
    assert(f->runs);
    f->runs = false;
    f->ended_us = g->now.mono_us;
    f->pause_us = f->pause_us ? 2 * f->pause_us : PAUSE_MS * MS;
    if (f->pause_us > PAUSE_MS_MAX * MS) f->pause_us = PAUSE_MS_MAX * MS;
    e->pass++;
    e->pass_learned = f->learned;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!m->replication->room.being_asked || !m->up) continue;
        m->replication->room.asked_in = e->pass;
        if (maxmemory_of(m) < own_maxmemory(g)) maxmemory_send(g, m, false);
    }
}

static uint64_t memory_limit(const struct gossip *g) { return gossip_spill_memory(g) ? gossip_spill_memory(g) : own_maxmemory(g); }

/* Lists lacked keys of a locked shard from *next on, which becomes 0 at the end. Skips oversized keys that would be dropped again at
 * once. */
static size_t list_keys(const struct gossip *g, const struct shard *shard, uint64_t *next, uint64_t *hashes, size_t most) {
    assert(most > 0);
    uint64_t fitting = gossip_company(g) == COMPANY_HEARD ? memory_limit(g) - memory_limit(g) / FREE_PART : UINT64_MAX;
    size_t count = shard_lacked_keys(shard, *next, hashes, most), kept = 0;
    *next = count == most ? hashes[count - 1] + 1 : 0;
    for (size_t i = 0; i < count; i++)
        if (shard_oversized_bytes(shard, hashes[i]) <= fitting) hashes[kept++] = hashes[i];
    return kept;
}

static uint32_t under_way_max(const struct gossip *g) {
    const struct fill *f = &g->services->fill;
    uint64_t memory = memory_limit(g);
    uint64_t bytes = memory / SMALL_PART < UNDER_WAY_BYTES ? memory / SMALL_PART : UNDER_WAY_BYTES;
    uint64_t most = bytes / (f->answer_bytes ? f->answer_bytes : FIRST_ANSWER_BYTES) + 1;
    return most < UNDER_WAY_MAX ? (uint32_t)most : UNDER_WAY_MAX;
}

/* How many additional fetches may wait for other regions. It takes a round trip's worth of them to fill a link. */
static uint32_t far_under_way_max(const struct gossip *g) {
    uint64_t bytes = 0, each = g->services->fill.answer_bytes;
    if (own_maxmemory(g) == UINT64_MAX && !gossip_spill_memory(g)) return FAR_UNDER_WAY_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        uint64_t trip = g->members[i]->services->far_fills ? (uint64_t)round_trip_us(g->members[i]) * FAR_BYTES_A_US : 0;
        if (trip > bytes) bytes = trip;
    }
    if (bytes > own_maxmemory(g) / FREE_PART) bytes = own_maxmemory(g) / FREE_PART;
    return !each ? 0 : bytes / each < FAR_UNDER_WAY_MAX ? (uint32_t)(bytes / each) : FAR_UNDER_WAY_MAX;
}

/* Asks for more when half of the fetches have ended, so that they go out together. */
static void go_on(struct gossip *g) {
    struct fill *f = &g->services->fill;
    uint64_t hashes[UNDER_WAY_MAX];
    uint32_t most = under_way_max(g), under_way = fetches_filling(g);
    uint32_t far = g->services->fetches.filling_far, far_most = far_under_way_max(g);
    far = far < far_most ? far : far_most;
    far = far < under_way ? far : under_way;
    under_way -= far;
    if (under_way > most / 2 || far >= FAR_UNDER_WAY_MAX) return;
    while (under_way < most && f->shard < g->config.shard_count && shard_view_try_lock(g, f->shard)) {
        size_t count = list_keys(g, g->config.shards[f->shard], &f->hash, hashes, most - under_way);
        shard_unlock(g->config.shards[f->shard]);
        for (size_t i = 0; i < count; i++) fetch_to_fill(g, f->shard, hashes[i]);
        under_way += (uint32_t)count;
        f->shard += !f->hash;
    }
    if (!under_way && !far && f->shard == g->config.shard_count) end_pass(g);
}

static bool writer_has_room(struct gossip *g, uint32_t shard, uint64_t key_hash) {
    struct lacked lacked = lacked_find(g, shard, key_hash);
    struct dot dot = {0};
    if (lacked.dots.len) memcpy(&dot, lacked.dots.data, sizeof dot);
    buf_fini(&lacked.dots);
    const struct member *m = dot.v ? member_find(g, replicas_id(g->config.replicas, dot_replica(dot))) : NULL;
    return m && !m->near && member_answers(g, m) && m->services->far_fills < SWEEP_KEYS;
}

/* A pass goes at the pace of the slowest link. Meanwhile a sweep asks for new ghosts from the regions whose links have little to do. */
static void sweep(struct gossip *g) {
    struct fill_sweep *s = &g->services->fill.sweep;
    uint64_t hashes[SWEEP_KEYS], learned = atomic_load(&g->config.memory->learned);
    uint32_t most = 2 * far_under_way_max(g), under_way = fetches_filling(g);
    if (g->now.mono_us < s->next_us || under_way >= most || may_stay_near(g)) return;
    if (s->shard == g->config.shard_count && s->learned != learned) *s = (struct fill_sweep){.learned = learned};
    for (size_t left = most - under_way < SWEEP_KEYS ? most - under_way : SWEEP_KEYS;
         left && s->shard < g->config.shard_count && shard_view_try_lock(g, s->shard);) {
        size_t count = list_keys(g, g->config.shards[s->shard], &s->hash, hashes, left);
        shard_unlock(g->config.shards[s->shard]);
        for (size_t i = 0; i < count; i++)
            if (writer_has_room(g, s->shard, hashes[i])) fetch_to_fill(g, s->shard, hashes[i]);
        s->shard += !s->hash;
        left -= count;
    }
    s->next_us = g->now.mono_us + NEWS_MS * MS;
}

static int64_t tick_pass(struct gossip *g) {
    struct fill *f = &g->services->fill;
    note_unreached(g);
    bool declined = g->own.far_state.declines_values;
    update_far_state(g);
    if (f->runs && !declined && g->own.far_state.declines_values && may_stay_near(g)) keep_pass_near(g);
    bool wants = fill_has_room(g) && joining_has_writes(g);
    if (!f->runs && (!wants || !atomic_load(&g->config.memory->ghosts))) return INT64_MAX;
    if (!f->runs) {
        bool stays_near = may_stay_near(g);
        if (stays_near && !has_neighbours(g)) return INT64_MAX;
        int64_t due_us = f->ended_us + (!has_news(g) ? f->pause_us : stays_near ? g->config.heartbeat_ms * MS : NEWS_MS * MS);
        if (f->ended_us && g->now.mono_us < due_us) return due_us;
        begin_pass(g);
    }
    if (wants) go_on(g);
    uint32_t far = g->services->fetches.filling_far;
    if (wants && far && g->own.has_values) sweep(g);
    if (wants && far && (far >= FAR_UNDER_WAY_MAX || f->shard == g->config.shard_count)) return g->now.mono_us + FAR_LOOK_MS * MS;
    return wants ? g->now.mono_us + MS : gossip_spill_memory(g) ? g->now.mono_us + FULL_MS * MS : INT64_MAX;
}

/* ---------------------------------------------------------- persistent keys */

void gossip_keeps_persistent(struct gossip *g, bool is_wanted) {
    atomic_bool *now = &g->services->fill.persistent.is_wanted;
    if (atomic_load_explicit(now, memory_order_relaxed) != is_wanted) atomic_store(now, is_wanted);
}

static bool wants_persistent(const struct gossip *g) {
    return atomic_load(&g->services->fill.persistent.is_wanted) && ghosts_travel(g) && all_evict(g);
}

/* Advances the scan by up to *budget keys. True if it has stopped at a persistent one, which is in s->shard. */
static bool next_persistent(struct gossip *g, struct persistent_scan *s, uint64_t *budget, uint64_t *key_hash) {
    for (; s->shard < g->config.shard_count && shard_view_try_lock(g, s->shard); s->shard++, s->hash = 0) {
        struct shard *shard = g->config.shards[s->shard];
        bool is_found = false;
        for (; !is_found && *budget && shard_lacked_keys(shard, s->hash, key_hash, 1) && (s->hash = *key_hash + 1); --*budget)
            is_found = lacked_is_persistent(shard, *key_hash);
        shard_unlock(shard);
        if (is_found || !*budget) return is_found;
    }
    return false;
}

bool fill_lacks_persistent(struct gossip *g) {
    return wants_persistent(g) && next_persistent(g, &(struct persistent_scan){0}, &(uint64_t){UINT64_MAX}, &(uint64_t){0});
}

static void step_scan(struct gossip *g, struct persistent_scan *s) {
    uint32_t most = under_way_max(g) + far_under_way_max(g), under_way = fetches_persistent(g);
    if (!s->runs) {
        s->shard = 0;
        s->has_found = false;
        s->learned = ghosts_learned(g);
    }
    for (uint64_t budget = SCAN_KEYS, hash; under_way < most && next_persistent(g, s, &budget, &hash); under_way++) {
        fetch_persistent(g, s->shard, hash);
        s->has_found = true;
    }
    s->runs = s->shard < g->config.shard_count || (under_way && !s->has_run);
    s->has_run = s->has_run || !s->runs;
    s->stepped_us = g->now.mono_us;
}

/* A scan without new ghosts finds the keys that have lost their TTL, or whose holders were away. */
static int64_t scan_due_us(const struct gossip *g, const struct persistent_scan *s) {
    if (s->runs || !s->has_run) return s->stepped_us + FAR_LOOK_MS * MS;
    return s->stepped_us + (s->learned != ghosts_learned(g) ? NEWS_MS : s->has_found ? PAUSE_MS : PAUSE_MS_MAX) * MS;
}

static int64_t tick_scan(struct gossip *g) {
    struct persistent_scan *s = &g->services->fill.persistent;
    if (!joining_has_writes(g)) return INT64_MAX;
    if (!wants_persistent(g) || !atomic_load(&g->config.memory->ghosts) || (s->has_run && g->own.far_state.fills)) {
        s->has_run = true;
        return INT64_MAX;
    }
    if (g->now.mono_us >= scan_due_us(g, s)) step_scan(g, s);
    return scan_due_us(g, s);
}

/* ------------------------------------------------------------- undated keys */

/* Even a full node fetches the keys that may have missed an invalidation (lattice/invalidation/cache_keys.h), since their writers still serve
 * them. A node that fills gets them by its pass, and the scan then only forgets them. */
static int64_t tick_undated(struct gossip *g) {
    struct undated_scan *s = &g->services->fill.undated;
    struct cache_keys *c = g->config.cache_keys;
    if (!c || !(s->runs || c->has_undated)) return INT64_MAX;
    if (g->now.mono_us < s->next_us) return s->next_us;
    if (!s->runs) *s = (struct undated_scan){.runs = atomic_exchange(&c->has_undated, false)};
    uint64_t budget = g->own.far_state.fills ? SCAN_KEYS : sub_or_zero(under_way_max(g) + far_under_way_max(g), fetches_persistent(g));
    while (budget && s->shard < g->config.shard_count && shard_view_try_lock(g, s->shard)) {
        bool is_found = shard_next_undated(g->config.shards[s->shard], &s->hash);
        shard_unlock(g->config.shards[s->shard]);
        if (is_found) c->has_undated = true;
        if (is_found && !g->own.far_state.fills) fetch_persistent(g, s->shard, s->hash);
        budget -= is_found;
        s->hash = is_found ? s->hash + 1 : 0;
        s->shard += !s->hash;
    }
    s->runs = s->shard < g->config.shard_count;
    return s->next_us = g->now.mono_us + (s->runs ? FAR_LOOK_MS : PAUSE_MS) * MS;
}

int64_t fill_tick(struct gossip *g) {
    if (!g->config.memory) return INT64_MAX;
    int64_t pass_us = tick_pass(g), scan_us = tick_scan(g);
    g->own.lacks_persistent = !g->services->fill.persistent.has_run && wants_persistent(g);
    return min_i64(min_i64(pass_us, scan_us), tick_undated(g));
}
