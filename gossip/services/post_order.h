/* Lets the layer above delay the messages of PUBLISH until it has the writes before them (net/slots/message_order.h). */
#ifndef ANNEAL_GOSSIP_SERVICES_POST_ORDER_H
#define ANNEAL_GOSSIP_SERVICES_POST_ORDER_H

#include "core/bytes.h"

struct gossip;
struct post;

/* Both are called with the lock of gossip held. `node` has published. */
struct post_filter {
    void (*take_tokens)(void *arg, uint64_t node, struct bytes tokens);
    bool (*holds)(void *arg, uint64_t node, const struct post *post); /* true: the filter delivers the message itself */
    void *arg;
};
void gossip_filter_posts(struct gossip *g, const struct post_filter *filter); /* NULL removes it. No shard may be locked */

/* These two: any thread, with any locks held. */
void gossip_post_tokens(struct gossip *g, struct bytes tokens); /* they travel in order with the messages, from format level 3 on */
uint64_t gossip_point(const struct gossip *g);                  /* the point that gossip_token would give */

#endif
