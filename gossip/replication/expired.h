/* Lets a node postpone the removal of expired keys in its group (expired.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_EXPIRED_H
#define ANNEAL_GOSSIP_REPLICATION_EXPIRED_H

#include "gossip/gossip.h"

/* Makes all members keep keys that expire from `from_ms` on; 0: none. Both calls are thread-safe. */
void gossip_hold_expired(struct gossip *g, int64_t from_ms);
bool gossip_expired_are_put_off(const struct gossip *g); /* gossip_hold_expired, on any node, is delaying removals */

#endif
