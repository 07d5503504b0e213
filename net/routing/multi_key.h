/* Splits commands such as MGET, MSET and DEL when their keys are in several groups. Each group, including this node's, gets the command
 * with its own keys. The replies are merged as the row's `split` says. The command as a whole is not atomic. */
#ifndef ANNEAL_NET_ROUTING_MULTI_KEY_H
#define ANNEAL_NET_ROUTING_MULTI_KEY_H

#include "net/commands/engine/command.h"

void multi_key_begin(struct call *call);

#endif
