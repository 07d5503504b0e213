/* A node that is about to go may have the only copies of writes: its own, and those of a process that has ended. The digests of the members say
 * what they have. A write is confirmed when one member has it that has not left and is not gone. A member that is down counts with what it had
 * when it fell silent, since it is expected back.
 *
 * Peers hang up on a node that has said that it leaves, and confirm nothing more. So it must ask first, and leave afterwards. */
#include "gossip/services/parting.h"

#include "gossip/services/services.h"

#define SILENT_BEATS 2
#define ROUND_MS 200 /* between two rounds of handing over */

struct parting {
    struct gossip *g;
    struct vclock *held; /* for each shard: what members had that have fallen silent */
    uint64_t *marks;     /* for each shard: the last write of this node that counts; NULL: all do */
    struct vclock *due;  /* for each shard: the writes that were here when handing over began */
    struct gossip_handover values;
    int64_t round_us; /* when the next round is due; 0: none has begun */
    bool round_runs, round_is_early, has_handed_over;
};

struct parting *parting_new(struct gossip *g) {
    struct parting *p = mem_alloc(sizeof *p);
    uint32_t shards = g->config.shard_count;
    *p = (struct parting){.g = g, .held = mem_zero(shards, sizeof *p->held), .due = mem_zero(shards, sizeof *p->due)};
    return p;
}

static void forget_held(struct parting *p) {
    for (uint32_t s = 0; s < p->g->config.shard_count; s++) vclock_fini(&p->held[s]);
}

void parting_free(struct parting *p) {
    forget_held(p);
    for (uint32_t s = 0; s < p->g->config.shard_count; s++) vclock_fini(&p->due[s]);
    mem_free(p->due);
    mem_free(p->held);
    mem_free(p->marks);
    mem_free(p);
}

static struct gossip *enter(struct parting *p) {
    struct gossip *g = p->g;
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, g->config.clock.now(g->config.clock.self));
    return g;
}

/* Unlike the shard's view, this has the writes that were not sent yet. The view must do while a slow script has the shard. */
static void copy_applied(struct gossip *g, uint32_t s, struct vclock *out) {
    bool entered = shard_view_enter(g, s);
    vclock_fini(out);
    vclock_copy(out, entered ? shard_applied(g->config.shards[s]) : &g->replication->shards[s].applied);
    if (entered) shard_unlock(g->config.shards[s]);
}

void parting_loaded(struct parting *p) {
    struct gossip *g = enter(p);
    for (uint32_t s = 0; s < g->config.shard_count; s++) copy_applied(g, s, &p->held[s]);
    pthread_mutex_unlock(&g->lock);
}

