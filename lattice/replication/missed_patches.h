/* A patch whose base is a ghost leaves the ghost of its own write. A string that is patched all the time would then never come back: each
 * fetched value is outdated when it arrives. So the caller keeps these **missed** patches in a buffer, and they are applied to that value.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_MISSED_PATCHES_H
#define ANNEAL_LATTICE_REPLICATION_MISSED_PATCHES_H

#include "lattice/replication/exchange.h"

/* Sets whether this node's patches carry the hash of their result, which a ghost needs. Needs no lock. */
void shard_hash_patches(struct shard *shard, bool hashes);

/* Receives outdated long strings that may be a prefix of their key's missing value. Set it for one hold of the lock. */
struct prefix_sink {
    void (*keep)(void *arg, uint64_t key_hash, struct bytes text);
    void *arg;
};
void shard_set_prefix_sink(struct shard *shard, struct prefix_sink sink);

/* Appends the patches of a delta that was just applied, if they have left ghosts. */
void missed_patches_note(struct buf *missed, const struct shard *shard, struct wire_reader delta);

/* Reads a key of shard_write_held again, and gives its values back with the missed patches. Returns true if that is worth another try
 * later, since the writes of some of the values have not arrived. The caller logs a key that has become whole. */
bool missed_patches_refill(struct bytes missed, struct shard *shard, struct wire_reader key, struct prefix_sink outdated);

#endif
