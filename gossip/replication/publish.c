/* Sends this node's writes to its peers. apply.c reads these messages.
 *
 *   DELTAS := (shard + 1, delta)* 0 [question for a receipt, see receipts.c]
 *   AFTER  := shard vector DELTAS
 *   UNSENT := shard counter       I have written up to here, and made no delta. Other regions pull at once
 *
 * A delta has all writes to a shard since the last delta. A peer that has applied the last one can apply this one. If no peer is
 * connected, no delta is made: peers will see in the next digest what they lack, and pull it. The same happens if a delta is larger
 * than peers accept, such as four values of 400 MB.
 *
 * The deltas of tied shards (lattice/replication/ties.h) follow each other in one message, and all but the last are marked (feed_read_tied).
 * Pacing never holds them: steady MSETs tie all shards, so all writes would wait for one large value.
 *
 * Deltas of different nodes may be applied in any order, but not before a reset that their sender had (lattice/replication/resets.h).
 * One that removes tags of a collection (lattice/invalidation/purges.h) is sent as AFTER, with the
 * vector of its sender. A peer that has less than this vector drops the delta, and pulls both. */
#include "core/minmax.h"
#include "gossip/members/bundles.h"
#include "gossip/replication/grace.h"
#include "gossip/replication/pull_slices.h"
#include "gossip/replication/replication.h"
#include "gossip/eviction/elsewhere.h"
#include "lattice/access/loans.h"
#include "lattice/replication/ties.h"
#include "lattice/invalidation/purges.h"

#define BATCH_BYTES (64u << 10)

/* A large value that changes often is not sent for each change. After a delta of so many bytes, the next one of that shard waits for as long as
 * the first one takes at PACE_BYTES_US. Many small writes do not wait, and neither do new items of a queue, since their
 * next delta would only be longer. */
#define SMALL_WRITE_BYTES 256u
#define LARGE_BYTES (64u << 10)
#define PACE_BYTES_US 10 /* 10 MB/s */
#define PACE_MS_MAX 1000
#define PASS_MS 5   /* no frame is read during a pass over the shards */
#define SLOW_MS 10 /* a shard that a slow script has is tried again after so long */
#define MESSAGE_BYTES_MAX ((size_t)(MESSAGE_FRAMES_MAX - 1) * (GOSSIP_FRAME_BYTES_MAX / 2)) /* what does not fit is pulled, in pieces */

bool publish_has_peers(const struct gossip *g) {
    if (atomic_load_explicit(&g->paused, memory_order_relaxed)) return false;
    return has_neighbours(g) || g->relay.active;
}

/* True if no other member needs the log. A node that joins later compares cells instead. */
static bool is_alone(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_needs_resets(g->members[i])) return false;
    return !g->replication->stable.needs_resets && !grace_runs(g);
}

static void batch_open(struct gossip *g, struct wire_writer *w) {
    message_begin(g, w, MESSAGE_DELTAS);
    w->body_bytes_max = g->config.message_bytes_max < MESSAGE_BYTES_MAX ? g->config.message_bytes_max : MESSAGE_BYTES_MAX;
}

static void batch_send(struct gossip *g, struct wire_writer *w) {
    wire_u64(w, 0);
    receipts_ask(g, w);
    transfer_broadcast(g, w);
    relay_due(g);
}

void call_before_send(struct gossip *g, uint32_t shard) {
    if (g->config.before_send) g->config.before_send(g->config.applied.self, shard);
}

static bool hold(struct gossip *g, struct shard_view *v) {
    if (v->not_before_us <= g->now.mono_us) return false;
    v->held = true;
    if (!g->replication->publish.held_due_us || v->not_before_us < g->replication->publish.held_due_us) g->replication->publish.held_due_us = v->not_before_us;
    return true;
}

bool shard_view_try_lock_merging(struct gossip *g, uint32_t index) { return shard_lock_unless_slow(g->config.shards[index]); }

bool shard_view_try_lock(struct gossip *g, uint32_t index) { return !g->replication->shards[index].slices.merge && shard_view_try_lock_merging(g, index); }

