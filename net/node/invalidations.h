/* Applies the revocations and purges that other regions send ahead of their deltas (gossip/services/express.h). */
#ifndef ANNEAL_NET_NODE_INVALIDATIONS_H
#define ANNEAL_NET_NODE_INVALIDATIONS_H

#include "gossip/services/express.h"

/* gossip_config.write_copy, for a struct node. */
bool node_apply_invalidation(void *self, const struct express_copy *copy, bool *wrote);

#endif
