#include "gossip/services/successor.h"

#include "gossip/services/lost_writes.h"
#include "gossip/services/services.h"

static uint64_t lowest_id(const struct gossip *g) {
    uint64_t lowest = g->config.self.node;
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_may_hold(g->known[i]) && !g->known[i]->unidentified && g->known[i]->id.node < lowest) lowest = g->known[i]->id.node;
    return lowest;
}

static uint64_t successor_of(struct gossip *g, struct replica_id process) {
    const struct member *m = member_of_node(g, process.node);
    if (process.node == g->config.self.node) return process.incarnation == g->config.self.incarnation ? 0 : process.node;
    if (!m) return gossip_has_all_of(g, process) ? lowest_id(g) : 0;
    if (m->unidentified) return joins_silent(g) ? 0 : lowest_id(g); /* as when a lone node is restored from the store */
    if (member_may_hold(m)) return m->id.incarnation != process.incarnation ? process.node : 0;
    return m->grace.runs && !m->replaced ? 0 : lowest_id(g);
}

uint64_t gossip_successor(struct gossip *g, struct replica_id process) {
    pthread_mutex_lock(&g->lock);
    uint64_t node = successor_of(g, process);
    pthread_mutex_unlock(&g->lock);
    return node;
}
