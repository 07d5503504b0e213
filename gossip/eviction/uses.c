/* Tells peers which keys clients use here, where some node deletes keys (lattice/eviction/uses.h).
 *
 * A peer that is new, or was away, has missed these reports. It gets the counts of a whole shard behind the answer to its pull.
 * One that starts from its disk has the keys and needs no such answer, so each new process also gets the counts of all shards. */
#include "gossip/replication/replication.h"
#include "lattice/merging/merging.h"

#define BUSY_MS 10
#define STEP_SHARDS 64U
#define STEP_BYTES (64U << 10U)

static bool tell_uses(struct gossip *g) {
    struct wire_writer w;
    bool open = false;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!shard_has_uses(g->config.shards[s]) || !shard_view_try_lock_merging(g, s)) continue;
        if (!open) message_begin(g, &w, MESSAGE_USES);
        open = true;
        wire_u64(&w, s + 1);
        shard_write_uses(g->config.shards[s], &w);
        shard_unlock(g->config.shards[s]);
    }
    if (!open) return false;
    wire_u64(&w, 0);
    transfer_broadcast(g, &w);
    g->stats.uses_sent++;
    return true;
}

static bool tells(const struct gossip *g) { return own_maxmemory(g) != UINT64_MAX && !(gossip_company_traits(g) & COMPANY_BACKED); }

/* False if the shard is busy. */
static bool send_counts(struct gossip *g, struct member *m, uint32_t shard, size_t *sent) {
    struct wire_writer w;
    if (!shard_view_try_lock(g, shard)) return false;
    message_begin(g, &w, MESSAGE_USES);
    wire_u64(&w, shard + 1);
    size_t bytes = shard_write_all_uses(g->config.shards[shard], &w);
    shard_unlock(g->config.shards[shard]);
    wire_u64(&w, 0);
    if (bytes)
        transfer_send(g, m, &w);
    else
        wire_fini(&w);
    *sent += bytes;
    return true;
}

void uses_send_all(struct gossip *g, struct member *m, uint32_t shard) {
    if (tells(g) && maxmemory_of(m) != UINT64_MAX) send_counts(g, m, shard, &(size_t){0});
}

/* True if more shards remain to be sent. */
static bool tell_new_process(struct gossip *g, struct member *m) {
    struct member_uses *reported = &m->replication->uses;
    size_t sent = transfer_queued(m);
    if (!m->up || maxmemory_of(m) == UINT64_MAX) return false;
    bool has_joined = m->replication->report.joined; /* before that, it may have lacked the keys */
    if (reported->incarnation != m->id.incarnation || reported->had_joined != has_joined)
        *reported = (struct member_uses){.incarnation = m->id.incarnation, .had_joined = has_joined};
    for (uint32_t i = 0; i < STEP_SHARDS && reported->shards < g->config.shard_count && sent < STEP_BYTES; i++)
        reported->shards += send_counts(g, m, reported->shards, &sent);
    return reported->shards < g->config.shard_count;
}

/* An idle node sets no timer for this, since it wakes often enough. */
int64_t uses_tick(struct gossip *g) {
    int64_t *next_us = &g->replication->elsewhere.uses_us;
    bool owes = false;
    if (!tells(g) || !publish_has_peers(g)) return INT64_MAX;
    if (g->now.mono_us < *next_us) return *next_us;
    for (uint32_t i = 0; i < g->member_count; i++) owes |= tell_new_process(g, g->members[i]);
    if (!window_opens_us(g) && !tell_uses(g) && !owes) return INT64_MAX;
    return *next_us = g->now.mono_us + BUSY_MS * MS;
}

void uses_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    (void)from;
    for (uint32_t s; message_next_shard(g, r, &s);) {
        struct bytes uses = wire_read_bytes(r);
        if (!r->bad && g->replication->shards[s].slices.merge) merge_keep_uses(g->replication->shards[s].slices.merge, uses);
        if (r->bad || !shard_view_try_lock(g, s)) continue;
        shard_read_uses(g->config.shards[s], uses);
        shard_unlock(g->config.shards[s]);
    }
}
