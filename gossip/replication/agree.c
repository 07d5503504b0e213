/* How nodes find out what they lack, and get it: digests, pulls and audits. Also finds out which writes all members have (stability).
 *
 *   DIGEST := heartbeat flags [time] since number vector-sum root-sum count (shard waits vector)* wall-clock taken unreached-regions point joined (points)
 *   PULL   := (shard + 1, token, summary, rest)* 0
 *   ANSWER := (shard + 1, token, form)* 0
 *   form   := 0                                             the log is too short: pull again, and compare cells
 *           | 1 answer                                      the missing writes
 *           | 2 refinement                                  pull again, and compare smaller cells
 *           | 3 piece rest                                  the first part of a long answer: pull again for the rest
 *   AUDIT  := (shard + 1, vector hash, root)* 0
 *
 * A **vector** says how many writes of each replica a shard has applied. Every node broadcasts a digest at each heartbeat. It has the counters
 * that have changed since the last one, and checksums over the vectors and the contents of all shards.
 *
 * If a peer has more than this node, its deltas may be on their way. So the node waits BEHIND_GRACE_MS before it pulls, and FAR_GRACE_MS if the
 * peer is in another region. If a delta arrives
 * that does not continue what was applied, one was lost, and the node pulls at once. For each shard there is one pull at a time.
 *
 * `waits` is how many of the sender's own writes are not in the object store yet. A write is stable only when it is stored, too. */
#include <assert.h>

#include "gossip/members/state.h"

/* MISSES_MEMBERS: the sender has not heard all members, and others shall send it their tables. LACKS_VALUES: of some writes that it has applied, it
 * never got the values (fetch.c). HAS_TIME, from level 2 on: the cluster's time follows, as the sender knows it (expired.h). */
enum { WANTS_ANSWER = 1, WANTS_ALL = 2, IS_ANSWER = 4, NOT_DURABLE = 8, IS_STORED = 16, MISSES_MEMBERS = 32, LACKS_VALUES = 64, HAS_TIME = 128, DIGEST_FLAGS = 255 };

#define BEHIND_GRACE_MS 150
#define FAR_GRACE_MS 500
#define ROUND_TRIP_MS_MAX 1000
#define FAR_PATIENCE_MS 1000 /* so long nodes wait for the first node of their region to fetch what all of them lack */
#define PULL_TICK_MS 20
#define PULL_TIMEOUT_MS 1000
#define PULL_TIMEOUT_MS_MAX 16000
#define PULLS_MAX 32u
#define STABLE_MS 200
#define ANSWERS_BYTES (64u << 10)     /* small answers are sent together, in messages of about this size */
#define REQUESTS_OUTBOX_BYTES (1u << 20) /* no pull is answered while so much waits to be sent to the peer */

/* ------------------------------------------------------------------ views */

static uint64_t mix(uint64_t a, uint64_t b) {
    uint64_t state = a ^ (b * 0x9e3779b97f4a7c15u);
    return rng_mix(&state);
}

/* Nodes number the replicas differently. So the hash uses their ids, and a sum, which does not depend on the order. */
static uint64_t vector_hash(const struct gossip *g, uint32_t shard, const struct vclock *v) {
    uint64_t sum = 0;
    for (uint32_t i = 1; i < v->count; i++) {
        if (!v->counter[i]) continue;
        struct replica_id id = replicas_id(g->config.replicas, (uint16_t)i);
        sum += mix(mix(mix(id.node, id.incarnation), v->counter[i]), shard);
    }
    return sum;
}

void shard_view_changed(struct gossip *g, uint32_t shard) {
    g->shards[shard].changed = ++g->change;
    g->shards[shard].stale = true;
}

static void note_changes(struct shard_view *v, const struct vclock *before) {
    for (uint32_t i = 0; i < v->applied.count; i++)
        if (v->applied.counter[i] != vclock_get(before, (uint16_t)i)) vclock_raise(&v->changed_at, (uint16_t)i, v->changed);
}

void shard_view_look(struct gossip *g, uint32_t index) {
    struct shard_view *v = &g->shards[index];
    if (!v->stale) return;
    struct shard *shard = g->config.shards[index];
    if (!shard_view_enter(g, index)) return; /* it stays stale */
    struct vclock before = v->applied;
    g->vector_sum -= v->vector_hash;
    g->root_sum -= mix(v->root, index);
    vclock_copy(&v->applied, shard_applied(shard));
    v->root = shard_digest(shard);
    shard_unlock(shard);
    note_changes(v, &before);
    vclock_fini(&before);
    v->vector_hash = vector_hash(g, index, &v->applied);
    v->stale = false;
    g->vector_sum += v->vector_hash;
    g->root_sum += mix(v->root, index);
}

