/* Sends a group's keyspace events to the nodes of other groups, so that none is lost when their serving node changes.
 *
 * The nodes of a group apply writes in different orders, and name their events differently. But they agree on dots. So each node keeps a
 * backlog of its events, with the counters of the shard's version vector that each has raised. A downstream gets these counters as its
 * cursor (net/routing/invalidation/event_backlog.h), and shows it to its next serving node. That node sends the events which the cursor does not cover.
 *
 * All events of one delta have the same counters. So they are repeated if the cursor covers only a part of that delta. */
#ifndef ANNEAL_NET_GROUPS_EVENT_STREAM_H
#define ANNEAL_NET_GROUPS_EVENT_STREAM_H

#include "net/clients/host.h"

struct downstream;

struct event_stream *event_stream_new(struct host *h);
void event_stream_free(struct event_stream *s);

/* The hooks of `struct router`. Any thread. */
void event_stream_hold(struct host *h, unsigned class, struct bytes stored_name, struct bytes item);
void event_stream_note_sent(struct host *h, uint32_t shard);

/* For the serving thread, with no shard locked. In each step it takes the new events, and then puts them in each downstream's `out`. */
void event_stream_take(struct event_stream *s, const struct downstream *first);
void event_stream_put(struct event_stream *s, struct downstream *peer);

#endif
