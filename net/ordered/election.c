/* Chooses the sequencer. Each member announces itself, and the best candidate asks all others before it serves (README.md). */
#include "core/log.h"
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "net/ordered/state.h"

#define SLOW_BEAT_US 500000 /* between the announcements of other members, */
#define BEAT_US_A_PEER 10000
#define SLOW_BEAT_US_MAX 900000
#define ROUND_US 5000000 /* a round goes on without the members that are heard, but do not answer */
#define REOPEN_US 100000

struct ordering_peer *election_peer(const struct ordering *o, uint64_t node) {
    for (size_t i = 0; i < o->peer_count; i++)
        if (o->peers[i].said.node == node) return &o->peers[i];
    return NULL;
}

bool election_is_fresh(const struct ordering_peer *p, int64_t now_us) {
    return p && now_us < p->heard_us + 2 * p->said.interval_us + BEAT_US;
}

bool election_is_better(const struct candidate *a, const struct candidate *b) {
    if (a->tier != b->tier) return a->tier > b->tier;
    if (a->is_preferred != b->is_preferred) return a->is_preferred;
    if (a->evicts != b->evicts) return b->evicts;
    return a->started_ms != b->started_ms ? a->started_ms < b->started_ms : a->node < b->node;
}

static const struct candidate *best_candidate(const struct ordering *o) {
    const struct candidate *best = &o->self;
    for (size_t i = 0; i < o->peer_count; i++)
        if (election_is_better(&o->peers[i].said, best)) best = &o->peers[i].said;
    return best;
}

static bool leads(const struct ordering *o) { return o->self.role != ROLE_FOLLOWS; }

uint64_t election_target(const struct ordering *o) { return o->follows.owes_answer ? 0 : o->follows.node ? o->follows.node : o->via; }

bool election_is_settled(const struct ordering *o) {
    const struct ordering_peer *p = election_peer(o, o->follows.node);
    if (leads(o)) return best_candidate(o)->tier <= TIER_STOPPING;
    bool has_round = p && (p->said.role != ROLE_SERVES || p->said.term != o->follows.term);
    return !has_round && !delegations_are_held(o);
}

void election_send(const struct ordering *o, uint64_t stream, struct sequencer_message m) {
    struct buf out = {0};
    pack_number(&out, m.item);
    pack_number(&out, m.subject);
    pack_number(&out, m.delegate);
    pack_number(&out, (uint64_t)m.stamp_us);
    gossip_stream_send(ordering_gossip(o), stream, buf_bytes(&out));
    buf_fini(&out);
}

/* -------------------------------------------------------------------- roles */

static void close_stream(const struct ordering *o, uint64_t *stream) {
    if (*stream) gossip_stream_close(ordering_gossip(o), *stream);
    *stream = 0;
}

/* From now on, no ordered command begins here. */
static void give_up_keys(struct ordering *o) {
    close_stream(o, &o->follows.sync_stream);
    o->follows.lost_delegate = 0;
    atomic_store(&o->has_all_until_us, 0);
    delegations_clear(o);
}

static void follow_nobody(struct ordering *o) {
    for (size_t i = 0; i < o->peer_count; i++) close_stream(o, &o->peers[i].stream);
    o->wakes_waiters |= leads(o); /* blocked clients go to the next sequencer */
    o->self.role = ROLE_FOLLOWS;
    close_stream(o, &o->follows.stream);
    o->follows.node = 0;
    o->follows.owes_answer = false;
    give_up_keys(o);
}

/* The answer waits for election_end_drain, so that it covers each command that was answered through this node. */
static void follow(struct ordering *o, uint64_t node, uint64_t stream, uint64_t term) {
    if (o->follows.node != node) {
        follow_nobody(o);
        atomic_fetch_add(&o->sequencer_changes, 1);
        if (o->peer_count) log_line(LOG_NOTICE, "the sequencer is %s%016llx", stream ? "node " : "this node, ", (unsigned long long)node);
    }
    if (o->follows.stream != stream) close_stream(o, &o->follows.stream);
    give_up_keys(o);
    o->follows.node = node;
    o->follows.stream = stream;
    o->follows.term = term;
    o->follows.owes_answer = o->leaves_routes = true;
    o->via = 0;
}

static void begin_round(struct ordering *o, int64_t now_us) {
    o->lost_delegate = delegations_lost(o);
    follow(o, o->self.node, 0, ++o->self.term);
    o->self.role = ROLE_ASKS;
    o->round_us = now_us;
    for (size_t i = 0; i < o->peer_count; i++) o->peers[i].is_asked = o->peers[i].has_answered = false;
}

