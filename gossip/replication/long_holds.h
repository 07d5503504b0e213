/* Some gossip work scans a whole shard and cannot pause. A large shard is marked slow meanwhile, as for a slow script, so its clients are
 * parked. Otherwise their threads would block on the lock and serve no other client. */
#ifndef ANNEAL_GOSSIP_REPLICATION_LONG_HOLDS_H
#define ANNEAL_GOSSIP_REPLICATION_LONG_HOLDS_H

#include "lattice/shard.h"

#define LONG_HOLD_BYTES (1U << 20) /* scanning this takes a few milliseconds */

/* The shard is locked. `more_bytes` are about to be merged into it. */
static inline void long_hold_begin(struct shard *shard, uint64_t more_bytes) {
    if (shard_mem_about(shard) + more_bytes >= LONG_HOLD_BYTES) shard_set_slow(shard, true);
}

/* Unlocks the shard, whether or not a long hold has begun. */
static inline void long_hold_unlock(struct shard *shard) {
    if (shard_is_slow(shard)) shard_set_slow(shard, false);
    shard_unlock(shard);
}

#endif
