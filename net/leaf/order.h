/* The leaf's end of LEAF_ORDER. It keeps the dependencies (net/engine/dependencies.h) that members send, and hands them to each
 * new member before the leaf goes online. */
#ifndef ANNEAL_NET_LEAF_ORDER_H
#define ANNEAL_NET_LEAF_ORDER_H

#include "net/leaf/upstream.h"

#define ORDER_METRICS(X)                                                                                                                   \
    X(members, GAUGE, COUNT, "members of the cluster, as the upstream counts them")                                                        \
    X(members_reached, GAUGE, COUNT, "members that the upstream reaches, with itself; without a majority, the leaf seeks another one")     \
    X(dependencies, GAUGE, COUNT, "recently used keys that a new upstream would check one by one")                                         \
    X(behind_refusals, COUNTER, COUNT, "commands and fetches refused because the upstream lacks writes that the leaf has seen")            \
    X(behind_node, TEXT, NONE, "the node whose writes it lacked at the last refusal; start that node again, or forget it")                 \
    X(lost_writes, COUNTER, COUNT, "keys or shards that may have gone back, because writes that the leaf had seen are lost or overdue")
struct order_stats {
    ORDER_METRICS(METRIC_FIELD)
};
extern const struct metric_table order_metrics;

extern const struct upstream_service order_upstream_service;

/* Records a purge that an invalidation has reported. */
void order_note_purge(struct upstream *u, uint64_t tag, uint64_t clock, bool is_soft);
void order_stats(const struct upstream *u, struct order_stats *out); /* any thread */
int64_t order_minority(const struct upstream *u);                    /* members_reached, or 0 for a majority. The driver's thread */
int64_t order_reached_in(struct unpacker *frame);                    /* members_reached, from a member's first frame of this service */

#endif
