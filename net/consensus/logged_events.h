/* Keyspace events of decided keys are in the Raft log, in the batch of their writes. So any leader can send a node the events that it has
 * missed. From format level 3 on. They are the OUTCOME (persist/decided/batch.h) of no process:
 *
 *   0 classes item*     items: EVENT (net/routing/protocol.h)
 *
 * `classes` are those that any node wants. A new leader goes on with them, since keys expire before the nodes have found it. */
#ifndef ANNEAL_NET_CONSENSUS_LOGGED_EVENTS_H
#define ANNEAL_NET_CONSENSUS_LOGGED_EVENTS_H

#include "core/bytes.h"

void logged_events_put(struct buf *batch, int64_t classes, struct bytes items);
struct bytes logged_events_of(struct bytes batch); /* its items */

#endif
