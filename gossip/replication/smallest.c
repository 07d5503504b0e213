#include "gossip/replication/smallest.h"

#include "gossip/replication/holdings.h"

#define QUOTA_PART 8U
#define QUOTA_BYTES_LEAST (1U << 20) /* a member may report an earlier maxmemory, which may have been a mistake */

uint64_t member_memory(const struct member *m) {
    return m->replication->room.spill_memory ? m->replication->room.spill_memory : room_of(m);
}

void smallest_limits_revocations(struct gossip *g) {
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_may_hold(m) || room_of(m) == UINT64_MAX) continue;
        if (member_memory(m) < least) least = member_memory(m);
    }
    uint64_t quota = least / QUOTA_PART > QUOTA_BYTES_LEAST ? least / QUOTA_PART : QUOTA_BYTES_LEAST;
    if (g->config.memory) atomic_store(&g->config.memory->revoked_bytes_max_of_peers, least == UINT64_MAX ? 0 : quota);
}
