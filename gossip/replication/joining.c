/* When a node that has just started has the data of the others. Until then its clients would miss keys that exist.
 *
 * It has joined when it has all that each node which it hears had at some time since it started (points.c). That is enough if one of these had joined
 * itself. If all of them have just started, another one may have the data. Then it also waits for the nodes that others know of, and for those at the
 * addresses of `join`, but only for ALONE_MS, since they may be down.
 *
 * A node that has reached only itself has not joined, nor has one whose name in `join` has no address yet. It looks for others for new_cluster_ms. Then
 * it goes on alone, since the first pod of a service must become ready before the second one is started.
 *
 * In a group, it also waits until the mesh has joined, and for the members of its group that are up there (members/mesh.c).
 *
 * A node that joins a cluster which is about to be founded waits for that, so that its first writes have the highest format level (levels.c).
 *
 * A node without a limit also waits for the values that came as ghosts (services/fill.c). Else the next node could be stopped while it has
 * the only copies.
 *
 * After join_patience_ms the node takes what it has, unless it is stranded (foreign.c). */
#include "gossip/replication/replication.h"

#define ALONE_MS 3000

/* A member that tells no points has an earlier version, or its digests have not had all that it has. */
static bool has_what_it_had(struct gossip *g, const struct member *m) {
    if (vclock_get(&g->replication->points.reached, m->replica)) return true;
    if (m->replication->digests.later > m->replication->digests.number) return false; /* it has told only its latest news */
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (!vclock_covers(&g->replication->shards[s].applied, &m->replication->digests.latest[s])) return false;
    }
    return !m->replication->told.point;
}

static bool is_searching(const struct gossip *g, int64_t waited_us) {
    enum joins_reach reach = joins_reach(g);
    return reach == JOINS_ASKED || (reach == JOINS_SEARCHING && (waited_us < ALONE_MS * MS || waited_us < g->config.new_cluster_ms * MS));
}

static bool has_joined(struct gossip *g) {
    int64_t waited_us = g->now.mono_us - g->own.since_us;
    bool heard = false, settled = !members_are_joining(g), lacks = false, sure = false;
    if (g->foreign.stranded) return false;
    if (waited_us >= g->config.join_patience_ms * MS) return true;
    if (levels_are_awaited(g) || clocks_are_awaited(g)) return false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified || member_status_of(g, m) == MEMBER_DOWN) continue;
        if (!m->present || !m->beat_us) {
            settled = false;
            continue;
        }
        heard = true;
        sure = sure || m->replication->told.joined;
        lacks = lacks || !has_what_it_had(g, m);
    }
    if (!heard && is_searching(g, waited_us)) return false;
    return !lacks && ((heard && sure) || (!groups_await_mesh(g) && (settled || waited_us >= ALONE_MS * MS)));
}

static bool has_writes_of_others(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        const struct vclock *applied = &g->replication->shards[s].applied;
        VCLOCK_EACH(e, applied) {
            if (e->replica == g->config.self_index) continue;
            struct replica_id id = replicas_id(g->config.replicas, e->replica);
            const struct member *m = member_known(g, id);
            if (g->levels.is_newborn && id.node == g->config.self.node) continue;
            if (!m || !m->levels.highest) return true;
        }
    }
    return false;
}

int64_t founding_tick(struct gossip *g) { return levels_tick(g, levels_ask_data(g) && has_writes_of_others(g)); }

void joining_begin(struct gossip *g) {
    if (!g->own.begun) g->own.since_us = g->now.mono_us;
    g->own.begun = true;
}

/* Values of members that are down are not waited for. */
static bool has_values(const struct gossip *g) {
    if (room_of_self(g) != UINT64_MAX || !g->config.memory || !atomic_load(&g->config.memory->ghosts)) return true;
    uint64_t pass = values_pass(g);
    for (uint32_t i = 0; i < g->member_count && pass; i++) {
        const struct member *m = g->members[i];
        if (member_may_hold(m) && member_status_of(g, m) != MEMBER_DOWN && m->replication->room.asked_in != pass) return false;
    }
    return pass;
}

bool joining_has_writes(const struct gossip *g) { return g->own.has_writes; }

bool joining_is_over(struct gossip *g) {
    if (g->own.has_values) return true;
    g->own.has_writes = g->own.has_writes || has_joined(g);
    g->own.has_values = g->own.has_writes && has_values(g);
    bool is_late = g->now.mono_us - g->own.since_us >= g->config.join_patience_ms * MS;
    bool joined = g->own.has_values || (g->own.has_writes && is_late);
    if (joined != g->own.joined) atomic_store(&g->groups.has_news, true);
    return g->own.joined = joined;
}

bool gossip_has_writes(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool has = g->own.has_writes;
    pthread_mutex_unlock(&g->lock);
    return has;
}

bool gossip_has_values(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool has = g->own.has_values;
    pthread_mutex_unlock(&g->lock);
    return has;
}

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
    for (uint32_t i = 0; i < g->member_count && !g->own.joined; i++)
        if (g->members[i]->replication->told.lack_count > most) most = g->members[i]->replication->told.lack_count;
    pthread_mutex_unlock(&g->lock);
    return most;
}
