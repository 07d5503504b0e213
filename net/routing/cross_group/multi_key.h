/* Splits commands such as MGET, MSET and DEL when their keys are in several groups. Each group, including this node's, gets the command
 * with its own keys. The replies are merged as the row's `split` says. The command as a whole is not atomic. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_MULTI_KEY_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_MULTI_KEY_H

#include "net/engine/command.h"

void multi_key_begin(struct call *call);

/* Appends a byte for each key: its group. False: a key lacks its value. */
bool multi_key_locate(const struct call *call, struct buf *groups);
/* Returns the arguments for one group. The caller frees the array. */
struct bytes *multi_key_part(const struct call *call, const uint8_t *groups, unsigned group, size_t *argc);
/* `replies` is indexed by group, and is used up. */
void multi_key_merge(const struct command *command, struct bytes groups, struct bytes *replies, struct buf *out);

#endif
