/* Chooses the node that finishes the work of a process which has ended. Any thread; no shard may be locked. */
#ifndef ANNEAL_GOSSIP_SERVICES_SUCCESSOR_H
#define ANNEAL_GOSSIP_SERVICES_SUCCESSOR_H

#include "lattice/values/dot.h"

struct gossip;

/* Returns the id of the same node if it has restarted, or else the lowest id of a member. 0: the process may still run. */
uint64_t gossip_successor(struct gossip *g, struct replica_id process);

#endif
