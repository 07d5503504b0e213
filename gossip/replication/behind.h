/* How far this node is behind each other region, and its traffic with that region (behind.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_BEHIND_H
#define ANNEAL_GOSSIP_REPLICATION_BEHIND_H

#include "gossip/gossip.h"

#define REGIONS_SHOWN 64U /* any further regions are left out */

#define REGION_METRICS(X)                                                                                                                  \
    X(behind_ms, GAUGE, MILLISECONDS, "this node has all writes that the region had so long ago")                                          \
    X(sent_bytes_per_second, GAUGE, BYTES, "what this node sends to the region, over the last seconds")                                    \
    X(received_bytes_per_second, GAUGE, BYTES, "what this node receives from the region, over the last seconds")                           \
    X(nodes, GAUGE, COUNT, "members in the region")                                                                                        \
    X(nodes_heard, GAUGE, COUNT, "members in the region whose messages arrive here")

struct region_list {
    struct region_info {
        char name[GOSSIP_REGION_MAX]; /* as a peer has sent it: any bytes. Empty for nodes without a region */
        REGION_METRICS(METRIC_FIELD)
    } at[REGIONS_SHOWN];
    size_t count;
};

/* Lists the other regions, ordered by name. Any thread; no shard may be locked. */
void gossip_regions(struct gossip *g, struct region_list *out);
/* How far this node lags behind the members of its group that it reaches, in any region. Any thread; no shard may be locked. */
int64_t gossip_lag_ms(struct gossip *g);

#endif