static void send_after(struct gossip *g, uint32_t index, const struct vclock *applied, struct wire_writer *deltas) {
    struct wire_writer w;
    struct buf inner = {0};
    wire_u64(deltas, 0);
    wire_finish(deltas, &inner);
    message_begin(g, &w, MESSAGE_AFTER);
    wire_u64(&w, index);
    wire_vclock(&w, applied);
    wire_bytes(&w, buf_bytes(&inner));
    buf_fini(&inner);
    transfer_broadcast(g, &w);
}

static void send_unsent(struct gossip *g, uint32_t index) {
    struct wire_writer w;
    if (!g->relay.region_count) return;
    message_begin(g, &w, MESSAGE_UNSENT);
    wire_u64(&w, index);
    wire_u64(&w, shard_own(g->config.shards[index]));
    transfer_broadcast(g, &w);
}

static void pace(struct gossip *g, struct shard_view *v, size_t bytes, uint64_t writes) {
    int64_t wait_us = bytes < LARGE_BYTES || bytes / SMALL_WRITE_BYTES < writes ? 0 : (int64_t)bytes / PACE_BYTES_US;
    v->not_before_us = g->now.mono_us + (wait_us < PACE_MS_MAX * MS ? wait_us : PACE_MS_MAX * MS);
    if (wait_us && v->not_before_us > g->replication->publish.paced_until_us) g->replication->publish.paced_until_us = v->not_before_us;
}

/* Small writes to a shard that is paced are not held if other regions wait for them. Only a trial shows how long their delta is. */
static bool are_small(struct gossip *g, uint32_t index) {
    const struct shard_view *v = &g->replication->shards[index];
    struct wire_writer w;
    uint64_t upto;
    if (v->not_before_us <= g->now.mono_us || v->held || !g->relay.region_count || !shard_view_try_lock_merging(g, index)) return false;
    wire_init(&w, g->config.replicas);
    w.body_bytes_max = LARGE_BYTES;
    bool small = shard_write_delta(g->config.shards[index], &w, v->published, &upto) == STATUS_OK;
    shard_unlock(g->config.shards[index]);
    wire_fini(&w);
    return small;
}

int64_t publish_held(struct gossip *g) {
    if (!g->replication->publish.held_due_us) return INT64_MAX;
    if (g->replication->publish.held_due_us > g->now.mono_us) return g->replication->publish.held_due_us;
    g->replication->publish.held_due_us = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct shard_view *v = &g->replication->shards[s];
        if (!v->held) continue;
        v->held = false;
        if (hold(g, v)) continue;
        lanes_mark(&g->replication->publish.dirty, s);
        atomic_store(&g->pace.any_dirty, DIRTY_NEW);
    }
    return g->replication->publish.held_due_us ? g->replication->publish.held_due_us : INT64_MAX;
}

void publish_hold_nothing(struct gossip *g) {
    if (g->replication->publish.paced_until_us <= g->now.mono_us && !g->replication->publish.held_due_us) return;
    g->replication->publish.paced_until_us = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) g->replication->shards[s].not_before_us = 0;
    if (g->replication->publish.held_due_us) g->replication->publish.held_due_us = g->now.mono_us;
    publish_held(g);
}

static void put_off(struct gossip *g, uint32_t index) {
    lanes_mark(&g->replication->publish.dirty, index);
    atomic_store(&g->pace.any_dirty, DIRTY_NEW);
}

/* Most deltas have one write, so their time goes into cache misses. These overlap if they are asked for together. */
void shard_view_prefetch(const struct gossip *g, uint32_t index) {
    const struct shard_view *v = &g->replication->shards[index];
    __builtin_prefetch(&v->published);
    __builtin_prefetch(&v->not_before_us);
    shard_expect(g->config.shards[index], 0, false);
}

static bool pass_must_stop(struct gossip *g) {
    return window_opens_us(g) || g->config.clock.now(g->config.clock.self).mono_us >= g->now.mono_us + PASS_MS * MS;
}

