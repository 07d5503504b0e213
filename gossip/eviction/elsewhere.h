/* Compares an evicting node's maxmemory with that of its peers (elsewhere.c). Any thread, with any locks held. */
#ifndef ANNEAL_GOSSIP_EVICTION_ELSEWHERE_H
#define ANNEAL_GOSSIP_EVICTION_ELSEWHERE_H

#include <stdbool.h>
#include <stdint.h>

struct gossip;

bool gossip_reaches_larger(const struct gossip *g);       /* this node evicts, and is connected to a reachable larger member */
uint32_t gossip_small_neighbours(const struct gossip *g); /* counts this region's reachable members that are no larger */
/* Call it when writers wait for confirmations. For a while, the largest member is asked to fetch values even if it is full. */
void gossip_needs_holder(struct gossip *g, int64_t now_us);
void gossip_evicts_only_expiring(struct gossip *g, bool is_volatile);
bool gossip_has_volatile_peer(const struct gossip *g); /* some member has reported a volatile- policy */

/* Every member must keep all revocations. So the smallest one that evicts limits how many the clients of this node may make. */

struct member;
void smallest_limits_revocations(struct gossip *g); /* sets mem_total.revoked_bytes_max_of_peers */
uint64_t member_memory(const struct member *m);     /* the member's maxmemory, without its SSD; UINT64_MAX: no limit */

#endif
