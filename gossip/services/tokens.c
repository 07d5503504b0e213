/* Tokens: how a client that changes nodes finds all that it wrote and read before.
 *
 * A node numbers what it tells of itself: each digest has a **point**, which is greater than all before, and says what the node had applied then.
 * A token names the node and its last point. So a digest with a later point covers the token: it names all writes that a client can have seen or
 * made before it got the token.
 *
 *     client              A                       B
 *     SET x 1  ---------> a:5
 *     TOKEN    ---------> (A, point 7)
 *     AWAIT (A, 7) -----------------------------> the last digest of A had point 7, so B asks for another one
 *                         digest, point 8 ------> A has applied a:5. Once B has that, too, it answers 1
 *
 * For each member, B has one **goal** at a time: a digest, and which of its writes are still missing here. When nothing is missing, B has
 * **reached** the digest's point, and the newest digest becomes the next goal. So clients wait for one or two goals, however many wait, and although
 * newer digests arrive all the time.
 *
 * A node still knows which points it has reached after the other node has ended. A digest with whole vectors also says which points its sender has reached. Whoever has
 * all that the sender has, has reached these as well. So nodes that start later know about nodes that ended before. A token is lost only if its node
 * has died before it sent another digest, which it does at every heartbeat. */
#include "gossip/members/state.h"

#define PATIENCE_MS 5 /* besides four round trips; then the question or the answer was lost */

struct lack {
    uint32_t shard;
    struct vclock wants;
};

/* ------------------------------------------------------------------- points */

/* The views of shards that have changed, and were not looked at since, are marked. A shard that holds back its writes (publish.c) is only marked for
 * a member that has asked, or the others would pull them. */
uint64_t tokens_point(struct gossip *g, bool asked) {
    uint64_t point = atomic_fetch_add(&g->tokens.point, 1) + 1; /* before it looks: what clients see from now on may be missing */
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        bool dirty = atomic_load(&g->dirty[s / 64]) >> (s % 64) & 1, held = g->shards[s].held;
        if (dirty || (held && asked)) shard_view_changed(g, s);
        else if (held) point = 0;
    }
    return point;
}

/* -------------------------------------------------------------------- goals */

static bool is_here(struct gossip *g, const struct lack *lack) {
    shard_view_look(g, lack->shard);
    return vclock_covers(&g->shards[lack->shard].applied, &lack->wants);
}

static void drop_lack(struct told *t, uint32_t at) {
    vclock_fini(&t->lacks[at].wants);
    t->lacks[at] = t->lacks[--t->lack_count];
}

static void set_goal(struct gossip *g, struct member *m) {
    struct told *t = &m->told;
    t->goal = t->point;
    if (!t->lacks) t->lacks = mem_alloc(g->config.shard_count * sizeof *t->lacks);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (vclock_covers(&g->shards[s].applied, &m->latest[s])) continue;
        struct lack *lack = &t->lacks[t->lack_count++];
        lack->shard = s;
        vclock_copy(&lack->wants, &m->latest[s]);
    }
}

static void reach(struct gossip *g, struct member *m) {
    struct told *t = &m->told;
    vclock_raise(&g->tokens.reached, m->replica, t->goal);
    if (!t->others_at || t->goal < t->others_at) return;
    vclock_join(&g->tokens.reached, &t->others);
    vclock_fini(&t->others);
    t->others_at = 0;
}

/* Returns true if the goal was reached, or one after it. */
static bool look(struct gossip *g, struct member *m) {
    struct told *t = &m->told;
    bool any = false;
    for (;;) {
        for (uint32_t i = t->lack_count; i > 0; i--)
            if (is_here(g, &t->lacks[i - 1])) drop_lack(t, i - 1);
        if (t->lack_count) return any;
        if (t->goal > vclock_get(&g->tokens.reached, m->replica)) {
            reach(g, m);
            any = true;
        }
        if (t->point <= t->goal) return any;
        set_goal(g, m);
    }
}

uint64_t tokens_reached(struct gossip *g, struct member *m) {
    look(g, m);
    return vclock_get(&g->tokens.reached, m->replica);
}

static void forget_goal(struct told *t) {
    while (t->lack_count) drop_lack(t, t->lack_count - 1);
    t->goal = 0;
}

void tokens_forget(struct gossip *g, struct member *m) {
    struct told *t = &m->told;
    look(g, m);
    forget_goal(t);
    mem_free(t->lacks);
    vclock_fini(&t->others);
    *t = (struct told){0};
}

void tokens_start_over(struct gossip *g) {
    vclock_fini(&g->tokens.reached);
    for (uint32_t i = 0; i < g->member_count; i++) forget_goal(&g->members[i]->told);
    g->tokens.started_over_us = g->config.clock.now(g->config.clock.self).mono_us;
}