/* A member that joins later is asked too, so that it follows. The sequencer does not wait for it. */
static void ask(struct ordering *o, struct ordering_peer *p, int64_t now_us) {
    if (!p->stream && (!p->opened_us || now_us >= p->opened_us + REOPEN_US)) {
        p->stream = gossip_stream_open(ordering_gossip(o), STREAM_SEQUENCER, p->said.node, &o->user);
        p->opened_us = now_us;
        p->is_asked = p->has_answered = false;
    }
    if (p->stream && !p->is_asked) election_send(o, p->stream, (struct sequencer_message){ITEM_ASK, o->self.term, o->lost_delegate, 0});
    p->is_asked = p->stream;
}

static bool have_all_answered(const struct ordering *o) {
    for (size_t i = 0; i < o->peer_count; i++)
        if (!o->peers[i].has_answered && o->peers[i].said.tier >= TIER_STOPPING) return false;
    return true;
}

/* A delegate that only the sequencer does not reach has answered its clients, so the round needs its writes. */
static bool awaits_lost_delegate(struct ordering *o, int64_t now_us) {
    if (!election_is_fresh(election_peer(o, o->follows.lost_delegate), now_us)) return false;
    if (o->follows.sync_stream) return true;
    o->follows.sync_stream = gossip_stream_open(ordering_gossip(o), STREAM_SEQUENCER, o->follows.lost_delegate, &o->user);
    if (o->follows.sync_stream) election_send(o, o->follows.sync_stream, (struct sequencer_message){.item = ITEM_SYNC});
    return true;
}

void election_end_drain(struct ordering *o, int64_t now_us) {
    if (o->follows.owes_answer && awaits_lost_delegate(o, now_us)) return;
    if (o->follows.owes_answer && !leads(o))
        election_send(o, o->follows.stream, (struct sequencer_message){ITEM_ANSWER, .subject = o->follows.term});
    o->follows.owes_answer = false;
    if (o->self.role == ROLE_ASKS && (have_all_answered(o) || now_us >= o->round_us + ROUND_US)) o->self.role = ROLE_SERVES;
}

/* ------------------------------------------------------------------ stepping */

static void drop_peer(struct ordering *o, struct ordering_peer *p) {
    close_stream(o, &p->stream);
    close_stream(o, &p->ask_stream);
    if (o->follows.node == p->said.node) follow_nobody(o);
    *p = o->peers[--o->peer_count];
}

/* Returns a member that reaches a sequencer which this node does not. A node that leads yields only to a better one. */
static uint64_t find_via(const struct ordering *o, int64_t now_us) {
    const struct candidate *via = NULL;
    bool is_left_out = !o->follows.node && now_us >= o->followed_us + ORDERING_TIMEOUT_US; /* the sequencer may not hear this node */
    for (const struct ordering_peer *p = o->peers; p < o->peers + o->peer_count; p++) {
        uint64_t other = p->said.reaches;
        if (!other || other == o->self.node || (leads(o) && !p->said.reaches_best) || !election_is_fresh(p, now_us)) continue;
        if (election_peer(o, other) && (!is_left_out || best_candidate(o) == &o->self)) continue;
        if (p->said.tier > TIER_STOPPING && (!via || election_is_better(&p->said, via))) via = &p->said;
    }
    return via ? via->node : 0;
}

static void notice_stall(struct ordering *o, int64_t now_us) {
    if (now_us < o->stepped_us + STALL_US) return;
    for (size_t i = 0; i < o->peer_count; i++) o->peers[i].heard_us = max_i64(o->peers[i].heard_us, now_us - STALL_US / 2);
    if (leads(o)) begin_round(o, now_us);
}

/* A member that was loading a moment ago may have become a candidate at the same time, and no round waits for one that loads. */
static bool may_lead(struct ordering *o, bool has_strangers, int64_t now_us) {
    int64_t wait_us = 0;
    if (o->self.tier <= TIER_LOADING) o->loaded_us = now_us;
    for (size_t i = 0; i < o->peer_count; i++)
        if (o->peers[i].said.tier <= TIER_LOADING) wait_us = 2 * BEAT_US + gossip_trip_us(ordering_gossip(o));
    return o->self.tier > TIER_LOADING && now_us >= o->loaded_us + (has_strangers ? ORDERING_TIMEOUT_US : wait_us);
}

