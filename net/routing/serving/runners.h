/* Spreads the sessions of other nodes over the client threads. Each thread has a runner, with the served sessions of each downstream
 * (net/routing/serving/served_sessions.h). A session stays with the runner that its number selects, so a client's requests keep their order.
 *
 *     peer --> owner --runners_pass--> queue --runners_run--> served sessions' `out` --runners_collect--> owner --> peer
 *
 * The owner of the downstreams (serving.h) is one thread at a time. */
#ifndef ANNEAL_NET_ROUTING_SERVING_RUNNERS_H
#define ANNEAL_NET_ROUTING_SERVING_RUNNERS_H

#include "net/routing/serving/served_sessions.h"
#include "net/routing/serving/serving.h"

struct runners *runners_new(struct host *host, const struct serving_kind *kind, const struct thread_port *threads, unsigned count);
void runners_free(struct runners *all);             /* when their threads have ended; ends all served sessions */
bool runners_are_full(const struct runners *all);   /* too many requests wait. Any thread */
void runners_wake(struct runners *all, unsigned i); /* any thread */

/* ---------------------------------------------------------------- the owner */

void runners_pass(struct runners *all, struct downstream *peer, const struct session_items *items); /* copies the items */
/* Tells the runners that the downstream leaves or has closed. Returns true once all have ended, and their replies are collected. */
bool runners_end(struct runners *all, struct downstream *peer);
/* Call it for each CHANGED, and for each FLUSHED with a NULL key. A runner repeats the item if it overtakes a reply that it outdates. */
void runners_note_change(const struct runners *all, struct downstream *peer, const struct bytes *key, struct bytes item);

/* ---------------------------------------------------- the thread of runner `i` */

/* Runs what is due, and commits the write-ahead log. False: the runner was not woken, so there is nothing to collect. */
bool runners_run(struct runners *all, unsigned i);
/* As the owner: moves the replies to their downstreams, and calls `send` for those with news. Returns when to wake the runner. */
int64_t runners_collect(struct runners *all, unsigned i, void (*send)(void *arg, struct downstream *peer, bool has_written), void *arg);

#endif
