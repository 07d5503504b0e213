/* How nodes find out what they lack: digests and audits.
 *
 *   DIGEST := heartbeat flags [time] [pass] [history] [logged] since number vector-sum root-sum count (shard waits vector)* wall-clock taken unreached-regions point state [holds-from] (points)
 *   AUDIT  := (shard + 1, vector hash, root)* 0
 *
 * A **vector** says how many writes of each replica a shard has applied. Every node broadcasts a digest at each heartbeat. It has the counters
 * that have changed since the last one, and checksums over the vectors and the contents of all shards.
 *
 * If a peer has more than this node, its deltas may be on their way. So the node waits BEHIND_GRACE_MS before it pulls, and FAR_GRACE_MS if the
 * peer is in another region. It waits longer for a neighbour whose deltas keep coming. If a delta arrives
 * that does not continue what was applied, one was lost, and the node pulls at once.
 *
 * `waits` is how many of the sender's own writes are not in the object store yet. A write is stable only when it is stored, too. */
#include "gossip/members/flow.h"
#include "gossip/eviction/holdings.h"
#include "gossip/eviction/logged.h"
#include "gossip/replication/replication.h"

/* MISSES_MEMBERS: the sender has not heard all members, and others shall send it their tables. LACKS_VALUES: of some writes that it has applied, it
 * never got the values (elsewhere.c). HAS_TIME: the cluster's time follows (expired.c); only 0.5.0 at format level 1 omits it.
 * HAS_PASS: it has asked for the values that it lacks, and the number of that pass follows. HAS_HISTORY: the checksum of history.c.
 * The next three are the sender's `struct far_state`. HAS_LOGGED: see logged.h.
 * MAY_WAIT, with regions: no WAIT depends on the answer. */
enum { WANTS_ANSWER = 1, WANTS_ALL = 2, IS_ANSWER = 4, NOT_DURABLE = 8, IS_STORED = 16, MISSES_MEMBERS = 32, LACKS_VALUES = 64, HAS_TIME = 128,
       HAS_PASS = 256, HAS_HISTORY = 512, DECLINES_VALUES = 1024, FILLS = 2048, CATCHES_UP = 4096, HAS_LOGGED = 8192,
       MAY_WAIT = 16384, DIGEST_FLAGS = 32767 };

#define FAR_GRACE_MS 500
#define FAR_ANSWERS_A_TRIP 2

/* ------------------------------------------------------------------ views */

/* Nodes number the replicas differently. So the hash uses their ids, and a sum, which does not depend on the order. */
static uint64_t vector_hash(const struct gossip *g, uint32_t shard, const struct vclock *v) {
    uint64_t sum = 0;
    VCLOCK_EACH(e, v) {
        struct replica_id id = replicas_id(g->config.replicas, e->replica);
        sum += mix(mix(mix(id.node, id.incarnation), e->counter), shard);
    }
    return sum;
}

void shard_view_changed(struct gossip *g, uint32_t shard) {
    g->replication->shards[shard].changed = ++g->replication->digests.changes;
    g->replication->shards[shard].stale = true;
}

static void note_changes(struct shard_view *v, const struct vclock *before) {
    VCLOCK_EACH(e, &v->applied)
        if (e->counter != vclock_get(before, e->replica)) vclock_raise(&v->changed_at, e->replica, v->changed);
    if (v->changed_at.count > v->applied.count && v->applied.heirs) vclock_drop_retired(&v->changed_at, v->applied.heirs);
}

void shard_view_look(struct gossip *g, uint32_t index) {
    struct shard_view *v = &g->replication->shards[index];
    if (!v->stale) return;
    struct shard *shard = g->config.shards[index];
    if (!shard_view_try_lock(g, index)) return; /* it stays stale */
    struct vclock before = v->applied;
    g->replication->digests.vector_sum -= v->vector_hash;
    g->replication->digests.root_sum -= mix(v->root, index);
    vclock_copy(&v->applied, shard_applied(shard));
    v->root = shard_digest(shard);
    shard_unlock(shard);
    note_changes(v, &before);
    vclock_fini(&before);
    v->vector_hash = vector_hash(g, index, &v->applied);
    v->stale = false;
    g->replication->digests.vector_sum += v->vector_hash;
    g->replication->digests.root_sum += mix(v->root, index);
}

