/* Lets a huge shard drop all its keys in constant time: its tables move into a private shard, which another thread frees in slices.
 *
 * Only the decided keys need this, since they are all in one shard.
 *
 * Threads: any may add tables, and one at a time frees them. */
#ifndef ANNEAL_LATTICE_LAZY_FLUSH_H
#define ANNEAL_LATTICE_LAZY_FLUSH_H

#include "lattice/shard.h"

/* Starts as {0}. */
struct lazy_flushes {
    struct flushed_keys *_Atomic added; /* a stack */
    struct flushed_keys *taken;         /* by the thread that frees them */
    _Atomic uint32_t count;             /* of both */
};

/* True if shard_reset would leave the shard's keys to config.lazy_flushes. */
bool shard_resets_lazily(const struct shard *shard);
/* For shard_reset. Between the two calls it frees all but the keys, so that the shard's accounts have only their memory at the end. */
struct flushed_keys *lazy_flush_begin(struct shard *shard);
void lazy_flush_end(struct shard *shard, struct flushed_keys *keys);

/* Frees up to so many keys. */
void lazy_flushes_sweep(struct lazy_flushes *all, size_t most);

#endif
