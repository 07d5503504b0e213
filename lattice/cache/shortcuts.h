/* Fast paths for common writes. A write of writes.h handles every form and feature, and changes one element at a time.
 * Most writes need none of that: no client watches the shard, and the key is one allocation.
 *
 * A fast path (shortcut) takes the same dots, clocks and marks as the slow path, and logs the same records. So other nodes cannot tell
 * which way a write went, and test/unit/lattice_shortcuts.c compares the two. If a shortcut does not apply, it returns false or 0, and has
 * written nothing.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_SHORTCUTS_H
#define ANNEAL_LATTICE_CACHE_SHORTCUTS_H

#include "lattice/cache/writes.h"

/* True if a SET removes all of the key first, by a write of its own. */
static inline bool set_clears(const struct key *key) { return key && (key_has_expiry(key) || key_has_fields(key)); }

bool shortcut_set(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms);
bool shortcut_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms);
/* See shard_add_integer; `key` is not NULL. */
bool shortcut_add_integer(struct shard *shard, struct key_ref ref, struct key *key, int64_t by, int64_t now_ms, int64_t *sum);
/* For write_expiry, which has taken the dot. */
bool shortcut_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, uint64_t n, uint64_t clock);
/* For writes that come from a peer, a disk or a store. See hooks.merges_timed. */
bool shortcut_merge(struct shard *shard, const struct timed_write *write);
/* See shard_begin_fields. */
bool shortcut_begin(struct shard *shard, struct key_ref ref, enum key_type type, const struct bytes *words, size_t count, int64_t now_ms);
/* Pushes as many leading values as it can to one end of a list, and returns how many. */
size_t shortcut_push(struct shard *shard, struct key_ref ref, bool right, const struct bytes *values, size_t count, int64_t now_ms);
/* Adds an entry behind all others of a stream. */
bool shortcut_append(struct shard *shard, struct key_ref ref, struct bytes name, struct bytes value, int64_t now_ms);

#endif
