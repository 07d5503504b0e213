/* Makes a plan by the groups' room, and estimates how much data each group has after it. All functions are pure. */
#ifndef ANNEAL_NET_GROUPS_SIZING_H
#define ANNEAL_NET_GROUPS_SIZING_H

#include "net/groups/overview.h"

#define SIZING_UNLIMITED UINT64_MAX

struct group_size {
    bool takes;                     /* the group is to own slots */
    const struct capacity *fullest; /* the group's fullest node; NULL: none has announced its capacity */
    uint64_t nominal_room;          /* from the nodes' options alone, so it is equal for equal groups */
    uint64_t room;                  /* below nominal_room if keys are so small that ghosts or the SSD's index set the limit */
    bool evicts;                    /* the group evicts when it is full */
    uint64_t bytes, planned_bytes;
};

/* Sets a plan in o->map. `sizes` has an entry for each line of the overview. The caller sets only `takes`, for at least one group. Returns
 * a group that has no room for the plan, or NULL. Shares are equal if the room of a taker is unknown. */
const struct group_size *sizing_plan(struct overview *o, struct group_size *sizes, uint32_t shards, uint64_t stamp, uint64_t limit);

#endif
