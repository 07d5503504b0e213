/* Keeps the passes over all resets (stable.c) from crowding out the frames that would make these resets stable. */
#ifndef ANNEAL_GOSSIP_REPLICATION_STABLE_PACE_H
#define ANNEAL_GOSSIP_REPLICATION_STABLE_PACE_H

#include "gossip/replication/replication.h"

#define PASSES_A_ROUND_TRIP 4

/* Lengthens a pause to a part of the quickest member's round trip, which grows when nodes are short of CPU time. More passes would find no
 * more confirmations, and each asks all members for digests. */
static inline int64_t stable_paced_us(const struct gossip *g, int64_t pause_us) {
    int64_t least_us = INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->up && member_counts(m) && m->ack_us < least_us) least_us = m->ack_us;
    }
    return least_us != INT64_MAX && least_us / PASSES_A_ROUND_TRIP > pause_us ? least_us / PASSES_A_ROUND_TRIP : pause_us;
}

/* The pause begins at the end of a pass. A slow one would else be due again after each frame. */
static inline void stable_end_pass(struct gossip *g) { g->replication->stable.last_us = g->config.clock.now(g->config.clock.self).mono_us; }

#endif
