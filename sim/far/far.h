/* Runs in which pages load the links between regions. ../README.md lists the promises that are checked. */
#ifndef ANNEAL_SIM_FAR_H
#define ANNEAL_SIM_FAR_H

#include "sim/world/swarm.h"

#define FAR_COUNTS(X)                                                                                                                      \
    X(pages, "pages written beside a slow link")                                                                                           \
    X(timed, "changes that had to show in time in another region")                                                                         \
    X(visits, "reads of pages whose client waited for the value")                                                                          \
    X(races, "pairs of SETs in two regions, of which the later had to win")

struct far_counts {
#define X(name, help) uint64_t name;
    FAR_COUNTS(X)
#undef X
};

struct far_result {
    bool has_failed;
    uint64_t trace;
    struct far_counts counts;
};
struct far_result far_run(uint64_t seed, const struct swarm *swarm, bool is_verbose);

#endif
