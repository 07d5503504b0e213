/* Checks the members periodically, and keeps the results where client threads can read them without the lock of gossip. */
#include "gossip/fetch/holders.h"

#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"

#define LOOK_MS 20
#define UNLIMITED (UINT32_C(1) << 31) /* a flag beside the replica's index */

enum { BACKED = 1, ALL_EVICT = 2, ALL_FAR = 4, PARTITIONED = 8, FILLS = 16 };

void holders_tick(struct gossip *g) {
    struct holders *h = &g->services->holders;
    if (!ghosts_travel(g) || g->now.mono_us < h->next_us) return;
    unsigned traits = ALL_FAR | (all_evict(g) ? ALL_EVICT : 0);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        bool is_reachable = member_answers(g, m) && member_may_hold(m), is_unlimited = maxmemory_of(m) == UINT64_MAX;
        atomic_store(&h->heard[i], !is_reachable ? 0 : m->replica | (is_unlimited ? UNLIMITED : 0));
        if (!is_reachable) continue;
        if (m->near) traits &= ~(unsigned)ALL_FAR;
        if (is_unlimited && m->replication->report.joined && !m->replication->digests.lacks_values) traits |= BACKED;
    }
    for (uint32_t i = 0; i < g->known_count; i++)
        if (!g->known[i]->near && member_may_hold(g->known[i]) && !member_answers(g, g->known[i])) traits |= PARTITIONED;
    if (g->own.far_state.fills && g->own.joined) traits |= FILLS;
    atomic_store(&h->count, g->member_count);
    atomic_store(&h->traits, traits);
    h->next_us = g->now.mono_us + LOOK_MS * MS;
}

static bool has_trait(const struct gossip *g, unsigned trait) {
    return atomic_load_explicit(&g->services->holders.traits, memory_order_relaxed) & trait;
}

/* Where all nodes evict, the writer may have dropped the value too. A node with room finds that out by itself, when it fills. */
static bool is_holder(const void *gossip, uint32_t replica, bool is_learned) {
    const struct gossip *g = gossip;
    const struct holders *h = &g->services->holders;
    for (uint32_t i = 0, count = atomic_load(&h->count); i < count; i++) {
        uint32_t heard = atomic_load_explicit(&h->heard[i], memory_order_relaxed);
        if ((heard & ~UNLIMITED) == replica) return heard & UNLIMITED || (is_learned && (fill_has_room(g) || !has_trait(g, ALL_EVICT)));
    }
    return false;
}

bool gossip_reaches_holders(const struct gossip *g, const struct shard *shard, uint64_t key_hash) {
    return ghosts_travel(g) && (has_trait(g, BACKED) || shard_ghosts_are_by(shard, key_hash, is_holder, g));
}

bool gossip_is_partitioned_from_holders(const struct gossip *g, const struct shard *shard, uint64_t key_hash) {
    return has_trait(g, PARTITIONED) && !shard_ghosts_are_by(shard, key_hash, is_holder, g);
}

bool gossip_gets_ghosts(const struct gossip *g) { return ghosts_travel(g); }
bool gossip_gets_all_values(const struct gossip *g) { return has_trait(g, FILLS); }
bool gossip_peers_are_far(const struct gossip *g) { return has_trait(g, ALL_FAR); }

bool gossip_may_evict_unsent(const struct gossip *g) {
    enum company company = gossip_company(g);
    if (company == COMPANY_LARGEST) return !(gossip_company_traits(g) & COMPANY_PEERS) || gossip_peers_are_far(g);
    return company == COMPANY_HEARD || company == COMPANY_CUT_OFF;
}
