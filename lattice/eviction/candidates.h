/* Samples of keys for eviction (evict.c), ranked by the policy.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_CANDIDATES_H
#define ANNEAL_LATTICE_EVICTION_CANDIDATES_H

#include "lattice/cache/state.h"

#define SAMPLES EVICT_SAMPLES
#define SAMPLES_MOST (SAMPLES + DATABASES_MAX) /* each database gets at least one sample */

struct candidate {
    struct key *key;
    uint64_t worth; /* the key with the least worth is evicted first */
    uint16_t note;  /* the key's use statistics (heat.h) */
};

/* Returns the number of candidates. `found` has room for `samples`, and one more for each database. */
size_t candidates_sample(struct shard *shard, const struct eviction *how, struct rng *rng, size_t samples, struct candidate *found);
/* Moves the `wanted` candidates that are worth least to the front, in the order of their worth. */
void candidates_sort(struct candidate *found, size_t count, size_t wanted);
/* True if the key stays, since another shard may have colder ones. */
bool candidate_is_spared(const struct shard *shard, const struct eviction *how, const struct candidate *c);

/* Like key_expiry, but also right if the expiry is evicted and a peer has written to the key since. */
int64_t key_full_expiry(const struct shard *shard, const struct key *key);

#endif
