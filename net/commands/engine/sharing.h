/* Reads of a hot key run concurrently, without the lock of its shard (lattice/access/readers.h).
 *
 * A row may set `shares` if its handler looks at one key, writes nothing to the shard, and never waits: SHARES_ANY if it reads one
 * element, SHARES_SMALL if it reads many. test/contention needs a case for each such row. */
#ifndef ANNEAL_NET_COMMANDS_SHARING_H
#define ANNEAL_NET_COMMANDS_SHARING_H

#include "net/commands/engine/command.h"

/* Runs the handler of a client's call, if no step of the gate has anything to do for it. False: nothing was done, so lock the shard. */
bool sharing_run(struct call *call, bool (*needs_preparing)(const struct call *call));

#endif
