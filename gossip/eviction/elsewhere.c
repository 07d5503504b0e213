/* Tells the shards which values other nodes have, so that this node may evict them (lattice/storage/ghosts.h). gossip/MESSAGES.md has the
 * fields of MAXMEMORY, by which nodes tell their maxmemory.
 *
 * If two nodes each relied on the other, both could drop a value. So nodes have an order: a node with a higher maxmemory comes before one
 * with a lower one. A node drops values that a node before it has applied. Only the largest nodes drop what any other has applied,
 * so values that fit nowhere go first where there is most room. Nodes that evict report their maxmemory every second, and the others
 * answer. maxmemory may change while a node runs. So that the order never reverses, others judge a node by its lowest maxmemory, and the
 * node judges itself by its highest. A raised maxmemory counts for the others once the node has all values again, and so relies on none of
 * them.
 *
 * A node that got ghosts from others, and not the values yet, says so in its digests (LACKS_VALUES). The others then keep their values,
 * until it has asked them for all that it lacks (fetch/fill.c). Its digests have the number of that **pass** while it learns no new
 * ghosts, and its MAXMEMORY has the same number for each member that it has asked.
 *
 * Between regions new ghosts may come all the time, so passes do not count there.
 * This node asks members with ghosts which values they have had (holdings.c). */
#include "gossip/eviction/elsewhere.h"

#include "gossip/eviction/holdings.h"
#include "gossip/eviction/logged.h"

#define ELSEWHERE_MS 1000
#define LOOK_AT_PEERS_MS 50
#define NEEDS_HOLDER_MS 1000
#define RAISED_MS 3000 /* by then, the shards rely on no member that is smaller now */
#define NO_LIMIT UINT64_MAX
#define NODE_OF_DROPS UINT64_MAX

enum { ASKS_NOT, ASKS_UNLIMITED, ASKS_ANY };

void gossip_evicts(struct gossip *g, uint64_t room_bytes) {
    struct elsewhere *e = &g->replication->elsewhere;
    uint64_t bytes = room_bytes ? room_bytes : NO_LIMIT, least = atomic_load(&e->least_bytes);
    if (!least || bytes < least) atomic_store(&e->least_bytes, bytes);
    if (bytes > atomic_load(&e->most_bytes)) atomic_store(&e->most_bytes, bytes);
    if (atomic_exchange(&e->room_bytes, room_bytes) != room_bytes) gossip_hurry(g);
}

void gossip_spills(struct gossip *g, uint64_t memory_bytes) { atomic_store(&g->replication->elsewhere.spill_memory, memory_bytes); }
uint64_t gossip_spill_memory(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->elsewhere.spill_memory, memory_order_relaxed);
}

bool gossip_has_met_spiller(const struct gossip *g) { return atomic_load(&g->replication->elsewhere.has_met_spiller); }

static bool has_had_limit(const struct gossip *g) {
    uint64_t least = atomic_load(&g->replication->elsewhere.least_bytes);
    return (least && least != NO_LIMIT) || gossip_spill_memory(g);
}

bool gossip_has_met_eviction(const struct gossip *g) {
    return has_had_limit(g) || gossip_has_met_spiller(g) || atomic_load(&g->replication->elsewhere.has_met_limit);
}

bool gossip_has_met_drops(const struct gossip *g) {
    return atomic_load(&g->replication->elsewhere.has_met_drops) || (g->config.memory && atomic_load(&g->config.memory->has_dropped));
}

void gossip_is_full(struct gossip *g, bool is_full) {
    atomic_bool *now = &g->replication->elsewhere.is_full;
    if (atomic_load_explicit(now, memory_order_relaxed) != is_full) atomic_store(now, is_full);
}

void gossip_too_small(struct gossip *g, bool too_small) { atomic_store(&g->replication->elsewhere.too_small, too_small); }

enum company gossip_company(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->elsewhere.company, memory_order_relaxed);
}
unsigned gossip_company_traits(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->elsewhere.traits, memory_order_relaxed);
}

bool gossip_reaches_larger(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->elsewhere.reaches_larger, memory_order_relaxed) && own_maxmemory(g) != NO_LIMIT;
}

