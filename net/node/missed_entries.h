/* Deletes the cache entries that an invalidation has missed because their tag's set lagged (lattice/cache/cache_keys.h). Such an entry may
 * have come in time itself, in another shard or group.
 *
 * Other groups get the entries' hashes in announcements, which nodes of 0.4.0 ignore:
 *
 *   TOPIC_MISSED_ENTRIES := (shard key-hash before-ms)*        packed as core/pack.h says
 *
 * Threads: one thread calls missed_entries_tick, with no lock held. */
#ifndef ANNEAL_NET_NODE_MISSED_ENTRIES_H
#define ANNEAL_NET_NODE_MISSED_ENTRIES_H

#include "core/bytes.h"

struct node;

struct missed_entries {
    struct buf list; /* for other groups */
    size_t sent, repeated;
    int64_t repeat_us;
};

void missed_entries_listen(struct node *node); /* needs the node's mesh */
void missed_entries_tick(struct node *node);

#endif