static void look_at_all(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) shard_view_look(g, s);
}

bool is_ahead(struct gossip *g, const struct member *m, uint32_t shard) {
    return !vclock_covers(&g->replication->shards[shard].applied, &m->replication->digests.latest[shard]);
}

/* Counts this node's writes that are not in the object store. */
uint64_t count_waiting(const struct gossip *g, uint32_t shard) {
    uint64_t own = vclock_get(&g->replication->shards[shard].applied, g->config.self_index);
    uint64_t stored = g->config.stored ? g->config.stored(g->config.applied.self, shard) : UINT64_MAX;
    return stored < own ? own - stored : 0;
}

/* ---------------------------------------------------------------- digests */

/* A digest contains all vectors, or only the news: the counters that have changed since the last digest that was broadcast. */
enum extent { ALL, NEWS };

/* Of the news, only the counters that have changed. This node's own counter is always there, since accept_vector needs it. */
static bool is_told(const struct gossip *g, const struct shard_view *v, uint32_t replica, enum extent extent) {
    return extent == ALL || replica == g->config.self_index || vclock_get(&v->changed_at, replica) > g->replication->digests.change;
}

static void write_vector(const struct gossip *g, struct wire_writer *w, const struct shard_view *v, enum extent extent) {
    uint64_t count = 0;
    VCLOCK_EACH(e, &v->applied) count += is_told(g, v, e->replica, extent);
    wire_u64(w, count);
    VCLOCK_EACH(e, &v->applied)
        if (is_told(g, v, e->replica, extent)) wire_dot(w, dot_make(e->replica, e->counter));
}

static bool lacks_values(const struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++)
        if (shard_lacks_values(g->config.shards[s])) return true;
    return false;
}

static uint64_t far_state_flags(const struct far_state *s) {
    return (s->declines_values ? DECLINES_VALUES : 0u) | (s->fills ? FILLS : 0u) | (s->catches_up ? CATCHES_UP : 0u);
}

static void write_digest(struct gossip *g, struct wire_writer *w, enum extent extent, uint64_t flags, uint64_t taken, bool is_broadcast) {
    uint64_t since = extent == NEWS ? g->replication->digests.change : 0, count = 0, waiting = 0, point = points_next(g, flags & IS_ANSWER);
    look_at_all(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        count += g->replication->shards[s].changed > since;
        waiting += count_waiting(g, s);
        if (g->replication->shards[s].stale) point = 0; /* a slow script has it */
    }
    if (!waiting) flags |= IS_STORED;
    if (!applied_is_durable(g)) flags |= NOT_DURABLE;
    if (members_miss(g)) flags |= MISSES_MEMBERS;
    if (lacks_values(g)) flags |= LACKS_VALUES;
    flags |= HAS_TIME;
    if (g->relay.region_count) flags |= far_state_flags(&g->own.far_state);
    uint64_t pass = flags & LACKS_VALUES ? values_pass(g) : 0;
    if (pass) flags |= HAS_PASS;
    uint64_t history = history_sum(g);
    if (history) flags |= HAS_HISTORY;
    if (logged_is_reported(g)) flags |= HAS_LOGGED;
    message_begin(g, w, MESSAGE_DIGEST);
    wire_u64(w, g->own.heartbeat);
    wire_u64(w, flags);
    wire_u64(w, (uint64_t)g->now.wall_ms);
    if (pass) wire_u64(w, pass);
    if (history) wire_u64(w, history);
    if (flags & HAS_LOGGED) logged_write(g, w);
    wire_u64(w, extent == NEWS ? g->replication->digests.number : 0);
    wire_u64(w, g->replication->digests.number + is_broadcast);
    wire_u64(w, g->replication->digests.vector_sum);
    wire_u64(w, g->replication->digests.root_sum);
    wire_u64(w, count);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (g->replication->shards[s].changed <= since) continue;
        wire_u64(w, s);
        wire_u64(w, count_waiting(g, s));
        write_vector(g, w, &g->replication->shards[s], extent);
    }
    clocks_write_own(g, w);
    wire_u64(w, taken);
    relay_write_unreached(g, w);
    points_write(g, w, point, extent == ALL);
    g->stats.digests_sent++;
}

