/* Serves the requests that other nodes forward to this group (net/routing/serving/downstream.h). The client threads run them (runners.h).
 * The **serving thread** does the rest: it welcomes and dismisses nodes, sends their notices, and is the runners' timer.
 *
 * Sans-I/O. Call the step functions with no lock held. */
#ifndef ANNEAL_NET_GROUPS_SERVING_H
#define ANNEAL_NET_GROUPS_SERVING_H

#include "net/clients/thread_port.h"
#include "net/groups/group.h"

/* `waker` is that of the serving thread. The ports of the client threads are copied. */
struct serving *serving_new(struct host *host, struct waker waker, const struct thread_port *threads, unsigned thread_count);
void serving_free(struct serving *g);             /* when all these threads have ended */
int64_t serving_step(struct serving *g);          /* returns when it is due again, in mono_us */
bool serving_is_drained(const struct serving *g); /* after grouped.stops: no other node has a stream here. Any thread */

/* A client thread calls serving_run when it is woken. If that returns true, it calls serving_reply and then node_flush. */
bool serving_run(struct serving *g, unsigned thread);
void serving_reply(struct serving *g, unsigned thread);

#endif
