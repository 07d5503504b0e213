/* Eviction while a shard is loading (net/node/load_limit.h). Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_EVICTION_SHED_H
#define ANNEAL_LATTICE_EVICTION_SHED_H

#include "core/sorted.h"

#define SHED_ALL (1U << 24)

struct shard;

/* Part of a shard. Starts as {0}, and survives a reset in the write-ahead log. */
struct shed {
    uint32_t gone;         /* the deleted share of the keys, out of SHED_ALL */
    struct sorted patched; /* hashes of the keys whose patches replay skipped. Their values are not dropped again */
    struct mem_account account;
    bool lacks_base; /* a patch was skipped because its base was dropped */
};

/* Deletes all keys but a share of `kept` in SHED_ALL, and returns how many. A smaller share deletes a superset of the keys.
 * The last call also deletes the keys whose values were dropped, since these would keep checkpoints from being made.
 * The deletes leave neither log records nor resets, so the node must have no peers. Its disk and store get an image of the shard. */
size_t shard_shed(struct shard *shard, uint32_t kept, bool is_last, int64_t now_ms);
bool shard_lacks_base(const struct shard *shard); /* the write-ahead log must be replayed again */
void shard_end_load(struct shard *shard);

/* For the hooks, and for eviction. */
bool shed_has(const struct shard *shard, uint64_t key_hash);
void shed_misses_patch(struct shard *shard, uint64_t key_hash, bool is_due);
bool shed_is_patched(const struct shard *shard, uint64_t key_hash);

#endif