static void look_at_all(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) shard_view_look(g, s);
}

void shard_view_behind(struct gossip *g, uint32_t shard, int64_t grace_us) {
    struct shard_view *v = &g->shards[shard];
    int64_t at = g->now.mono_us + grace_us;
    if (!v->behind_since_us || at < v->behind_since_us) v->behind_since_us = at;
    if (v->behind_since_us < g->next_pull_us) g->next_pull_us = v->behind_since_us;
}

static bool is_ahead(struct gossip *g, const struct member *m, uint32_t shard) {
    return !vclock_covers(&g->shards[shard].applied, &m->latest[shard]);
}

/* Counts this node's writes that are not in the object store. */
static uint64_t count_waiting(const struct gossip *g, uint32_t shard) {
    uint64_t own = vclock_get(&g->shards[shard].applied, g->config.self_index);
    uint64_t stored = g->config.stored ? g->config.stored(g->config.applied.self, shard) : UINT64_MAX;
    return stored < own ? own - stored : 0;
}

/* If more writes were stored, the next digest tells the peers. */
static void look_at_store(struct gossip *g, uint32_t shard) {
    struct shard_view *v = &g->shards[shard];
    uint64_t waits = count_waiting(g, shard);
    if (waits < v->waits) v->changed = ++g->change;
    v->waits = waits;
}

/* ---------------------------------------------------------------- digests */

/* A digest contains all vectors, or only the news: the counters that have changed since the last digest that was broadcast. */
enum extent { ALL, NEWS };

/* Of the news, only the counters that have changed, since there is one for every process that ever wrote. This node's own counter is always
 * there, since accept_vector needs it. */
static void write_vector(const struct gossip *g, struct wire_writer *w, const struct shard_view *v, enum extent extent) {
    struct vclock said;
    vclock_copy(&said, &v->applied);
    for (uint32_t i = 0; i < said.count && extent == NEWS; i++)
        if (vclock_get(&v->changed_at, (uint16_t)i) <= g->digests.change && i != g->config.self_index) said.counter[i] = 0;
    wire_vclock(w, &said);
    vclock_fini(&said);
}

static bool lacks_values(const struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++)
        if (shard_lacks_values(g->config.shards[s])) return true;
    return false;
}

static void write_digest(struct gossip *g, struct wire_writer *w, enum extent extent, uint64_t flags, uint64_t taken, bool is_broadcast) {
    uint64_t since = extent == NEWS ? g->digests.change : 0, count = 0, waiting = 0, point = tokens_point(g, flags & IS_ANSWER);
    look_at_all(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        count += g->shards[s].changed > since;
        waiting += count_waiting(g, s);
        if (g->shards[s].stale) point = 0; /* a slow script has it */
    }
    if (!waiting) flags |= IS_STORED;
    if (!applied_is_durable(g)) flags |= NOT_DURABLE;
    if (members_miss(g)) flags |= MISSES_MEMBERS;
    if (lacks_values(g)) flags |= LACKS_VALUES;
    if (shard_level(g->config.shards[0]) >= LEVEL_LIFETIMES) flags |= HAS_TIME;
    wire_init(w, g->config.replicas);
    wire_u64(w, MESSAGE_DIGEST);
    wire_u64(w, g->heartbeat);
    wire_u64(w, flags);
    if (flags & HAS_TIME) wire_u64(w, (uint64_t)g->now.wall_ms);
    wire_u64(w, extent == NEWS ? g->digests.number : 0);
    wire_u64(w, g->digests.number + is_broadcast);
    wire_u64(w, g->vector_sum);
    wire_u64(w, g->root_sum);
    wire_u64(w, count);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (g->shards[s].changed <= since) continue;
        wire_u64(w, s);
        wire_u64(w, count_waiting(g, s));
        write_vector(g, w, &g->shards[s], extent);
    }
    time_write_own(g, w);
    wire_u64(w, taken);
    relay_write_unreached(g, w);
    tokens_write(g, w, point, extent == ALL);
    g->stats.digests_sent++;
}

static void send_digest(struct gossip *g, struct member *m, enum extent extent, uint64_t flags) {
    struct wire_writer w;
    if (flags & WANTS_ANSWER && !m->asked_us) m->asked_us = g->now.mono_us;
    write_digest(g, &w, extent, flags, m->heard.number, false);
    m->wants_digest = false;
    transfer_send(g, m, &w);
}

