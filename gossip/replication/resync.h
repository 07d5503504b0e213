/* Tells a node that resyncs which of its writes the cluster had, and when it has the cluster's data again.
 *
 * Threads: hold the lock of gossip, as the callbacks `resetting` and `reset` do. */
#ifndef ANNEAL_GOSSIP_REPLICATION_RESYNC_H
#define ANNEAL_GOSSIP_REPLICATION_RESYNC_H

#include "gossip/gossip.h"

/* The next four functions describe the data that the node is about to drop. */
bool resync_was_reverted(const struct gossip *g);               /* peers have other writes with this node's latest dots */
bool resync_was_member(const struct gossip *g);                 /* this process had caught up with a peer, and was accepted */
bool resync_went_on_alone(const struct gossip *g);              /* this node had given up the nodes that it now meets again */
uint64_t resync_shared(const struct gossip *g, uint32_t shard); /* own writes up to this counter were stable */

/* Call it when the data are dropped. Once the node has caught up, `then` is called at each tick until it returns true. */
void resync_begin(struct gossip *g, bool (*then)(void *arg), void *arg);

void resync_note_stable(struct gossip *g, uint32_t shard, const struct vclock *stable);
void resync_tick(struct gossip *g);

bool resync_is_running(struct gossip *g); /* the node has dropped its data, and has not caught up yet. Takes the lock of gossip */

#endif
