/* One term as Raft leader. The leader runs the forwarded requests of all nodes on its replica, logs their delta, and holds the replies.
 *
 *     forwarded requests -> run -> seal a batch -> submit -> ... committed -> send the replies, events and invalidations
 *
 * Reads and failed conditions wait for their batch, too. So a leader that was deposed without knowing it answers nothing, and safety
 * depends on no clock. The replica has writes that may never be committed, so it must be rebuilt when the leadership ends. One thread. */
#ifndef ANNEAL_NET_DECIDED_LEADERSHIP_H
#define ANNEAL_NET_DECIDED_LEADERSHIP_H

#include "net/decided/destination.h"
#include "net/decided/replica/replica.h"
#include "net/routing/invalidation/event_backlog.h"

/* Keyspace events of decided keys are in the Raft log, in the batch of their writes. So any leader can send a node the events that it has
 * missed. They are the OUTCOME (persist/decided/batch.h) of no process:
 *
 *   0 classes item*     items: EVENT and EXPIRED (net/routing/forwarding/protocol.h)
 *
 * `classes` are those that any node wants. A new leader goes on with them, since keys expire before the nodes have found it.
 *
 * Large values can fill the Raft log in milliseconds. So each voter also keeps the committed events in a backlog. One thread. */

/* The caller sets `node`, and zeroes the other fields. */
struct logged_events {
    struct node *node;
    int64_t classes;
    struct lineage lineage;       /* the lineage that the indexes refer to */
    uint64_t index;               /* the last batch in the backlog */
    struct event_backlog backlog; /* (index items)* */
};

void logged_events_follow(struct logged_events *all, struct lineage lineage);           /* call it at each step of the voter */
void logged_events_apply(struct logged_events *all, uint64_t index, struct bytes part); /* logged_events_keep for batch_reader.events */

struct leadership_config {
    struct host *front;
    struct voter *voter;
    struct replica *replica; /* has applied the whole Raft log */
    struct voter_view view;
    uint64_t index;               /* the last Raft log index */
    bool is_restored;             /* the replica has keys from the object store that are not committed yet */
    struct forwarded_id *stopped; /* see struct node_runner; it outlives the leadership */
    struct backup *backup;        /* NULL without an object store */
    struct waker waker;
    struct logged_events *events; /* outlives the leadership */
};

struct leadership *leadership_begin(const struct leadership_config *config);
void leadership_end(struct leadership *r);
/* Returns when to call again; 0: the leadership must end. */
int64_t leadership_step(struct leadership *r, const struct voter_view *view, struct mailbox *mail);
/* Submits the pending writes and replies as a batch. Returns the index of its last entry; 0: the leadership must end. */
uint64_t leadership_seal(struct leadership *r);
bool leadership_has_new_rule(const struct leadership *r); /* the replica's rule is not committed yet */

#endif
