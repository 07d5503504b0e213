/* The part of cache_keys.h that only the cache layer uses. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_CACHE_CACHE_KEYS_STATE_H
#define ANNEAL_LATTICE_CACHE_CACHE_KEYS_STATE_H

#include "core/sorted.h"
#include "lattice/cache/cache_keys.h"
#include "lattice/storage/hooks.h"

struct stale_fills {
    struct matcher *rules;
    struct buf found; /* keys to delete, since a merge must not write */
    struct buf names;
    struct sorted undated;
};

void cache_keys_arrived(struct shard *shard, const struct arrival *a);
void cache_keys_ghost_arrived(struct shard *shard, const struct bare_write *write);
void cache_keys_delete_stale(struct shard *shard, int64_t now_ms);
void cache_keys_fini(struct shard *shard);

#endif
