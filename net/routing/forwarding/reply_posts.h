/* The **posts** of a reply (protocol.h) are work for the client's node: messages to publish, and purges that its client must see next.
 *
 * A purge needs a shard, which a route must not wait for. So it is queued, and later posts queue behind it. Any thread. */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_REPLY_POSTS_H
#define ANNEAL_NET_ROUTING_FORWARDING_REPLY_POSTS_H

#include "core/bytes.h"

enum post_kind {
    POST_MESSAGE,
    POST_SHARD_MESSAGE,
    POST_FACTS, /* the text has purges that a group has made */
    POST_PURGE, /* of a script on decided keys: the channel is the tag, and the text is empty or SOFT */
};

struct host;
struct session;
/* For a remote session. */
void reply_posts_add(const struct session *s, enum post_kind kind, struct bytes channel, struct bytes text);

struct reply_posts *reply_posts_new(void);
void reply_posts_free(struct reply_posts *p);
void reply_posts_take(struct host *h, struct bytes posts);
void reply_posts_run_queued(struct host *h); /* with no lock held. While a slow script has the shard of the purges, they stay queued */

#endif
