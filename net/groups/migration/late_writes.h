/* A write is **late** if a node took it by a stale slot map, and no migration has copied it. It is sent to the slot's owner, which merges it
 * as lattice/transfer/late_changes.h says.
 *
 *   record := kind removals | kind transfer groups      a text, packed as core/pack.h says
 *
 * The transfer (net/routing/transfer/key_transfer.h) has the additions in place of a value. `groups` are the consumer groups of a stream. */
#ifndef ANNEAL_NET_GROUPS_MIGRATION_LATE_WRITES_H
#define ANNEAL_NET_GROUPS_MIGRATION_LATE_WRITES_H

#include "lattice/transfer/late_changes.h"
#include "net/groups/migration/slot_keys.h"

/* These append pairs of a slot and a record. The shard is locked. Without tombstones, a key is late if all its writes are after `after_ms`.
 * False: there is nothing to send. */
bool late_writes_pack(struct node *node, struct shard *shard, struct key *key, struct tombstone_index *index, int64_t after_ms,
                      struct buf *out);
bool late_writes_pack_removals(struct shard *shard, struct tombstone_name *name, struct buf *out);

/* Starts as {0}. */
struct late_merge {
    struct key_walk walk;
    size_t at;    /* in the records */
    bool is_full; /* keys without tombstones are left out */
};
/* DONE, FAILED if the records are malformed, or WAITS: then repeat the call. It locks the shard. */
enum slice_result late_writes_merge(struct late_merge *merge, struct node *node, uint32_t shard, struct bytes records);

#endif