static int64_t next_digest_us(const struct member *m) { return flow_backoff_us(m) ? m->replication->digests.sent_us + flow_backoff_us(m) : 0; }

/* A node that is short of memory asks all the time. As many answers from each member would delay the news on a link between regions. */
static int64_t next_answer_us(const struct member *m) {
    const struct member_digests *d = &m->replication->digests;
    int64_t paced_us = d->may_wait && !d->wants_all && !d->postponed ? d->sent_us + round_trip_us(m) / FAR_ANSWERS_A_TRIP : 0;
    return paced_us > next_digest_us(m) ? paced_us : next_digest_us(m);
}

static void owe_answer(struct member_digests *d, bool may_wait) {
    d->may_wait = may_wait && (d->may_wait || !d->wanted);
    d->wanted = true;
}

static void send_digest(struct gossip *g, struct member *m, enum extent extent, uint64_t flags) {
    struct wire_writer w;
    if (next_digest_us(m) > g->now.mono_us) { /* the question goes with the next answer */
        m->replication->digests.wanted = true;
        m->replication->digests.postponed |= flags;
        return;
    }
    if (m->replication->digests.postponed && m->replication->digests.wants_all) extent = ALL;
    flags |= m->replication->digests.postponed;
    m->replication->digests.postponed = 0;
    m->replication->digests.sent_us = g->now.mono_us;
    if (flags & WANTS_ANSWER && !m->replication->digests.asked_us) m->replication->digests.asked_us = g->now.mono_us;
    write_digest(g, &w, extent, flags, m->window.heard.number, false);
    m->replication->digests.wanted = m->replication->digests.may_wait = false;
    transfer_send(g, m, &w);
}

void digest_ask(struct gossip *g, struct member *m) {
    send_digest(g, m, NEWS, WANTS_ANSWER | (m->replication->digests.later > m->replication->digests.number ? WANTS_ALL : 0u));
}

static void broadcast_digest(struct gossip *g, uint64_t flags) {
    struct wire_writer w;
    write_digest(g, &w, NEWS, flags, 0, true);
    g->replication->digests.number++;
    g->replication->digests.change = g->replication->digests.changes;
    transfer_broadcast(g, &w);
}

#define SOON_MS 100

void digests_soon(struct gossip *g) {
    if (g->replication->digests.next_us > g->now.mono_us + SOON_MS * MS) g->replication->digests.next_us = g->now.mono_us + SOON_MS * MS;
}

static bool takes_digests(const struct member *m) { return m->up && member_counts(m); }

int64_t digests_due(const struct gossip *g) {
    int64_t due_us = g->member_count ? g->replication->digests.next_us : INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        int64_t answer_us = takes_digests(m) && m->replication->digests.wanted ? next_answer_us(m) : INT64_MAX;
        if (answer_us <= g->now.mono_us) return g->now.mono_us;
        if (answer_us < due_us) due_us = answer_us;
        if (m->replication->digests.ask_all_us && m->replication->digests.ask_all_us < due_us) due_us = m->replication->digests.ask_all_us;
    }
    return due_us;
}

#define PING_BEATS 30

/* Asks for an answer, from now on after each PING_BEATS heartbeats, to learn how long that takes. In each other region, one node is asked at
 * every heartbeat, so that relays know whom they reach: the first that has answered lately, and those before it. */
static void send_pings(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        bool due = g->now.mono_us - m->replication->digests.pinged_us >= PING_BEATS * g->config.heartbeat_ms * MS;
        if (!takes_digests(m) || !(due || (relay_pings(g, m) && !flow_skips_beat(g, m)))) continue;
        if (due) m->replication->digests.pinged_us = g->now.mono_us;
        send_digest(g, m, NEWS, WANTS_ANSWER);
    }
}

static void ask_for_lost(struct gossip *g, struct member *m) {
    if (!m->replication->digests.ask_all_us || m->replication->digests.ask_all_us > g->now.mono_us) return;
    m->replication->digests.ask_all_us = 0;
    m->replication->digests.asked_all_us = g->now.mono_us;
    if (takes_digests(m) && m->replication->digests.later > m->replication->digests.number) send_digest(g, m, NEWS, WANTS_ANSWER | WANTS_ALL);
}

