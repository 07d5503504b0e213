/* Evicted keys still exist for clients: DBSIZE counts them, and keyspace events name them.
 *
 * The count takes no memory, since it is kept by flags in the ghosts. Names are kept only while the shard has an observer (awaited.h), and
 * not for keys on the SSD.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_EVICTED_KEYS_H
#define ANNEAL_LATTICE_EVICTION_EVICTED_KEYS_H

#include "lattice/storage/keys.h"

/* Call it when the ghosts or the expiry of a key have changed, and when it begins or ceases to live or to be held. */
void evicted_recount(struct shard *shard, uint64_t key_hash);
uint64_t evicted_key_count(const struct shard *shard, unsigned database); /* keys with nothing in memory, including those on the SSD */
bool evicted_is_of(const struct shard *shard, uint64_t key_hash, unsigned database);

/* Values become ghosts, or come back, between these two calls. The observer sees no change. `keep_name_of` may be NULL. */
void evicted_begin_change(struct shard *shard, const struct key *keep_name_of, uint64_t key_hash);
void evicted_end_change(struct shard *shard, uint64_t key_hash);

uint64_t evicted_name_bytes(const struct shard *shard, const struct key *key); /* the memory that the name would keep after eviction */
bool evicted_needs_name(const struct shard *shard, uint64_t key_hash);
void evicted_give_name(struct shard *shard, struct key_ref ref); /* does nothing unless the key needs its name kept */

#endif
