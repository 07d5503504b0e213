/* Finds the **stable** writes: all members have applied them, and they are in the object store. Shards may forget their resets. */
#include "gossip/replication/replication.h"

#define STABLE_MS 200

static bool is_stream_closed(struct gossip *g, struct replica_id id, bool close, bool for_good) {
    return !g->config.stream_closed || g->config.stream_closed(g->config.applied.self, id, close, for_good);
}

/* True if the replica's node has left or is gone, and this was known for down_ms. If a newer process of the node were alive, it would
 * have been heard by now. */
static bool is_gone_for_long(struct gossip *g, const struct member *m, uint16_t replica) {
    struct vclock *seen = &g->replication->stable.first_seen;
    if (member_may_write(m)) return false;
    if (!vclock_get(seen, replica)) vclock_raise(seen, replica, (uint64_t)g->now.mono_us);
    return g->now.mono_us - (int64_t)vclock_get(seen, replica) >= g->config.down_ms * MS;
}

/* For a replica whose writes are here, but which is no member: true if no more of its writes can turn up from the object store.
 *
 * Usually a newer process of its node is a member, and takes care of these writes. So its stream in the store is closed only if the
 * node has left or is gone. If the node is unknown, it is added as an unidentified member, and counts as down. */
static bool is_finished(struct gossip *g, uint16_t replica) {
    struct replica_id id = replicas_id(g->config.replicas, replica);
    struct member *m = member_of_node(g, id.node);
    if (replica == g->config.self_index || vclock_get(&g->replication->stable.finished, replica) ||
        (m && replica_id_compare(m->id, id) == 0))
        return true;
    bool ours = id.node == g->config.self.node, unknown = !ours && !m;
    bool close = ours || (m && is_gone_for_long(g, m, replica));
    if (is_stream_closed(g, id, close, unknown)) {
        if (unknown) vclock_raise(&g->replication->stable.finished, replica, 1);
        return true;
    }
    if (unknown) members_add_unidentified(g, id, replica);
    return false;
}

static void member_look(struct gossip *g, struct member *m) {
    if (m->stream_closed) return;
    if (!member_may_write(m))
        m->stream_closed = is_stream_closed(g, m->id, true, true);
    else if (m->unidentified && is_stream_closed(g, m->id, false, true))
        m->gone = m->stream_closed = g->own.members_changed = true; /* others gave it up */
}

bool applied_is_durable(const struct gossip *g) { return !g->config.is_durable || g->config.is_durable(g->config.applied.self); }

/* Resets must be remembered for absent members, and for every process whose writes are here, even if this node never heard it. More of
 * its writes may be read from the object store later, with increments that were reset meanwhile. */
bool members_need_resets(struct gossip *g) {
    struct vclock known = {0};
    g->replication->stable.needs_resets = !applied_is_durable(g);
    for (uint32_t i = 0; i < g->known_count; i++) {
        member_look(g, g->known[i]);
        if (!g->known[i]->present && member_needs_resets(g->known[i])) g->replication->stable.needs_resets = true;
    }
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        vclock_join(&known, &g->replication->shards[s].applied);
    }
    for (uint32_t r = 1; r < known.count; r++)
        if (known.counter[r] && !is_finished(g, (uint16_t)r)) g->replication->stable.needs_resets = true;
    vclock_fini(&known);
    return g->replication->stable.needs_resets;
}

/* This node starts over, so it must read the streams of all processes again. */
void stable_start_over(struct gossip *g) {
    vclock_fini(&g->replication->stable.finished);
    for (uint32_t i = 0; i < g->known_count; i++) g->known[i]->stream_closed = false;
}

void stable_missed(struct gossip *g, struct member *m) {
    if (member_needs_resets(m)) g->replication->stable.needs_resets = true;
}

/* If more writes were stored, the next digest tells the peers. */
static void look_at_store(struct gossip *g, uint32_t shard) {
    struct shard_view *v = &g->replication->shards[shard];
    uint64_t waits = count_waiting(g, shard);
    if (waits < v->waits) v->changed = ++g->replication->digests.changes;
    v->waits = waits;
}

static void lower(struct vclock *v, uint16_t replica, uint64_t counter) {
    if (vclock_get(v, replica) > counter) v->counter[replica] = counter;
}

/* Finds the writes that every member has applied and that are in the object store. */
static void stable_vector(struct gossip *g, uint32_t s, struct vclock *out) {
    shard_view_look(g, s);
    vclock_copy(out, &g->replication->shards[s].applied);
    lower(out, g->config.self_index, vclock_get(out, g->config.self_index) - count_waiting(g, s));
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!member_needs_resets(m)) continue;
        accept_vector(g, m, s);
        for (uint32_t k = 0; k < out->count; k++) lower(out, (uint16_t)k, vclock_get(&m->replication->digests.accepted[s], (uint16_t)k));
        lower(out, m->replica, m->replication->digests.stored[s]);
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
    if (g->now.mono_us < g->replication->stable.next_us) return;
    g->replication->stable.next_us = g->now.mono_us + STABLE_MS * MS;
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
