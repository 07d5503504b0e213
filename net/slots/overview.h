/* The groups as one node sees them, for ANNEAL GROUPS, INFO and the dashboard. */
#ifndef ANNEAL_NET_SLOTS_OVERVIEW_H
#define ANNEAL_NET_SLOTS_OVERVIEW_H

#include "net/slots/group.h"
#include "net/slots/plan.h"

struct group_line {
    struct group_id name;
    bool is_own;
    struct share share;
    unsigned slots_left;           /* see plan_slots_left */
    size_t nodes, nodes_up;        /* up: reachable, with its data loaded */
    bool is_leveled;               /* all nodes that are up have the format level for migration */
    uint64_t keys, bytes;          /* the maximum over its nodes */
    const char *state;             /* serving, giving, taking, empty, or down */
    char obstacle[OBSTACLE_BYTES]; /* why its slots do not move; "": no known reason */
};

/* Groups that have nodes, slots or a place in the plan, sorted by name. */
struct overview {
    struct map map;
    struct roster_nodes nodes;
    struct group_line *lines;
    size_t count;
    unsigned slots_left; /* the total of all groups */
};
/* No lock of gossip or of a shard may be held. */
void overview_take(struct group_state *g, struct overview *out);
const struct group_line *overview_find(const struct overview *o, const struct group_id *name); /* NULL: there is none */
void overview_fini(struct overview *o);

#endif