void election_step(struct ordering *o, bool has_strangers, int64_t now_us) {
    bool has_regions = false, is_eligible = may_lead(o, has_strangers, now_us);
    notice_stall(o, now_us);
    o->stepped_us = now_us;
    for (size_t i = o->peer_count; i--;)
        if (now_us >= o->peers[i].heard_us + ORDERING_TIMEOUT_US) drop_peer(o, &o->peers[i]);
    const struct candidate *best = best_candidate(o);
    struct ordering_peer *asker = election_peer(o, best->node), *followed = election_peer(o, o->follows.node);
    if (followed && followed->said.role == ROLE_FOLLOWS) follow_nobody(o);
    if (asker && asker->ask_stream && best->role != ROLE_FOLLOWS && best->term == asker->ask_term) {
        follow(o, best->node, asker->ask_stream, asker->ask_term);
        o->follows.lost_delegate = asker->ask_delegate;
        asker->ask_stream = 0;
    }
    if (o->follows.node) o->followed_us = now_us;
    o->via = o->follows.node && !leads(o) ? 0 : find_via(o, now_us);
    if (leads(o) && (o->via || (o->self.role == ROLE_ASKS && best != &o->self))) follow_nobody(o);
    if (leads(o) ? delegations_need_round(o) : best == &o->self && !o->via && is_eligible) begin_round(o, now_us);
    for (size_t i = 0; i < o->peer_count; i++) {
        if (leads(o)) ask(o, &o->peers[i], now_us);
        has_regions |= o->peers[i].said.region != o->self.region;
    }
    atomic_store(&o->has_regions, has_regions);
    followed = election_peer(o, o->follows.node);
    o->self.reaches = election_is_fresh(followed, now_us) ? o->follows.node : 0;
    o->self.reaches_best = o->self.reaches == best->node;
}

/* ------------------------------------------------------------ announcements */

static bool has_changed(const struct candidate *a, const struct candidate *b) {
    return a->tier != b->tier || a->is_preferred != b->is_preferred || a->evicts != b->evicts || a->role != b->role || a->term != b->term ||
           a->reaches != b->reaches || a->reaches_best != b->reaches_best || a->interval_us > b->interval_us;
}

static void put_candidate(const struct candidate *c, struct buf *out) {
    const uint64_t numbers[] = {c->run_id, c->started_ms, c->region,  c->tier,         c->is_preferred,       c->evicts,
                                c->role,   c->term,       c->reaches, c->reaches_best, (uint64_t)c->stamp_us, (uint64_t)c->interval_us};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(out, numbers[i]);
}

static struct candidate take_candidate(struct unpacker *u, uint64_t node) {
    struct candidate c = {.node = node, .run_id = unpack_number(u)};
    c.started_ms = unpack_number(u);
    c.region = unpack_number(u);
    c.tier = (enum readiness_tier)unpack_at_most(u, TIER_READY);
    c.is_preferred = unpack_number(u);
    c.evicts = unpack_number(u);
    c.role = (enum sequencer_role)unpack_at_most(u, ROLE_SERVES);
    c.term = unpack_number(u);
    c.reaches = unpack_number(u);
    c.reaches_best = unpack_number(u);
    c.stamp_us = (int64_t)unpack_at_most(u, INT64_MAX / 2);
    c.interval_us = (int64_t)unpack_at_most(u, ORDERING_TIMEOUT_US);
    return c;
}

int64_t election_announce(struct ordering *o, int64_t now_us) {
    int64_t slow_us = min_i64(SLOW_BEAT_US + BEAT_US_A_PEER * (int64_t)o->peer_count, SLOW_BEAT_US_MAX);
    bool is_watched = (leads(o) && o->peer_count) || delegations_are_held(o) || !o->follows.node;
    o->self.interval_us = is_watched ? BEAT_US : slow_us;
    if (has_changed(&o->announced, &o->self) || now_us >= o->announced.stamp_us + o->announced.interval_us) {
        struct buf out = {0};
        o->self.stamp_us = now_us;
        o->announced = o->self;
        put_candidate(&o->self, &out);
        delegations_put_leases(o, &out);
        gossip_announce(ordering_gossip(o), TOPIC_SEQUENCER, buf_bytes(&out));
        buf_fini(&out);
    }
    int64_t due_us = min_i64(o->announced.stamp_us + o->announced.interval_us, now_us + SLOW_BEAT_US);
    for (const struct ordering_peer *p = o->peers; p < o->peers + o->peer_count; p++) {
        due_us = min_i64(due_us, p->heard_us + ORDERING_TIMEOUT_US);
        if (leads(o) && !p->stream) due_us = min_i64(due_us, now_us + REOPEN_US);
    }
    return due_us;
}

/* A new member learns of this node at once. */
static struct ordering_peer *add_peer(struct ordering *o) {
    o->peers = mem_realloc(o->peers, (o->peer_count + 1) * sizeof *o->peers);
    o->peers[o->peer_count] = (struct ordering_peer){0};
    o->announced.interval_us = 0;
    atomic_store(&o->host->router->orders, true);
    return &o->peers[o->peer_count++];
}

