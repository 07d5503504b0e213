/* Lets a node put off the removal of expired keys in its group (expired.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_EXPIRED_H
#define ANNEAL_GOSSIP_REPLICATION_EXPIRED_H

#include "gossip/gossip.h"

/* All members keep the keys that expire from this time on; 0: none. Below level 3 only this node does. Any thread, for both. */
void gossip_hold_expired(struct gossip *g, int64_t from_ms);
bool gossip_expired_are_put_off(const struct gossip *g); /* keys wait for the hold of this node or another */

#endif