void digest_ask(struct gossip *g, struct member *m) {
    send_digest(g, m, NEWS, WANTS_ANSWER | (m->digest_later > m->digest_number ? WANTS_ALL : 0u));
}

static void broadcast_digest(struct gossip *g, uint64_t flags) {
    struct wire_writer w;
    write_digest(g, &w, NEWS, flags, 0, true);
    g->digests.number++;
    g->digests.change = g->change;
    transfer_broadcast(g, &w);
}

static bool takes_digests(const struct member *m) { return m->up && member_counts(m); }

int64_t digests_due(const struct gossip *g) {
    int64_t due_us = g->member_count ? g->digests.next_us : INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (takes_digests(m) && m->wants_digest) return g->now.mono_us;
        if (m->ask_all_us && m->ask_all_us < due_us) due_us = m->ask_all_us;
    }
    return due_us;
}

#define PING_BEATS 30

/* Asks for an answer, from now on after each PING_BEATS heartbeats, to learn how long that takes. In each other region, one node is asked at
 * every heartbeat, so that relays know whom they reach: the first that has answered lately, and those before it. */
static void send_pings(struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        bool due = g->now.mono_us - m->pinged_us >= PING_BEATS * g->config.heartbeat_ms * MS;
        if (!takes_digests(m) || !(due || relay_pings(g, m))) continue;
        if (due) m->pinged_us = g->now.mono_us;
        send_digest(g, m, NEWS, WANTS_ANSWER);
    }
}

static void ask_for_lost(struct gossip *g, struct member *m) {
    if (!m->ask_all_us || m->ask_all_us > g->now.mono_us) return;
    m->ask_all_us = 0;
    if (takes_digests(m) && m->digest_later > m->digest_number) send_digest(g, m, NEWS, WANTS_ANSWER | WANTS_ALL);
}

int64_t digests_tick(struct gossip *g) {
    bool asks = atomic_exchange(&g->ask_acks, false), beats = g->now.mono_us >= g->digests.next_us;
    if (beats) g->digests.next_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    if ((beats || asks) && g->member_count) broadcast_digest(g, asks ? WANTS_ANSWER : 0);
    if (beats) send_pings(g);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        ask_for_lost(g, m);
        if (!takes_digests(m) || !m->wants_digest) continue;
        send_digest(g, m, m->wants_all ? ALL : NEWS, IS_ANSWER);
        m->wants_all = false;
    }
    return digests_due(g);
}

/* A digest counts for stability only after all writes that its sender made before it have arrived here. Otherwise an increment
 * that it made before it applied a reset could arrive after the reset was forgotten. */
static void accept_vector(struct gossip *g, struct member *m, uint32_t s) {
    if (m->not_durable) return;
    uint64_t theirs = vclock_get(&m->latest[s], m->replica);
    if (theirs > vclock_get(&g->shards[s].applied, m->replica)) return;
    vclock_fini(&m->accepted[s]);
    vclock_copy(&m->accepted[s], &m->latest[s]);
}

static void send_audit(struct gossip *g, struct member *m) {
    if (m->audited_us && g->now.mono_us - m->audited_us < g->config.heartbeat_ms * MS) return;
    m->audited_us = g->now.mono_us;
    struct wire_writer w;
    wire_init(&w, g->config.replicas);
    wire_u64(&w, MESSAGE_AUDIT);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        wire_u64(&w, s + 1);
        wire_u64(&w, g->shards[s].vector_hash);
        wire_u64(&w, g->shards[s].root);
    }
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

/* The checksums over the vectors are equal, so the peer has applied what this node has, in every shard. Its digests may have been lost. */
static void on_equal_sums(struct gossip *g, struct member *m) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (vclock_covers(&m->latest[s], &g->shards[s].applied)) continue;
        vclock_join(&m->latest[s], &g->shards[s].applied);
        elsewhere_heard(g, m, s);
        accept_vector(g, m, s);
    }
}

/* All writes of the member are in the object store. Its digests repeat that, since the one that said it first may have been lost. */
static void all_is_stored(struct gossip *g, struct member *m) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) m->stored[s] = vclock_get(&m->latest[s], m->replica);
}

static void compare_sums(struct gossip *g, struct member *m, uint64_t vector_sum, uint64_t root_sum) {
    look_at_all(g);
    if (vector_sum != g->vector_sum) return;
    on_equal_sums(g, m);
    if (root_sum != g->root_sum) send_audit(g, m);
}

