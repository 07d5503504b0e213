/* Keyspace events of decided keys are in the Raft log, in the batch of their writes. So any leader can send a node the events that it has
 * missed. From format level 3 on. They are the OUTCOME (persist/decided/batch.h) of no process:
 *
 *   0 classes item*     items: EVENT and EXPIRED (net/routing/forwarding/protocol.h)
 *
 * `classes` are those that any node wants. A new leader goes on with them, since keys expire before the nodes have found it.
 *
 * Large values can fill the Raft log in milliseconds. So each voter also keeps the committed events in a backlog. One thread. */
#ifndef ANNEAL_NET_CONSENSUS_LOGGED_EVENTS_H
#define ANNEAL_NET_CONSENSUS_LOGGED_EVENTS_H

#include "net/routing/invalidation/event_backlog.h"
#include "persist/decided/raft_log.h"

/* The caller sets `node`, and zeroes the other fields. */
struct logged_events {
    struct node *node;
    int64_t classes;
    struct lineage lineage;       /* the lineage that the indexes refer to */
    uint64_t index;               /* the last batch in the backlog */
    struct event_backlog backlog; /* (index items)* */
};

void logged_events_follow(struct logged_events *all, struct lineage lineage);           /* call it at each step of the voter */
void logged_events_keep(struct logged_events *all, uint64_t index, struct bytes items); /* adds a committed batch, unless it is a repeat */
void logged_events_apply(struct logged_events *all, uint64_t index, struct bytes part); /* logged_events_keep for batch_reader.events */
void logged_events_put_backlog(const struct logged_events *all, uint64_t after_index, struct buf *items);

void logged_events_put(struct buf *batch, int64_t classes, struct bytes items);
struct bytes logged_events_of(struct bytes batch); /* returns the batch's event items */

#endif
