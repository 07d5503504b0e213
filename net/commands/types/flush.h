/* FLUSHALL and FLUSHDB. They delete the keys that this node knows, and not those that another node writes at the same time.
 * They go through the shards in turn, and pause after some thousand keys (slices.h). */
#ifndef ANNEAL_NET_COMMANDS_FLUSH_H
#define ANNEAL_NET_COMMANDS_FLUSH_H

#include "net/engine/command.h"

void cmd_flushall(struct call *call);
void cmd_flushdb(struct call *call);
bool call_flush_database(struct call *call) MUST_CHECK; /* FLUSHDB without its reply. False: the call is parked */

#endif
