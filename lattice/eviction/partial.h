/* Lets a command use a collection that lacks some large elements, which have come only as ghosts (replication/lean.h).
 *
 * Clients do not see a partial key, and a write would clear it. An **open** partial key is found and written like a whole one. Its missing
 * elements stay, unless they are replaced or removed by name.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_PARTIAL_H
#define ANNEAL_LATTICE_EVICTION_PARTIAL_H

#include "lattice/storage/keys.h"

/* KEY_NONE if the key cannot be opened: it is whole or absent, or its type or its expiry depends on what is missing. */
enum key_type partial_type(struct shard *shard, struct key_ref ref, int64_t now_ms);
void partial_open(struct shard *shard, struct key_ref ref, int64_t now_ms);
void partial_close_all(struct shard *shard);
/* True if the key was opened. `expiry` may be NULL. */
bool partial_is_open(const struct shard *shard, uint64_t key_hash, int64_t *expiry);

/* Both partial_lacks functions also accept a whole key. */
bool partial_lacks(const struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name);
/* True if an earlier write of the dot's replica is missing. */
bool partial_lacks_earlier(const struct shard *shard, uint64_t key_hash, struct dot dot);
/* Counts missing values, including each sibling. 0 unless the key is open. */
uint64_t partial_lacked_count(const struct shard *shard, uint64_t key_hash);

/* True if the list has `count` items at one end, and no earlier write of their writers is missing. */
bool partial_has_next_items(struct shard *shard, struct key_ref ref, bool last, uint64_t count);

/* Removes an element of an open key. False, and no change: none of its values is missing. */
bool partial_remove(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, int64_t now_ms);

#endif