uint32_t gossip_small_neighbours(const struct gossip *g) { return atomic_load(&g->replication->elsewhere.small_neighbours); }
void gossip_evicts_only_expiring(struct gossip *g, bool is_volatile) { atomic_store(&g->replication->elsewhere.is_volatile, is_volatile); }
bool gossip_has_volatile_peer(const struct gossip *g) { return atomic_load(&g->replication->elsewhere.has_volatile_peer); }

void gossip_needs_holder(struct gossip *g, int64_t now_us) {
    atomic_store(&g->replication->elsewhere.needs_holder_us, now_us + NEEDS_HOLDER_MS * MS);
}

/* ----------------------------------------------------------------- the members */

uint64_t own_maxmemory(const struct gossip *g) {
    uint64_t bytes = atomic_load_explicit(&g->replication->elsewhere.room_bytes, memory_order_relaxed);
    return bytes ? bytes : NO_LIMIT;
}

uint64_t maxmemory_of(const struct member *m) { return m->replication->room.known ? m->replication->room.bytes : NO_LIMIT; }

bool member_may_hold(const struct member *m) { return member_counts(m) && !m->replaced; }

/* True if an unlimited member may return. Small nodes must not act as the largest then, or they would delete the keys that it brings
 * back. */
static bool may_return_with_all(const struct member *m) {
    return m->grace.runs && !m->replaced && m->replication->room.known && maxmemory_of(m) == NO_LIMIT;
}

/* A newly found member has had no time to send anything. */
bool member_is_away(const struct gossip *g, const struct member *m) {
    int64_t since_us = m->transfer.fresh_us > m->found_us ? m->transfer.fresh_us : m->found_us;
    return !m->present || member_silence_us(g, m, since_us) >= g->config.away_ms * MS;
}

bool all_evict(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_may_hold(g->known[i]) && maxmemory_of(g->known[i]) == NO_LIMIT) return false;
    return own_maxmemory(g) != NO_LIMIT;
}

/* True if the member ranks before this node. An unlimited member always does, since it relies on no other. Where all nodes evict, a larger
 * one does even if this node was once unlimited. */
static bool comes_before(const struct gossip *g, const struct member *m) {
    uint64_t ours = atomic_load(&g->replication->elsewhere.most_bytes);
    if (maxmemory_of(m) == NO_LIMIT || (gossip_company_traits(g) & COMPANY_ALL_EVICT && maxmemory_of(m) > own_maxmemory(g))) return true;
    return m->replication->room.bytes != ours ? m->replication->room.bytes > ours : m->id.node < g->config.self.node;
}

static bool has_only_some(const struct gossip *g, const struct member *m) { return ghosts_travel(g) && holdings_are_partial(g, m); }

/* True if the member counts as having its values. Where all nodes evict it always does, or they would wait for each other for ever. */
static bool has_values(const struct gossip *g, const struct member *m) {
    const struct member_replication *r = m->replication;
    if (has_only_some(g, m)) return true; /* find_held finds out which values */
    return !r->digests.lacks_values || (r->digests.pass && r->digests.pass == r->room.pass) || gossip_company_traits(g) & COMPANY_ALL_EVICT;
}

/* True if this node may drop what the member has. When the larger nodes are away, this node deletes the keys that are nowhere else. So a
 * member of its own size does not count, or that member alone could delete counters, and might not be full yet. */
static bool is_relied_on(const struct gossip *g, const struct member *m) {
    bool has_larger = gossip_company(g) == COMPANY_HEARD || gossip_company(g) == COMPANY_CUT_OFF;
    if (has_larger && maxmemory_of(m) <= own_maxmemory(g)) return false;
    /* A member may have got its first limit together with this node, and rely on this one. */
    if (maxmemory_of(m) == NO_LIMIT && !m->replication->room.is_current && !member_is_away(g, m)) return false;
    return member_may_hold(m) && m->replication->room.known && has_values(g, m) &&
           (gossip_company(g) == COMPANY_LARGEST || comes_before(g, m));
}

bool elsewhere_counts(const struct gossip *g, const struct member *m) { return own_maxmemory(g) != NO_LIMIT && is_relied_on(g, m); }

bool elsewhere_awaits(const struct gossip *g, const struct member *m) {
    const struct elsewhere *e = &g->replication->elsewhere;
    return g->now.mono_us < atomic_load(&e->needs_holder_us) && maxmemory_of(m) >= e->largest_reached;
}

