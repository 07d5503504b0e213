/* Shares key access statistics between nodes. Where all nodes have a limit, eviction deletes keys for all of them, so it must know what is
 * cold everywhere.
 *
 * Example: clients of node a read the counter k all the time. Node b is full, and has never been asked for k. Without a report from a, b
 * would delete k first. So a shard reports the hash of a key that clients have found, once in each epoch (a quarter of heat.h's round),
 * and peers count that as a use. They also count each write.
 *
 *   a small key   is not worth a ghost, and neither is a counter. It is deleted when it is cold, so uses of all nodes count for it.
 *   a large key   becomes a ghost when it is cold here, since a peer may keep its value. A hand goes round the ghosts, once while the shard
 *                 evicts twice its size, and deletes those that no peer has used since it last came by (the CLOCK algorithm).
 *
 * Uses may arrive before their key is here, or while it is a ghost. If they are many, the key arrives warm.
 * Uses that are lost on the way make a key seem colder, and do no other harm.
 *
 *   use := hash:8 count:1 [age:8 0:1]
 *
 * Without an age, the use has just happened.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_USES_H
#define ANNEAL_LATTICE_EVICTION_USES_H

#include "lattice/cache/features.h"

#define USE_BYTES 9U

struct handle;

/* Part of a shard. Starts as {0}. */
struct uses {
    struct sharing sharing;
    bool any;          /* atomic: `unsent` is not empty */
    struct buf unsent; /* for each use the key's hash, and its count */
    uint64_t hand;     /* the CLOCK hand, as a key hash */
    uint64_t way;      /* how far the hand must advance */
    uint64_t random;
};

/* Call the uses_ functions only while the shard counts uses. */
uint16_t *uses_note(struct shard *shard, const struct key *key, uint64_t hash); /* the key's use statistics (heat.h) */
void uses_refilled(struct shard *shard, const struct key *key, uint64_t hash);
void uses_ended(struct shard *shard, const struct key *key, uint64_t hash);
void uses_found(struct shard *shard, const struct key *key, uint64_t hash); /* a local client has found the key */
/* A peer has written the key. A key that is replaced in place counts as deleted and new. */
void uses_written(struct shard *shard, const struct key *key, uint64_t hash);
void uses_deleted(struct shard *shard, uint64_t hash);
void uses_replaced(struct shard *shard, const struct key *key, uint64_t hash);
/* True if another use would hardly change the key's note, and would not be reported to peers. */
bool uses_is_hottest(const struct shard *shard, const struct key *key, uint64_t hash);
/* The approximate memory that the ghosts of the key would take. */
uint64_t key_ghost_bytes(const struct key *key);
bool key_is_large(const struct key *key);
/* Advances heat.h's time and the CLOCK hand's range in proportion to `bytes` evicted. `expiring`: only keys with a TTL were evictable. */
void uses_pass(struct shard *shard, uint64_t bytes, bool expiring);
/* Moves the hand to the next evicted key that no peer has used. False: none is in range. `hurries` ignores the range, for when ghosts take
 * too much memory. */
bool uses_next_cold(struct shard *shard, bool hurries, uint64_t *key_hash);

/* Gives a migrated key its use count from the old keyspace, since the write that moved it is not a use. */
void shard_key_arrived(struct shard *shard, struct key_ref ref, unsigned uses);

#endif
