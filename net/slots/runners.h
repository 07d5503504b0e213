/* Runs remote sessions (net/routing/serving/remote_sessions.h) on the client threads. Each thread has a **runner**, and a session stays with the
 * runner that its number selects. So a client's requests keep their order.
 *
 *     line --> owner --runners_pass--> queue --runner_run--> share's `out` --runner_hand_in--> owner --> line
 *
 * A runner has a **share** of each downstream: a `struct downstream` with its own sessions and their replies. All that concerns the whole
 * line stays with the owner (serving.h), which is one thread at a time. */
#ifndef ANNEAL_NET_SLOTS_RUNNERS_H
#define ANNEAL_NET_SLOTS_RUNNERS_H

#include "net/routing/serving/remote_sessions.h"

struct runners *runners_new(struct host *host, const struct thread_port *threads, unsigned count);
void runners_free(struct runners *all);            /* when their threads have ended; ends all shares */
bool runners_are_full(const struct runners *all);  /* too many requests wait. Any thread */
void runner_wake(struct runners *all, unsigned i); /* any thread */

/* ---------------------------------------------------------------- the owner */

void runners_pass(struct runners *all, struct downstream *peer, uint64_t session, struct bytes items); /* copies the items */
/* Tells the shares that the downstream leaves or has closed. Returns true once all have ended, and have handed their replies in. */
bool runners_end(struct runners *all, struct downstream *peer);
/* Call it for each CHANGED, and for each FLUSHED with a NULL key. A runner repeats the item if it overtakes a reply that it outdates. */
void runners_note_change(const struct runners *all, struct downstream *peer, const struct bytes *key, struct bytes item);

/* ---------------------------------------------------- the thread of runner `i` */

/* Runs what is due, and commits the write-ahead log. False: the runner was not woken, so there is nothing to hand in. */
bool runner_run(struct runners *all, unsigned i);
/* As the owner: moves the replies to their downstreams, and calls `send` for those with news. Returns when to wake the runner. */
int64_t runner_hand_in(struct runners *all, unsigned i, void (*send)(void *arg, struct downstream *peer), void *arg);

#endif
