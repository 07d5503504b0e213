/* Runs a transaction that no single node can run:
 *
 *   Its keys are at one destination, but some commands concern the client's node, such as INFO. These run here, before or after the rest.
 *   Its keys are in several groups (split-transactions). Each group gets a **part**: a transaction with its commands, in their order.
 *
 * The parts of a **round** run in parallel. A RENAME across groups, or a PURGE, ends the round and runs before the next one. Messages are
 * published last. If a part is refused, its commands and all that have not been sent get that error. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_SPLIT_EXEC_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_SPLIT_EXEC_H

#include "net/routing/locating/locate.h"

#define SPLIT_BY_GROUP GROUP_NUMBERS /* in place of a destination */

bool split_exec_is_allowed(const struct session *s); /* true if transactions may be split by group */
void split_exec_begin(struct call *exec, const struct location *where, unsigned destination);
bool split_exec_takes(const struct command *c); /* true if `c` is allowed in a transaction across groups */
bool split_exec_has_begun(const struct session *s);
void split_exec_resume(struct call *exec);

#endif