int64_t round_trip_us(const struct member *m) { return m->ack_us < ROUND_TRIP_MS_MAX * MS ? m->ack_us : ROUND_TRIP_MS_MAX * MS; }

/* Deltas may still be on their way: for as long as messages to the sender and back take. */
static int64_t grace_us(const struct gossip *g, const struct member *from) {
    if (!g->joining.over) return 0; /* clients wait for what is missing */
    return (from->near ? BEHIND_GRACE_MS : FAR_GRACE_MS) * MS + round_trip_us(from);
}

/* Notes that everything up to digest `number` is known, if everything up to `since` was. */
static void reach(struct member *from, uint64_t since, uint64_t number) {
    if (since <= from->digest_number && number > from->digest_number) from->digest_number = number;
}

/* Digests that are broadcast are numbered. Each has what is new since the one before it. If that one does not even come a little later, it was
 * lost, and the member is asked for all. */
static void follow(struct gossip *g, struct member *from, uint64_t since, uint64_t number) {
    reach(from, since, number);
    reach(from, from->digest_since, from->digest_later);
    if (number <= from->digest_number) return;
    bool first = from->digest_later <= from->digest_number;
    if (first) from->digest_since = since;
    if (first || since <= from->digest_later) from->digest_later = number;
    if (!from->ask_all_us) from->ask_all_us = g->now.mono_us + grace_us(g, from);
}

/* Notes whether the member may lose what it has applied, because its disk fails. Digests may arrive in another order, so an older one
 * is ignored. The order of two with the same heartbeat is unknown: then "not durable" stays. When its disk works again, what it has
 * applied counts. */
static void set_durable(struct gossip *g, struct member *m, bool durable, uint64_t heartbeat) {
    bool was_not = m->not_durable;
    if (heartbeat < m->durable_heartbeat || (heartbeat == m->durable_heartbeat && was_not)) return;
    m->durable_heartbeat = heartbeat;
    m->not_durable = !durable;
    for (uint32_t s = 0; was_not && durable && s < g->config.shard_count; s++) accept_vector(g, m, s);
}

/* As above: an older digest is ignored, and of two with the same heartbeat the one that lacks values counts. */
static void set_lacking(struct member *m, bool lacks, uint64_t heartbeat) {
    if (heartbeat < m->lacking_heartbeat || (heartbeat == m->lacking_heartbeat && m->lacks_values)) return;
    m->lacking_heartbeat = heartbeat;
    m->lacks_values = lacks;
}

void digest_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t heartbeat = wire_read_u64(r), flags = wire_read_u64(r), time = flags & HAS_TIME ? wire_read_u64(r) : 0;
    uint64_t since = wire_read_u64(r), number = wire_read_u64(r);
    uint64_t vector_sum = wire_read_u64(r), root_sum = wire_read_u64(r), count = wire_read_u64(r);
    if (flags > DIGEST_FLAGS || count > g->config.shard_count) r->bad = true;
    if (!r->bad) set_durable(g, from, !(flags & NOT_DURABLE), heartbeat);
    if (!r->bad) set_lacking(from, flags & LACKS_VALUES, heartbeat);
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        uint64_t shard = wire_read_u64(r), waits = wire_read_u64(r);
        struct vclock said = {0};
        wire_read_vclock(r, &said);
        if (r->bad || shard >= g->config.shard_count) {
            vclock_fini(&said);
            r->bad = true;
            break;
        }
        vclock_join(&from->latest[shard], &said); /* an older digest may come later */
        elsewhere_heard(g, from, (uint32_t)shard);
        uint64_t own = vclock_get(&said, from->replica);
        if (own > waits && own - waits > from->stored[shard]) from->stored[shard] = own - waits;
        vclock_fini(&said);
        shard_view_look(g, (uint32_t)shard);
        accept_vector(g, from, (uint32_t)shard);
        if (is_ahead(g, from, (uint32_t)shard)) shard_view_behind(g, (uint32_t)shard, grace_us(g, from));
    }
    int64_t about_ms = time_read_own(g, r, from);
    uint64_t taken = wire_read_u64(r);
    relay_read_unreached(r, from);
    tokens_read(g, r, from, since, flags & HAS_TIME ? (int64_t)time : about_ms);
    if (r->bad) return;
    window_confirmed(g, from, taken);
    g->stats.digests_received++;
    if (heartbeat > from->heartbeat) from->heartbeat = heartbeat;
    follow(g, from, since, number);
    from->digest_us = g->now.mono_us;
    from->root_sum = root_sum;
    if (flags & IS_ANSWER && from->asked_us) {
        from->ack_us = g->now.mono_us - from->asked_us;
        from->asked_us = 0;
    }
    if (flags & WANTS_ALL) from->wants_all = true;
    if (flags & WANTS_ANSWER) from->wants_digest = true;
    if (flags & MISSES_MEMBERS) from->misses_members = true;
    compare_sums(g, from, vector_sum, root_sum);
    if (flags & IS_STORED && vector_sum == g->vector_sum) all_is_stored(g, from);
    if (g->config.acked) g->config.acked(g->config.arg);
}

