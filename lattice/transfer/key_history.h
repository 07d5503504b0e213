/* The writes that have led to a key's state. A node that has applied them shows that state or a newer one.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_TRANSFER_KEY_HISTORY_H
#define ANNEAL_LATTICE_TRANSFER_KEY_HISTORY_H

#include "lattice/storage/keys.h"

/* The live writes of a value, without its expiry and notes. */
struct key_writes {
    uint64_t clock;        /* the latest write's clock */
    uint32_t digest;       /* equal on nodes that have the same writes. 0: too many writes to read */
    bool has_increments;   /* `clock` does not tell when increments were made */
    bool has_later_expiry; /* the expiry was not written together with the value */
};
struct key_writes key_writes(struct shard *shard, struct key *key, struct vclock *dots); /* raises `dots`, which may be NULL */

/* Divides a key's live writes into old and new ones. Of concurrent siblings, only the one that reads show counts. */
typedef bool dot_test(struct dot dot, const void *arg);
struct key_ages {
    bool has_old, has_new;
    bool has_old_expiry, has_new_expiry; /* the key's expiry, or a field's */
};
struct key_ages key_ages(struct shard *shard, struct key *key, dot_test *is_old, const void *arg);
/* Removes the fields without a new write from a hash, set or sorted set. */
void shard_remove_old_fields(struct shard *shard, struct key_ref ref, dot_test *is_old, const void *arg, int64_t now_ms);
bool shard_has_value(const struct shard *shard, uint64_t key_hash); /* expired and evicted values count */

/* Raises `dots` to all writes that may have changed the key, removals included. */
void shard_key_history(const struct shard *shard, uint64_t key_hash, struct vclock *dots);
uint64_t shard_clock(const struct shard *shard); /* no applied write is later */

#endif
