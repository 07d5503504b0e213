/* Runs with leaves in front of a cluster. ../README.md lists the promises that are checked. */
#ifndef ANNEAL_SIM_LEAVES_H
#define ANNEAL_SIM_LEAVES_H

#include "sim/world/swarm.h"

#define EDGE_COUNTS(X)                                                                                                                     \
    X(reads, "reads on leaves whose order was judged")                                                                                     \
    X(hits, "reads on leaves that were answered at once")                                                                                  \
    X(offline_hits, "reads on offline leaves")                                                                                             \
    X(ahead, "reads on leaves while some member may have lacked what the leaf had shown")                                                  \
    X(timed, "reads on leaves that had to show a change since its trip was over")                                                          \
    X(overdue, "reads on leaves that had to show a change since leaf-stale-ms was over")                                                   \
    X(decided, "reads on leaves of decided keys")                                                                                          \
    X(writes, "writes that leaves acknowledged")                                                                                           \
    X(unsure, "writes on leaves that got no clear reply")                                                                                  \
    X(refusals, "commands that leaves refused")                                                                                            \
    X(deletes, "keys that a leaf showed, and then not after DEL")                                                                          \
    X(revokes, "keys that a leaf showed, and then not after REVOKE")                                                                       \
    X(expiries, "keys that a leaf showed, and then not after their expiry")                                                                \
    X(purges, "keys that a leaf showed, and then not after PURGE")                                                                         \
    X(flushes, "keys that a leaf showed, and then not after FLUSHALL")                                                                     \
    X(invalidations, "values that a leaf invalidated for a tracking client")                                                               \
    X(messages, "messages after which a leaf had to show their write")                                                                     \
    X(switches, "changes of a leaf's upstream")                                                                                            \
    X(choices, "runs whose leaves had to spread, and to find the nearer member")                                                           \
    X(sliding, "sessions that a leaf had to extend without its link")                                                                      \
    X(lagging, "changes to a member with other writes than the last one")                                                                  \
    X(stalls, "links of leaves that stalled")                                                                                              \
    X(one_way, "links of leaves that stalled in one direction")                                                                            \
    X(resets, "connections of leaves that were reset")                                                                                     \
    X(dropped, "connections of leaves that went silent for good")                                                                          \
    X(full, "writes to full sockets of leaves")                                                                                            \
    X(restarts, "leaves that restarted")                                                                                                   \
    X(stops, "leaves that stood still")                                                                                                    \
    X(moved, "keys that migrated behind leaves")                                                                                           \
    X(secrets, "writes of keys that leaves may not read")                                                                                  \
    X(kept, "copies that had to outlast a PURGE or a reconnect")                                                                           \
    X(large, "leaves whose large values were abandoned, or kept changing")                                                                 \
    X(evicting, "small leaves that read many times their memory")

struct edge_counts {
#define X(name, help) uint64_t name;
    EDGE_COUNTS(X)
#undef X
};

struct edge_result {
    bool has_failed;
    uint64_t trace;
    struct edge_counts counts;
};
struct edge_result edge_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch);

#endif