/* ------------------------------------------------------------------ audit */

void audit_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number;
    while (!r->bad && (number = wire_read_u64(r)) != 0) {
        uint64_t vector = wire_read_u64(r), root = wire_read_u64(r);
        if (number > g->config.shard_count) r->bad = true;
        if (r->bad) return;
        uint32_t s = (uint32_t)number - 1;
        struct shard_view *v = &g->shards[s];
        shard_view_look(g, s);
        if (v->vector_hash != vector || v->root == root || v->wants_everything) continue;
        g->stats.audit_mismatches++;
        gossip_note(g, "audit: shard %u has the mutations of member %016llx but not its content; repairing", s,
                    (unsigned long long)from->id.node);
        v->wants_everything = true;
        shard_view_behind(g, s, 0);
    }
}

/* ------------------------------------------------------------------ pulls */

void pull_fini(struct pull *pull) {
    shard_summary_fini(&pull->asked);
    if (pull->received) shard_free(pull->received);
    buf_fini(&pull->rest);
    *pull = (struct pull){0};
}

static void pull_end(struct gossip *g, struct shard_view *v) {
    if (v->pull.token) g->pulls_running--;
    pull_fini(&v->pull);
}

void pulls_forget(struct gossip *g, struct replica_id peer) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct pull *p = &g->shards[s].pull;
        if (p->token && replica_id_compare(p->peer, peer) == 0) pull_end(g, &g->shards[s]);
    }
}

static int64_t pull_timeout_us(const struct member *m) { return m->pull_timeout_us ? m->pull_timeout_us : PULL_TIMEOUT_MS * MS; }

/* Doubles the timeout for a member that answers too late. Otherwise pulls would time out again and again, while their answers fill the
 * link. If several pulls time out together, this happens once. */
static void raise_pull_timeout(struct gossip *g, struct member *m, int64_t asked_us) {
    if (asked_us < m->timeout_raised_us) return;
    m->timeout_raised_us = g->now.mono_us;
    m->pull_timeout_us = 2 * pull_timeout_us(m);
    if (m->pull_timeout_us > PULL_TIMEOUT_MS_MAX * MS) m->pull_timeout_us = PULL_TIMEOUT_MS_MAX * MS;
}

/* Tokens differ from those of earlier processes of this node. An attacker could repeat an answer to one of them, which lacked less. */
static uint64_t next_token(struct gossip *g) { return mix(++g->message_number, g->config.self.incarnation) | 1; }

static const struct shard_summary nothing;

/* Asks for the next piece of a long answer, or again for the same one. If both copies arrive, only one is used. */
static void pull_rest(struct gossip *g, uint32_t s, struct member *m) {
    struct pull *p = &g->shards[s].pull;
    struct wire_writer w;
    p->asked_us = g->now.mono_us;
    wire_init(&w, g->config.replicas);
    wire_u64(&w, MESSAGE_PULL);
    wire_u64(&w, s + 1);
    wire_u64(&w, p->token);
    shard_write_summary(&w, &nothing);
    wire_bytes(&w, buf_bytes(&p->rest));
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

#define REPEATS_MAX 8u

static void pulls_expire(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct shard_view *v = &g->shards[s];
        if (!v->pull.token) continue;
        struct member *m = member_find(g, v->pull.peer);
        int64_t since = m && m->progress_us > v->pull.asked_us ? m->progress_us : v->pull.asked_us;
        if (m && m->up && g->now.mono_us - since < pull_timeout_us(m)) continue;
        if (m && m->up) raise_pull_timeout(g, m, v->pull.asked_us);
        g->stats.pulls_failed++;
        if (m && m->up && v->pull.received && v->pull.repeats++ < REPEATS_MAX) pull_rest(g, s, m);
        else pull_end(g, v);
    }
}

