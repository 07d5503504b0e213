/* Finishes the repairs of expiries (lattice/expiry/repair.h) before a key transfer. A write that was concurrent with a delete is hidden
 * until then, so the transfer would leave it behind. Evicted keys are fetched for their repair. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_REPAIRS_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_REPAIRS_H

#include "net/routing/transfer/key_walk.h"

/* Starts as {0}. */
struct key_repairs {
    uint32_t shards_done;
    struct key_walk walk;
    int64_t refused_us; /* when the next value became unreachable; 0: it is reachable */
};
void key_repairs_fini(struct key_repairs *r);
/* Poll it until it is true, with no shard locked, and call node_flush. The node's next token then covers the repairs. */
bool key_repairs_run(struct key_repairs *r, struct node *node, uint32_t first_shard, uint32_t end_shard);

#endif
