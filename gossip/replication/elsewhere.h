/* How a node that evicts compares with its members (elsewhere.c). Any thread, with any locks held. */
#ifndef ANNEAL_GOSSIP_REPLICATION_ELSEWHERE_H
#define ANNEAL_GOSSIP_REPLICATION_ELSEWHERE_H

#include <stdbool.h>
#include <stdint.h>

struct gossip;

bool gossip_reaches_larger(const struct gossip *g);       /* this node evicts, hears a larger member, and has a connection to it */
uint32_t gossip_small_neighbours(const struct gossip *g); /* the members of this region that are heard, and are no larger */
/* Writers wait for confirmations. So for a while the largest member is asked to fetch values even if it is full. */
void gossip_needs_holder(struct gossip *g, int64_t now_us);
void gossip_evicts_only_expiring(struct gossip *g, bool is_volatile);
bool gossip_has_volatile_peer(const struct gossip *g); /* some member has said so of itself */

#endif
