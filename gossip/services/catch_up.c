/* Each member must send a digest after the first call, and this node must reach its point (tokens.c). Older digests may still be on their
 * way, so the time in a digest decides. Where it cannot, as with clocks that disagree, a pause is used instead. */
#include "gossip/services/catch_up.h"

#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"

#define SKEW_MS 50 /* the assumed skew of the cluster time between two nodes */
#define PAUSE_MS 3000

static const struct gossip_token *tokens_in(const struct buf *tokens) { return (const struct gossip_token *)(const void *)tokens->data; }
static size_t count_of(const struct buf *tokens) { return tokens->len / sizeof(struct gossip_token); }

/* Only the token of the member's current process counts. One that has ended may never have sent the digest that would cover its token. */
static const struct gossip_token *token_of(const struct catch_up *c, const struct member *m) {
    for (size_t i = 0; i < count_of(&c->tokens); i++)
        if (replica_id_compare(tokens_in(&c->tokens)[i].of, m->id) == 0) return &tokens_in(&c->tokens)[i];
    return NULL;
}

/* False: it is too early for a token. */
static bool take_token(struct gossip *g, struct catch_up *c, struct member *m) {
    if (!m->present || !m->up) return false;
    const struct point_report *report = &m->replication->report;
    int64_t waited_us = g->now.mono_us - c->began.mono_us - round_trip_us(m);
    bool is_later = report->point_ms > c->began.wall_ms + SKEW_MS;
    if (waited_us < SKEW_MS * MS) return false;
    if (!report->point || (!is_later && waited_us < PAUSE_MS * MS)) {
        if (!atomic_load(&g->paused)) points_ask(g, m);
        return false;
    }
    buf_put(&c->tokens, &(struct gossip_token){m->id, report->point}, sizeof(struct gossip_token));
    return true;
}

uint64_t gossip_catch_up(struct gossip *g, struct catch_up *c, struct now now, int64_t until_us) {
    uint64_t node = 0;
    if (!c->began.wall_ms) c->began = now;
    gossip_enter(g);
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (!member_may_hold(m) || m->unidentified || (c->skips_down && member_status_of(g, m) != MEMBER_UP)) continue;
        if (!(token_of(c, m) || take_token(g, c, m)) || !tokens_reach(g, token_of(c, m), until_us)) node = m->id.node;
    }
    pthread_mutex_unlock(&g->lock);
    if (node) gossip_hurry(g);
    return node;
}
