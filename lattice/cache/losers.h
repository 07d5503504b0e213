/* Removes values that have lost against a concurrent command, although the join has kept them:
 *
 *   a value that a delete makes void (replication/last_deletes.h)
 *   the string or field of an NX, beside an earlier value that has not expired
 *
 * A node removes them after the merge, by ordinary writes. An NX is removed only by its own node, so the others show it until then.
 * A write removes all earlier values of its node from the element. So a node that has written a valid value leaves a void one beside it
 * to the others. Writing the valid one again instead would undo a concurrent removal of it.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_LOSERS_H
#define ANNEAL_LATTICE_CACHE_LOSERS_H

#include "lattice/storage/hooks.h"

/* Hooks for merges. */
void losers_joined(struct shard *shard, const struct handle *handle);
void losers_arrived(struct shard *shard, const struct arrival *a);

void losers_remove(struct shard *shard, int64_t now_ms);

#endif
