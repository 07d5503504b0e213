/* Retires replicas that have ended (lattice/values/past.h). The member with the lowest id leads:
 *
 *   1. It plans a step for replicas of which all members have the same writes, and sends the plan at each heartbeat.
 *   2. A member agrees if it knows the same members, has the same writes of these replicas, and no more can turn up. It first makes sure
 *      that its resets know of the plan from now on (lattice/replication/fold.c), also after a restart.
 *   3. When the leader has all that each member had when it agreed, it takes the step. The others pull it.
 *
 * A member that is down holds up all steps until it is back, or its grace period has ended (grace.c).
 * A plan is dropped when a later one arrives, and its number is never used again. */
#include "gossip/replication/grace.h"
#include "gossip/replication/long_holds.h"
#include "gossip/replication/replication.h"

#define PILE 6U /* with this many ended replicas, the wait is shortest */
/* After a step, each node logs and stores its shards anew. So the wait grows with the data, which keeps that cost at 100 kB/s on
 * average. */
#define BYTES_A_MS 100U
#define SMALL_BYTES (4U << 20)
#define STEPS_KEPT 4U /* full-sized steps that the history holds */

/* How many replicas the history keeps. A joining node receives them all, so the limit scales with the shards, as its initial sync does. */
static uint32_t history_size(const struct gossip *g) {
    uint32_t size = 2 * g->config.shard_count;
    return size < 64 ? 64 : size > 512 ? 512 : size;
}

static uint64_t hash_id(struct replica_id id) { return mix(id.node, id.incarnation); }

static bool takes_part(const struct member *m) { return m->present && member_needs_resets(m); }

/* ------------------------------------------------------------ what has ended */

static bool may_write(struct gossip *g, uint32_t replica) {
    const struct member *m = member_known(g, replicas_id(g->config.replicas, replica));
    return replica == g->config.self_index || (m && member_needs_resets(m));
}

/* A node that no member knows may be partitioned, and gets as much time as a member. */
static bool has_ended(struct gossip *g, uint32_t replica) {
    struct replica_id id = replicas_id(g->config.replicas, replica);
    const struct member *m = member_of_node(g, id.node);
    if (may_write(g, replica) || (m && m->unidentified && !m->gone)) return false;
    if (m && replica_id_compare(m->id, id) == 0) return true;
    if (m && !member_may_write(m) && !stable_was_seen_for(g, replica, g->config.down_ms)) return false;
    if (!m && id.node != g->config.self.node && !(history_count_writes(g, replica) && stable_was_seen_for(g, replica, g->config.gone_ms)))
        return false;
    return stable_is_finished(g, replica);
}

static bool all_have_the_same(const struct gossip *g, uint32_t replica) {
    for (uint32_t i = 0; i < g->member_count; i++)
        for (uint32_t s = 0; s < g->config.shard_count && takes_part(g->members[i]); s++)
            if (vclock_get(&g->members[i]->replication->digests.latest[s], replica) !=
                vclock_get(&g->replication->shards[s].applied, replica))
                return false;
    return true;
}

/* Lists the replicas that can be retired now, oldest first, each with the counter 1. */
static void find_ended(struct gossip *g, struct vclock *out) {
    struct retire *t = &g->replication->retire;
    struct replicas *replicas = g->config.replicas;
    for (uint32_t count = replicas_count(replicas); t->listed + 1 < count;)
        if (!replica_is_past(replicas, ++t->listed) && !replica_is_retired(replicas, t->listed)) vclock_raise(&t->unretired, t->listed, 1);
    vclock_drop_retired(&t->unretired, replicas);
    VCLOCK_EACH(e, &t->unretired) {
        if (out->count + 1 >= history_size(g) / STEPS_KEPT) break;
        if (has_ended(g, e->replica) && all_have_the_same(g, e->replica)) vclock_raise(out, e->replica, 1);
    }
}

/* Hashes what members must agree on: the step, the participants, and the writes that it covers. 0: this node cannot agree. */
static uint64_t checksum(struct gossip *g, struct dot step, const struct vclock *ended) {
    struct replicas *replicas = g->config.replicas;
    uint64_t sum = mix(hash_id(replicas_id(replicas, dot_replica(step))), dot_counter(step)) + hash_id(g->config.self);
    if (!g->own.joined || g->own.leaving || members_need_resets(g) || grace_runs(g)) return 0;
    for (uint32_t i = 0; i < g->member_count; i++) sum += takes_part(g->members[i]) ? hash_id(g->members[i]->id) : 0;
    VCLOCK_EACH(e, ended) {
        if (may_write(g, e->replica) || replica_is_past(replicas, e->replica)) return 0;
        sum += mix(hash_id(replicas_id(replicas, e->replica)), 1);
    }
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (g->replication->shards[s].stale) return 0; /* a slow script holds the shard */
        VCLOCK_EACH(e, &g->replication->shards[s].applied) {
            if (vclock_get(ended, e->replica) || replica_is_past(replicas, e->replica) || replica_is_retired(replicas, e->replica))
                sum += mix(mix(hash_id(replicas_id(replicas, e->replica)), e->counter), s);
        }
    }
    return sum | 1;
}

