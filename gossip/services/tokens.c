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
 * replication/points.c finds out which points this node has reached. A token is lost only if its node has died before it sent another
 * digest, which it does at every heartbeat. */
#include "gossip/services/post_order.h"
#include "gossip/services/services.h"

/* ------------------------------------------------------------------- asking */

/* Asks for a digest if clients wait for a point that none has covered yet. Returns when to ask again. */
static int64_t ask(struct gossip *g, struct member *m) {
    const struct wanted *t = &m->services->wanted;
    if (t->until_us <= g->now.mono_us || m->replication->report.point > t->point || !m->up || !member_counts(m)) return INT64_MAX;
    return points_ask(g, m);
}

int64_t tokens_tick(struct gossip *g) {
    bool any = false;
    g->services->tokens.next_us = INT64_MAX;
    if (g->services->tokens.wanted_until_us <= g->now.mono_us) return INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (m->services->wanted.until_us <= g->now.mono_us) continue;
        any = points_look(g, m) || any;
        int64_t next_us = ask(g, m);
        if (next_us < g->services->tokens.next_us) g->services->tokens.next_us = next_us;
    }
    if (any && g->config.acked) g->config.acked(g->config.arg);
    return g->services->tokens.next_us;
}

/* ------------------------------------------------------------------ clients */

enum status gossip_token(struct gossip *g, int64_t since_us, struct gossip_token *out) {
    pthread_mutex_lock(&g->lock);
    bool lost = g->services->tokens.resynced_us && since_us <= g->services->tokens.resynced_us;
    *out = (struct gossip_token){g->config.self, atomic_load(&g->replication->points.last)};
    pthread_mutex_unlock(&g->lock);
    return lost ? STATUS_ERR_STALE : STATUS_OK;
}

bool gossip_token_of(struct gossip *g, uint64_t node, struct gossip_token *out) {
    pthread_mutex_lock(&g->lock);
    const struct member *m = member_of_node(g, node);
    if (m) *out = (struct gossip_token){m->id, m->present ? m->replication->report.point : 0};
    pthread_mutex_unlock(&g->lock);
    return m;
}

uint64_t gossip_point(const struct gossip *g) { return atomic_load(&g->replication->points.last); }

static bool has_reached(const struct gossip *g, const struct gossip_token *token) {
    if (replica_id_compare(token->of, g->config.self) == 0) return true;
    uint32_t replica = replicas_find(g->config.replicas, token->of);
    if (!replica || vclock_get(&g->replication->points.reached, replica) > token->point) return replica;
    uint64_t point, writes;
    bool inherited = past_recalls(g->config.replicas, replica, &point, &writes) && point > token->point; /* see retire.c */
    /* A later step covers the writes of a missed one, although they may be lost. */
    inherited = inherited && dot_counter(replicas_heir(g->config.replicas, replica)) > g->replication->retire.missed;
    for (uint32_t s = 0; s < g->config.shard_count && inherited; s++)
        inherited = vclock_get(&g->replication->shards[s].applied, replica) == DOT_COUNTER_MAX;
    return inherited;
}

#define WANTED_MS 3000 /* a client that waits for longer calls again before */

static void want(struct gossip *g, struct member *m, uint64_t point, int64_t until_us) {
    struct wanted *t = &m->services->wanted;
    int64_t most_us = g->now.mono_us + WANTED_MS * MS;
    if (until_us > most_us) until_us = most_us;
    if (t->until_us <= g->now.mono_us || point > t->point) t->point = point;
    if (until_us > t->until_us) t->until_us = until_us;
    if (until_us > g->services->tokens.wanted_until_us) g->services->tokens.wanted_until_us = until_us;
    int64_t next_us = atomic_load(&g->paused) ? INT64_MAX : ask(g, m);
    if (next_us < g->services->tokens.next_us) g->services->tokens.next_us = next_us;
}

bool tokens_reach(struct gossip *g, const struct gossip_token *token, int64_t until_us) {
    struct member *m = has_reached(g, token) ? NULL : member_find(g, token->of);
    if (m) points_look(g, m);
    bool reached = has_reached(g, token);
    if (m && !reached) want(g, m, token->point, until_us);
    return reached;
}

bool gossip_reaches(struct gossip *g, const struct gossip_token *token, int64_t until_us) {
    gossip_enter(g);
    bool reached = tokens_reach(g, token, until_us);
    pthread_mutex_unlock(&g->lock);
    if (!reached) gossip_hurry(g);
    return reached;
}

static bool has_more_of(struct gossip *g, const struct member *m, uint32_t replica) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        uint64_t theirs = vclock_get(&m->replication->digests.latest[s], replica);
        shard_view_look(g, s);
        if (theirs != DOT_COUNTER_MAX && theirs > vclock_get(&g->replication->shards[s].applied, replica)) return true;
    }
    return false;
}

bool tokens_may_arrive(struct gossip *g, struct replica_id of) {
    const struct member *writer = member_find(g, of);
    if (writer && member_is_reached(g, writer)) return true;
    uint32_t replica = replicas_find(g->config.replicas, of);
    for (uint32_t i = 0; replica && i < g->member_count; i++)
        if (member_is_reached(g, g->members[i]) && has_more_of(g, g->members[i], replica)) return true;
    return false;
}

bool gossip_may_reach(struct gossip *g, const struct gossip_token *token) {
    gossip_enter(g);
    bool may = tokens_may_arrive(g, token->of);
    pthread_mutex_unlock(&g->lock);
    return may;
}

void tokens_end(struct gossip *g, struct member *m) {
    (void)g;
    m->services->wanted = (struct wanted){0};
}

void tokens_on_resync(struct gossip *g) { g->services->tokens.resynced_us = g->config.clock.now(g->config.clock.self).mono_us; }