static uint64_t take_question(struct gossip *g) {
    bool may_wait = !g->replication->digests.is_awaited && g->relay.region_count;
    g->replication->digests.is_awaited = false;
    return WANTS_ANSWER | (may_wait ? MAY_WAIT : 0U);
}

int64_t digests_tick(struct gossip *g) {
    bool asks = atomic_exchange(&g->replication->digests.ask_acks, false), beats = g->now.mono_us >= g->replication->digests.next_us;
    if (beats) g->replication->digests.next_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    if ((beats || asks) && g->member_count) broadcast_digest(g, asks ? take_question(g) : 0);
    if (beats) send_pings(g);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        ask_for_lost(g, m);
        if (!takes_digests(m) || !m->replication->digests.wanted || next_answer_us(m) > g->now.mono_us) continue;
        send_digest(g, m, m->replication->digests.wants_all ? ALL : NEWS, IS_ANSWER);
        m->replication->digests.wants_all = false;
    }
    for (uint32_t i = 0; i < g->member_count; i++)
        if (takes_digests(g->members[i])) clocks_ask(g, g->members[i]);
    return digests_due(g);
}

/* A digest counts for stability only after all writes that its sender made before it have arrived here. Otherwise an increment
 * that it made before it applied a reset could arrive after the reset was forgotten. */
void accept_vector(struct gossip *g, struct member *m, uint32_t s) {
    if (m->replication->digests.not_durable) return;
    uint64_t theirs = vclock_get(&m->replication->digests.latest[s], m->replica);
    if (theirs > vclock_get(&g->replication->shards[s].applied, m->replica)) return;
    vclock_replace(&m->replication->digests.accepted[s], &m->replication->digests.latest[s]);
}

static void send_audit(struct gossip *g, struct member *m) {
    if (m->replication->digests.audited_us && g->now.mono_us - m->replication->digests.audited_us < g->config.heartbeat_ms * MS) return;
    m->replication->digests.audited_us = g->now.mono_us;
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_AUDIT);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        wire_u64(&w, s + 1);
        wire_u64(&w, g->replication->shards[s].vector_hash);
        wire_u64(&w, g->replication->shards[s].root);
    }
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

/* The checksums over the vectors are equal, so the peer has applied what this node has, in every shard. Its digests may have been lost. */
static void on_equal_sums(struct gossip *g, struct member *m) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (vclock_covers(&m->replication->digests.latest[s], &g->replication->shards[s].applied)) continue;
        vclock_join(&m->replication->digests.latest[s], &g->replication->shards[s].applied);
        elsewhere_heard(g, m, s);
        accept_vector(g, m, s);
    }
}

/* All writes of the member are in the object store. Its digests repeat that, since the one that said it first may have been lost. */
static void all_is_stored(struct gossip *g, struct member *m) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) m->replication->digests.stored[s] = vclock_get(&m->replication->digests.latest[s], m->replica);
}

static void compare_sums(struct gossip *g, struct member *m, uint64_t vector_sum, uint64_t root_sum) {
    look_at_all(g);
    if (vector_sum != g->replication->digests.vector_sum) return;
    on_equal_sums(g, m);
    if (root_sum != g->replication->digests.root_sum) send_audit(g, m);
}

/* Deltas may still be on their way: for as long as messages to the sender and back take, and as they wait at a relay. */
static int64_t grace_us(const struct gossip *g, const struct member *from) {
    if (!g->own.joined) return 0; /* clients wait for what is missing */
    if (from->near) return BEHIND_GRACE_MS * MS + round_trip_us(from);
    /* The queue of a full link delays the digest as much as the deltas. */
    int64_t trip_us = from->flow && round_trip_us(from) > FAR_GRACE_MS * MS / 2 ? FAR_GRACE_MS * MS / 2 : round_trip_us(from);
    return FAR_GRACE_MS * MS + trip_us + 2 * flows_news_delay_us(g);
}

/* Notes that everything up to digest `number` is known, if everything up to `since` was. */
static void reach(struct member *from, uint64_t since, uint64_t number) {
    if (since <= from->replication->digests.number && number > from->replication->digests.number) from->replication->digests.number = number;
}

/* Digests that are broadcast are numbered. Each has what is new since the one before it. If that one does not even come a little later, it was
 * lost, and the member is asked for all. */
