/* LEAF_MESSAGES on a leaf (wire/messages.h): pub/sub, keyspace events, and CLIENT TRACKING with BCAST. */
#ifndef ANNEAL_NET_LEAF_MESSAGES_H
#define ANNEAL_NET_LEAF_MESSAGES_H

#include "net/clients/pubsub.h"
#include "net/leaf/local_commands.h"
#include "net/leaf/upstream.h"

extern const struct upstream_service messages_upstream_service;
extern const struct local_commands messages_commands;

#define MESSAGES_COUNTS(X)                                                                                                                 \
    X(leaf_messages_received, COUNTER, COUNT, "messages of pub/sub from the upstream, each for all subscribers of a channel or pattern")   \
    X(leaf_subscribers_closed, COUNTER, COUNT, "subscribers that were disconnected, since they may have missed messages")
struct messages_counts {
    MESSAGES_COUNTS(METRIC_FIELD)
};
extern const struct metric_table messages_metrics;
struct messages_counts messages_counts(const struct host *h);

/* SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE on a leaf.
 *
 * The client subscribes at once, which tells the member. The command is also forwarded behind that, and the member only checks
 * it. The confirmations and the client's messages wait for that reply. So a pipeline of subscriptions takes one round trip.
 *
 * Without an upstream, the command waits. It never gets TRYAGAIN, since libraries resubscribe only once for each connection. */

/* A batch that begins with a subscription takes only commands that subscribe or unsubscribe. */
bool subscribing_has_batch(const struct session *s);
bool subscribing_can_batch(const struct call *call);

#endif
