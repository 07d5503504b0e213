#include "gossip/replication/resync.h"

#include "gossip/replication/replication.h"

bool resync_was_reverted(const struct gossip *g) { return g->copies.is_reverted; }
bool resync_was_member(const struct gossip *g) { return g->replication->resync.was_member; }

bool resync_went_on_alone(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        bool speaks = m->present || (m->last_message_us && m->last_message_us == g->now.mono_us);
        if (speaks && (!member_counts(m) || m->replication->history.forked)) return true;
    }
    return false;
}

uint64_t resync_shared(const struct gossip *g, uint32_t shard) { return g->replication->shards[shard].shared; }

void resync_begin(struct gossip *g, bool (*then)(void *arg), void *arg) {
    g->replication->resync = (struct resync){then, arg, g->now.mono_us, false};
    for (uint32_t s = 0; s < g->config.shard_count; s++) g->replication->shards[s].shared = 0;
}

/* A node that knows no member considers all its writes stable. */
void resync_note_stable(struct gossip *g, uint32_t shard, const struct vclock *stable) {
    uint64_t counter = vclock_get(stable, g->config.self_index), *shared = &g->replication->shards[shard].shared;
    if (counter > *shared && g->member_count && resync_was_member(g)) *shared = counter;
}

/* One peer is not enough, since it may have resynced too. */
static bool has_caught_up(struct gossip *g) {
    bool reaches_any = false;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!member_counts(m) || !member_is_heard(g, m)) continue;
        if (!points_reached_first(g, m)) return false;
        reaches_any = true;
    }
    return reaches_any || g->now.mono_us - g->replication->resync.since_us >= g->config.down_ms * MS;
}

bool resync_is_running(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool is_running = g->replication->resync.then;
    pthread_mutex_unlock(&g->lock);
    return is_running;
}

void resync_tick(struct gossip *g) {
    struct resync *r = &g->replication->resync;
    if (r->then && has_caught_up(g) && r->then(r->arg)) r->then = NULL;
    if (!r->then) copies_caught_up(g);
    if (!r->then && g->mismatch.accepted && g->replication->points.reached.count) r->was_member = true;
}
