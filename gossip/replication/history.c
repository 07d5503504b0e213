/* Keeps the histories of retired replicas (lattice/values/past.h) equal. Digests carry a checksum of the sender's history. A node that has
 * a different checksum asks for the history, and pulls nothing from that member until both have the same. So a node whose data do not fit
 * the history resyncs before any other takes them. */
#include "gossip/replication/replication.h"

enum { HISTORY_ASK, HISTORY_FOLLOWS };

#define ASK_MS 20 /* plus two round trips, so that a joining node gets the history from one member, not from all */

uint64_t history_sum(struct gossip *g) {
    struct history *h = &g->replication->history;
    uint64_t changes = past_changes(g->config.replicas);
    if (changes == h->changes) return h->sum;
    h->changes = changes;
    h->sum = past_sum(g->config.replicas);
    vclock_drop_retired(&g->replication->points.reached, g->config.replicas);
    vclock_drop_retired(&g->replication->stable.finished, g->config.replicas);
    vclock_drop_retired(&g->replication->stable.first_seen, g->config.replicas);
    g->own.members_changed = true; /* the history is saved with the member table */
    return h->sum;
}

bool history_is_shared(struct gossip *g, const struct member *m) { return m->replication->history.reported == history_sum(g); }

uint64_t history_count_writes(const struct gossip *g, uint32_t replica) {
    uint64_t count = 0;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        uint64_t counter = vclock_get(&g->replication->shards[s].applied, replica);
        count += counter == DOT_COUNTER_MAX ? 0 : counter;
    }
    return count;
}

static bool is_merged(struct gossip *g, const struct member *m) {
    const struct member_history *h = &m->replication->history;
    return !h->reported || h->reported == h->merged || h->reported == history_sum(g);
}

static void resync(struct gossip *g, const char *why) {
    gossip_note(g, "%s", why);
    members_start_over(g, DECLARED_GONE);
    members_save(g);
}

int64_t histories_tick(struct gossip *g) {
    struct history *h = &g->replication->history;
    struct member *first = NULL;
    history_sum(g);
    if (past_has_retired_self(g->config.replicas))
        resync(g, "the other nodes assumed that this process had ended, and have freed its replica id");
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        m->had_same_past = m->had_same_past || history_is_shared(g, m);
        if (!m->up || is_merged(g, m)) continue;
        if (!first || m->replication->history.asked_us < first->replication->history.asked_us) first = m;
    }
    if (!first) return INT64_MAX;
    int64_t again_us = first->replication->history.asked_us;
    if (again_us && first->replication->history.forked) again_us += g->config.heartbeat_ms * MS;
    if (again_us < h->ask_us) again_us = h->ask_us;
    if (g->now.mono_us < again_us) return again_us;
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_HISTORY);
    wire_u64(&w, HISTORY_ASK);
    transfer_send(g, first, &w);
    first->replication->history.asked_us = g->now.mono_us;
    h->misses += h->misses < 6;
    return h->ask_us = g->now.mono_us + (ASK_MS * MS << (h->misses - 1)) + 2 * round_trip_us(first);
}

static void send_history(struct gossip *g, struct member *m) {
    struct wire_writer w;
    struct buf history = {0};
    message_begin(g, &w, MESSAGE_HISTORY);
    wire_u64(&w, HISTORY_FOLLOWS);
    wire_u64(&w, history_sum(g));
    past_write(g->config.replicas, &history);
    wire_bytes(&w, buf_bytes(&history));
    buf_fini(&history);
    transfer_send(g, m, &w);
}

/* Returns why the data conflict with the history, or NULL. A late write would lose its value, yet still remove what it replaced. */
static const char *why_data_conflict(struct gossip *g) {
    struct vclock all = {0};
    const char *why = NULL;
    uint64_t point, writes;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        const struct vclock *applied = &g->replication->shards[s].applied;
        VCLOCK_EACH(e, applied) vclock_raise(&all, e->replica, 1);
        if (past_judge(g->config.replicas, applied) == PAST_TOO_OLD)
            why = "the data of this node predate the oldest replica id that the cluster remembers, and cannot be merged";
    }
    VCLOCK_EACH(e, &all) {
        if (past_recalls(g->config.replicas, e->replica, &point, &writes) && history_count_writes(g, e->replica) > writes)
            why = "this node has writes of a member that was declared gone, and the cluster has continued without them";
    }
    vclock_fini(&all);
    return why;
}

static void doubt_all(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) g->known[i]->had_same_past = false;
}

static void on_fork(struct gossip *g, struct member *from, bool gives_way) {
    if (!from->replication->history.forked)
        gossip_note(g,
                    "member %s and this node were on two sides of a partition that each continued alone, and their counters "
                    "cannot be merged: %s",
                    member_name(from).text, gives_way ? "this side resyncs" : "that side must resync");
    from->replication->history.forked = true;
    if (!gives_way) return;
    past_on_resync(g->config.replicas, g->config.self_index);
    doubt_all(g);
    members_start_over(g, DECLARED_GONE);
}

void history_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t form = wire_read_u64(r);
    if (!r->bad && form == HISTORY_ASK) {
        send_history(g, from);
        return;
    }
    uint64_t sum = wire_read_u64(r);
    struct bytes history = wire_read_bytes(r);
    bool may_read = !r->bad && form == HISTORY_FOLLOWS;
    enum past_relation relation = may_read ? past_read(g->config.replicas, history) : PAST_MALFORMED;
    g->replication->history.misses = 0;
    r->bad = relation == PAST_MALFORMED;
    if (relation == PAST_FORKED_AHEAD || relation == PAST_FORKED_BEHIND) on_fork(g, from, relation == PAST_FORKED_BEHIND);
    if (relation == PAST_REPLACED)
        doubt_all(g);
    else if (relation != PAST_MERGED)
        return;
    from->replication->history = (struct member_history){.reported = sum, .merged = sum, .asked_us = g->now.mono_us};
    g->replication->history.ask_us = 0;
    history_sum(g);
    const char *why = why_data_conflict(g);
    if (why) resync(g, why);
    members_save(g); /* saves the history before any data that need it */
    g->replication->pulls.next_us = g->now.mono_us;
}

void history_on_resync(struct gossip *g) {
    past_set_self(g->config.replicas, g->config.self_index);
    for (uint32_t i = 0; i < g->member_count; i++) g->members[i]->replication->history.merged = 0;
}
