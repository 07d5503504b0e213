/* The time in which this voter leads: it runs the errands of all nodes on its replica, logs their delta, and holds the replies.
 *
 *     errands -> run -> seal a batch -> submit -> ... committed -> send the replies, events and invalidations
 *
 * Reads and failed conditions wait for their batch, too. So a leader that was deposed without knowing it answers nothing, and no clock
 * decides safety. The replica has writes that may never be committed, so it must be built anew when the reign ends. One thread. */
#ifndef ANNEAL_NET_DECIDER_REIGN_H
#define ANNEAL_NET_DECIDER_REIGN_H

#include "net/clients/host.h"
#include "net/decider/replica.h"
#include "net/server/visitors.h"

struct reign_config {
    struct host *front;
    struct voter *voter;
    struct replica *replica; /* has applied the whole log */
    struct voter_view view;
    uint64_t index;            /* of the last entry */
    bool is_restored;          /* the replica has keys that the log lacks, from the object store */
    struct errand_id *stopped; /* see struct doors; it outlives the reign */
};

struct reign *reign_begin(const struct reign_config *config);
void reign_end(struct reign *r);
/* Returns when to call again; 0: the reign must end. */
int64_t reign_step(struct reign *r, const struct voter_view *view, struct mailbox *mail);
/* Puts all that has run into a batch, and returns the index of its last entry; 0: the reign must end. */
uint64_t reign_seal(struct reign *r);
bool reign_has_new_rule(const struct reign *r); /* the replica's rule is not committed yet */

#endif
