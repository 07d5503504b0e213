/* Merges the replies of several destinations to one command (fan_out.h, multi_key.h). Replies come from nodes, so they are complete. A
 * malformed one only gives a wrong result. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_MERGE_REPLIES_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_MERGE_REPLIES_H

#include "net/engine/command.h"

/* Merges a reply into *sum, which starts empty. The first error wins. FAN_OUT_ANY takes the reply if `is_drawn`, or if *sum has no key. */
void replies_merge(enum fan_out how, struct buf *sum, struct bytes reply, bool is_drawn);
struct bytes reply_take_whole(struct bytes *replies); /* takes one reply of any type, with all its elements */
void reply_drop_repeats(struct buf *list);            /* `list` is an array of strings */

#endif
