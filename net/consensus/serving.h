/* The Raft leader as the owner of downstreams (net/routing/serving/downstream.h). It has one runner, in its own thread.
 *
 * All decided keys are in one shard, so a slow script does not step aside. The downstreams get BUSY, and answer their clients with it. */
#ifndef ANNEAL_NET_CONSENSUS_SERVING_H
#define ANNEAL_NET_CONSENSUS_SERVING_H

#include "net/routing/serving/share.h"

struct leader_serving {
    struct downstreams downstreams; /* must be first */
    struct downstream_owner owner;
    struct node_runner runner;
    struct buf outcomes; /* replies to logged requests, for the next Raft batch */
    enum busy busy;      /* as the downstreams were told */
};

void leader_serving_init(struct leader_serving *l, struct host *h, void (*follow_wants)(struct downstreams *peers));
void leader_serving_fini(struct leader_serving *l);
/* Runs requests, and leaves their replies in each downstream's `out`. `mail` may be NULL. Returns when it is due again. */
int64_t leader_serving_step(struct leader_serving *l, struct mailbox *mail, int64_t now_us);

#endif
