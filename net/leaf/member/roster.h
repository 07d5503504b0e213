/* The list and metrics of a member's leaves, for INFO, ANNEAL LEAVES and the dashboard. Any thread. */
#ifndef ANNEAL_NET_LEAF_MEMBER_ROSTER_H
#define ANNEAL_NET_LEAF_MEMBER_ROSTER_H

#include "core/metric.h"
#include "net/leaf/wire/link.h"

#define LEAVES_METRICS(X)                                                                                                                  \
    X(connected, GAUGE, COUNT, "leaves that use this member")                                                                              \
    X(connections, COUNTER, COUNT, "logins of leaves")                                                                                     \
    X(dropped, COUNTER, COUNT, "leaves that this member has disconnected; its log file says why")                                          \
    X(received_bytes, COUNTER, BYTES, "bytes from leaves")                                                                                 \
    X(sent_bytes, COUNTER, BYTES, "bytes to leaves")                                                                                       \
    X(buffer_bytes, GAUGE, BYTES, "memory that is held for leaves, and counts for maxmemory-clients")                                      \
    X(stale_max_ms, GAUGE, MILLISECONDS, "the highest staleness among the connected leaves")

struct leaves_status {
    LEAVES_METRICS(METRIC_FIELD)
};
extern const struct metric_table leaves_metrics;

/* The name and the report are the leaf's own words. */
struct leaf_info {
    uint64_t id; /* as in CLIENT LIST */
    char name[LEAF_NAME_MAX + 1], address[64], user[128];
    struct leaf_report report;
    uint64_t connected_ms, received_bytes, sent_bytes, buffer_bytes;
};

struct leaves;
void leaves_status(struct leaves *all, struct leaves_status *out);
size_t leaves_list(struct leaves *all, struct leaf_info **out); /* by name; the caller frees the list. `all` may be NULL */

#endif
