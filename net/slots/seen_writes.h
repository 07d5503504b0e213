/* Lets clients read their own writes, and those that messages have announced, when a route begins or turns to another node. From format
 * level 3 on.
 *
 * The node keeps the newest token of each process whose writes its clients know of. A new stream sends those of its group as AWAIT, right
 * behind HELLO. The serving node (serving.c) answers WELCOME when it has their writes, or cannot get them any more.
 *
 * Threads: any, with any locks held. */
#ifndef ANNEAL_NET_SLOTS_SEEN_WRITES_H
#define ANNEAL_NET_SLOTS_SEEN_WRITES_H

#include "net/slots/message_order.h"

/* The ids of these AWAIT items. REQUIRED: the route can go back to the token's node, so a node that is partitioned from it must
 * not take the stream. */
enum { AWAIT_IF_REACHABLE, AWAIT_REQUIRED };

struct seen_writes *seen_writes_new(void);
void seen_writes_free(struct seen_writes *w);
void seen_writes_note(struct host *h, const struct group_id *group, const struct gossip_token *token);
void seen_writes_put(const struct route_link *link, struct buf *out);

#endif
