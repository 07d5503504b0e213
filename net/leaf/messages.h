/* LEAF_MESSAGES on a leaf (wire/messages.h): pub/sub, keyspace events, and CLIENT TRACKING with BCAST. */
#ifndef ANNEAL_NET_LEAF_MESSAGES_H
#define ANNEAL_NET_LEAF_MESSAGES_H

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

#endif
