/* Counts the peers that have applied the writes of a client, for WAIT. Their digests say so. */
#include "gossip/services/services.h"

uint32_t gossip_count_acked(struct gossip *g, const struct gossip_mark *marks, size_t count, bool near) {
    uint32_t acked = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        bool all = member_counts(m) && m->beat_us && (m->near || !near);
        for (size_t k = 0; k < count && all; k++)
            all = marks[k].incarnation == g->config.self.incarnation &&
                  vclock_get(&m->replication->digests.latest[marks[k].shard], g->config.self_index) >= marks[k].counter;
        acked += all;
    }
    pthread_mutex_unlock(&g->lock);
    return acked;
}

void gossip_request_acks(struct gossip *g) {
    atomic_store(&g->replication->digests.ask_acks, true);
    wake_sleeper(g);
}
