/* Queries about the holders of values where regions send each other ghosts (holders.c). Any thread, with any locks held. */
#ifndef ANNEAL_GOSSIP_FETCH_HOLDERS_H
#define ANNEAL_GOSSIP_FETCH_HOLDERS_H

#include <stdbool.h>
#include <stdint.h>

#include "gossip/eviction/elsewhere.h"

struct gossip;
struct shard;

/* True if reachable members have the key's missing values, so the key exists. Hold the shard's lock. */
bool gossip_reaches_holders(const struct gossip *g, const struct shard *shard, uint64_t key_hash);
/* True if no reachable member has them, and a member of another region is unreachable. */
bool gossip_is_partitioned_from_holders(const struct gossip *g, const struct shard *shard, uint64_t key_hash);
bool gossip_gets_ghosts(const struct gossip *g);     /* the cluster has several regions */
bool gossip_gets_all_values(const struct gossip *g); /* this node has room, and fetches the values of all ghosts */
/* fetch.c: true while a member of another region is sending its first answer for the key. */
bool gossip_value_is_crossing(struct gossip *g, uint64_t key_hash);
/* fetch.c: true if an optional fetch has just found that only absent members, which it does not wait for, may have the value. */
bool gossip_value_is_away(struct gossip *g, uint64_t key_hash);
/* True if no peer of this region is reachable, so a write that was sent may have arrived only as a ghost. */
bool gossip_peers_are_far(const struct gossip *g);
/* For a node that evicts: true if it has a larger member, or reaches none in its region. Its peers may then lack a value that it
 * deletes. */
bool gossip_may_evict_unsent(const struct gossip *g);
/* fill.c: sets whether the node wants the values of keys without a TTL even when it is full. */
void gossip_keeps_persistent(struct gossip *g, bool is_wanted);

#endif
