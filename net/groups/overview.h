/* The groups as one node sees them, for ANNEAL GROUPS, INFO and the dashboard. */
#ifndef ANNEAL_NET_GROUPS_OVERVIEW_H
#define ANNEAL_NET_GROUPS_OVERVIEW_H

#include "net/groups/group.h"
#include "net/groups/plan.h"

struct group_line {
    struct group_id name;
    bool is_own;
    struct share share;
    unsigned slots_left;           /* see plan_slots_left */
    size_t nodes, nodes_up;        /* up: reachable, with its data loaded */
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

/* The Groups section of INFO and of the dashboard. */

#define GROUPS_STATE(X)                                                                                                                    \
    X(group_name, TEXT, NONE, "this node's group")                                                                                         \
    X(group_slots, GAUGE, COUNT, "slots that this group owns, of 16384")                                                                   \
    X(group_slots_planned, GAUGE, COUNT, "slots that this group will own when all moves have ended")                                       \
    X(groups_have_slots, GAUGE, YES, "whether this node has a slot map; until then it refuses commands on keys")                           \
    X(groups_count, GAUGE, COUNT, "groups that have nodes or slots")                                                                       \
    X(groups_down, GAUGE, COUNT, "groups that have or get slots, and of which this node reaches no node that serves")                      \
    X(groups_slots_to_move, GAUGE, COUNT, "slots that have still to move; one that is half moved counts as a half")                        \
    X(groups_moves_waiting, GAUGE, COUNT, "groups whose slot migration is blocked")

#define GROUPS_TRAFFIC(X)                                                                                                                  \
    X(commands_forwarded, COUNTER, COUNT, "commands and transactions that clients of this node have sent to other groups")                 \
    X(commands_refused, COUNTER, COUNT, "forwarded commands that got an error, since no node of the group answered")                       \
    X(commands_unknown, COUNTER, COUNT, "writes whose connection was closed, since their outcome is unknown")                              \
    X(node_changes, COUNTER, COUNT, "times that this node has switched to a node of a group; its clients may then miss their last writes") \
    X(hot_copy_hits, COUNTER, COUNT, "reads of keys of other groups that a hot copy has answered")                                         \
    X(hot_copy_bytes, GAUGE, BYTES, "memory for hot copies")                                                                               \
    ROUTER_COUNTERS(X)                                                                                                                     \
    GROUPED_COUNTERS(X)

struct group_metrics {
    GROUPS_STATE(METRIC_FIELD)
    GROUPS_TRAFFIC(METRIC_FIELD)
    struct overview overview;
};
extern const struct metric_table groups_state_metrics, groups_traffic_metrics;

/* No lock of gossip or of a shard may be held. Free m->overview afterwards. */
void group_metrics_take(struct group_state *g, struct group_metrics *m);
void group_metrics_put_lines(const struct group_metrics *m, struct buf *out);

#endif