static void follow(struct gossip *g, struct member *from, uint64_t since, uint64_t number) {
    reach(from, since, number);
    reach(from, from->replication->digests.since, from->replication->digests.later);
    if (number <= from->replication->digests.number) return;
    bool first = from->replication->digests.later <= from->replication->digests.number;
    if (first) from->replication->digests.since = since;
    if (first || since <= from->replication->digests.later) from->replication->digests.later = number;
    if (from->replication->digests.ask_all_us) return;
    /* Without the pause, a joining node and a member whose answers leave the gap open would talk as fast as the network allows. */
    int64_t ask_us = g->now.mono_us + grace_us(g, from), again_us = from->replication->digests.asked_all_us + BEHIND_GRACE_MS * MS;
    from->replication->digests.ask_all_us = from->replication->digests.asked_all_us && again_us > ask_us ? again_us : ask_us;
}

/* Notes whether the member may lose what it has applied, because its disk fails. Digests may arrive in another order, so an older one
 * is ignored. The order of two with the same heartbeat is unknown: then "not durable" stays. When its disk works again, what it has
 * applied counts. */
static void set_durable(struct gossip *g, struct member *m, bool durable, uint64_t heartbeat) {
    bool was_not = m->replication->digests.not_durable;
    if (heartbeat < m->replication->digests.durable_heartbeat || (heartbeat == m->replication->digests.durable_heartbeat && was_not)) return;
    m->replication->digests.durable_heartbeat = heartbeat;
    m->replication->digests.not_durable = !durable;
    for (uint32_t s = 0; was_not && durable && s < g->config.shard_count; s++) accept_vector(g, m, s);
}

/* As above: an older digest is ignored, and of two with the same heartbeat the one that lacks values counts. */
static void set_lacking(struct member_digests *d, bool lacks, uint64_t pass, uint64_t heartbeat) {
    if (heartbeat == d->lacking_heartbeat && d->lacks_values && lacks && pass != d->pass) d->pass = 0;
    if (heartbeat < d->lacking_heartbeat || (heartbeat == d->lacking_heartbeat && d->lacks_values)) return;
    d->pass = pass;
    d->lacking_heartbeat = heartbeat;
    d->lacks_values = lacks;
}

/* True if a peer has applied more writes of this process than it has made. A vector covers all writes of a retired replica. */
static bool proves_revert(struct gossip *g, uint32_t shard, const struct vclock *said) {
    uint64_t counter = vclock_get(said, g->config.self_index);
    if (counter == DOT_COUNTER_MAX || counter <= vclock_get(&g->replication->shards[shard].applied, g->config.self_index)) return false;
    if (!shard_view_try_lock(g, shard)) return false;
    bool is_ahead = counter > shard_own(g->config.shards[shard]);
    shard_unlock(g->config.shards[shard]);
    return is_ahead;
}

