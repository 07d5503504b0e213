/* Waits until this node has all writes that the other members had at the first call. Any thread; no shard may be locked. */
#ifndef ANNEAL_GOSSIP_CATCH_UP_H
#define ANNEAL_GOSSIP_CATCH_UP_H

#include "core/bytes.h"
#include "core/port.h"

struct gossip;

/* Starts as {0}. The caller frees `tokens`. */
struct catch_up {
    struct now began;
    struct buf tokens; /* tokens of the members that have sent a digest since the first call */
    bool skips_down;   /* set by the caller: ignore members that are not up */
};

/* Returns the id of a member whose writes may still be missing, or 0. `now` has the cluster's time. Needs gossip_flush, as writes do. */
uint64_t gossip_catch_up(struct gossip *g, struct catch_up *c, struct now now, int64_t until_us);

#endif
