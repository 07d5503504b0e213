/* Sends this node's writes to its peers, and applies theirs.
 *
 *   DELTAS := (shard + 1, delta)* 0 [question for a receipt, see receipts.c]
 *   AFTER  := shard vector DELTAS
 *   UNSENT := shard counter       I have written up to here, and made no delta. Other regions pull at once. From format level 3 on
 *
 * A delta has all writes to a shard since the last delta. A peer that has applied the last one can apply this one. If no peer is
 * connected, no delta is made: peers will see in the next digest what they lack, and pull it. The same happens if a delta is larger
 * than peers accept, such as four values of 400 MB.
 *
 * Deltas of different nodes may be applied in any order, but not before a reset that their sender had (lattice/replication/resets.h).
 * One that removes tags of a collection (lattice/cache/purges.h) is sent as AFTER, with the
 * vector of its sender. A peer that has less than this vector drops the delta, and pulls both. */
#include "gossip/members/bundles.h"
#include "gossip/replication/grace.h"
#include "gossip/replication/prefixes.h"
#include "lattice/replication/feed.h"
#include "lattice/replication/missed_patches.h"
#include "lattice/replication/resets.h"
#include "lattice/cache/purges.h"

#define BATCH_BYTES (64u << 10)

/* A large value that changes often is not sent for each change. After a delta of so many bytes, the next one of that shard waits for as long as
 * the first one takes at PACE_BYTES_US. */
#define LARGE_BYTES (64u << 10)
#define PACE_BYTES_US 10 /* 10 MB/s */
#define PACE_MS_MAX 1000
#define PASS_MS 5   /* no frame is read during a pass over the shards */
#define RESET_MS 20 /* a delta waits so long for a reset, before both are pulled */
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

#define PATIENCE_US 2000 /* after so long, it looks again whether a slow script has the shard */

bool shard_view_enter_merging(struct gossip *g, uint32_t index) {
    struct shard *shard = g->config.shards[index];
    bool locked = shard_try_lock(shard);
    while (!locked && !shard_is_slow(shard)) locked = shard_lock_until(shard, g->config.clock.now(g->config.clock.self).mono_us + PATIENCE_US);
    return locked;
}

bool shard_view_enter(struct gossip *g, uint32_t index) { return !g->replication->shards[index].slices.merge && shard_view_enter_merging(g, index); }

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
    if (!g->relay.region_count || gossip_level(g) < LEVEL_FAR_LINKS) return;
    message_begin(g, &w, MESSAGE_UNSENT);
    wire_u64(&w, index);
    wire_u64(&w, shard_own(g->config.shards[index]));
    transfer_broadcast(g, &w);
}

static void add_delta(struct gossip *g, uint32_t index, struct wire_writer *w) {
    struct shard *shard = g->config.shards[index];
    struct wire_writer apart;
    bool in_order = shard_has_untagged(shard);
    call_before_send(g, index);
    if (in_order) batch_open(g, w = &apart);
    size_t before = w->body.len;
    bool has_patches = shard_last_patch(shard) > g->replication->shards[index].published;
    bool made = feed_read(shard, FEED_PEERS, &g->replication->shards[index].published, w) == STATUS_OK;
    g->stats.deltas_sent += made;
    if (has_patches) bundles_note_patches(g, w->body.len - before);
    if (in_order && made) send_after(g, index, shard_applied(shard), w);
    if (in_order) wire_fini(w);
    if (!made) send_unsent(g, index);
}

/* Adds a delta of the shard to the message, unless there is none (w is NULL). This fails if the log no longer has all writes since the
 * last delta, or if the message becomes too long. Peers will then pull. Returns how many writes there were. */
static uint64_t publish_shard(struct gossip *g, uint32_t index, struct wire_writer *w) {
    struct shard *shard = g->config.shards[index];
    struct shard_view *v = &g->replication->shards[index];
    if (!shard_view_enter_merging(g, index)) {
        v->not_before_us = g->now.mono_us + SLOW_MS * MS;
        v->held = hold(g, v);
        return 0;
    }
    uint64_t own = shard_own(shard), before = v->published;
    if (w && own > before) add_delta(g, index, w);
    else if (own > before) feed_skip(shard, FEED_PEERS);
    v->published = own;
    if (is_alone(g)) shard_stable(shard, shard_applied(shard));
    stable_note_resets(g, shard);
    shard_unlock(shard);
    if (own > before) shard_view_changed(g, index);
    return own - before;
}

static void pace(struct gossip *g, struct shard_view *v, size_t bytes) {
    int64_t wait_us = bytes < LARGE_BYTES ? 0 : (int64_t)bytes / PACE_BYTES_US;
    v->not_before_us = g->now.mono_us + (wait_us < PACE_MS_MAX * MS ? wait_us : PACE_MS_MAX * MS);
}

