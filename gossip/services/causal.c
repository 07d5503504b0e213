#include "gossip/services/causal.h"

#include "core/minmax.h"
#include "core/pack.h"
#include "gossip/services/services.h"
#include "gossip/services/trips.h"

#define THIRD_NODES_US 1000000 /* plus two round trips */
#define UNHEARD_US 1500000     /* each member that orders commands announces itself more often */
#define ASK_US 20000           /* plus a round trip; then a delta may be lost, and a digest starts the pull */
#define KEPT_BYTES (16U << 10)

/* ------------------------------------------------------------------ sending */

/* False: some writes wait for the window. */
static bool send_writes(struct gossip *g) {
    publish_hold_nothing(g);
    bool has_room = !window_opens_us(g);
    if (has_room) posts_send_with_writes(g);
    if (g->relay.due_us) g->relay.due_us = g->now.mono_us;
    relay_due(g);
    return has_room && !g->replication->publish.turn;
}

static void put_mark(const struct gossip *g, struct vclock *writers, uint32_t shard, struct vclock_entry mark, struct buf *out) {
    uint64_t known = vclock_get(writers, mark.replica);
    pack_number(out, known ? known - 1 : writers->count);
    if (!known) {
        struct replica_id id = replicas_id(g->config.replicas, mark.replica);
        vclock_raise(writers, mark.replica, writers->count + 1);
        pack_number(out, id.node);
        pack_number(out, id.incarnation);
    }
    pack_number(out, shard);
    pack_number(out, mark.counter);
}

/* A view may have own writes that came after the flush. No message of this batch depends on these, and they wait for the next deltas. */
void causal_put_marks(struct gossip *g, struct causal *c, const struct member *to, struct buf *out) {
    struct vclock writers = {0};
    bool has_sent_all = send_writes(g);
    if (!has_sent_all) points_next(g, true);
    uint64_t told = g->replication->digests.changes, since = c->told;
    for (uint32_t s = 0; s < g->config.shard_count && since < g->replication->digests.changes; s++) {
        const struct shard_view *v = &g->replication->shards[s];
        if (v->changed <= since) continue;
        shard_view_look(g, s);
        if (v->stale) told = min_u64(told, v->changed - 1); /* a slow script has the shard */
        uint64_t own = has_sent_all ? v->published : max_u64(v->published, vclock_get(&v->applied, g->config.self_index));
        if (own) put_mark(g, &writers, s, (struct vclock_entry){g->config.self_index, own}, out);
        VCLOCK_EACH(e, &v->applied) {
            bool is_third = e->replica != g->config.self_index && e->replica != to->replica;
            if (is_third && vclock_get(&v->changed_at, e->replica) > since && !replica_is_past(g->config.replicas, e->replica))
                put_mark(g, &writers, s, *e, out);
        }
    }
    c->told = told;
    vclock_fini(&writers);
}

/* ---------------------------------------------------------------- receiving */

struct batch {
    struct fifo_link link;
    int64_t since_us, ask_us;
    bool has_read_marks;
    size_t len;
    uint8_t bytes[];
};

struct lack {
    struct replica_id writer;
    uint64_t counter;
    uint32_t replica, shard; /* replica 0: no write of it has come yet */
    bool is_excused;         /* batches have gone on without it */
};

void causal_hold(struct gossip *g, struct causal *c, struct bytes batch) {
    struct batch *b = mem_alloc(sizeof *b + batch.len);
    *b = (struct batch){.since_us = g->now.mono_us, .len = batch.len};
    if (batch.len) memcpy(b->bytes, batch.data, batch.len);
    fifo_add(&c->held, &b->link, b);
    c->held_bytes += batch.len;
}

static bool is_here(struct gossip *g, struct lack *l) {
    if (!l->replica) l->replica = replicas_find(g->config.replicas, l->writer);
    if (!l->replica) return false;
    const struct vclock *applied = &g->replication->shards[l->shard].applied;
    if (vclock_get(applied, l->replica) < l->counter) shard_view_look(g, l->shard);
    return vclock_get(applied, l->replica) >= l->counter;
}

