/* The writes that have led to a key's state. A node that has applied them shows that state or a newer one.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_KEY_HISTORY_H
#define ANNEAL_LATTICE_REPLICATION_KEY_HISTORY_H

#include "lattice/storage/keys.h"

/* The live writes of a value, without its expiry and notes. */
struct key_writes {
    uint64_t clock;  /* the latest one */
    uint32_t digest; /* equal on nodes that have the same writes. 0: they are too many, and only some were read */
};
struct key_writes key_writes(struct shard *shard, struct key *key, struct vclock *dots); /* raises `dots`, which may be NULL */
bool key_has_write(const struct key *key, bool (*test)(struct dot dot, const void *arg), const void *arg);

/* Raises `dots` to all writes that may have changed the key, removals included. */
void shard_key_history(const struct shard *shard, uint64_t key_hash, struct vclock *dots);
uint64_t shard_clock(const struct shard *shard); /* no applied write is later */

#endif