/* Small writes to a shard that is paced are not held if other regions wait for them. Only a trial shows how long their delta is. */
static bool are_small(struct gossip *g, uint32_t index) {
    const struct shard_view *v = &g->replication->shards[index];
    struct wire_writer w;
    uint64_t upto;
    if (v->not_before_us <= g->now.mono_us || v->held || !g->relay.region_count || !shard_view_enter_merging(g, index)) return false;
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
    for (uint32_t s = 0; s < g->config.shard_count; s++) g->replication->shards[s].not_before_us = 0;
    if (g->replication->publish.held_due_us) g->replication->publish.held_due_us = g->now.mono_us;
    publish_held(g);
}

static void put_off(struct gossip *g, uint32_t index) {
    lanes_mark(&g->replication->publish.dirty, index);
    atomic_store(&g->pace.any_dirty, DIRTY_NEW);
}

/* Most deltas have one write, so their time goes into cache misses. These overlap if they are asked for together. */
static void prefetch(const struct gossip *g, uint32_t index) {
    const struct shard_view *v = &g->replication->shards[index];
    __builtin_prefetch(&v->published);
    __builtin_prefetch(&v->not_before_us);
    shard_expect(g->config.shards[index], 0, false);
}

/* Below format level 3, only their order keeps the messages of PUBLISH behind earlier writes. */
static bool pass_must_stop(struct gossip *g) {
    if (window_opens_us(g)) return true;
    return gossip_level(g) >= LEVEL_FAR_LINKS && g->config.clock.now(g->config.clock.self).mono_us >= g->now.mono_us + PASS_MS * MS;
}

/* A pass over the shards stops when the window is full or its time is over, and the next call goes on from there. */
uint64_t publish_dirty(struct gossip *g) {
    uint64_t mutations = 0;
    if (!atomic_exchange(&g->pace.any_dirty, DIRTY_NOT)) return 0;
    bool heard = publish_has_peers(g), expected = atomic_load_explicit(&g->replication->receipts.expected, memory_order_relaxed);
    struct wire_writer w;
    if (heard) batch_open(g, &w);
    size_t empty = heard ? w.body.len : 0;
    uint32_t first = g->replication->publish.turn;
    g->replication->publish.turn = 0;
    for (uint32_t at = 0; at < g->config.shard_count; at += 64) {
        uint64_t bits = lanes_take_marks(&g->replication->publish.dirty, at / 64);
        for (uint64_t rest = bits; rest; rest &= rest - 1) prefetch(g, at + (uint32_t)__builtin_ctzll(rest));
        for (; bits; bits &= bits - 1) {
            uint32_t index = at + (uint32_t)__builtin_ctzll(bits);
            if (index < first || g->replication->publish.turn) {
                put_off(g, index);
                continue;
            }
            if (!are_small(g, index) && hold(g, &g->replication->shards[index])) continue;
            size_t before = heard ? w.body.len : 0;
            mutations += publish_shard(g, index, heard ? &w : NULL);
            if (heard && expected) receipts_want(g, index, g->replication->shards[index].published);
            if (heard && !g->replication->shards[index].held) pace(g, &g->replication->shards[index], w.body.len - before);
            if (heard && w.body.len >= BATCH_BYTES) {
                batch_send(g, &w);
                batch_open(g, &w);
                if (pass_must_stop(g)) g->replication->publish.turn = index + 1;
            }
        }
    }
    if (expected && mutations) atomic_store_explicit(&g->replication->receipts.expected, false, memory_order_relaxed);
    if (heard && (w.body.len > empty || receipts_are_due(g)))
        batch_send(g, &w);
    else if (heard)
        wire_fini(&w);
    return mutations;
}

/* A message without the deltas that were not applied. In the disk log they could remove the base of a later patch. */
struct sifted {
    struct buf done;
    const uint8_t *rest;
};

static void leave_out(struct sifted *s, const uint8_t *from, const uint8_t *to) {
    buf_put(&s->done, s->rest, (size_t)(from - s->rest));
    s->rest = to;
}

#define MISSED_BYTES_MAX (4u << 20)

static void note_patches(struct gossip *g, const struct shard *shard, struct wire_reader delta) {
    struct buf *missed = &g->replication->missed_patches;
    if (missed->len > queues_limit(g->config.queues, QUEUE_EARLY, MISSED_BYTES_MAX)) missed->len = 0;
    if (shard_lacks_values(shard)) missed_patches_note(missed, shard, delta);
}