/* The shard is locked, and unlocked here. */
static void write_pull(struct gossip *g, struct wire_writer *w, uint32_t s, const struct member *m) {
    struct shard_view *v = &g->shards[s];
    struct shard *shard = g->config.shards[s];
    v->pull = (struct pull){.token = next_token(g), .peer = m->id, .asked_us = g->now.mono_us};
    g->pulls_running++;
    g->stats.pulls_sent++;
    if (v->wants_cells && v->refinement.bits)
        shard_summarise_finely(shard, &v->refinement, &v->pull.asked);
    else
        shard_summarise(shard, v->wants_cells, &v->pull.asked);
    shard_unlock(shard);
    wire_u64(w, s + 1);
    wire_u64(w, v->pull.token);
    shard_write_summary(w, v->wants_everything ? &nothing : &v->pull.asked); /* to get everything, it says that it has nothing */
    wire_bytes(w, (struct bytes){0});
}

static bool wants_pull(struct gossip *g, uint32_t s, int64_t patience_us) {
    const struct shard_view *v = &g->shards[s];
    return v->behind_since_us && v->behind_since_us + patience_us <= g->now.mono_us && !v->pull.token && g->pulls_running < PULLS_MAX;
}

static void pull_from(struct gossip *g, struct member *m, int64_t patience_us) {
    struct wire_writer w;
    bool open = false;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!wants_pull(g, s, patience_us)) continue;
        shard_view_look(g, s);
        if (!is_ahead(g, m, s) && !g->shards[s].wants_everything) continue;
        if (!shard_view_enter(g, s)) continue;
        if (!open) {
            wire_init(&w, g->config.replicas);
            wire_u64(&w, MESSAGE_PULL);
            open = true;
        }
        write_pull(g, &w, s, m);
    }
    if (!open) return;
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

/* Gives a pull up if no member has more than this node any more, since the deltas have arrived. */
static void check_behind(struct gossip *g, uint32_t s) {
    struct shard_view *v = &g->shards[s];
    if (!v->behind_since_us || v->pull.token || v->wants_everything) return;
    shard_view_look(g, s);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i]) && is_ahead(g, g->members[i], s)) return;
    v->behind_since_us = 0;
}

/* Asks the members of this region first, beginning with any of them. Then those of other regions, the nearest first. */
static void pull_from_all(struct gossip *g) {
    struct member *far[MEMBERS_MAX];
    uint32_t first = g->member_count ? (uint32_t)rng_below(&g->rng, g->member_count) : 0, count = 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[(first + i) % g->member_count];
        if (!m->up || !member_counts(m)) continue;
        if (m->near) {
            pull_from(g, m, 0);
            continue;
        }
        uint32_t at = count++;
        for (; at && m->ack_us < far[at - 1]->ack_us; at--) far[at] = far[at - 1];
        far[at] = m;
    }
    int64_t patience_us = count && !is_first_near(g) ? FAR_PATIENCE_MS * MS : 0;
    for (uint32_t i = 0; i < count; i++) pull_from(g, far[i], patience_us);
}

int64_t pulls_tick(struct gossip *g) {
    if (g->now.mono_us < g->next_pull_us) return g->next_pull_us;
    pulls_expire(g);
    pull_from_all(g);
    bool waiting = g->pulls_running > 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        check_behind(g, s);
        waiting = waiting || g->shards[s].behind_since_us;
    }
    g->next_pull_us = waiting ? g->now.mono_us + PULL_TICK_MS * MS : INT64_MAX;
    return g->next_pull_us;
}

/* ------------------------------------------------------- answering pulls */

void pull_request_fini(struct pull_request *request) {
    shard_summary_fini(&request->summary);
    buf_fini(&request->rest);
}

static struct pull_request *request_slot(struct member *m, uint32_t shard) {
    for (uint32_t i = 0; i < m->request_count; i++) {
        if (m->requests[i].shard != shard) continue;
        pull_request_fini(&m->requests[i]);
        return &m->requests[i];
    }
    return m->request_count < REQUESTS_MAX ? &m->requests[m->request_count++] : NULL;
}

