/* Prefetches several keys at once. It needs no lock. */
#ifndef ANNEAL_LATTICE_ACCESS_PREFETCH_H
#define ANNEAL_LATTICE_ACCESS_PREFETCH_H

#include "lattice/shard.h"

/* The part of shard_expect that needs no key. Most shards were last used hundreds of commands ago. */
void shard_expect_state(const struct shard *shard);
/* The other part, for a shard that was just locked. */
void shard_expect_held(const struct shard *shard, uint64_t key_hash, bool writes);
bool prefetch_pays(const struct shard *typical, uint32_t shard_count); /* false: the node has too few keys */
/* `keys` are results of shard_guess, of any shards. */
void prefetch_keys(const struct shard *typical, const void *const *keys, size_t count);

/* Parses the deltas of a message some way ahead of their turn, and prefetches their keys. A delta has few writes, so its own cache misses
 * would not overlap.
 *
 * Threads: one thread uses a `struct ahead`. */

struct ahead;
struct ahead *ahead_new(struct shard *const *shards, uint32_t shard_count);
void ahead_free(struct ahead *a); /* NULL is allowed */

/* `r` is at a delta for this shard, in a list of (shard + 1, delta)* 0. Hold no shard's lock. */
void ahead_look(struct ahead *a, struct wire_reader r, uint32_t shard);
/* shard_offer_delta, which need not parse the delta again. `a` may be NULL. */
enum status ahead_offer_delta(struct ahead *a, struct shard *shard, struct wire_reader *r, int64_t now_ms) MUST_CHECK;

#endif