/* ------------------------------------------------------------------ agreeing */

/* A barrier: takes each shard's lock, so writes that missed the plan have ended. */
static bool writes_know_plan(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!shard_view_try_lock(g, s)) return false;
        shard_unlock(g->config.shards[s]);
    }
    return true;
}

/* True if the last leader did not finish its step in all shards, or left before this node had pulled it. */
static bool lacks_last_step(const struct gossip *g) {
    struct dot last = past_last(g->config.replicas);
    for (uint32_t s = 0; s < g->config.shard_count && last.v; s++)
        if (vclock_get(&g->replication->shards[s].applied, dot_replica(last)) < dot_counter(last)) return true;
    return false;
}

/* True once all resets know of the plan, now and after a restart. */
static bool follow(struct gossip *g, struct dot step) {
    struct retire *t = &g->replication->retire;
    past_set_plan(g->config.replicas, step);
    if (past_plan(g->config.replicas).v != step.v) return false;
    if (t->secured.v == step.v) return true;
    uint64_t last = dot_counter(past_last(g->config.replicas));
    if (last < dot_counter(step) && lacks_last_step(g)) t->missed = last;
    history_sum(g);
    members_save(g);
    bool anew = t->securing.v != step.v;
    t->securing = step;
    bool needs_disk = g->member_count || (g->config.retire.logs && g->config.retire.logs(g->config.applied.self));
    if (needs_disk && g->config.retire.secure && !g->config.retire.secure(g->config.applied.self, anew)) return false;
    if (writes_know_plan(g)) t->secured = step;
    return t->secured.v == step.v;
}

void plan_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct dot step = wire_read_dot(r);
    uint64_t sum = wire_read_u64(r);
    struct vclock ended = {0};
    wire_read_vclock(r, &ended);
    r->bad = r->bad || !sum || !dot_counter(step) || !replica_is_past(g->config.replicas, dot_replica(step));
    bool agrees = !r->bad && g->config.retire.after_ms && history_is_shared(g, from) && checksum(g, step, &ended) == sum && follow(g, step);
    vclock_fini(&ended);
    if (!agrees) return;
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_AGREED);
    wire_u64(&w, sum);
    wire_u64(&w, atomic_load(&g->replication->points.last));
    transfer_send(g, from, &w);
}

void agreed_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct agreement *a = &from->replication->agreement;
    uint64_t sum = wire_read_u64(r), point = wire_read_u64(r);
    if (r->bad || sum != g->replication->retire.sum) return;
    if (a->sum != sum) *a = (struct agreement){.sum = sum, .point = point};
    a->at_us = g->now.mono_us;
}

/* ------------------------------------------------------------------- leading */

static bool leads(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (takes_part(g->members[i]) && g->members[i]->id.node < g->config.self.node) return false;
    return true;
}

static void drop_plan(struct retire *t) {
    vclock_fini(&t->ended);
    t->step = (struct dot){0};
    t->sum = 0;
    t->taking = false;
}

/* True if it is time for a step. A starting node waits, since it may not know all members, unless it has a write-ahead log. */
static bool is_due(struct gossip *g, uint32_t count) {
    struct retire *t = &g->replication->retire;
    uint64_t bytes = g->config.memory ? atomic_load(&g->config.memory->bytes) : 0;
    if (!count) t->waiting_us = 0;
    if (!count) return false;
    if (!t->waiting_us) t->waiting_us = g->now.mono_us;
    if (count >= PILE && !g->member_count && bytes < SMALL_BYTES && g->config.retire.logs && g->config.retire.logs(g->config.applied.self))
        return true;
    int64_t wait_ms = (g->config.retire.after_ms + (int64_t)(bytes / BYTES_A_MS)) / (count < PILE ? count : PILE);
    return g->now.mono_us - t->waiting_us >= wait_ms * MS && g->now.mono_us - g->own.since_us >= g->config.retire.after_ms * MS;
}

static struct dot next_step(struct gossip *g) {
    struct replicas *replicas = g->config.replicas;
    struct dot last = past_last(replicas), plan = past_plan(replicas);
    uint32_t past = dot_replica(last.v ? last : plan);
    uint64_t number = g->now.wall_ms > (int64_t)dot_counter(plan) ? (uint64_t)g->now.wall_ms : dot_counter(plan) + 1;
    if (!past && replicas_intern(replicas, (struct replica_id){PAST_NODE, 1 + rng_below(&g->rng, UINT32_MAX)}, &past) != STATUS_OK)
        return (struct dot){0};
    return number < DOT_COUNTER_MAX ? dot_make(past, number) : (struct dot){0};
}