void pull_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number;
    while (!r->bad && (number = wire_read_u64(r)) != 0) {
        uint64_t token = wire_read_u64(r);
        struct shard_summary summary;
        if (number > g->config.shard_count) r->bad = true;
        if (r->bad || !shard_read_summary(r, &summary)) break;
        struct bytes rest = wire_read_bytes(r);
        struct pull_request *request = r->bad ? NULL : request_slot(from, (uint32_t)number - 1);
        if (request) {
            *request = (struct pull_request){.shard = (uint32_t)number - 1, .token = token, .summary = summary};
            buf_put_bytes(&request->rest, rest);
        } else {
            shard_summary_fini(&summary);
        }
    }
    requests_serve(g, from);
}

/* The forms of an answer: see the top of this file. */
enum { ANSWER_NEEDS_CELLS, ANSWER_FOLLOWS, ANSWER_NEEDS_FINER, ANSWER_PIECE, ANSWER_FORMS };

static void write_answer(struct gossip *g, struct wire_writer *w, struct pull_request *request) {
    struct shard *shard = g->config.shards[request->shard];
    if (!shard_view_enter(g, request->shard)) return; /* the peer asks again when it has waited long enough */
    wire_u64(w, request->shard + 1);
    wire_u64(w, request->token);
    size_t before = w->body.len;
    struct shard_refinement finer;
    enum status status = STATUS_OK;
    call_before_send(g, request->shard);
    bool needs_finer = !request->rest.len && shard_wants_finer(shard, &request->summary, &finer);
    wire_u64(w, needs_finer ? ANSWER_NEEDS_FINER : ANSWER_FOLLOWS);
    if (!needs_finer) status = shard_write_piece(shard, w, &request->summary, &request->rest, g->config.piece_bytes);
    shard_unlock(shard);
    if (request->rest.len) {
        w->body.data[before] = ANSWER_PIECE; /* a form is one byte */
        wire_bytes(w, buf_bytes(&request->rest));
    }
    if (needs_finer) shard_write_refinement(w, &finer);
    if (status != STATUS_OK) {
        w->body.len = before;
        wire_u64(w, ANSWER_NEEDS_CELLS);
    }
    g->stats.pulls_answered++;
}

void requests_serve(struct gossip *g, struct member *m) {
    uint32_t served = 0;
    while (served < m->request_count && m->up && m->outbox.bytes < REQUESTS_OUTBOX_BYTES) {
        struct wire_writer w;
        wire_init(&w, g->config.replicas);
        wire_u64(&w, MESSAGE_ANSWER);
        for (; served < m->request_count && w.body.len < ANSWERS_BYTES; served++) {
            write_answer(g, &w, &m->requests[served]);
            pull_request_fini(&m->requests[served]);
        }
        wire_u64(&w, 0);
        transfer_send(g, m, &w);
    }
    m->request_count -= served;
    if (served) memmove(m->requests, m->requests + served, m->request_count * sizeof *m->requests);
}

/* The member has writes of nodes that are gone, but lacks resets that the others have forgotten. It was never declared gone itself,
 * because only nodes that are gone knew it. So it is declared gone now, and starts over. */
static void refuse_outdated(struct gossip *g, struct member *from) {
    gossip_note(g, "member %016llx has missed deletions that the cluster no longer remembers: it must start over, empty",
                (unsigned long long)from->id.node);
    g->stats.voids++;
    members_declare_gone(g, from);
    if (from->up) members_send(g, from, false);
}

static bool read_piece(struct gossip *g, struct wire_reader *r, uint32_t s, struct member *from) {
    struct pull *p = &g->shards[s].pull;
    struct shard *shard = g->config.shards[s];
    if (!shard_view_enter(g, s)) return pull_end(g, &g->shards[s]), false;
    enum status status = shard_read_piece(shard, r, &p->received);
    shard_unlock(shard);
    struct bytes rest = wire_read_bytes(r);
    if (status != STATUS_OK || r->bad || !rest.len) {
        pull_end(g, &g->shards[s]);
        r->bad = true;
        return false;
    }
    g->stats.pieces_received++;
    p->token = next_token(g);
    p->repeats = 0;
    p->rest.len = 0;
    buf_put_bytes(&p->rest, rest);
    pull_rest(g, s, from);
    return true;
}

