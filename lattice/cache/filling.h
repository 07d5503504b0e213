/* A large copy, as by RENAME, is written in slices, and other nodes get it in slices. Meanwhile the key is **being filled**: it has an
 * expiry a few seconds ahead, which the writer renews, and replaces with the last slice.
 *
 *   Clients of the key wait while it has that expiry, on every node. So no client reads a part of the copy.
 *   If the writer stops, the key expires as any other. If the writer was only partitioned, the key comes back whole (held.h).
 *
 * DEL and flushes on other nodes would remove only the first slices. So they leave the key alone, as if they had come before the copy.
 *
 * A key that is deleted in slices has the same expiry, so that no part of it is read or left.
 *
 * Only its clock tells this expiry from others.
 * Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_CACHE_FILLING_H
#define ANNEAL_LATTICE_CACHE_FILLING_H

#include "lattice/storage/keys.h"

#define FILLING_MS 5000 /* how far ahead the expiry is, at most */

/* Call it before the first slice. Peers apply the copy only after all writes that this shard has (replication/resets.h).
 * One of these may have removed the key's old elements, which would otherwise show among the new ones. */
void shard_begin_filling(struct shard *shard);
/* Call it after each slice. The key must be visible. shard_expire ends the filling. */
void shard_keep_filling(struct shard *shard, struct key_ref ref, int64_t now_ms);
bool key_is_being_filled(const struct key *key, int64_t now_ms);          /* `key` may be NULL */
bool key_is_unfinished(const struct shard *shard, const struct key *key); /* has a filling expiry, even a past one, and is not reserved */
bool shard_has_unfinished(const struct shard *shard);
/* The next two functions shorten an expiry that a wrong clock has set far ahead, since clients wait for it. */
bool shard_is_filling(struct shard *shard, uint64_t key_hash, int64_t now_ms);
bool shard_is_filling_any(struct shard *shard, int64_t now_ms);
uint64_t filling_avoid(uint64_t clock); /* keeps other expiries off the filling clock */
/* For the hooks. It raises `filled_until_ms` of config.total. */
void filling_noted(struct shard *shard, uint64_t key_hash, const struct element *expiry);
/* repair_expiry_lost for a filling expiry: surviving writes get back the expiry that it replaced. */
void filling_expiry_lost(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry);

/* Keeps the partial key that an interrupted copy has left. Its presence shows that no client has written the key since. */

bool unfinished_is_of(const struct shard *shard, uint64_t key_hash, struct replica_id writer);
/* On this node, the part outlasts its expiry for a minute from now, and its clients wait until `awaited_ms`. */
void unfinished_keep(struct shard *shard, uint64_t key_hash, int64_t awaited_ms, int64_t now_ms);
bool unfinished_is_kept(const struct shard *shard, uint64_t key_hash, int64_t now_ms);
/* For a DEL, which must leave the part: unfinished_is_of becomes false on all nodes. */
void unfinished_disown(struct shard *shard, struct key_ref ref, int64_t now_ms);
void unfinished_remove(struct shard *shard, uint64_t key_hash, int64_t now_ms); /* call it before the copy is redone */

#endif
