/* Three nodes that send frames through one queue. The target delivers them in any order, loses, repeats or changes them, and moves the
 * clocks. */
#ifndef ANNEAL_TEST_FUZZ_NET_H
#define ANNEAL_TEST_FUZZ_NET_H

#include "gossip/services/streams.h"
#include "net/node/node.h"
#include "test/fuzz/fuzz.h"

enum { NET_NODES = 3, NET_SHARDS = 2, NET_FRAMES_MAX = 128 };

struct net_link {
    int target; /* -1: not in use */
    bool up, broadcasts;
};

struct net;
struct net_node {
    struct net *net;
    unsigned index;
    struct fuzz_clock clock;
    struct node *node;
    char address[16];
    struct net_link links[GOSSIP_LINKS];
    struct stream_user listener; /* of the lines that forged frames open */
};

struct net_frame {
    unsigned to;
    struct buf bytes;
};

struct net {
    struct net_node nodes[NET_NODES];
    struct net_frame frames[NET_FRAMES_MAX];
    unsigned frame_count;
    bool short_cuts;     /* frames are passed as by the transport's threads, which apply deltas without the gossip thread */
    struct keyring keys; /* of the cluster */
    struct sealer sealer;
};

void net_open(struct net *n, uint64_t log_bytes_max, bool has_regions); /* then the last node is far from the others */
void net_close(struct net *n);
void net_event(struct net *n, unsigned node, const struct gossip_event *event);
void net_hear(struct net *n, unsigned node, struct bytes frame);
void net_tick(struct net *n, unsigned node);
void net_move_clocks(struct net *n, int64_t ms);
/* All links of a node come up, or go down. */
void net_connect(struct net *n, unsigned node, bool up);
void net_deliver(struct net *n, unsigned at); /* it stays in the queue */
void net_drop(struct net *n, unsigned at);
/* Opens a frame, and seals a new one. */
void net_open_frame(struct net *n, struct bytes frame, struct buf *plain);
void net_seal(struct net *n, struct bytes plain, struct buf *frame);
/* Delivers one message as if node `sender` had sent it. */
void net_say(struct net *n, unsigned to, struct replica_id sender, struct bytes message);
bool net_is_level(struct net *n); /* whether all nodes hold the same data */
/* Connects all nodes, delivers all frames, and does the work that is due. */
void net_round(struct net *n);

#endif