/* Returns false if the rest of the message cannot be read. */
static bool read_answer(struct gossip *g, struct wire_reader *r, uint32_t s, uint64_t token, struct member *from) {
    struct shard_view *v = &g->shards[s];
    struct shard *shard = g->config.shards[s];
    uint64_t form = wire_read_u64(r);
    struct shard_refinement finer = {0};
    bool asked = v->pull.token == token && token && replica_id_compare(v->pull.peer, from->id) == 0;
    if (form >= ANSWER_FORMS) r->bad = true;
    if (form == ANSWER_NEEDS_FINER && !shard_read_refinement(r, &finer)) return false;
    if (r->bad) return false;
    if (!asked) {
        g->stats.answers_late++;
        return form != ANSWER_FOLLOWS && form != ANSWER_PIECE;
    }
    int64_t took_us = g->now.mono_us - v->pull.asked_us;
    from->pull_timeout_us = 2 * took_us > PULL_TIMEOUT_MS * MS ? 2 * took_us : 0;
    if (form == ANSWER_PIECE) return read_piece(g, r, s, from);
    if (form != ANSWER_FOLLOWS) {
        pull_end(g, v);
        v->wants_cells = true;
        v->refinement = finer;
        shard_view_behind(g, s, 0);
        return true;
    }
    if (!shard_view_enter(g, s)) return pull_end(g, v), false; /* it pulls again, and the same for the answers behind this one */
    enum status status = shard_read_last_piece(shard, r, &v->pull.asked, v->pull.received, g->now.wall_ms);
    if (status == STATUS_OK && g->config.applied.changed) g->config.applied.changed(g->config.applied.self, s);
    shard_unlock(shard);
    pull_end(g, v);
    if (status == STATUS_ERR_STALE) refuse_outdated(g, from);
    if (status != STATUS_OK) {
        r->bad = status != STATUS_ERR_STALE;
        return false;
    }
    g->stats.answers_received++;
    v->wants_cells = v->wants_everything = false;
    v->refinement = (struct shard_refinement){0};
    shard_view_changed(g, s);
    return true;
}

void answer_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number;
    while (!r->bad && (number = wire_read_u64(r)) != 0) {
        uint64_t token = wire_read_u64(r);
        if (number > g->config.shard_count) r->bad = true;
        if (r->bad || !read_answer(g, r, (uint32_t)number - 1, token, from)) break;
    }
    g->next_pull_us = g->now.mono_us; /* fewer pulls are running, so others may begin */
}

/* -------------------------------------------------------------- stability */

static void lower(struct vclock *v, uint16_t replica, uint64_t counter) {
    if (vclock_get(v, replica) > counter) v->counter[replica] = counter;
}

/* Finds the writes that every member has applied and that are in the object store. */
static void stable_vector(struct gossip *g, uint32_t s, struct vclock *out) {
    shard_view_look(g, s);
    vclock_copy(out, &g->shards[s].applied);
    lower(out, g->config.self_index, vclock_get(out, g->config.self_index) - count_waiting(g, s));
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!member_needs_resets(m)) continue;
        accept_vector(g, m, s);
        for (uint32_t k = 0; k < out->count; k++) lower(out, (uint16_t)k, vclock_get(&m->accepted[s], (uint16_t)k));
        lower(out, m->replica, m->stored[s]);
    }
}

static bool remembers(struct gossip *g, uint32_t s) {
    struct shard *shard = g->config.shards[s];
    if (!shard_view_enter(g, s)) return false;
    bool any = shard_remembers(shard);
    shard_unlock(shard);
    return any;
}

void stable_tick(struct gossip *g) {
    if (g->now.mono_us < g->next_stable_us) return;
    g->next_stable_us = g->now.mono_us + STABLE_MS * MS;
    for (uint32_t s = 0; s < g->config.shard_count; s++) look_at_store(g, s);
    if (members_need_resets(g)) return;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct vclock stable;
        if (!remembers(g, s)) continue;
        stable_vector(g, s, &stable);
        if (shard_view_enter(g, s)) {
            shard_stable(g->config.shards[s], &stable);
            shard_unlock(g->config.shards[s]);
        }
        vclock_fini(&stable);
    }
}

/* ------------------------------------------------------------------- acks */

uint32_t gossip_count_acked(struct gossip *g, const struct gossip_mark *marks, size_t count, bool near) {
    uint32_t acked = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        bool all = member_counts(m) && m->digest_us && (m->near || !near);
        for (size_t k = 0; k < count && all; k++)
            all = marks[k].incarnation == g->config.self.incarnation &&
                  vclock_get(&m->latest[marks[k].shard], g->config.self_index) >= marks[k].counter;
        acked += all;
    }
    pthread_mutex_unlock(&g->lock);
    return acked;
}

void gossip_request_acks(struct gossip *g) {
    atomic_store(&g->ask_acks, true);
    if (atomic_exchange(&g->sleeping, false) && g->config.wake) g->config.wake(g->config.arg);
}
