/* Asks peers for the names of evicted keys that keyspace events need (lattice/eviction/evicted_keys.h). A node lacks them after it has joined or
 * restarted, and if events were turned on after the eviction.
 *
 * Threads: one at a time, with no shard locked. */
#ifndef ANNEAL_NET_CLIENTS_EVICTED_NAMES_H
#define ANNEAL_NET_CLIENTS_EVICTED_NAMES_H

#include "net/node/name_scan.h"

/* A pass over all evicted keys. Starts as {0}. */
struct evicted_names {
    struct name_scan scan;
    uint64_t learned; /* ghosts received from peers before this pass began */
    bool has_missed;  /* some key of this pass got no answer */
    int64_t asked_us, pause_us;
};

void evicted_names_tick(struct evicted_names *n, struct node *node);
void evicted_names_fini(struct evicted_names *n, struct node *node); /* resets *n to {0} */

#endif