struct pass {
    struct gossip *g;
    bool heard, expected; /* there are peers; a client will wait for their receipts */
    bool has_overflowed;  /* the tied shards at hand did not fit into one message */
    struct wire_writer w;
    size_t empty;
    uint64_t mutations;
    uint64_t *marks; /* the shards that are left */
};

static void next_batch(struct pass *p) {
    batch_send(p->g, &p->w);
    batch_open(p->g, &p->w);
}

enum tie { NOT_TIED, TIED_TO_NEXT, TIED_LAST };

/* This fails if the log no longer has all writes since the last delta, or if the delta is too long for a message. Peers will then pull. */
static void add_delta(struct pass *p, uint32_t index, enum tie tie) {
    struct gossip *g = p->g;
    struct shard *shard = g->config.shards[index];
    struct shard_view *v = &g->replication->shards[index];
    struct wire_writer apart, *w = &p->w;
    bool in_order = shard_has_untagged(shard);
    call_before_send(g, index);
    if (in_order && tie) feed_follow_all(shard);
    else if (in_order) batch_open(g, w = &apart);
    size_t before = w->body.len;
    uint64_t after = v->published, writes = shard_own(shard) - after;
    bool has_patches = shard_last_patch(shard) > after;
    enum status status = (tie == TIED_TO_NEXT ? feed_read_tied : feed_read)(shard, FEED_PEERS, &v->published, w);
    if (status == STATUS_ERR_TOO_LARGE && tie && before > p->empty) {
        next_batch(p);
        p->has_overflowed = true;
        before = p->empty;
        status = feed_read(shard, FEED_PEERS, &after, w);
    }
    g->stats.deltas_sent += status == STATUS_OK;
    if (has_patches) bundles_note_patches(g, w->body.len - before);
    pace(g, v, w == &apart ? 0 : sub_or_zero(w->body.len - before, shard_added_bytes(shard) - v->added_bytes), writes);
    if (w == &apart && status == STATUS_OK) send_after(g, index, shard_applied(shard), w);
    if (w == &apart) wire_fini(w);
    if (status == STATUS_ERR_TOO_LARGE) pull_slices_expect(g, index);
    if (status != STATUS_OK) send_unsent(g, index);
}

/* Unlocks the shard, which the caller has locked. */
static void publish_locked(struct pass *p, uint32_t index, enum tie tie) {
    struct gossip *g = p->g;
    struct shard *shard = g->config.shards[index];
    struct shard_view *v = &g->replication->shards[index];
    uint64_t own = shard_own(shard), before = v->published;
    if (p->heard && own > before) add_delta(p, index, tie);
    else if (own > before) feed_skip(shard, FEED_PEERS);
    if (tie) shard_untie(shard, FEED_PEERS, NULL);
    v->published = own;
    v->added_bytes = shard_added_bytes(shard);
    v->held = false;
    v->tied_since_us = 0;
    if (is_alone(g)) shard_stable(shard, shard_applied(shard));
    stable_note_resets(g, shard);
    shard_unlock(shard);
    if (own > before) shard_view_changed(g, index);
    if (p->heard && p->expected) receipts_want(g, index, own);
    p->mutations += own - before;
}

static void await_script(struct gossip *g, uint32_t index) {
    g->replication->shards[index].not_before_us = g->now.mono_us + SLOW_MS * MS;
    hold(g, &g->replication->shards[index]);
}

/* A slow script has a further shard that is tied to these. */
static bool may_await_script(struct gossip *g, const struct tied *tied) {
    bool may = true;
    for (uint32_t i = 0; i < tied->count; i++) {
        int64_t *since_us = &g->replication->shards[tied->shards[i]].tied_since_us;
        if (!*since_us) *since_us = g->now.mono_us;
        may = may && g->now.mono_us - *since_us < TIED_SCRIPT_MS * MS;
    }
    return may;
}

/* Steady transactions tie any number of writes. A node with maxmemory takes a message at once, and can make room only afterwards. */
static uint64_t tied_bytes_max(const struct gossip *g) {
    uint64_t most = MESSAGE_BYTES_MAX;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->up) most = queues_limit_with(member_memory(g->members[i]), QUEUE_PIECES, most);
    return most;
}

