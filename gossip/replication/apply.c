/* Applies the deltas of peers. publish.c has the format of their messages.
 *
 * Tied deltas are read twice. The first reading locks their shards, and checks that none has to wait. The second one applies them, so no
 * client sees one without the others. If one has to wait, all do (deferred.c), unless its shard is catching up. */
#include "gossip/members/bundles.h"
#include "gossip/eviction/prefixes.h"
#include "lattice/access/prefetch.h"
#include "lattice/replication/missed_patches.h"
#include "lattice/replication/resets.h"
#include "lattice/replication/ties.h"

#define RESET_MS 20      /* how long a delta waits for a reset before both are pulled */
#define TIED_GAP_MS 100  /* plus a round trip: how long tied deltas wait for writes in flight */
#define CATCH_UP_MS 1000 /* how long a shard counts as catching up after a tied delta was applied without it */
#define MISSED_BYTES_MAX (4U << 20)
#define AHEAD_BYTES 1024U /* a shorter message has too few deltas to prefetch */

/* One message of DELTAS. */
struct reading {
    struct gossip *g;
    struct wire_reader *r;
    struct member *from;
    enum { IS_NEW, WAS_EARLY, WAS_DEFERRED } history;
    int64_t waited_us;
    bool is_late; /* the sender's replica is retired. It resyncs when it learns that */
    bool has_applied, waits;
    struct ahead *ahead;  /* may be NULL */
    struct bytes front;   /* the message up to its first delta */
    struct buf unblocked; /* the numbers of the shards to which an awaited reset has come */
    /* The message without the deltas that were not applied. In the write-ahead log they could remove the base of a later patch. */
    struct buf sifted;
    const uint8_t *unsifted;
};

/* Leaves the bytes from `begun` up to the reader out of `sifted`, and returns them. */
static struct bytes leave_out(struct reading *m, const uint8_t *begun) {
    buf_put(&m->sifted, m->unsifted, (size_t)(begun - m->unsifted));
    m->unsifted = m->r->at;
    return bytes_of(begun, (size_t)(m->r->at - begun));
}

static void note_patches(struct gossip *g, const struct shard *shard, struct wire_reader delta) {
    struct buf *missed = &g->replication->missed_patches;
    if (missed->len > queues_limit(g->config.queues, QUEUE_EARLY, MISSED_BYTES_MAX)) missed->len = 0;
    if (shard_lacks_values(shard)) missed_patches_note(missed, shard, delta);
}

/* Skips a delta. Unless it is late, the peer's next digest shows that its writes are missing, and they are pulled. */
static void skip_delta(struct reading *m, uint32_t index, const uint8_t *begun) {
    m->g->stats.deltas_received++;
    m->r->bad = shard_skip_delta(m->g->config.shards[index], m->r) != STATUS_OK;
    struct bytes delta = leave_out(m, begun);
    if (!m->is_late && !m->r->bad) early_keep(m->g, index, m->from, m->front, delta);
}

/* Unlocks the shard, which the caller has locked. */
static bool apply_delta(struct reading *m, uint32_t index, const uint8_t *begun) {
    struct gossip *g = m->g;
    struct member *from = m->from;
    struct shard *shard = g->config.shards[index];
    uint64_t patches = shard_paths(shard)->patches_read;
    struct wire_reader delta = *m->r;
    g->stats.deltas_received++;
    shard_set_prefix_sink(shard, (struct prefix_sink){prefix_keep, g});
    bool awaited = shard_awaits_reset(shard);
    enum status status = ahead_offer_delta(m->ahead, shard, m->r, g->now.wall_ms);
    bool awaits = shard_awaits_reset(shard);
    if (m->history != WAS_EARLY && awaited && !awaits) buf_put(&m->unblocked, &index, sizeof index);
    shard_set_prefix_sink(shard, (struct prefix_sink){0});
    bool has_patches = shard_paths(shard)->patches_read != patches;
    uint64_t have = vclock_get(shard_applied(shard), from->replica);
    stable_note_resets(g, shard);
    if (has_patches && from->near) bundles_note_patches(g, (size_t)(m->r->at - begun));
    if (status == STATUS_OK && has_patches) note_patches(g, shard, delta);
    if (status == STATUS_OK && g->config.applied.arriving) g->config.applied.arriving(g->config.applied.self, index);
    shard_unlock(shard);
    if (status == STATUS_OK) {
        m->has_applied = true;
        shard_view_changed(g, index);
    } else if (status == STATUS_ERR_GAP) {
        g->stats.deltas_gap++;
        early_keep(g, index, from, m->front, leave_out(m, begun));
        vclock_raise(&from->replication->digests.latest[index], from->replica, have + 1);
        int64_t late_us = from->flow ? 0 : round_trip_us(from); /* without a flow, the delta before may only be late */
        shard_view_behind(g, index, (awaits ? RESET_MS * MS : 0) + late_us);
    } else {
        m->r->bad = true;
    }
    return status == STATUS_OK;
}

/* Locks the shard if it can, and skips its delta. True: the delta cannot be applied yet, and is worth waiting for. */
static bool must_wait(struct reading *m, struct tied *tied, uint32_t index) {
    const struct shard_view *v = &m->g->replication->shards[index];
    struct shard *shard = m->g->config.shards[index];
    bool is_locked = !v->slices.merge && tied_lock(tied, index);
    enum status status = is_locked ? shard_check_delta(shard, m->r) : shard_skip_delta(shard, m->r);
    m->r->bad = status == STATUS_ERR_MALFORMED;
    if ((is_locked && status == STATUS_OK) || v->slices.merge || !m->g->own.joined || m->g->now.mono_us < v->catches_up_until_us)
        return false;
    return m->waited_us < (status == STATUS_ERR_GAP ? TIED_GAP_MS * MS + round_trip_us(m->from) : TIED_SCRIPT_MS * MS);
}

