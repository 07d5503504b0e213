/* memcached's handlers trust their parser. Calls from a leaf have passed no parser of this node, so they are checked here. */
#ifndef ANNEAL_NET_FRONTEND_MEMCACHED_COMMANDS_MEMCACHED_CHECK_H
#define ANNEAL_NET_FRONTEND_MEMCACHED_COMMANDS_MEMCACHED_CHECK_H

#include "net/engine/command.h"

const struct command *memcached_named(struct bytes name); /* looks up a name like "memcached|get"; NULL if unknown */
/* True if the call's handler can read its arguments, and will do no more than its row says. */
bool memcached_is_well_formed(const struct call *call);

#endif