void parting_mark(struct parting *p) {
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

/* While some member speaks, that one must get all writes. It may be the silent one, back without its data. */
void parting_remember(struct parting *p) {
    struct gossip *g = enter(p);
    bool any = false;
    for (uint32_t i = 0; i < g->member_count; i++) any = any || speaks(g, g->members[i]);
    if (any) forget_held(p);
    for (uint32_t i = 0; i < g->member_count && !any; i++)
        for (uint32_t s = 0; s < g->config.shard_count && member_counts(g->members[i]); s++) {
            uint64_t own = member_confirmed(g, g->members[i], s, g->config.self_index);
            vclock_join(&p->held[s], &g->members[i]->replication->digests.latest[s]);
            if (own) vclock_raise(&p->held[s], g->config.self_index, own);
        }
    pthread_mutex_unlock(&g->lock);
}

/* True if the replica's writes need a confirmation. A member has its own, also those that came after its last digest. A node that has left
 * answers only for its own. */
static bool is_owed(struct gossip *g, uint32_t replica) {
    if (replica == g->config.self_index) return true;
    const struct member *m = member_find(g, replicas_id(g->config.replicas, replica));
    return !g->own.leaving && !(m && m->up && speaks(g, m));
}

static uint64_t most_confirmed(const struct parting *p, uint32_t s, uint32_t replica) {
    uint64_t most = vclock_get(&p->held[s], replica);
    for (uint32_t i = 0; i < p->g->member_count; i++) {
        const struct member *m = p->g->members[i];
        uint64_t has = member_counts(m) ? member_confirmed(p->g, m, s, replica) : 0;
        if (has > most) most = has;
    }
    return most;
}

/* A step of the history stands for the writes of retired replicas, and counts as one. */
static uint64_t count_unconfirmed(const struct parting *p, uint32_t s, const struct vclock *applied, uint64_t own) {
    uint64_t count = 0;
    VCLOCK_EACH(e, applied) {
        uint64_t last = e->replica == p->g->config.self_index ? own : e->counter, confirmed = most_confirmed(p, s, e->replica);
        if (last > confirmed && is_owed(p->g, e->replica))
            count += replica_is_past(p->g->config.replicas, e->replica) ? 1 : last - confirmed;
    }
    return count;
}

/* Returns how many writes are unconfirmed. lacks[i] is set if the present member i lacks a write of this node. */
static uint64_t compare_shards(const struct parting *p, bool lacks[MEMBERS_MAX]) {
    struct gossip *g = p->g;
    struct vclock applied = {0};
    uint64_t count = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        copy_applied(g, s, &applied);
        uint64_t own = vclock_get(&applied, g->config.self_index);
        if (p->marks && p->marks[s] < own) own = p->marks[s];
        count += count_unconfirmed(p, s, &applied, own);
        for (uint32_t i = 0; i < g->member_count; i++)
            lacks[i] = lacks[i] || member_confirmed(g, g->members[i], s, g->config.self_index) < own;
    }
    vclock_fini(&applied);
    return count;
}

struct parting_news parting_look(struct parting *p) {
    struct gossip *g = enter(p);
    struct parting_news news = {0};
    bool lacks[MEMBERS_MAX] = {false}, has_company = false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified) continue;
        has_company = has_company || member_may_hold(m);
        news.unlimited = news.unlimited || room_of(m) == UINT64_MAX;
    }
    publish_hold_nothing(g);
    if (has_company) news.unconfirmed = compare_shards(p, lacks);
    for (uint32_t i = 0; i < g->member_count && !gossip_paused(g); i++) {
        const struct member *m = g->members[i];
        news.sending = news.sending || (m->up && member_is_heard(g, m) && transfer_queued(m));
        if (member_status_of(g, m) >= MEMBER_DOWN || m->replaced || g->own.leaving) continue;
        news.may_come = true;
        news.lagging += m->up && (lacks[i] || news.unconfirmed);
    }
    pthread_mutex_unlock(&g->lock);
    return news;
}

/* Replicas that were retired meanwhile are in no digest any more, and not in `applied`. */
static bool is_behind(const struct parting *p, const struct member *m, uint32_t s, const struct vclock *applied) {
    VCLOCK_EACH(e, &p->due[s]) {
        bool counts = e->replica != m->replica && vclock_get(applied, e->replica);
        if (counts && member_confirmed(p->g, m, s, e->replica) < e->counter) return true;
    }
    return false;
}

/* A member cannot tell that it lacks the value of a write that it has not heard of. It may yet get only a ghost of it, from a full node. */
static bool any_is_behind(const struct parting *p) {
    struct gossip *g = p->g;
    struct vclock applied = {0};
    bool any = false;
    for (uint32_t s = 0; s < g->config.shard_count && !any && gossip_level(g) > LEVEL_FIRST; s++) {
        copy_applied(g, s, &applied);
        for (uint32_t i = 0; i < g->member_count && !any; i++)
            any = member_answers(g, g->members[i]) && is_behind(p, g->members[i], s, &applied);
    }
    vclock_fini(&applied);
    return any;
}

static void begin_to_hand_over(struct parting *p) {
    struct gossip *g = p->g;
    handover_drop_round(g); /* its client may have hung up long ago */
    for (uint32_t s = 0; s < g->config.shard_count; s++) copy_applied(g, s, &p->due[s]);
    p->round_us = g->now.mono_us;
}

bool parting_hand_over(struct parting *p) {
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

const struct gossip_handover *parting_values(const struct parting *p) { return &p->values; }
