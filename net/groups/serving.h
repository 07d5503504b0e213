/* Serves the requests that other nodes forward to this group, with their events and the order of their messages. */
#ifndef ANNEAL_NET_GROUPS_SERVING_H
#define ANNEAL_NET_GROUPS_SERVING_H

#include "net/groups/group.h"
#include "net/routing/serving/serving.h"

/* As serving_new and serving_free. */
struct serving *grouped_serving_new(struct host *host, struct waker waker, const struct thread_port *threads, unsigned thread_count);
void grouped_serving_free(struct host *host, struct serving *g);

#endif
