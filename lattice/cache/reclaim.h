/* Frees large keys in slices, so that no client of another key waits for them. Hold the shard's lock for every call.
 *
 *   lazy free  the key is gone, and only its memory is left (storage/lazy_free.h)
 *   in slices  a key with counters or field TTLs cannot be freed lazily. Each of its elements is removed by a write of its own
 *   evicted    the key's elements become ghosts, and the key is partial meanwhile */
#ifndef ANNEAL_LATTICE_CACHE_RECLAIM_H
#define ANNEAL_LATTICE_CACHE_RECLAIM_H

#include "lattice/storage/removal_log.h"

bool shard_has_large(const struct shard *shard);
/* True if shard_delete would take long. `key` may be NULL. */
bool key_needs_slices(const struct shard *shard, const struct key *key);
const struct key *shard_any_needing_slices(const struct shard *shard, bool (*is_meant)(const struct key *key, const void *arg),
                                           const void *arg);
/* Removes a slice of such a key, whether clients see it or not. False: that was the last one. */
bool shard_delete_slice(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t now_ms);
/* True if own writes are sent, and peers have applied all but a few slices. The next slice waits for that: otherwise the replication log
 * would lose writes that a peer lacks, and the peer would have to compare cells. */
bool shard_peers_keep_up(const struct shard *shard);
void shard_set_taken(struct shard *shard, uint64_t counter); /* all reachable peers have own writes up to `counter`; needs no lock */

/* Runs one slice of a pending job; config.total counts the jobs in `reclaims`. False: no job could proceed. */
bool shard_reclaim(struct shard *shard, bool hurries, int64_t now_ms);
bool shard_has_reclaims(const struct shard *shard); /* needs no lock */

/* For the sources of this folder. */
enum leaving { LEAVES_EXPIRED, LEAVES_EVICTED, LEAVES_GHOSTS };
void reclaim_later(struct shard *shard, uint64_t key_hash, enum leaving how);
bool reclaim_evicts(const struct shard *shard, uint64_t key_hash); /* an eviction has hidden the key, and removes it in slices */
void reclaim_fini(struct shard *shard);
bool evict_slice(struct shard *shard, uint64_t key_hash); /* evict.c. False: no more of the key can be evicted */

#endif