static void publish_tied(struct pass *p, uint32_t first) {
    struct gossip *g = p->g;
    struct tied tied;
    bool waits = !tied_lock_all(&tied, g->config.shards[first], FEED_PEERS) && may_await_script(g, &tied);
    size_t longest = 0; /* one large value does not count, since it would be a message anyway */
    if (!tied.count) await_script(g, first);
    for (uint32_t i = 0; i < tied.count; i++) {
        uint32_t index = tied.shards[i];
        if (p->has_overflowed) { /* the window may be full now. The shard is still dirty */
            shard_unlock(g->config.shards[index]);
            continue;
        }
        p->marks[index / 64] &= ~(UINT64_C(1) << index % 64);
        if (waits) {
            shard_unlock(g->config.shards[index]);
            await_script(g, index);
        } else {
            size_t before = p->w.body.len;
            publish_locked(p, index, i + 1 < tied.count ? TIED_TO_NEXT : TIED_LAST);
            if (p->w.body.len > before + longest) longest = p->w.body.len - before;
            if (p->w.body.len > longest + BATCH_BYTES && p->w.body.len - longest > tied_bytes_max(g)) p->has_overflowed = true;
        }
    }
}

static void publish_shard(struct pass *p, uint32_t index) {
    struct gossip *g = p->g;
    struct shard *shard = g->config.shards[index];
    struct shard_view *v = &g->replication->shards[index];
    bool may_hold = v->not_before_us > g->now.mono_us && (v->tied_since_us || (!shard_is_tied(shard, FEED_PEERS) && !are_small(g, index)));
    if (may_hold && hold(g, v)) return;
    if (!shard_view_try_lock_merging(g, index)) {
        await_script(g, index);
    } else if (!shard_is_tied(shard, FEED_PEERS)) {
        publish_locked(p, index, NOT_TIED);
    } else if (!p->heard) {
        call_before_send(g, index); /* or the store would take half a second's writes under the locks of all shards */
        publish_locked(p, index, TIED_LAST);
    } else {
        shard_unlock(shard);
        publish_tied(p, index);
    }
}

/* A pass over the shards stops when the window is full or its time is over, and the next call goes on from there. */
uint64_t publish_dirty(struct gossip *g) {
    if (!atomic_exchange(&g->pace.any_dirty, DIRTY_NOT)) return 0;
    uint64_t marks[TIED_SHARDS_MAX / 64];
    struct pass p = {g, publish_has_peers(g), atomic_load_explicit(&g->replication->receipts.expected, memory_order_relaxed), .marks = marks};
    if (p.heard) batch_open(g, &p.w);
    p.empty = p.w.body.len;
    uint32_t first = g->replication->publish.turn;
    g->replication->publish.turn = 0;
    for (uint32_t at = 0; at < g->config.shard_count; at += 64) marks[at / 64] = lanes_take_marks(&g->replication->publish.dirty, at / 64);
    for (uint32_t at = 0; at < g->config.shard_count; at += 64) {
        uint64_t *bits = &marks[at / 64];
        for (uint64_t rest = *bits; rest; rest &= rest - 1) shard_view_prefetch(g, at + (uint32_t)__builtin_ctzll(rest));
        while (*bits) {
            uint32_t index = at + (uint32_t)__builtin_ctzll(*bits);
            *bits &= *bits - 1;
            if (index < first || g->replication->publish.turn) {
                put_off(g, index);
                continue;
            }
            publish_shard(&p, index);
            if (p.w.body.len < BATCH_BYTES && !p.has_overflowed) continue;
            next_batch(&p);
            p.has_overflowed = false;
            if (pass_must_stop(g)) g->replication->publish.turn = index + 1;
        }
    }
    if (p.expected && p.mutations) atomic_store_explicit(&g->replication->receipts.expected, false, memory_order_relaxed);
    if (p.heard && (p.w.body.len > p.empty || receipts_are_due(g)))
        batch_send(g, &p.w);
    else if (p.heard)
        wire_fini(&p.w);
    return p.mutations;
}
