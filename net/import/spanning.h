/* Runs a command in steps if its keys are in two groups, or decided and merged. The steps are not atomic. Sans-I/O. */
#ifndef ANNEAL_NET_IMPORT_SPANNING_H
#define ANNEAL_NET_IMPORT_SPANNING_H

#include "net/import/apply.h"

/* Returns false if a step has failed, or the command cannot be split. For SUNIONSTORE, fetching the result is faster. Not in a
 * transaction. */
bool spanning_run(struct applier *a, const struct call *call);

#endif
