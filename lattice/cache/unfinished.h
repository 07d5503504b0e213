/* Keeps the partial key that an interrupted copy has left (filling.h). Its presence shows that no client has written the key since. Hold
 * the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_UNFINISHED_H
#define ANNEAL_LATTICE_CACHE_UNFINISHED_H

#include "lattice/storage/keys.h"

bool unfinished_is_of(const struct shard *shard, uint64_t key_hash, struct replica_id writer);
/* On this node, the part outlasts its expiry for a minute from now, and its clients wait until `awaited_ms`. */
void unfinished_keep(struct shard *shard, uint64_t key_hash, int64_t awaited_ms, int64_t now_ms);
bool unfinished_is_kept(const struct shard *shard, uint64_t key_hash, int64_t now_ms);
/* For a DEL, which must leave the part: unfinished_is_of becomes false on all nodes. */
void unfinished_disown(struct shard *shard, struct key_ref ref, int64_t now_ms);
void unfinished_remove(struct shard *shard, uint64_t key_hash, int64_t now_ms); /* call it before the copy is redone */

#endif