static bool read_marks(struct gossip *g, struct causal *c, struct bytes marks) {
    struct unpacker u = {marks, false};
    struct buf writers = {0};
    while (unpack_more(&u)) {
        size_t count = writers.len / sizeof(struct lack), at = unpack_at_most(&u, count);
        struct lack l = {0};
        if (at == count) {
            l.writer.node = unpack_number(&u);
            l.writer.incarnation = unpack_number(&u);
            l.replica = replicas_find(g->config.replicas, l.writer);
            buf_put(&writers, &l, sizeof l);
        }
        if (u.bad) break;
        memcpy(&l, writers.data + at * sizeof l, sizeof l);
        l.shard = (uint32_t)unpack_at_most(&u, g->config.shard_count - 1);
        l.counter = unpack_at_most(&u, DOT_COUNTER_MAX);
        if (!u.bad && !is_here(g, &l)) buf_put(&c->lacks, &l, sizeof l);
    }
    buf_fini(&writers);
    return !u.bad;
}

static bool comes_only_by_pull(struct gossip *g, const struct lack *l) {
    const struct member *writer = member_find(g, l->writer);
    return !writer || !writer->up || g->now.mono_us - writer->last_message_us > UNHEARD_US;
}

struct missing {
    bool required, others, excused, pulled;
};

static struct missing look_at_lacks(struct gossip *g, struct causal *c, struct member *from, bool is_late) {
    struct lack *all = (struct lack *)(void *)c->lacks.data;
    struct missing missing = {0};
    size_t kept = 0;
    for (size_t i = 0; i < c->lacks.len / sizeof *all; i++) {
        struct lack *l = &all[i];
        if (is_here(g, l)) continue;
        bool is_senders = replica_id_compare(l->writer, from->id) == 0, is_pulled = !is_senders && comes_only_by_pull(g, l);
        bool pulls = (is_pulled || (is_late && !l->is_excused)) && !atomic_load(&g->paused);
        if (pulls && is_ahead(g, from, l->shard)) pulls_hurry(g, from, l->shard, UNHEARD_US);
        missing.pulled |= is_pulled;
        *(l->is_excused ? &missing.excused : is_senders || is_pulled || c->is_strict ? &missing.required : &missing.others) = true;
        all[kept++] = *l;
    }
    c->lacks.len = kept * sizeof *all;
    if (!kept) buf_empty(&c->lacks, KEPT_BYTES);
    return missing;
}

/* The first excused marks stand for the catch-up, so later ones need no memory. */
static void excuse(struct causal *c, bool has_excused) {
    struct lack *all = (struct lack *)(void *)c->lacks.data;
    size_t kept = 0;
    for (size_t i = 0; i < c->lacks.len / sizeof *all; i++) {
        if (has_excused && !all[i].is_excused) continue;
        all[kept] = all[i];
        all[kept++].is_excused = true;
    }
    c->lacks.len = kept * sizeof *all;
}

enum causal_state causal_look(struct gossip *g, struct causal *c, struct member *from, int64_t patience_us, struct bytes *messages) {
    struct batch *b = fifo_first(&c->held);
    struct unpacker u = {bytes_of(b->bytes, b->len), false};
    struct bytes marks = unpack_text(&u);
    if (u.bad || (!b->has_read_marks && !read_marks(g, c, marks))) return CAUSAL_MALFORMED;
    b->has_read_marks = true;
    *messages = u.rest;
    int64_t waited_us = g->now.mono_us - b->since_us, pause_us = ASK_US + round_trip_us(from);
    struct missing missing = look_at_lacks(g, c, from, waited_us >= 2 * pause_us); /* the node that relays the deltas may be cut off */
    bool awaits_others = missing.others && !missing.excused && waited_us < THIRD_NODES_US + 2 * gossip_trip_us(g);
    if (!missing.required && !awaits_others) {
        if (missing.others) excuse(c, missing.excused);
        return CAUSAL_READY;
    }
    if (waited_us >= patience_us) return CAUSAL_LATE;
    if ((missing.pulled || waited_us >= pause_us) && g->now.mono_us >= b->ask_us && !atomic_load(&g->paused)) {
        b->ask_us = g->now.mono_us + pause_us + waited_us;
        points_ask(g, from);
    }
    return CAUSAL_WAITS;
}

void causal_drop_first(struct causal *c) {
    struct batch *b = fifo_pop(&c->held);
    c->held_bytes -= b->len;
    mem_free(b);
}

void causal_fini(struct causal *c) {
    while (c->held.first) causal_drop_first(c);
    buf_fini(&c->lacks);
}