/* Skips a delta and those that are tied to it. True: they must wait. */
static bool lock_tied(struct reading *m, struct tied *tied) {
    bool waits = false;
    uint32_t index;
    tied_begin(tied, shard_ties(m->g->config.shards[0]));
    for (bool goes_on = true; goes_on;) {
        const uint8_t *begun = m->r->at;
        if (!message_next_shard(m->g, m->r, &index) || tied_has(tied, index)) {
            m->r->at = begun;
            break;
        }
        shard_view_prefetch(m->g, index);
        waits |= must_wait(m, tied, index);
        goes_on = feed_is_tied(begun);
    }
    tied_end(tied);
    return waits;
}

static void read_tied(struct reading *m) {
    struct gossip *g = m->g;
    struct tied tied;
    const uint8_t *begun = m->r->at;
    m->waits = lock_tied(m, &tied) && !m->r->bad;
    const uint8_t *end = m->r->at;
    uint32_t done = 0, index;
    if (m->waits && m->history == IS_NEW) deferred_keep(g, m->from, m->front, leave_out(m, begun));
    for (m->r->at = m->waits ? end : begun; m->r->at < end && message_next_shard(g, m->r, &index); begun = m->r->at) {
        bool is_locked = done < tied.count && tied.shards[done] == index;
        done += is_locked;
        if (!is_locked) skip_delta(m, index, begun);
        if (!is_locked || !apply_delta(m, index, begun))
            g->replication->shards[index].catches_up_until_us = g->now.mono_us + CATCH_UP_MS * MS;
    }
    for (; done < tied.count; done++) {
        g->replication->shards[tied.shards[done]].has_deferred |= m->waits;
        shard_unlock(g->config.shards[tied.shards[done]]);
    }
}

/* A single delta is deferred too, for a slow script or behind deferred ones. Otherwise the tied deltas after it would meet a gap. */
static void read_next(struct reading *m, uint32_t index, const uint8_t *begun) {
    bool may_defer = !m->is_late && m->history != WAS_EARLY;
    bool is_single = !may_defer || (!feed_is_tied(begun) && !m->from->replication->deferred.first);
    if (is_single && !m->is_late && shard_view_try_lock(m->g, index)) {
        apply_delta(m, index, begun);
    } else if (may_defer && shard_ties(m->g->config.shards[index])) {
        m->r->at = begun;
        read_tied(m);
    } else {
        skip_delta(m, index, begun);
    }
}

static void read_deltas(struct reading *m, struct bytes message) {
    struct gossip *g = m->g;
    struct wire_reader *r = m->r;
    uint32_t index;
    m->unsifted = message.data;
    m->front = bytes_of(message.data, (size_t)(r->at - message.data));
    m->is_late = replica_is_retired(g->config.replicas, m->from->replica);
    m->ahead = message.len < AHEAD_BYTES ? NULL : ahead_new(g->config.shards, g->config.shard_count);
    for (const uint8_t *begun = r->at; message_next_shard(g, r, &index); begun = r->at) {
        shard_view_prefetch(g, index);
        if (m->ahead) ahead_look(m->ahead, *r, index);
        read_next(m, index, begun);
    }
    ahead_free(m->ahead);
    if (!r->bad) message.len = (size_t)(r->at - message.data); /* the request for a receipt is not kept */
    if (m->sifted.len) buf_put(&m->sifted, m->unsifted, (size_t)(message.data + message.len - m->unsifted));
    if (m->has_applied && g->config.applied.deltas)
        g->config.applied.deltas(g->config.applied.self, m->sifted.len ? buf_bytes(&m->sifted) : message);
    buf_fini(&m->sifted);
    for (size_t i = 0; i < m->unblocked.len / sizeof index; i++) early_retry(g, ((const uint32_t *)(const void *)m->unblocked.data)[i]);
    bool has_deferred = m->history == IS_NEW && g->replication->pulls.deferred_count;
    if (has_deferred && (m->unblocked.len || g->replication->pulls.early_bytes > early_bytes_max(g))) deferred_retry(g);
    buf_fini(&m->unblocked);
}

void publish_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    read_deltas(&(struct reading){g, r, from, .history = IS_NEW}, message_with(r)->bytes);
    if (!r->bad && r->at < r->end) receipts_answer(g, r, from);
}

static bool read_kept(struct reading m, struct bytes message) {
    struct wire_reader r;
    if (wire_open(&r, message, m.g->config.replicas) != STATUS_OK) return true;
    wire_read_u64(&r); /* skips the message's kind */
    m.r = &r;
    read_deltas(&m, message);
    wire_close(&r);
    return !m.waits;
}

void publish_read_again(struct gossip *g, struct bytes message, struct member *from) {
    read_kept((struct reading){.g = g, .from = from, .history = WAS_EARLY}, message);
}

bool publish_read_deferred(struct gossip *g, struct bytes message, struct member *from, int64_t waited_us) {
    return read_kept((struct reading){.g = g, .from = from, .history = WAS_DEFERRED, .waited_us = waited_us}, message);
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
        if (wire_read_u64(&inner) != MESSAGE_DELTAS)
            inner.bad = true;
        else if (has_caught_up(g, (uint32_t)index, &theirs, from))
            read_deltas(&(struct reading){g, &inner, from, .history = IS_NEW}, deltas);
        r->bad = inner.bad;
        wire_close(&inner);
    }
    vclock_fini(&theirs);
}
