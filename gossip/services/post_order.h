/* Lets the layer above delay the messages of PUBLISH until it has the writes before them (net/groups/message_order.h). */
#ifndef ANNEAL_GOSSIP_SERVICES_POST_ORDER_H
#define ANNEAL_GOSSIP_SERVICES_POST_ORDER_H

#include "core/bytes.h"

#define POST_WAIT_US_MAX 30000000 /* the longest wait for writes in flight */

struct gossip;
struct gossip_token;
struct post;

/* Both callbacks run with the lock of gossip held. `node` is the publisher. */
struct post_filter {
    void (*take_tokens)(void *arg, uint64_t node, struct bytes tokens);
    bool (*holds)(void *arg, uint64_t node, const struct post *post); /* true: the filter delivers the message itself */
    void *arg;
};
void gossip_filter_posts(struct gossip *g, const struct post_filter *filter); /* NULL removes the filter. No shard may be locked */

/* False if no more writes of the token can arrive: its process is unreachable, and no peer has more of them. No shard may be locked. */
bool gossip_may_reach(struct gossip *g, const struct gossip_token *token);

/* Any thread may call the functions below, with any locks held. */
/* Peers hold later messages until they have this node's writes to these shards, which are packed numbers. With no shards, they wait
 * for all writes that this node has applied, which costs them a round trip. False: the queue is full. */
bool gossip_post_marks(struct gossip *g, struct bytes shards);
void gossip_post_tokens(struct gossip *g, struct bytes tokens); /* tokens travel in order with the messages */
uint64_t gossip_point(const struct gossip *g);                  /* the point that gossip_token would give */

#endif
