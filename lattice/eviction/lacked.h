/* Queries about values that a shard has never had: a peer sent only their ghosts (replication/lean.h).
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_LACKED_H
#define ANNEAL_LATTICE_EVICTION_LACKED_H

#include "lattice/storage/keys.h"

/* True if holds() is true for each missing value of the key. Expiries and notes are skipped. */
bool lacked_all(const struct shard *shard, uint64_t key_hash, bool (*holds)(enum kind kind, struct dot dot, const void *arg),
                const void *arg);
bool lacked_any(const struct shard *shard, uint64_t key_hash, struct dot except); /* `except` may be {0} */
bool lacked_expiries_differ(const struct shard *shard, uint64_t key_hash);
bool lacked_element(const struct shard *shard, uint64_t key_hash, uint64_t field_hash);
bool lacked_has_rest(const struct shard *shard, uint64_t key_hash); /* some value of the key is here */
uint64_t lacked_count(const struct shard *shard, uint64_t key_hash);
/* True if all missing values were written under an expiry, and never arrived. */
bool lacked_are_timed(const struct shard *shard, uint64_t key_hash);
/* KEY_NONE, unless all missing elements have one type, are from other replicas, and never arrived. */
enum key_type lacked_type(const struct shard *shard, uint64_t key_hash);

/* note.c: whether a key with ghosts is purged, by its local notes. PERHAPS: it depends on the missing values. */
enum purged { PURGED_NOT, PURGED_PERHAPS, PURGED_SURELY };
enum purged shard_lacked_purged(const struct shard *shard, uint64_t key_hash);

/* True if the key's expiry has passed, but the key may have been recreated. repair.c needs all values to decide. */
bool lacked_may_be_new(const struct shard *shard, uint64_t key_hash, int64_t now_ms);
/* For an expired key: true if a missing value may last longer. Only a node that has the values removes the key. */
bool lacked_may_last(const struct shard *shard, uint64_t key_hash, int64_t now_ms);

/* The current write replaces the ghosts of an element. */
void lacked_drop(struct shard *shard, uint64_t key_hash, uint64_t field_hash);
/* One write that removes an element with its ghosts. The name may be empty if it is not known. */
void lacked_remove(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct bytes name, int64_t now_ms);

/* shard_end_lost for a node that evicts nothing. If all lost values are items, entries or members that never arrived, it removes them and
 * keeps the rest, as if their writes had been lost. False: nothing was changed. */
bool shard_end_lost_items(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms);

/* Lowers a copy of shard_applied until it covers no write whose value is missing. False, and no change: the shard has evicted values
 * itself, or lacks one of a retired replica, which a vector cannot leave out. `applied` may be NULL. */
bool shard_limit_to_values(const struct shard *shard, struct vclock *applied);
/* True if an own write after `counter` has its value neither in memory nor on the SSD. */
bool shard_lacks_own_beyond(const struct shard *shard, uint64_t counter);
/* True if the vector covers all values of the key that were never here. */
bool shard_lacks_within(const struct shard *shard, uint64_t key_hash, const struct vclock *applied);

struct lacked_write {
    uint64_t field_hash;
    struct dot dot;
    int64_t at_ms; /* set if the write is an expiry */
};
void lacked_each(const struct shard *shard, uint64_t key_hash, void (*visit)(const struct lacked_write *write, void *arg), void *arg);

bool lacked_is_persistent(const struct shard *shard, uint64_t key_hash); /* the key has no TTL */

#endif
