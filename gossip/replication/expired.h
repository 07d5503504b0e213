/* Lets a node put off the removal of expired keys in its group (expired.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_EXPIRED_H
#define ANNEAL_GOSSIP_REPLICATION_EXPIRED_H

#include "gossip/gossip.h"

/* While it holds, all members keep expired keys as for one that is not heard. Below level 3 only this node does. Any thread. */
void gossip_hold_expired(struct gossip *g, bool holds);

#endif
