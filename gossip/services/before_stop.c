/* A node that is about to stop may have the only copies of writes: its own, and those of a process that has ended. The digests of the
 * members say what they have. A write is confirmed when one member has it that has not left and is not gone. A member that is down counts
 * with what it had when it fell silent, since it is expected back.
 *
 * Between regions, a member may have only the ghost of a write. That confirms nothing while some member has room for the value. In each
 * region, the member with most room is asked to fetch such values: first those that are nowhere else, then the other ones of this node. If
 * no member has room, they count as evicted (handover.c).
 *
 * Peers disconnect from a node that has announced its leave, and confirm nothing more. So it must ask first, and leave afterwards. */
#include "gossip/services/before_stop.h"

#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"

#define SILENT_BEATS 2
#define ROUND_MS 200 /* the pause between handover rounds */
#define OFFER_MS 100
#define OFFERED_RANGES_MAX 1024U /* per member and request */
#define OFFERED_RANGE_US 250

struct before_stop {
    struct gossip *g;
    struct vclock *held;  /* for each shard: the writes of members that have fallen silent */
    struct vclock *whole; /* the part of `held` up to which these members had all values */
    struct dot_set *had;  /* the later values that they had */
    int64_t offer_us;     /* when members are next asked to fetch */
    uint64_t *marks;      /* for each shard: the last write of this node that counts; NULL: all do */
    struct vclock *due;   /* for each shard: the writes that were here when handing over began */
    struct gossip_handover values;
    int64_t round_us; /* when the next round is due; 0: none has begun */
    bool round_runs, round_is_early, has_handed_over;
};

struct before_stop *before_stop_new(struct gossip *g) {
    struct before_stop *p = mem_alloc(sizeof *p);
    uint32_t shards = g->config.shard_count;
    *p = (struct before_stop){.g = g, .held = mem_zero(shards, sizeof *p->held), .due = mem_zero(shards, sizeof *p->due)};
    p->whole = mem_zero(shards, sizeof *p->whole);
    p->had = mem_zero(shards, sizeof *p->had);
    return p;
}

static void forget_held(struct before_stop *p) {
    for (uint32_t s = 0; s < p->g->config.shard_count; s++) {
        vclock_fini(&p->held[s]);
        vclock_fini(&p->whole[s]);
        dot_set_fini(&p->had[s]);
    }
}

void before_stop_free(struct before_stop *p) {
    forget_held(p);
    for (uint32_t s = 0; s < p->g->config.shard_count; s++) vclock_fini(&p->due[s]);
    mem_free(p->due);
    mem_free(p->held);
    mem_free(p->whole);
    mem_free(p->had);
    mem_free(p->marks);
    mem_free(p);
}

static struct gossip *enter(struct before_stop *p) {
    gossip_enter(p->g);
    return p->g;
}

/* Copies the shard's vector, which unlike its view has unsent writes. Falls back to the view while a slow script holds the shard. */
static void copy_applied(struct gossip *g, uint32_t s, struct vclock *out) {
    bool entered = shard_view_try_lock_merging(g, s);
    vclock_replace(out, entered ? shard_applied(g->config.shards[s]) : &g->replication->shards[s].applied);
    if (entered) shard_unlock(g->config.shards[s]);
}

void before_stop_loaded(struct before_stop *p) {
    struct gossip *g = enter(p);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        copy_applied(g, s, &p->held[s]);
        vclock_join(&p->whole[s], &p->held[s]);
    }
    pthread_mutex_unlock(&g->lock);
}

void before_stop_mark(struct before_stop *p) {
    struct gossip *g = enter(p);
    struct vclock applied = {0};
    if (!p->marks) p->marks = mem_zero(g->config.shard_count, sizeof *p->marks);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        copy_applied(g, s, &applied);
        p->marks[s] = vclock_get(&applied, g->config.self_index);
    }
    vclock_fini(&applied);
    pthread_mutex_unlock(&g->lock);
}

static bool speaks(const struct gossip *g, const struct member *m) {
    return member_counts(m) && m->beat_us && g->now.mono_us - m->beat_us < SILENT_BEATS * g->config.heartbeat_ms * MS;
}

static void add_values_of(const struct gossip *g, const struct member *m, uint32_t s, struct vclock *whole, struct dot_set *had) {
    holdings_join(m, s, NULL, whole, had);
    if (!holdings_are_partial(g, m)) vclock_join(whole, &m->replication->digests.latest[s]);
    if (m->replication->receipts) dot_set_add(had, dots_after(g->config.self_index, 0, m->replication->receipts[s]));
}