/* ------------------------------------------------------------------ digests */

void tokens_write(const struct gossip *g, struct wire_writer *w, uint64_t point, bool all) {
    wire_u64(w, point);
    wire_u64(w, g->joining.over);
    if (all) wire_vclock(w, &g->tokens.reached);
}

void tokens_read(struct gossip *g, struct wire_reader *r, struct member *from, uint64_t since, int64_t sent_ms) {
    struct told *t = &from->told;
    struct vclock others = {0};
    uint64_t point = r->at < r->end ? wire_read_u64(r) : 0;
    t->joined = r->at == r->end || wire_read_u64(r); /* earlier versions do not say so */
    bool all = r->at < r->end;
    if (all) wire_read_vclock(r, &others);
    bool known = since <= from->digest_number; /* else an earlier digest is missing, which may have said more */
    if (!r->bad && point) t->asked_us = 0;
    if (!r->bad && known && point > t->point) {
        t->point = point;
        t->point_ms = sent_ms;
        if (all) {
            vclock_fini(&t->others);
            t->others = others;
            t->others_at = point;
            others = (struct vclock){0};
        }
    }
    vclock_fini(&others);
    if (!r->bad) look(g, from);
}

/* ------------------------------------------------------------------- asking */

static int64_t patience_us(const struct member *m) { return PATIENCE_MS * MS + 4 * round_trip_us(m); }

/* Asks for a digest if clients wait for a point that none has covered yet. Returns when to ask again. */
static int64_t ask(struct gossip *g, struct member *m) {
    struct told *t = &m->told;
    if (t->wanted_until_us <= g->now.mono_us || t->point > t->wanted || !m->up || !member_counts(m)) return INT64_MAX;
    if (!t->asked_us || g->now.mono_us - t->asked_us >= patience_us(m)) {
        digest_ask(g, m);
        t->asked_us = g->now.mono_us;
    }
    return t->asked_us + patience_us(m);
}

int64_t tokens_tick(struct gossip *g) {
    bool any = false;
    g->tokens.next_us = INT64_MAX;
    if (g->tokens.wanted_until_us <= g->now.mono_us) return INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (m->told.wanted_until_us <= g->now.mono_us) continue;
        any = look(g, m) || any;
        int64_t next_us = ask(g, m);
        if (next_us < g->tokens.next_us) g->tokens.next_us = next_us;
    }
    if (any && g->config.acked) g->config.acked(g->config.arg);
    return g->tokens.next_us;
}

/* ------------------------------------------------------------------ clients */

enum status gossip_token(struct gossip *g, int64_t since_us, struct gossip_token *out) {
    pthread_mutex_lock(&g->lock);
    bool lost = g->tokens.started_over_us && since_us <= g->tokens.started_over_us;
    *out = (struct gossip_token){g->config.self, atomic_load(&g->tokens.point)};
    pthread_mutex_unlock(&g->lock);
    return lost ? STATUS_ERR_STALE : STATUS_OK;
}

static bool has_reached(const struct gossip *g, const struct gossip_token *token) {
    if (replica_id_compare(token->of, g->config.self) == 0) return true;
    const struct vclock *reached = &g->tokens.reached;
    for (uint32_t i = 1; i < reached->count; i++)
        if (reached->counter[i] > token->point && replica_id_compare(replicas_id(g->config.replicas, (uint16_t)i), token->of) == 0) return true;
    return false;
}

#define WANTED_MS 3000 /* a client that waits for longer calls again before */

static void want(struct gossip *g, struct member *m, uint64_t point, int64_t until_us) {
    struct told *t = &m->told;
    int64_t most_us = g->now.mono_us + WANTED_MS * MS;
    if (until_us > most_us) until_us = most_us;
    if (t->wanted_until_us <= g->now.mono_us || point > t->wanted) t->wanted = point;
    if (until_us > t->wanted_until_us) t->wanted_until_us = until_us;
    if (until_us > g->tokens.wanted_until_us) g->tokens.wanted_until_us = until_us;
    int64_t next_us = atomic_load(&g->paused) ? INT64_MAX : ask(g, m);
    if (next_us < g->tokens.next_us) g->tokens.next_us = next_us;
}

bool gossip_reaches(struct gossip *g, const struct gossip_token *token, int64_t until_us) {
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, g->config.clock.now(g->config.clock.self));
    struct member *m = has_reached(g, token) ? NULL : member_find(g, token->of);
    if (m) look(g, m);
    bool reached = has_reached(g, token);
    if (m && !reached) want(g, m, token->point, until_us);
    pthread_mutex_unlock(&g->lock);
    if (!reached) gossip_hurry(g);
    return reached;
}

void tokens_free(struct gossip *g) { vclock_fini(&g->tokens.reached); }