/* A node that reaches no larger one deletes what it cannot evict. So it does not wait for write-ahead logs. */
static const struct vclock *confirmed_by(const struct gossip *g, const struct member *m, uint32_t shard) {
    return gossip_company(g) == COMPANY_HEARD ? logged_by(m, shard) : &m->replication->digests.latest[shard];
}

/* The shard is locked. */
static void find_held(const struct gossip *g, const struct member *m, uint32_t shard, struct vclock *out) {
    bool awaits_log = m->replication->logged && gossip_company(g) == COMPANY_HEARD;
    if (has_only_some(g, m))
        holdings_join(m, shard, awaits_log ? logged_by(m, shard) : NULL, out, shard_dots_elsewhere(g->config.shards[shard]));
    else
        vclock_join(out, confirmed_by(g, m, shard));
}

static void look_again(struct gossip *g) { g->replication->elsewhere.look_at_peers_us = g->replication->elsewhere.next_us = 0; }

void elsewhere_heard(struct gossip *g, struct member *m, uint32_t shard) {
    if (own_maxmemory(g) == NO_LIMIT) return;
    bool relied_on = is_relied_on(g, m);
    if (relied_on != m->replication->room.relied_on) look_again(g);
    if (!relied_on || !shard_view_try_lock_merging(g, shard)) return;
    struct vclock whole = {0};
    if (has_only_some(g, m)) find_held(g, m, shard, &whole);
    shard_add_elsewhere(g->config.shards[shard], has_only_some(g, m) ? &whole : confirmed_by(g, m, shard));
    shard_unlock(g->config.shards[shard]);
    vclock_fini(&whole);
}

/* A member has its own writes, unless its SSD may have lost them. */
static void find_elsewhere(const struct gossip *g, uint32_t shard, struct vclock *out) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!m->replication->room.relied_on) continue;
        find_held(g, m, shard, out);
        if (!has_only_some(g, m) || !m->replication->room.spill_memory) vclock_raise(out, m->replica, DOT_COUNTER_MAX);
    }
}

static void compare_members(struct gossip *g) {
    struct elsewhere *e = &g->replication->elsewhere;
    bool reaches_larger = false, has_volatile = false;
    uint32_t neighbours = 0;
    e->largest_reached = 0;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_may_hold(m)) continue;
        has_volatile |= m->replication->room.is_volatile;
        if (member_is_away(g, m) || !m->up) continue;
        reaches_larger |= maxmemory_of(m) > own_maxmemory(g);
        neighbours += m->near && maxmemory_of(m) <= own_maxmemory(g);
        if (maxmemory_of(m) > e->largest_reached) e->largest_reached = maxmemory_of(m);
    }
    atomic_store(&e->reaches_larger, reaches_larger);
    atomic_store(&e->has_volatile_peer, has_volatile);
    atomic_store(&e->small_neighbours, neighbours);
}

/* A member that has not reported its maxmemory counts as unlimited. A node that has just started may not know yet which node has more room:
 * it deletes nothing for good until it has joined. */
static void look_at_peers(struct gossip *g) {
    uint32_t others = 0, larger = 0, larger_heard = 0, gone = 0;
    unsigned traits = all_evict(g) ? COMPANY_ALL_EVICT : 0;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        gone += may_return_with_all(m);
        if (!member_may_hold(m)) continue;
        bool reachable = !member_is_away(g, m), is_larger = maxmemory_of(m) > own_maxmemory(g);
        others++;
        larger += is_larger;
        larger_heard += is_larger && reachable;
        g->replication->elsewhere.has_met_larger |= is_larger && m->beat_us && m->replication->room.known;
        if (reachable && m->up) traits |= COMPANY_PEERS;
        if (reachable && m->replication->room.known && maxmemory_of(m) == NO_LIMIT && !m->replication->digests.lacks_values)
            traits |= COMPANY_BACKED;
    }
    compare_members(g);
    if (gone && !larger) traits |= COMPANY_GONE;
    if ((larger || gone) && !g->replication->elsewhere.has_met_larger) traits |= COMPANY_UNMET;
    enum company company = larger_heard          ? COMPANY_HEARD
                           : !joining_is_over(g) ? COMPANY_UNKNOWN
                           : larger || gone      ? COMPANY_CUT_OFF
                           : !others             ? COMPANY_ALONE
                                                 : COMPANY_LARGEST;
    if (company != gossip_company(g) || traits != gossip_company_traits(g)) g->replication->elsewhere.next_us = 0;
    atomic_store(&g->replication->elsewhere.company, company);
    atomic_store(&g->replication->elsewhere.traits, traits);
}

