/* A write is **late** if a node took it by a stale slot map, and no migration has copied it. It is sent to
 * the slot's owner. Dots of one group mean nothing in another, so the owner merges by time:
 *
 *   the owner has                     result
 *   a revocation                      the write is void
 *   no such key                       it gets the key
 *   a string, and a string arrives    last writer wins
 *   a hash or set, and one arrives    it gets the fields that it lacks, and all if its whole key is older
 *   anything else                     its key stays
 *
 * A record that arrives twice changes nothing more. Increments and list items could not keep that rule.
 *
 *   record := transfer type time fields      packed as core/pack.h says; transfer: net/routing/key_transfer.h; type 0: it does not merge
 *   fields := a text of (name value)* */
#ifndef ANNEAL_NET_SLOTS_MIGRATION_LATE_WRITES_H
#define ANNEAL_NET_SLOTS_MIGRATION_LATE_WRITES_H

#include "net/slots/migration/slot_keys.h"

/* Appends a record, if all writes of the key are later than `after_ms`. The shard is locked. */
void late_writes_pack(struct node *node, struct shard *shard, struct key *key, int64_t after_ms, struct buf *out);
/* DONE, WAITS, or FAILED if the records are malformed. It locks the shard. */
enum slice_result late_writes_merge(struct node *node, uint32_t shard, struct bytes records);

#endif
