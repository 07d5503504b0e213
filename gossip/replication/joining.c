/* When a node that has just started has the data of the others. Until then its clients would miss keys that exist.
 *
 * It has joined when it has all that each node which it hears had at some time since it started (tokens.c). That is enough if one of these had joined
 * itself. If all of them have just started, another one may have the data. Then it also waits for the nodes that others know of, and for those at the
 * addresses of `join`, but only for ALONE_MS, since they may be down.
 *
 * A node that joins a cluster which is about to be founded waits for that, so that its first writes have the highest format level (levels.c).
 *
 * After join_patience_ms the node takes what it has, unless it is stranded (foreign.c). */
#include "gossip/members/state.h"

#define ALONE_MS 3000

/* A member that tells no points has an earlier version, or its digests have not had all that it has. */
static bool has_what_it_had(struct gossip *g, const struct member *m) {
    if (vclock_get(&g->tokens.reached, m->replica)) return true;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (!vclock_covers(&g->shards[s].applied, &m->latest[s])) return false;
    }
    return !m->told.point;
}

static bool has_joined(struct gossip *g) {
    int64_t waited_us = g->now.mono_us - g->joining.since_us;
    bool heard = false, settled = !members_are_joining(g), lacks = false, sure = false;
    if (g->foreign.stranded) return false;
    if (waited_us >= g->config.join_patience_ms * MS) return true;
    if (levels_are_awaited(g)) return false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified || member_status_of(g, m) == MEMBER_DOWN) continue;
        if (!m->present || !m->digest_us) {
            settled = false;
            continue;
        }
        heard = true;
        sure = sure || m->told.joined;
        lacks = lacks || !has_what_it_had(g, m);
    }
    return !lacks && ((heard && sure) || settled || waited_us >= ALONE_MS * MS);
}

void joining_begin(struct gossip *g) {
    if (!g->joining.begun) g->joining.since_us = g->now.mono_us;
    g->joining.begun = true;
}

bool joining_is_over(struct gossip *g) { return g->joining.over = g->joining.over || has_joined(g); }

bool gossip_has_joined(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    g->now = gossip_now(g, g->config.clock.now(g->config.clock.self));
    bool over = joining_is_over(g);
    pthread_mutex_unlock(&g->lock);
    return over;
}

uint32_t gossip_joining_left(struct gossip *g) {
    uint32_t most = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count && !g->joining.over; i++)
        if (g->members[i]->told.lack_count > most) most = g->members[i]->told.lack_count;
    pthread_mutex_unlock(&g->lock);
    return most;
}
