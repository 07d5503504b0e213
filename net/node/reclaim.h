/* Frees the memory of large keys that were removed or evicted, in slices (lattice/cache/reclaim.h). */
#ifndef ANNEAL_NET_NODE_RECLAIM_H
#define ANNEAL_NET_NODE_RECLAIM_H

#include "net/node/node.h"

static inline bool node_has_reclaims(const struct node *node) { return atomic_load_explicit(&node->memory.reclaims, memory_order_relaxed); }
/* Frees one slice, in about a millisecond. A node that `hurries` is full, and does not wait for peers to get the previous slice. Returns
 * false if no progress was possible. */
bool node_reclaim(struct node *node, bool hurries);

#endif
