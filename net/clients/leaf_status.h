/* The status of a leaf's connection, for INFO and /readyz. Any thread. */
#ifndef ANNEAL_NET_CLIENTS_LEAF_STATUS_H
#define ANNEAL_NET_CLIENTS_LEAF_STATUS_H

#include "core/metric.h"

#define UPSTREAM_METRICS(X)                                                                                                                \
    X(state, TEXT, NONE, "`online`; `connecting`: commands wait for the upstream; `offline`: they fail at once")                           \
    X(online, GAUGE, YES, "the leaf has an upstream")                                                                                      \
    X(address, TEXT, NONE, "the member that the leaf uses, or has tried last")                                                             \
    X(last_error, TEXT, NONE, "why the last connection has ended, or could not be made")                                                   \
    X(round_trip, GAUGE, MICROSECONDS, "smoothed round trip of heartbeats")                                                                \
    X(silent_ms, GAUGE, MILLISECONDS, "time since the last answered heartbeat was sent, or since the start")                               \
    X(connections, COUNTER, COUNT, "logins that a member has accepted")                                                                    \
    X(failures, COUNTER, COUNT, "connections that have ended, or could not be made")                                                       \
    X(revocations, COUNTER, COUNT, "times that the leaf dropped its copies, since its user's rights or its cluster had changed")           \
    X(received_bytes, COUNTER, BYTES, "bytes from members")                                                                                \
    X(sent_bytes, COUNTER, BYTES, "bytes to members")                                                                                      \
    X(queued_bytes, GAUGE, BYTES, "bytes that wait for room on the link")

struct upstream_status {
    UPSTREAM_METRICS(METRIC_FIELD)
};
extern const struct metric_table upstream_metrics;

struct upstream;
void upstream_status(struct upstream *u, struct upstream_status *out);
const char *upstream_why_unready(struct upstream *u); /* NULL: the leaf is ready */

#endif