/* Remembered confirmations are dropped once any member is reachable, since it may be the silent one, back without its data. */
void before_stop_remember(struct before_stop *p) {
    struct gossip *g = enter(p);
    bool any = false;
    for (uint32_t i = 0; i < g->member_count; i++) any = any || speaks(g, g->members[i]);
    if (any) forget_held(p);
    for (uint32_t i = 0; i < g->member_count && !any; i++)
        for (uint32_t s = 0; s < g->config.shard_count && member_counts(g->members[i]); s++) {
            uint64_t own = member_confirmed(g, g->members[i], s, g->config.self_index);
            vclock_join(&p->held[s], &g->members[i]->replication->digests.latest[s]);
            if (own) vclock_raise(&p->held[s], g->config.self_index, own);
            add_values_of(g, g->members[i], s, &p->whole[s], &p->had[s]);
        }
    pthread_mutex_unlock(&g->lock);
}

/* True if the replica's writes need a confirmation. A member has its own writes, even those that came after its last digest. A node that
 * has left is responsible only for its own. */
static bool is_owed(struct gossip *g, uint32_t replica) {
    if (replica == g->config.self_index) return true;
    const struct member *m = member_find(g, replicas_id(g->config.replicas, replica));
    return !g->own.leaving && !(m && m->up && speaks(g, m));
}

static uint64_t most_confirmed(const struct before_stop *p, uint32_t s, uint32_t replica) {
    uint64_t most = vclock_get(&p->held[s], replica);
    for (uint32_t i = 0; i < p->g->member_count; i++) {
        const struct member *m = p->g->members[i];
        uint64_t has = member_counts(m) ? member_confirmed(p->g, m, s, replica) : 0;
        if (has > most) most = has;
    }
    return most;
}

/* A step of the history stands for the writes of retired replicas, and counts as one. */
static uint64_t count_unconfirmed(const struct before_stop *p, uint32_t s, const struct vclock *applied, uint64_t own) {
    uint64_t count = 0;
    VCLOCK_EACH(e, applied) {
        uint64_t last = e->replica == p->g->config.self_index ? own : e->counter, confirmed = most_confirmed(p, s, e->replica);
        if (last > confirmed && is_owed(p->g, e->replica))
            count += replica_is_past(p->g->config.replicas, e->replica) ? 1 : last - confirmed;
    }
    return count;
}

static uint64_t without_expiring(struct gossip *g, uint32_t s, uint64_t own) {
    if (!shard_view_try_lock_merging(g, s)) return own;
    uint64_t to_keep = shard_own_to_keep(g->config.shards[s]);
    shard_unlock(g->config.shards[s]);
    return to_keep < own ? to_keep : own;
}

/* Returns how many writes are unconfirmed. lacks[i] is set if the present member i lacks a write of this node. */
static uint64_t compare_shards(const struct before_stop *p, bool lacks[MEMBERS_MAX]) {
    struct gossip *g = p->g;
    struct vclock applied = {0};
    uint64_t count = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        copy_applied(g, s, &applied);
        uint64_t own = vclock_get(&applied, g->config.self_index);
        if (p->marks && p->marks[s] < own) own = p->marks[s];
        count += count_unconfirmed(p, s, &applied, without_expiring(g, s, own));
        for (uint32_t i = 0; i < g->member_count; i++)
            lacks[i] = lacks[i] || member_confirmed(g, g->members[i], s, g->config.self_index) < own;
    }
    vclock_fini(&applied);
    return count;
}

static bool may_fetch(const struct gossip *g, const struct member *m) {
    return m->up && member_status_of(g, m) < MEMBER_DOWN && member_may_hold(m) && !(member_is_full(m) && holdings_are_partial(g, m));
}

static bool fetches_for_region(const struct gossip *g, const struct member *m) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *other = g->members[i];
        bool comes_first = maxmemory_of(other) != maxmemory_of(m) ? maxmemory_of(other) > maxmemory_of(m) : other->id.node < m->id.node;
        if (comes_first && may_fetch(g, other) && speaks(g, other) && strcmp(other->region, m->region) == 0) return false;
    }
    return may_fetch(g, m);
}

static bool all_are_full(const struct gossip *g) {
    bool any = false;
    for (uint32_t i = 0; i < g->member_count; i++) {
        if (may_fetch(g, g->members[i])) return false;
        any = any || (member_answers(g, g->members[i]) && member_is_full(g->members[i]));
    }
    return any;
}

static void keep_values_here(struct gossip *g, uint32_t s, struct dot_set *dots) {
    if (!dots->count || !shard_view_try_lock(g, s)) return;
    shard_drop_lacked(g->config.shards[s], dots);
    shard_unlock(g->config.shards[s]);
}