void digest_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t heartbeat = wire_read_u64(r), flags = wire_read_u64(r), time = flags & HAS_TIME ? wire_read_u64(r) : 0;
    uint64_t pass = flags & HAS_PASS ? wire_read_u64(r) : 0, history = flags & HAS_HISTORY ? wire_read_u64(r) : 0;
    if (flags & HAS_LOGGED) logged_read(g, r, from);
    else logged_end(g, from);
    uint64_t since = wire_read_u64(r), number = wire_read_u64(r);
    uint64_t vector_sum = wire_read_u64(r), root_sum = wire_read_u64(r), count = wire_read_u64(r);
    if (flags > DIGEST_FLAGS || count > g->config.shard_count) r->bad = true;
    if (!r->bad) from->replication->history.reported = history;
    if (!r->bad) set_durable(g, from, !(flags & NOT_DURABLE), heartbeat);
    bool lacked = from->replication->digests.lacks_values;
    if (!r->bad) set_lacking(&from->replication->digests, flags & LACKS_VALUES, pass, heartbeat);
    holdings_note_digest(g, from, lacked);
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        uint64_t shard = wire_read_u64(r), waits = wire_read_u64(r);
        struct vclock said = {0};
        wire_read_vclock(r, &said);
        if (r->bad || shard >= g->config.shard_count) {
            vclock_fini(&said);
            r->bad = true;
            break;
        }
        if (proves_revert(g, (uint32_t)shard, &said)) copies_reverted(g);
        vclock_join(&from->replication->digests.latest[shard], &said); /* an older digest may come later */
        elsewhere_heard(g, from, (uint32_t)shard);
        uint64_t own = vclock_get(&said, from->replica);
        if (waits) from->replication->digests.stores = true;
        if (own > waits && own - waits > from->replication->digests.stored[shard]) from->replication->digests.stored[shard] = own - waits;
        vclock_fini(&said);
        shard_view_look(g, (uint32_t)shard);
        accept_vector(g, from, (uint32_t)shard);
        if (is_ahead(g, from, (uint32_t)shard)) (from->near && g->own.joined ? shard_view_awaits : shard_view_behind)(g, (uint32_t)shard, grace_us(g, from));
    }
    int64_t about_ms = clocks_read_own(g, r, from);
    uint64_t taken = wire_read_u64(r);
    relay_read_unreached(r, from);
    points_read(g, r, from, since, flags & HAS_TIME ? (int64_t)time : about_ms);
    if (r->bad) return;
    window_confirmed(g, from, taken);
    g->stats.digests_received++;
    if (heartbeat >= from->replication->digests.durable_heartbeat) from->far_state = (struct far_state){flags & DECLINES_VALUES, flags & FILLS, flags & CATCHES_UP};
    member_beats(g, from, heartbeat, flags & MISSES_MEMBERS);
    follow(g, from, since, number);
    from->replication->digests.root_sum = root_sum;
    if (flags & IS_ANSWER && from->replication->digests.asked_us) {
        if (!from->flow || !from->ack_us) from->ack_us = g->now.mono_us - from->replication->digests.asked_us;
        from->replication->digests.asked_us = 0;
    }
    if (flags & WANTS_ALL) from->replication->digests.wants_all = true;
    if (flags & WANTS_ANSWER) owe_answer(&from->replication->digests, flags & MAY_WAIT && member_has_flow(from));
    compare_sums(g, from, vector_sum, root_sum);
    if (flags & IS_STORED && vector_sum == g->replication->digests.vector_sum) all_is_stored(g, from);
    if (g->config.acked) g->config.acked(g->config.arg);
}

void digests_owe_all(struct member *m) { m->replication->digests.wanted = m->replication->digests.wants_all = true; }

/* Nothing of its digests is known any more, so it is asked until all is. */
void digests_begin(struct gossip *g, struct member *m) {
    digests_owe_all(m);
    m->replication->digests.number = m->replication->digests.since = m->replication->digests.later = 0;
    m->replication->digests.latest = mem_zero(g->config.shard_count, sizeof *m->replication->digests.latest);
    m->replication->digests.accepted = mem_zero(g->config.shard_count, sizeof *m->replication->digests.accepted);
    m->replication->digests.stored = mem_zero(g->config.shard_count, sizeof *m->replication->digests.stored);
}

void digests_linked(struct gossip *g, struct member *m) {
    (void)g;
    if (m->up) digests_owe_all(m);
    m->replication->digests.asked_us = 0;
}

void digests_end(struct gossip *g, struct member *m) {
    struct member_digests *d = &m->replication->digests;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        vclock_fini(&d->latest[s]);
        vclock_fini(&d->accepted[s]);
    }
    logged_end(g, m);
    mem_free(d->latest);
    mem_free(d->accepted);
    mem_free(d->stored);
    d->latest = d->accepted = NULL;
    d->stored = NULL;
    d->asked_us = 0;
}

void digests_on_resync(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        g->replication->shards[s].published = 0;
        shard_view_changed(g, s);
    }
    for (uint32_t i = 0; i < g->member_count; i++) digests_owe_all(g->members[i]);
}

/* ------------------------------------------------------------------ audit */

void audit_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    for (uint32_t s; message_next_shard(g, r, &s);) {
        uint64_t vector = wire_read_u64(r), root = wire_read_u64(r);
        if (r->bad) return;
        struct shard_view *v = &g->replication->shards[s];
        shard_view_look(g, s);
        if (v->vector_hash != vector || v->root == root || v->wants_everything || v->slices.merge) continue;
        g->stats.audit_mismatches++;
        gossip_note(g, "audit: shard %u differs from that of member %s after the same writes; repairing", s,
                    member_name(from).text);
        v->wants_everything = true;
        v->differs_from = from->id;
        shard_view_behind(g, s, 0);
    }
}