static void make_plan(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    assert(!t->ended.count);
    if (!g->own.joined || members_need_resets(g) || grace_runs(g)) return;
    find_ended(g, &t->ended);
    struct dot last = past_last(g->config.replicas);
    bool ready = is_due(g, t->ended.count + lacks_last_step(g)) && (!last.v || all_have_the_same(g, dot_replica(last)));
    for (uint32_t i = 0; i < g->member_count; i++)
        ready = ready && (!takes_part(g->members[i]) || (g->members[i]->beat_us && history_is_shared(g, g->members[i])));
    if (ready && (t->step = next_step(g)).v) t->sum = checksum(g, t->step, &t->ended);
    if (!t->sum) drop_plan(t);
}

static bool has_agreed(struct gossip *g, struct member *m) {
    const struct agreement *a = &m->replication->agreement;
    return a->sum == g->replication->retire.sum && g->now.mono_us - a->at_us < g->config.suspect_ms * MS && points_reached(g, m) > a->point;
}

static bool ask_all(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    struct member *asked[MEMBERS_MAX];
    uint32_t count = 0;
    bool all = true;
    for (uint32_t i = 0; i < g->member_count; i++) {
        if (!takes_part(g->members[i])) continue;
        all = has_agreed(g, g->members[i]) && all;
        if (g->members[i]->up) asked[count++] = g->members[i];
    }
    if (all || !count) return all;
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_PLAN);
    wire_dot(&w, t->step);
    wire_u64(&w, t->sum);
    wire_vclock(&w, &t->ended);
    transfer_send_some(g, asked, count, &w);
    return false;
}

static void begin_step(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    struct retired retired = {0};
    assert(t->sum);
    assert(!t->taking);
    VCLOCK_EACH(e, &t->ended) { /* for tokens: a node that has the step has reached the points that this one has */
        vclock_raise(&retired.points, e->replica, vclock_get(&g->replication->points.reached, e->replica) + 1);
        vclock_raise(&retired.writes, e->replica, history_count_writes(g, e->replica));
    }
    past_take_step(g->config.replicas, t->step, &retired, history_size(g));
    retired_fini(&retired);
    history_sum(g);
    members_save(g); /* saves the history before any data that need it */
    g->stats.replicas_retired += t->ended.count;
    if (t->ended.count) gossip_note(g, "freed the metadata of %u old replica ids", t->ended.count);
    t->taking = true;
    t->shard = 0;
}

/* Returns false while shards are left. */
static bool go_on_with_step(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    uint64_t bytes = 0;
    assert(t->taking);
    for (; t->shard < g->config.shard_count; t->shard++) {
        if (bytes >= SMALL_BYTES || !shard_view_try_lock(g, t->shard)) return false;
        long_hold_begin(g->config.shards[t->shard], 0);
        shard_take_step(g->config.shards[t->shard], t->step);
        bytes += shard_mem_about(g->config.shards[t->shard]);
        if (g->config.applied.changed) g->config.applied.changed(g->config.applied.self, t->shard, NULL);
        if (g->config.retire.stepped) g->config.retire.stepped(g->config.applied.self, t->shard);
        long_hold_unlock(g->config.shards[t->shard]);
        shard_view_changed(g, t->shard);
    }
    if (g->config.retire.retired) g->config.retire.retired(g->config.applied.self);
    drop_plan(t);
    t->waiting_us = 0;
    if (!g->member_count) stable_forget_now(g);
    return true;
}

int64_t retire_tick(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    if (!t->taking && g->config.retire.after_ms && g->own.joined && g->now.mono_us >= t->next_us) {
        t->next_us = g->now.mono_us + g->config.heartbeat_ms * MS;
        bool is_leader = leads(g);
        uint64_t sum = is_leader && t->sum ? checksum(g, t->step, &t->ended) : 0;
        if (sum != t->sum || dot_counter(past_plan(g->config.replicas)) > dot_counter(t->step)) drop_plan(t);
        if (is_leader && !t->sum) make_plan(g);
        if (t->sum && follow(g, t->step) && ask_all(g)) begin_step(g);
    }
    return t->taking && !go_on_with_step(g) ? g->now.mono_us + MS : INT64_MAX;
}

void retire_on_resync(struct gossip *g) {
    struct retire *t = &g->replication->retire;
    drop_plan(t);
    vclock_fini(&t->unretired);
    *t = (struct retire){0};
}