/* The last write of the replica that counts, and that some member has applied. */
static uint64_t last_applied(const struct before_stop *p, uint32_t s, const struct vclock_entry *e) {
    uint64_t last = most_confirmed(p, s, e->replica);
    if (e->replica == p->g->config.self_index && p->marks && p->marks[s] < last) last = p->marks[s];
    return last < e->counter ? last : e->counter;
}

/* Finds the writes that members have applied, and whose values may be only here. Returns the last own write that they have applied. */
static uint64_t find_only_here(const struct before_stop *p, uint32_t s, struct dot_set *out) {
    struct gossip *g = p->g;
    struct vclock applied = {0}, whole;
    struct dot_set had = {0};
    uint64_t own = 0;
    copy_applied(g, s, &applied);
    vclock_copy(&whole, &p->whole[s]);
    dot_set_join(&had, &p->had[s]);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i])) add_values_of(g, g->members[i], s, &whole, &had);
    VCLOCK_EACH(e, &applied) {
        if (replica_is_past(g->config.replicas, e->replica) || !is_owed(g, e->replica)) continue;
        dot_set_add_except(out, dots_after(e->replica, vclock_get(&whole, e->replica), last_applied(p, s, e)), &had);
        if (e->replica == g->config.self_index) own = last_applied(p, s, e);
    }
    keep_values_here(g, s, out);
    dot_set_fini(&had);
    vclock_fini(&whole);
    vclock_fini(&applied);
    return own;
}

struct owed {
    struct dot_set only_here;
    uint64_t own;
};

/* Returns how many ranges of writes the member may lack. It is asked for them when that is due. */
static size_t offer(const struct before_stop *p, struct member *m, const struct owed *shards, bool any_only_here, enum query query) {
    struct gossip *g = p->g;
    size_t count = 0, most = g->now.mono_us >= p->offer_us ? OFFERED_RANGES_MAX : 0;
    uint32_t first = query == QUERY_ASKS ? (uint32_t)rng_below(&g->rng, g->config.shard_count) : 0; /* gaps stay unless they are fetched */
    for (uint32_t i = 0; i < g->config.shard_count && count <= most; i++) {
        uint32_t s = (first + i) % g->config.shard_count;
        struct dot_set own = {0};
        if (!any_only_here) holdings_find_gaps(g, m, s, dots_after(g->config.self_index, 0, shards[s].own), &own);
        keep_values_here(g, s, &own);
        const struct dot_set *offered = any_only_here ? &shards[s].only_here : &own;
        DOT_SET_EACH (range, offered)
            if (count++ < most) holdings_ask(g, m, s, *range, query);
        dot_set_fini(&own);
    }
    return count < OFFERED_RANGES_MAX ? count : OFFERED_RANGES_MAX;
}

static void look_at_values(struct before_stop *p, struct before_stop_news *news) {
    struct gossip *g = p->g;
    struct owed *shards = mem_zero(g->config.shard_count, sizeof *shards);
    uint64_t only_here = 0, ranges = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shards[s].own = find_only_here(p, s, &shards[s].only_here);
        only_here += dot_set_size(&shards[s].only_here);
    }
    for (uint32_t i = 0; i < g->member_count && !g->own.leaving && !gossip_paused(g); i++) {
        struct member *m = g->members[i];
        if (!m->up || !member_counts(m) || !holdings_are_partial(g, m)) continue;
        bool fetches = fetches_for_region(g, m);
        size_t count = fetches || only_here ? offer(p, m, shards, only_here, fetches ? QUERY_OFFERS : QUERY_ASKS) : 0;
        news->fetching = news->fetching || (fetches && count);
        ranges += count;
    }
    if (ranges && g->now.mono_us >= p->offer_us) p->offer_us = g->now.mono_us + OFFER_MS * MS + (int64_t)ranges * OFFERED_RANGE_US;
    holdings_send(g);
    if (!all_are_full(g)) news->unconfirmed += only_here;
    for (uint32_t s = 0; s < g->config.shard_count; s++) dot_set_fini(&shards[s].only_here);
    mem_free(shards);
}

struct before_stop_news before_stop_look(struct before_stop *p) {
    struct gossip *g = enter(p);
    bool lacks[MEMBERS_MAX] = {false}, has_peers = joins_failed(g) && !g->own.leaving; /* this node's successor may be waiting for DNS */
    struct before_stop_news news = {.may_come = has_peers};
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        has_peers = has_peers || member_may_hold(m);
        if (!member_counts(m) || m->unidentified) continue;
        news.unlimited = news.unlimited || (maxmemory_of(m) == UINT64_MAX && !(ghosts_travel(g) && holdings_are_partial(g, m)));
    }
    publish_hold_nothing(g);
    if (has_peers) news.unconfirmed = compare_shards(p, lacks);
    if (has_peers && ghosts_travel(g)) look_at_values(p, &news);
    for (uint32_t i = 0; i < g->member_count && !gossip_paused(g); i++) {
        struct member *m = g->members[i];
        news.sending = news.sending || (m->up && member_is_heard(g, m) && transfer_queued(m));
        if (member_status_of(g, m) >= MEMBER_DOWN || m->replaced || g->own.leaving) continue;
        news.may_come = true;
        bool lacks_posts = !p->marks && post_backlog_awaits(g, m); /* with marks, clients may publish without end */
        news.lagging += m->up && (lacks_posts || lacks[i] || news.unconfirmed);
    }
    pthread_mutex_unlock(&g->lock);
    return news;
}

