/* Runs whose nodes are in groups, and move slots while faults happen. ../README.md lists the promises that are checked. */
#ifndef ANNEAL_SIM_GROUPS_H
#define ANNEAL_SIM_GROUPS_H

#include "sim/world/swarm.h"

#define GROUP_COUNTS(X)                                                                                                                    \
    X(writes, "acknowledged writes in groups")                                                                                             \
    X(kept, "those that had to be there in the end")                                                                                       \
    X(ssds_broken, "SSDs that were damaged or replaced while a peer or the store had their values")                                        \
    X(services, "features that were checked across groups during a move")                                                                  \
    X(own_reads, "reads in groups that had to show a write of their own client")                                                           \
    X(copy_hits, "reads that a hot copy answered")                                                                                         \
    X(freezes, "shards that were frozen while faults happened")                                                                            \
    X(moved, "keys that were sent to another group")                                                                                       \
    X(parts, "large keys that were seen half migrated")                                                                                    \
    X(stale_maps, "forgotten members whose writes had to follow their slots")                                                              \
    X(races, "partitions in groups or behind a leaf after which logouts, best scores and NX held")                                         \
    X(cancelled, "plans that were cancelled after the faults")                                                                             \
    X(interrupted, "moves that had to pause")                                                                                              \
    X(delayed, "commands that waited for a move")

struct group_counts {
#define X(name, help) uint64_t name;
    GROUP_COUNTS(X)
#undef X
};

struct group_result {
    bool has_failed;
    uint64_t trace;
    struct group_counts counts;
};
struct group_result groups_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch);

#endif