void elsewhere_joined(struct gossip *g) {
    if (own_maxmemory(g) != NO_LIMIT) look_at_peers(g);
}

/* -------------------------------------------------------------------- messages */

uint64_t values_pass(const struct gossip *g) {
    const struct elsewhere *e = &g->replication->elsewhere;
    return g->config.memory && atomic_load(&g->config.memory->learned) == e->pass_learned ? e->pass : 0;
}

#define LISTED_MAX 64u /* the most unreachable members listed in one message */

static void write_maxmemory(struct gossip *g, struct wire_writer *w, unsigned asks, const struct member *to) {
    message_begin(g, w, MESSAGE_MAXMEMORY);
    uint64_t least = atomic_load(&g->replication->elsewhere.least_bytes);
    wire_u64(w, least ? least : NO_LIMIT);
    wire_u64(w, asks);
    wire_u64(w, atomic_load(&g->replication->elsewhere.too_small));
    wire_u64(w, to ? to->replication->room.asked_in : 0);
    wire_u64(w, NODE_OF_DROPS);
    wire_u64(w, gossip_has_met_drops(g));
    if (gossip_spill_memory(g)) {
        wire_u64(w, 0);
        wire_u64(w, gossip_spill_memory(g));
    }
    if (atomic_load(&g->replication->elsewhere.is_volatile)) {
        wire_u64(w, g->config.self.node);
        wire_u64(w, 0);
    }
    for (uint32_t i = 0, listed = 0; i < g->known_count && listed < LISTED_MAX; i++) {
        const struct member *m = g->known[i];
        if (!(member_may_hold(m) || may_return_with_all(m)) || !m->replication->room.known || (m->up && !member_is_away(g, m))) continue;
        wire_u64(w, m->id.node);
        wire_u64(w, m->replication->room.bytes);
        listed++;
    }
}

void maxmemory_send(struct gossip *g, struct member *m, bool asks) {
    struct wire_writer w;
    write_maxmemory(g, &w, asks ? ASKS_ANY : ASKS_NOT, m);
    transfer_send(g, m, &w);
}

void maxmemory_linked(struct gossip *g, struct member *m) {
    m->replication->room.being_asked = false;
    look_again(g);
    if (m->up && (has_had_limit(g) || gossip_has_met_drops(g)) && !gossip_paused(g)) maxmemory_send(g, m, has_had_limit(g));
}

static void tell_drops(struct gossip *g) {
    if (g->replication->elsewhere.has_reported_drops || !gossip_has_met_drops(g) || gossip_paused(g)) return;
    g->replication->elsewhere.has_reported_drops = true;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->up) maxmemory_send(g, g->members[i], false);
}

static void tell_maxmemory(struct gossip *g) {
    struct wire_writer w;
    if (g->now.mono_us - g->replication->elsewhere.told_us < ELSEWHERE_MS * MS || !publish_has_peers(g) || window_opens_us(g)) return;
    g->replication->elsewhere.told_us = g->now.mono_us;
    write_maxmemory(g, &w, ASKS_UNLIMITED, NULL);
    transfer_broadcast(g, &w);
}

static void set_maxmemory(struct gossip *g, struct member *m, uint64_t bytes) {
    if (!m->replication->room.known || m->replication->room.bytes != bytes) look_again(g);
    m->replication->room.known = true;
    m->replication->room.bytes = bytes;
    if (bytes != NO_LIMIT) atomic_store(&g->replication->elsewhere.has_met_limit, true);
}

