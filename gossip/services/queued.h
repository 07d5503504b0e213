/* Adds up the queues of gossip, for core/queues.h. */
#ifndef ANNEAL_GOSSIP_SERVICES_QUEUED_H
#define ANNEAL_GOSSIP_SERVICES_QUEUED_H

#include "gossip/members/state.h"

struct queue_counts {
    uint64_t counted[QUEUE_KIND_COUNT];
    int64_t next_us;
};

void queued_tick(struct gossip *g);

#endif
