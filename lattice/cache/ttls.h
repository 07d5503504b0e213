/* Estimates about the TTLs of a database, for INFO keyspace. They come from samples, so writes pay nothing for them.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_TTLS_H
#define ANNEAL_LATTICE_CACHE_TTLS_H

#include "lattice/storage/keys.h"

/* The mean TTL of up to `samples` keys, in milliseconds. 0: none was found. */
double shard_mean_ttl(const struct shard *shard, unsigned database, size_t samples, int64_t now_ms);
/* Counts the hashes in which a field has a TTL. Exact for a few of them, and in a shard with only database 0. */
uint64_t shard_timed_hashes(const struct shard *shard, unsigned database);

#endif
