/* Reports changes of keys of which other processes keep whole copies (net/leaf). Keys are named by their hashes, since ghosts have no
 * names.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_INVALIDATION_COPIED_H
#define ANNEAL_LATTICE_INVALIDATION_COPIED_H

#include "lattice/storage/keys.h"

/* Is notified of each change that a read could show, before a tracker or an observer does. Consumer groups are left out, and so are values
 * that are only evicted or refilled. The shard is locked, so the functions must not wait. */
struct shard_follower {
    void (*changed)(void *arg, uint32_t shard, uint64_t key_hash, bool by_flush);
    void (*reset)(void *arg); /* called by shard_reset */
    void *arg;
};
/* Call it for each new copy: until then, a key's further changes may go unreported. NULL removes the follower. */
void shard_follow(struct shard *shard, const struct shard_follower *follower);
/* For a shard with `tells_all`: tells the follower that the key will be written. True: no other feature needs that write's hooks. */
bool shard_announce_write(const struct shard *shard, uint64_t key_hash);

/* Describes a key by its elements and ghosts, so no evicted value is needed. */
struct key_summary {
    uint64_t digest; /* equal on nodes that have the same writes. Without the key's expiry, leases and consumer groups */
    unsigned types;  /* a bit for each enum key_type that it has elements of */
    bool has_notes;
};
struct key_summary shard_summarise_key(struct shard *shard, uint64_t key_hash);

/* Records that clients have read a copy of the key, which may be evicted. That is seldom reported, so it counts as several uses. */
void shard_copy_used(struct shard *shard, struct key_ref ref, int64_t now_ms);

#endif