void maxmemory_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t bytes = wire_read_u64(r), asks = wire_read_u64(r), too_small = wire_read_u64(r), pass = wire_read_u64(r);
    if (r->bad) return;
    set_maxmemory(g, from, bytes);
    if (!from->replication->room.is_current && own_maxmemory(g) != NO_LIMIT) look_again(g), from->replication->room.is_current = true;
    from->replication->room.too_small_until_us = too_small ? g->now.mono_us + 3 * ELSEWHERE_MS * MS : 0;
    if (pass > from->replication->room.pass) look_again(g), from->replication->room.pass = pass;
    from->replication->room.is_volatile = false;
    bool has_drops = false;
    while (!r->bad && r->at != r->end) {
        uint64_t node = wire_read_u64(r);
        struct member *m = member_of_node(g, node);
        bytes = wire_read_u64(r);
        if (node == NODE_OF_DROPS) has_drops = bytes != 0;
        if (!r->bad && node == from->id.node) from->replication->room.is_volatile = true;
        if (!r->bad && !node) from->replication->room.spill_memory = bytes;
        if (!r->bad && !node && maxmemory_of(from) == NO_LIMIT) atomic_store(&g->replication->elsewhere.has_met_spiller, true);
        if (!r->bad && m && !m->replication->room.known && member_is_away(g, m)) set_maxmemory(g, m, bytes);
    }
    if (has_drops && !r->bad) atomic_store(&g->replication->elsewhere.has_met_drops, true);
    if (asks == ASKS_ANY || (asks && own_maxmemory(g) == NO_LIMIT)) maxmemory_send(g, from, false);
}

/* A node that reaches no larger one keeps its peers' last known vectors, so that it can go on evicting. */
static void tell_shards(struct gossip *g) {
    bool keeps = gossip_company(g) != COMPANY_HEARD;
    for (uint32_t i = 0; i < g->member_count; i++) g->members[i]->replication->room.relied_on = is_relied_on(g, g->members[i]);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct vclock held = {0};
        if (!shard_view_try_lock_merging(g, s)) continue;
        if (gossip_company(g) != COMPANY_CUT_OFF) dot_set_fini(shard_dots_elsewhere(g->config.shards[s]));
        find_elsewhere(g, s, &held);
        (keeps ? shard_add_elsewhere : shard_set_elsewhere)(g->config.shards[s], &held);
        shard_unlock(g->config.shards[s]);
        vclock_fini(&held);
    }
}

/* Peers that judged this node by its old limit would go on deleting keys for which it has room. */
static void follow_raised_limit(struct gossip *g) {
    struct elsewhere *e = &g->replication->elsewhere;
    uint64_t least = atomic_load(&e->least_bytes), bytes = own_maxmemory(g);
    bool is_raised = least && least < bytes && g->config.memory && !atomic_load(&g->config.memory->ghosts);
    if (!is_raised || !e->raised_us) e->raised_us = is_raised ? g->now.mono_us : 0;
    if (!is_raised || g->now.mono_us - e->raised_us < RAISED_MS * MS) return;
    atomic_store(&e->has_met_limit, true);
    atomic_compare_exchange_strong(&e->least_bytes, &least, bytes);
    if (own_maxmemory(g) < bytes) atomic_store(&e->least_bytes, own_maxmemory(g)); /* another thread has lowered maxmemory meanwhile */
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (bytes == NO_LIMIT) m->replication->room.is_current = false;
        if (m->up && !gossip_paused(g)) maxmemory_send(g, m, false);
    }
}

int64_t elsewhere_tick(struct gossip *g) {
    struct elsewhere *e = &g->replication->elsewhere;
    follow_raised_limit(g);
    tell_drops(g);
    if (own_maxmemory(g) == NO_LIMIT) return INT64_MAX;
    if (g->now.mono_us >= e->look_at_peers_us) {
        e->look_at_peers_us = g->now.mono_us + LOOK_AT_PEERS_MS * MS;
        look_at_peers(g);
    }
    if (g->now.mono_us < e->next_us) return e->next_us;
    e->next_us = g->now.mono_us + ELSEWHERE_MS * MS;
    if (!g->member_count) return e->next_us;
    tell_maxmemory(g);
    tell_shards(g);
    return e->next_us;
}

/* ---------------------------------------------------------------- smallest */

#define QUOTA_PART 8U
#define QUOTA_BYTES_LEAST (1U << 20) /* a member may report an earlier maxmemory, which may have been a mistake */

uint64_t member_memory(const struct member *m) {
    return m->replication->room.spill_memory ? m->replication->room.spill_memory : maxmemory_of(m);
}

void smallest_limits_revocations(struct gossip *g) {
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_may_hold(m) || maxmemory_of(m) == UINT64_MAX) continue;
        if (member_memory(m) < least) least = member_memory(m);
    }
    uint64_t quota = least / QUOTA_PART > QUOTA_BYTES_LEAST ? least / QUOTA_PART : QUOTA_BYTES_LEAST;
    if (g->config.memory) atomic_store(&g->config.memory->revoked_bytes_max_of_peers, least == UINT64_MAX ? 0 : quota);
}
