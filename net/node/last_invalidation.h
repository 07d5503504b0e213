/* The time of the last invalidation of cache keys, by which shards judge late writes (lattice/invalidation/cache_keys.h).
 *
 * The node writes that time to an internal key, so it is as durable as a DEL. After a restart, the node judges its initial sync by its
 * own last time. A peer adopts the time once it has caught up: a write that reaches it later had not reached the writer either. So the
 * writer may die during a partition, and the other side still keeps the fills that the writer had.
 *
 * One time serves all rules, since a tag's set and its entries may have different prefixes.
 *
 * Threads: any, with no shard locked unless a comment says so. */
#ifndef ANNEAL_NET_NODE_LAST_INVALIDATION_H
#define ANNEAL_NET_NODE_LAST_INVALIDATION_H

#include "lattice/invalidation/cache_keys.h"

struct node;

struct last_invalidation {
    uint32_t shard;
    struct key_ref key;
    _Atomic int64_t own_ms; /* by this node's clients */
    atomic_bool is_unsaved;
};

void last_invalidation_init(struct node *node);
void last_invalidation_recover(struct node *node); /* the node has loaded its disk */
void last_invalidation_forget(struct node *node);  /* it resyncs */
bool last_invalidation_save(struct node *node);    /* true if it has written the key */
void last_invalidation_tick(struct node *node, bool serves, bool has_leaves);

/* Shards may be locked for these. */
void last_invalidation_note(struct node *node, int64_t now_ms); /* call it before the command looks at its keys */
void last_invalidation_adopt(struct node *node);                /* a delta has come */
void last_invalidation_flushed(struct node *node, uint32_t shard);

/* Deletes the cache entries that an invalidation has missed because their tag's set lagged (lattice/invalidation/cache_keys.h). Such an entry may
 * have come in time itself, in another shard or group.
 *
 * Other groups get the entries' hashes in announcements:
 *
 *   TOPIC_MISSED_ENTRIES := (shard key-hash before-ms)*        packed as core/pack.h says
 *
 * Threads: one thread calls missed_entries_tick, with no lock held. */

struct missed_entries {
    struct buf list; /* for other groups */
    size_t sent, repeated;
    int64_t repeat_us;
};

void missed_entries_listen(struct node *node); /* needs the node's mesh */
void missed_entries_tick(struct node *node);

#endif