/* `unblocked` gets the numbers of the shards to which an awaited reset has come. It may be NULL. */
static void read_deltas(struct gossip *g, struct wire_reader *r, struct member *from, struct bytes message, struct buf *unblocked) {
    bool any = false;
    struct sifted sifted = {.rest = message.data};
    struct bytes front = bytes_of(message.data, (size_t)(r->at - message.data));
    bool is_late = replica_is_retired(g->config.replicas, from->replica); /* the sender starts over when it hears the history */
    uint32_t index;
    for (const uint8_t *begun = r->at; message_next_shard(g, r, &index); begun = r->at) {
        struct shard *shard = g->config.shards[index];
        prefetch(g, index);
        g->stats.deltas_received++;
        if (is_late || !shard_view_enter(g, index)) {
            r->bad = shard_skip_delta(shard, r) != STATUS_OK;
            leave_out(&sifted, begun, r->at);
            if (!is_late && !r->bad) early_keep(g, index, from, front, bytes_of(begun, (size_t)(r->at - begun)));
            continue; /* unless they are late, the next digest of the peer tells that these writes are missing, and they are pulled */
        }
        uint64_t patches = shard_paths(shard)->patches_read;
        struct wire_reader delta = *r;
        shard_set_prefix_sink(shard, (struct prefix_sink){prefix_keep, g});
        bool awaited = shard_awaits_reset(shard);
        enum status status = shard_offer_delta(shard, r, g->now.wall_ms);
        bool awaits = shard_awaits_reset(shard);
        if (unblocked && awaited && !awaits) buf_put(unblocked, &index, sizeof index);
        shard_set_prefix_sink(shard, (struct prefix_sink){0});
        bool has_patches = shard_paths(shard)->patches_read != patches;
        uint64_t have = vclock_get(shard_applied(shard), from->replica);
        stable_note_resets(g, shard);
        if (has_patches && from->near) bundles_note_patches(g, (size_t)(r->at - begun));
        if (status == STATUS_OK && has_patches) note_patches(g, shard, delta);
        if (status == STATUS_OK && g->config.applied.arriving) g->config.applied.arriving(g->config.applied.self, index);
        shard_unlock(shard);
        any = any || status == STATUS_OK;
        if (status == STATUS_OK) {
            shard_view_changed(g, index);
        } else if (status == STATUS_ERR_GAP) {
            g->stats.deltas_gap++;
            leave_out(&sifted, begun, r->at);
            early_keep(g, index, from, front, bytes_of(begun, (size_t)(r->at - begun)));
            vclock_raise(&from->replication->digests.latest[index], from->replica, have + 1);
            shard_view_behind(g, index, (awaits ? RESET_MS * MS : 0) + (from->flow ? 0 : round_trip_us(from))); /* without a flow, it may only be late */
        } else {
            r->bad = true;
        }
    }
    if (!r->bad) message.len = (size_t)(r->at - message.data); /* a question for a receipt is not kept */
    if (sifted.done.len) leave_out(&sifted, message.data + message.len, NULL);
    if (any && g->config.applied.deltas) g->config.applied.deltas(g->config.applied.self, sifted.done.len ? buf_bytes(&sifted.done) : message);
    buf_fini(&sifted.done);
}

void publish_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct buf unblocked = {0};
    read_deltas(g, r, from, message_with(r)->bytes, &unblocked);
    for (size_t i = 0; i < unblocked.len / sizeof(uint32_t); i++) early_retry(g, ((const uint32_t *)(const void *)unblocked.data)[i]);
    buf_fini(&unblocked);
    if (!r->bad && r->at < r->end) receipts_answer(g, r, from);
}

void publish_read_again(struct gossip *g, struct bytes message, struct member *from) {
    struct wire_reader r;
    if (wire_open(&r, message, g->config.replicas) != STATUS_OK) return;
    wire_read_u64(&r); /* its kind */
    read_deltas(g, &r, from, message, NULL);
    wire_close(&r);
}

void publish_read_unsent(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t index = wire_read_u64(r), counter = wire_read_u64(r);
    r->bad = r->bad || index >= g->config.shard_count || !counter || counter > DOT_COUNTER_MAX;
    if (r->bad || from->near) return;
    vclock_raise(&from->replication->digests.latest[index], from->replica, counter);
    shard_view_behind(g, (uint32_t)index, 0);
}

/* True if this node has applied all writes of other nodes that the sender had. If not, it will pull. */
static bool has_caught_up(struct gossip *g, uint32_t index, const struct vclock *theirs, struct member *from) {
    shard_view_look(g, index);
    VCLOCK_EACH(e, theirs) {
        if (e->replica == from->replica || e->counter <= vclock_get(&g->replication->shards[index].applied, e->replica)) continue;
        g->stats.deltas_gap++;
        vclock_raise(&from->replication->digests.latest[index], from->replica, vclock_get(theirs, from->replica));
        shard_view_behind(g, index, 0);
        return false;
    }
    return true;
}

void publish_read_after(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct vclock theirs = {0};
    struct wire_reader inner;
    uint64_t index = wire_read_u64(r);
    wire_read_vclock(r, &theirs);
    struct bytes deltas = wire_read_bytes(r);
    r->bad = r->bad || index >= g->config.shard_count || wire_open(&inner, deltas, g->config.replicas) != STATUS_OK;
    if (!r->bad) {
        if (wire_read_u64(&inner) != MESSAGE_DELTAS) inner.bad = true;
        else if (has_caught_up(g, (uint32_t)index, &theirs, from)) read_deltas(g, &inner, from, deltas, NULL);
        r->bad = inner.bad;
        wire_close(&inner);
    }
    vclock_fini(&theirs);
}
