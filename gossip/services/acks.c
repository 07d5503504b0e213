/* Counts the peers that have the writes of a client, for WAIT. Receipts and digests report them. A ghost does not count (written.c). */
#include "core/minmax.h"
#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"
#include "gossip/services/written.h"

static bool has_applied(const struct gossip *g, const struct member *m, const struct gossip_mark *mark) {
    const uint64_t *receipts = m->replication->receipts;
    if (mark->incarnation != g->config.self.incarnation) return false;
    if (!mark->counter || (receipts && receipts[mark->shard] >= mark->counter)) return true; /* avoids reading the vector */
    return member_confirmed(g, m, mark->shard, g->config.self_index) >= mark->counter;
}

uint32_t gossip_count_acked(struct gossip *g, const struct gossip_mark *marks, size_t count, bool near) {
    return gossip_count_holders(g, &(struct awaited_writes){.marks = marks, .count = count, .near = near});
}

static bool holds(const struct gossip *g, const struct member *m, const struct awaited_writes *writes) {
    bool all = member_may_hold(m) && m->beat_us && (m->near || !writes->near);
    for (size_t k = 0; k < writes->count && all; k++) all = has_applied(g, m, &writes->marks[k]);
    return all && written_is_held(g, m, writes);
}

uint32_t gossip_count_holders(struct gossip *g, const struct awaited_writes *writes) {
    uint32_t acked = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++) acked += holds(g, g->members[i], writes);
    pthread_mutex_unlock(&g->lock);
    return acked;
}

static uint32_t count_equal(const char *const *names, uint32_t count, const char *name) {
    uint32_t equal = 0;
    for (uint32_t i = 0; i < count; i++) equal += strcmp(names[i], name) == 0;
    return equal;
}

uint32_t gossip_count_in_each_region(struct gossip *g, const struct awaited_writes *writes) {
    const char *regions[MEMBERS_MAX + 1] = {g->config.region}; /* one for each holder */
    uint32_t holders = 1;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (holds(g, g->members[i], writes)) regions[holders++] = g->members[i]->region;
    uint64_t least = count_equal(regions, holders, g->config.region);
    for (uint32_t i = 0; i < g->known_count && least; i++) {
        const struct member *m = g->known[i];
        if (member_may_hold(m) && !m->unidentified) least = min_u64(least, count_equal(regions, holders, m->region));
    }
    pthread_mutex_unlock(&g->lock);
    return (uint32_t)least;
}

bool gossip_all_have_applied(struct gossip *g, const struct gossip_mark *marks, size_t count) {
    bool all = true;
    gossip_enter(g);
    for (uint32_t i = 0; all && i < g->member_count; i++)
        for (size_t k = 0; all && k < count && member_is_reached(g, g->members[i]); k++)
            all = marks[k].incarnation != g->config.self.incarnation || has_applied(g, g->members[i], &marks[k]);
    pthread_mutex_unlock(&g->lock);
    return all;
}

void gossip_request_acks(struct gossip *g) {
    atomic_store(&g->replication->digests.ask_acks, true);
    wake_sleeper(g);
}

/* A node that evicts needs digests, since only these say whether a peer has the values too. Its clients may use WAIT to let it make
 * room. */
static bool has_receipts(const struct gossip *g) { return own_maxmemory(g) == UINT64_MAX; }

void gossip_expect_wait(struct gossip *g) {
    if (has_receipts(g)) atomic_store_explicit(&g->replication->receipts.expected, true, memory_order_relaxed);
}

void gossip_flush_expected(struct gossip *g) {
    if (atomic_load_explicit(&g->replication->receipts.expected, memory_order_relaxed)) gossip_flush(g);
}

/* The writes are sent without the batching delay. That also puts them ahead of the digest that asks about them. */
void gossip_request_marks(struct gossip *g, const struct gossip_mark *marks, size_t count) {
    bool by_digest = !has_receipts(g) || !count, asks = false;
    pthread_mutex_lock(&g->lock);
    /* The digest of a peer with ghosts would need a query after it, and so a second round trip. */
    bool by_receipt = !by_digest || (ghosts_travel(g) && holdings_any_partial(g));
    for (size_t k = 0; k < count && by_receipt; k++)
        if (marks[k].incarnation == g->config.self.incarnation && receipts_want(g, marks[k].shard, marks[k].counter)) asks = true;
    if (by_digest) g->replication->digests.is_awaited = true;
    if ((asks || by_digest) && g->pace.not_before_us > g->now.mono_us) g->pace.not_before_us = g->now.mono_us;
    pthread_mutex_unlock(&g->lock);
    if (asks) gossip_hurry(g);
    if (by_digest) gossip_request_acks(g);
}
