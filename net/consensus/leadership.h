/* One term as Raft leader. The leader runs the forwarded requests of all nodes on its replica, logs their delta, and holds the replies.
 *
 *     forwarded requests -> run -> seal a batch -> submit -> ... committed -> send the replies, events and invalidations
 *
 * Reads and failed conditions wait for their batch, too. So a leader that was deposed without knowing it answers nothing, and safety
 * depends on no clock. The replica has writes that may never be committed, so it must be rebuilt when the leadership ends. One thread. */
#ifndef ANNEAL_NET_CONSENSUS_LEADERSHIP_H
#define ANNEAL_NET_CONSENSUS_LEADERSHIP_H

#include "net/consensus/destination.h"
#include "net/consensus/logged_events.h"
#include "net/consensus/replica.h"
#include "net/consensus/serving.h"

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
