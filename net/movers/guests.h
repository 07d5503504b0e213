/* Runs the errands that other nodes send to this one, since their keys are in its group (net/server/visitors.h).
 *
 * Sans-I/O. One thread calls guests_step, with no lock held. */
#ifndef ANNEAL_NET_MOVERS_GUESTS_H
#define ANNEAL_NET_MOVERS_GUESTS_H

#include "net/clients/grouped.h"

struct guests *guests_new(struct host *host, struct waker waker);
void guests_free(struct guests *g);
int64_t guests_step(struct guests *g);         /* returns when it is due again, in mono_us */
bool guests_have_left(const struct guests *g); /* after grouped.stops: no other node has a line here. Any thread */

#endif
