/* Runs whose nodes order commands (net/ordered). ../README.md lists the promises that are checked. */
#ifndef ANNEAL_SIM_EPISODES_H
#define ANNEAL_SIM_EPISODES_H

#include "sim/world/swarm.h"

#define EPISODE_COUNTS(X)                                                                                                                  \
    X(linearized, "ordered commands in histories that were linearizable")                                                                  \
    X(near, "ordered commands that were answered sooner than the sequencer could have")                                                    \
    X(recalls, "keys that sequencers recalled")                                                                                            \
    X(watched, "ordered transactions that ran after WATCH")                                                                                \
    X(woken, "blocked pops that got a job which was pushed later")                                                                         \
    X(guarded, "reads under a lock that had to show the write of another node's holder")                                                   \
    X(own_writes, "replies that had to follow from their client's local and ordered writes")                                               \
    X(far_values, "runs with ordered commands in which large values came after their writes")                                              \
    X(unknown, "ordered commands whose connection was closed")                                                                             \
    X(resumed, "ordered commands that had to be served while a fault lasted")                                                              \
    X(stops, "sequencers that stopped gracefully")                                                                                         \
    X(failures, "sequencers that crashed, froze, or lost a link")

struct episode_counts {
#define X(name, help) uint64_t name;
    EPISODE_COUNTS(X)
#undef X
};

struct episodes_result {
    bool has_failed;
    uint64_t trace;
    struct episode_counts counts;
};
struct episodes_result episodes_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch);

#endif