static void take_announcement(struct ordering *o, const struct candidate *said, struct unpacker *leases) {
    struct ordering_peer *p = election_peer(o, said->node);
    int64_t now_us = node_now(o->host->node).mono_us;
    bool is_same = p && p->said.run_id == said->run_id && said->tier != TIER_GONE;
    if (!is_same || has_changed(&p->said, said) || !election_is_fresh(p, now_us)) ordering_ring(o);
    if (p && !is_same) drop_peer(o, p);
    if (said->tier == TIER_GONE) return;
    if (!is_same) p = add_peer(o);
    p->said = *said;
    p->heard_us = now_us;
    if (said->node == o->follows.node && said->term == o->follows.term) delegations_take_leases(o, leases);
}

static void on_announcement(void *ordering, uint64_t node, struct bytes announcement) {
    struct ordering *o = ordering;
    struct unpacker u = {announcement, false};
    struct candidate said = take_candidate(&u, node);
    pthread_mutex_lock(&o->lock);
    if (!u.bad && node != o->self.node) take_announcement(o, &said, &u);
    pthread_mutex_unlock(&o->lock);
}

/* ------------------------------------------------------------------ streams */

static void take_message(struct ordering *o, struct ordering_peer *p, uint64_t stream, const struct sequencer_message *m) {
    if (m->item == ITEM_ASK && p) {
        if (p->ask_stream != stream && p->ask_stream != o->follows.stream) close_stream(o, &p->ask_stream);
        p->ask_stream = stream;
        p->ask_term = m->subject;
        p->ask_delegate = m->delegate;
        ordering_ring(o);
    } else if (m->item == ITEM_SYNC) {
        election_send(o, stream, (struct sequencer_message){.item = ITEM_SYNCED});
    } else if (m->item == ITEM_SYNCED && stream == o->follows.sync_stream) {
        close_stream(o, &o->follows.sync_stream);
        o->follows.lost_delegate = 0;
        ordering_ring(o);
    } else if (m->item == ITEM_ASK) {
        gossip_stream_close(ordering_gossip(o), stream);
    } else if (p && stream == p->stream && m->item == ITEM_ANSWER) {
        p->has_answered |= m->subject == o->self.term;
        ordering_ring(o);
    } else if (p && stream == p->stream && p->has_answered) {
        delegations_take_from_member(o, p, m);
    } else if (p && stream == o->follows.stream && stream != p->ask_stream) {
        delegations_take_from_sequencer(o, m);
    }
}

static void on_message(void *ordering, uint64_t stream, uint64_t node, struct bytes message) {
    struct ordering *o = ordering;
    struct unpacker u = {message, false};
    struct sequencer_message m = {.item = (enum sequencer_item)unpack_at_most(&u, SEQUENCER_ITEMS - 1)};
    m.subject = unpack_number(&u);
    m.delegate = unpack_number(&u);
    m.stamp_us = (int64_t)unpack_at_most(&u, INT64_MAX / 2);
    pthread_mutex_lock(&o->lock);
    if (!u.bad) take_message(o, election_peer(o, node), stream, &m);
    pthread_mutex_unlock(&o->lock);
}

static void on_closed(void *ordering, uint64_t stream) {
    struct ordering *o = ordering;
    pthread_mutex_lock(&o->lock);
    if (stream == o->follows.stream) follow_nobody(o);
    if (stream == o->follows.sync_stream) o->follows.sync_stream = 0;
    for (struct ordering_peer *p = o->peers; p < o->peers + o->peer_count; p++) {
        if (p->ask_stream == stream) p->ask_stream = 0;
        if (p->stream != stream) continue;
        p->stream = 0;
        p->has_answered = false;
    }
    ordering_ring(o);
    pthread_mutex_unlock(&o->lock);
}

void election_listen(struct ordering *o) {
    o->user = (struct stream_user){.message = on_message, .closed = on_closed, .arg = o};
    gossip_listen(ordering_gossip(o), STREAM_SEQUENCER, &o->user);
    gossip_on_announcement(ordering_gossip(o), TOPIC_SEQUENCER, on_announcement, o);
}

/* The others need not wait for this node's silence. */
void election_stop_listening(struct ordering *o) {
    gossip_on_announcement(ordering_gossip(o), TOPIC_SEQUENCER, NULL, NULL);
    gossip_streams_leave(ordering_gossip(o), &o->user);
    pthread_mutex_lock(&o->lock);
    follow_nobody(o);
    o->self.tier = TIER_GONE;
    election_announce(o, node_now(o->host->node).mono_us);
    pthread_mutex_unlock(&o->lock);
}
