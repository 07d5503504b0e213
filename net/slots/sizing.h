/* Makes a plan by the groups' room, and estimates how much data each group has after it. All functions are pure. */
#ifndef ANNEAL_NET_SLOTS_SIZING_H
#define ANNEAL_NET_SLOTS_SIZING_H

#include "net/slots/overview.h"

#define SIZING_UNLIMITED UINT64_MAX

struct group_size {
    bool takes;                     /* it shall have slots */
    const struct capacity *fullest; /* of its nodes; NULL: none has announced one, and the room is unknown */
    uint64_t nominal_room;          /* by the options of its nodes, so it is equal for equal groups */
    uint64_t room;                  /* less, if keys are so small that their ghosts or the SSD's index set the limit */
    bool evicts;                    /* beyond its room */
    uint64_t bytes, planned_bytes;
};

/* `sizes` has an entry for each line of the overview, of which the caller sets only `takes`, for at least one. The plan is set in o->map.
 * Returns a group that has no room for it, or NULL. Shares are equal if the room of a taker is unknown. */
const struct group_size *sizing_plan(struct overview *o, struct group_size *sizes, uint32_t shards, uint64_t stamp, uint64_t limit);

#endif
