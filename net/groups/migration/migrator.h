/* The migrator keeps a node's slot map current, chooses the targets of forwarded requests, and takes part in slot migrations (../README.md).
 *
 * Sans-I/O. One thread calls migrator_step, with no lock held. */
#ifndef ANNEAL_NET_GROUPS_MIGRATION_MIGRATOR_H
#define ANNEAL_NET_GROUPS_MIGRATION_MIGRATOR_H

#include "net/groups/group.h"

struct migrator *migrator_new(struct host *host, struct waker waker);
void migrator_free(struct migrator *m);
int64_t migrator_step(struct migrator *m); /* returns when it is due again, in mono_us */

#endif
