/* Tells the shards which values other nodes have, so that this node may evict them (lattice/storage/ghosts.h).
 *
 *   ROOM := maxmemory asks short      of the sender, the least that it ever was; UINT64_MAX: it never had a limit. asks is 1 if it
 *                                     wants to know the receiver's, too. short is 1 if the sender is too small for the data
 *
 * If two nodes each relied on the other, both could drop a value. So nodes have an order: a node with a higher maxmemory comes before one
 * with a lower one. A node drops values that a node before it has applied. Only the first one drops what any other has applied, so values
 * that fit nowhere go first where there is most room. Nodes that evict tell their maxmemory every second, and the others answer.
 * maxmemory may change while a node runs. So that the order never turns round, others judge a node by the least that it ever was, and the
 * node itself goes by the most. A node that got ghosts from others, and not the values yet, says so in its digests (LACKS_VALUES). The
 * others then keep their values. */
#include "gossip/replication/replication.h"

#define ELSEWHERE_MS 1000

void gossip_evicts(struct gossip *g, uint64_t room_bytes) {
    struct elsewhere *e = &g->replication->elsewhere;
    uint64_t bytes = room_bytes ? room_bytes : UINT64_MAX, least = atomic_load(&e->least_bytes);
    if (!least || bytes < least) atomic_store(&e->least_bytes, bytes);
    if (bytes > atomic_load(&e->most_bytes)) atomic_store(&e->most_bytes, bytes);
    if (atomic_exchange(&e->room_bytes, room_bytes) != room_bytes) gossip_hurry(g);
}

void gossip_too_small(struct gossip *g, bool too_small) { atomic_store(&g->replication->elsewhere.too_small, too_small); }

static bool comes_before(const struct gossip *g, const struct member *m) {
    uint64_t ours = atomic_load(&g->replication->elsewhere.most_bytes);
    return m->replication->room.bytes != ours ? m->replication->room.bytes > ours : m->id.node < g->config.self.node;
}

/* True if no other member comes before this node. */
static bool is_first(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (member_counts(m) && (!m->replication->room.known || comes_before(g, m))) return false;
    }
    return true;
}

enum company gossip_company(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->elsewhere.company, memory_order_relaxed);
}

/* True if this node may drop what the member has. */
static bool is_relied_on(const struct gossip *g, const struct member *m, bool first) {
    return member_counts(m) && m->replication->room.known && !m->replication->digests.lacks_values && (first || comes_before(g, m));
}

void elsewhere_heard(struct gossip *g, const struct member *m, uint32_t shard) {
    if (!atomic_load_explicit(&g->replication->elsewhere.room_bytes, memory_order_relaxed)) return;
    if (!is_relied_on(g, m, false)) {
        g->replication->elsewhere.next_us = 0; /* look at all members soon */
        return;
    }
    if (!shard_view_enter(g, shard)) return;
    shard_add_elsewhere(g->config.shards[shard], &m->replication->digests.latest[shard]);
    shard_unlock(g->config.shards[shard]);
}

/* A member has its own writes, and those that it has applied. */
static void find_elsewhere(const struct gossip *g, uint32_t shard, bool first, struct vclock *out) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!is_relied_on(g, m, first)) continue;
        vclock_join(out, &m->replication->digests.latest[shard]);
        vclock_raise(out, m->replica, DOT_COUNTER_MAX);
    }
}

/* A member that has not told its maxmemory counts as one without. A node that has just started may not know yet who has more room: it deletes nothing
 * for good until it has joined. */
static enum company find_company(struct gossip *g) {
    uint32_t heard = 0, others = 0, larger = 0;
    for (uint32_t i = 0; i < g->member_count; i++) heard += member_counts(g->members[i]);
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m)) continue;
        others++;
        larger += !m->replication->room.known || m->replication->room.bytes > atomic_load(&g->replication->elsewhere.room_bytes);
    }
    if (heard && larger) return COMPANY_HEARD;
    if (!joining_is_over(g)) return COMPANY_UNKNOWN;
    return !others ? COMPANY_ALONE : heard ? COMPANY_LARGEST : COMPANY_CUT_OFF;
}

static void write_room(struct gossip *g, struct wire_writer *w, bool asks) {
    message_begin(g, w, MESSAGE_ROOM);
    uint64_t least = atomic_load(&g->replication->elsewhere.least_bytes);
    wire_u64(w, least ? least : UINT64_MAX);
    wire_u64(w, asks);
    wire_u64(w, atomic_load(&g->replication->elsewhere.too_small));
}

static void tell_room(struct gossip *g) {
    struct wire_writer w;
    if (g->now.mono_us - g->replication->elsewhere.told_us < ELSEWHERE_MS * MS || !publish_has_peers(g) || window_opens_us(g)) return;
    g->replication->elsewhere.told_us = g->now.mono_us;
    write_room(g, &w, true);
    transfer_broadcast(g, &w);
}

void room_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t bytes = wire_read_u64(r);
    bool asks = wire_read_u64(r), too_small = !r->bad && r->at != r->end && wire_read_u64(r);
    struct wire_writer w;
    if (r->bad) return;
    from->replication->room.known = true;
    from->replication->room.bytes = bytes;
    from->replication->room.too_small_until_us = too_small ? g->now.mono_us + 3 * ELSEWHERE_MS * MS : 0;
    if (!asks || atomic_load(&g->replication->elsewhere.room_bytes)) return; /* a node that evicts tells all soon */
    write_room(g, &w, false);
    transfer_send(g, from, &w);
}

/* A node that is cut off goes by what the others had when it last heard them, so that it can go on evicting. */
int64_t elsewhere_tick(struct gossip *g) {
    struct elsewhere *e = &g->replication->elsewhere;
    if (!atomic_load(&e->room_bytes)) return INT64_MAX;
    if (g->now.mono_us < e->next_us) return e->next_us;
    e->next_us = g->now.mono_us + ELSEWHERE_MS * MS;
    enum company company = find_company(g);
    atomic_store(&e->company, company);
    bool first = is_first(g);
    if (company < COMPANY_HEARD) return e->next_us;
    tell_room(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct vclock held = {0};
        if (!shard_view_enter(g, s)) continue;
        find_elsewhere(g, s, first, &held);
        shard_set_elsewhere(g->config.shards[s], &held);
        shard_unlock(g->config.shards[s]);
        vclock_fini(&held);
    }
    return e->next_us;
}