void before_stop_announce(struct before_stop *p) {
    struct gossip *g = enter(p);
    g->own.stops = g->own.members_changed = true;
    for (uint32_t i = 0; i < g->member_count && !gossip_paused(g); i++) {
        members_note_change(g, g->members[i]); /* the table is repeated for a while */
        if (g->members[i]->up) members_send(g, g->members[i], false);
    }
    pthread_mutex_unlock(&g->lock);
}

static bool stays(const struct gossip *g, const struct member *m) {
    if (!member_counts(m) || m->process.flags & SENDER_STOPS) return false;
    return m->place.disk == DISK_KEPT || (m->up && speaks(g, m));
}

/* A member that is stopping answers for its own writes, as does one that keeps running. */
static bool is_inherited(struct gossip *g, uint32_t s, const struct vclock_entry *e) {
    bool is = !is_owed(g, e->replica) || replica_is_past(g->config.replicas, e->replica);
    uint64_t last = e->replica == g->config.self_index ? without_expiring(g, s, e->counter) : e->counter;
    for (uint32_t i = 0; i < g->member_count && !is; i++)
        is = stays(g, g->members[i]) && member_confirmed(g, g->members[i], s, e->replica) >= last;
    return is;
}

bool before_stop_has_heir(struct before_stop *p) {
    struct gossip *g = enter(p);
    struct vclock applied = {0};
    bool has = false;
    for (uint32_t i = 0; i < g->member_count; i++) has = has || stays(g, g->members[i]);
    for (uint32_t s = 0; s < g->config.shard_count && has; s++) {
        copy_applied(g, s, &applied);
        VCLOCK_EACH(e, &applied) has = has && is_inherited(g, s, e);
    }
    vclock_fini(&applied);
    pthread_mutex_unlock(&g->lock);
    return has;
}

/* Replicas that were retired meanwhile are in no digest any more, and not in `applied`. */
static bool is_behind(const struct before_stop *p, const struct member *m, uint32_t s, const struct vclock *applied) {
    VCLOCK_EACH(e, &p->due[s]) {
        bool counts = e->replica != m->replica && vclock_get(applied, e->replica);
        if (counts && member_confirmed(p->g, m, s, e->replica) < e->counter) return true;
    }
    return false;
}

/* A member cannot tell that it lacks the value of a write that it has not received. It may yet get only a ghost of it, from a full node. */
static bool any_is_behind(const struct before_stop *p) {
    struct gossip *g = p->g;
    struct vclock applied = {0};
    bool any = false;
    for (uint32_t s = 0; s < g->config.shard_count && !any; s++) {
        copy_applied(g, s, &applied);
        for (uint32_t i = 0; i < g->member_count && !any; i++)
            any = member_answers(g, g->members[i]) && is_behind(p, g->members[i], s, &applied);
    }
    vclock_fini(&applied);
    return any;
}

static void begin_to_hand_over(struct before_stop *p) {
    struct gossip *g = p->g;
    handover_drop_round(g); /* the client of an earlier round may have disconnected long ago */
    for (uint32_t s = 0; s < g->config.shard_count; s++) copy_applied(g, s, &p->due[s]);
    p->round_us = g->now.mono_us;
}

bool before_stop_hand_over(struct before_stop *p) {
    struct gossip *g = enter(p);
    int64_t now_us = g->now.mono_us;
    if (!p->round_us) begin_to_hand_over(p);
    if (!p->has_handed_over && !p->round_runs && now_us >= p->round_us) {
        p->round_runs = true;
        p->round_is_early = any_is_behind(p);
    }
    pthread_mutex_unlock(&g->lock);
    if (p->round_runs && gossip_hand_over(g, &p->values)) {
        p->round_runs = false;
        p->has_handed_over = !p->round_is_early && !(p->values.keys && p->values.fills);
        p->round_us = now_us + ROUND_MS * MS;
    }
    return !p->has_handed_over;
}

const struct gossip_handover *before_stop_values(const struct before_stop *p) { return &p->values; }
