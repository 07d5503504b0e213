#include "gossip/replication/file_loads.h"

#include "gossip/replication/replication.h"

void gossip_tell_file_load(struct gossip *g, enum file_load state) {
    gossip_enter(g);
    if (g->replication->copying.file_load != state) digests_soon(g);
    g->replication->copying.file_load = (uint8_t)state;
    pthread_mutex_unlock(&g->lock);
}

bool gossip_loads_files(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool loads = g->replication->copying.file_load == FILE_LOAD_RUNS;
    pthread_mutex_unlock(&g->lock);
    return loads;
}

static const struct member *peer_that_tells(const struct gossip *g, enum file_load state) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->replication->report.file_load == state && m->id.node != g->config.self.node && member_status_of(g, m) < MEMBER_DOWN)
            return m;
    }
    return NULL;
}

bool gossip_peer_tells_file_load(struct gossip *g, enum file_load state) {
    gossip_enter(g);
    bool tells = peer_that_tells(g, state) != NULL;
    pthread_mutex_unlock(&g->lock);
    return tells;
}

/* A member that is down, or has just restarted, has reported no point. */
static bool may_still_load(const struct member *m) {
    return m && !m->gone && (!m->replication->report.point || m->replication->report.file_load == FILE_LOAD_RUNS);
}

uint64_t gossip_follow_loader(struct gossip *g, uint64_t last) {
    gossip_enter(g);
    const struct member *m = last ? member_of_node(g, last) : NULL;
    if (!may_still_load(m)) m = peer_that_tells(g, FILE_LOAD_RUNS);
    uint64_t loader = g->replication->copying.loader = m ? m->id.node : 0;
    pthread_mutex_unlock(&g->lock);
    return loader;
}

bool gossip_describe_file_load(struct gossip *g, struct buf *out) {
    char address[GOSSIP_ADDRESS_MAX];
    gossip_enter(g);
    unsigned long long loader = g->replication->copying.loader;
    const struct member *m = loader ? member_of_node(g, loader) : peer_that_tells(g, FILE_LOAD_AWAITED);
    bool waits = m && g->replication->copying.file_load != FILE_LOAD_RUNS;
    if (waits) address_show(m->address, address);
    if (waits && loader)
        buf_printf(out,
                   "node %016llx at %s has not finished loading Redis's files. If it has stopped, start it again, "
                   "or send ANNEAL FORGET %016llx to serve only the keys that have arrived",
                   loader, address, loader);
    else if (waits)
        buf_printf(out, "the member at %s waits for a load of Redis's files, and its LOADING error names the loading node", address);
    pthread_mutex_unlock(&g->lock);
    return waits;
}
