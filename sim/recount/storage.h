/* The part of shard_recount that checks storage. */
#ifndef ANNEAL_SIM_RECOUNT_STORAGE_H
#define ANNEAL_SIM_RECOUNT_STORAGE_H

#include "lattice/storage/keys.h"

/* Counts of the shard's current content. The simulator checks that its runs cover these cases. */
#define SHARD_FACTS(X)                                                                                                                     \
    X(packed, "keys and fields in packed form")                                                                                            \
    X(loose, "keys and fields in loose form")                                                                                              \
    X(small, "keys that are small collections")                                                                                            \
    X(in_runs, "elements of lists and streams in runs")                                                                                    \
    X(inline_terms, "expiries that are stored in their fields")                                                                            \
    X(concurrent, "elements with concurrent writes")                                                                                       \
    X(mixed_types, "keys of several types at once")                                                                                        \
    X(dead_increments, "increments that are reset and kept")                                                                               \
    X(early_floors, "floors that came before what they reset")                                                                             \
    X(leftovers, "expiries that outlived their keys")                                                                                      \
    X(early_dots, "dots known ahead of their mutations")                                                                                   \
    X(ghosts, "evicted values")

struct shard_facts {
#define X(name, help) uint64_t name;
    SHARD_FACTS(X)
#undef X
};

const char *keys_recount(struct shard *shard, struct shard_facts *facts);

#endif
