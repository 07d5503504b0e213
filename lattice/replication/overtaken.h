/* Keeps this node's values that a merge has removed before all readers of the feed had them.
 *
 * Example: a sets k, b receives that and sets k again, and only then a makes its delta for the object store. Without a's value, the delta
 * would remove the one before, and k would be absent on a reader until b's write arrives. So the shard keeps a copy, one for each
 * element, and the delta is as if it had been made in time.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_OVERTAKEN_H
#define ANNEAL_LATTICE_REPLICATION_OVERTAKEN_H

#include "core/sorted.h"
#include "lattice/replication/records.h"
#include "lattice/values/element.h"

struct handle;
struct key;
struct removal;
struct shard;
struct tally;

struct overtaken_value {
    uint64_t element; /* hash of key and field */
    struct sibling value;
    struct bytes key, field; /* stored after the value's bytes */
};

/* Part of a shard. Starts as {0}. */
struct overtaken {
    struct sorted values;
    struct mem_account account; /* counts towards the replication log */
    uint64_t newest;
};

void overtaken_keep(struct shard *shard, const struct handle *handle, const struct sibling *own);                          /* a hook */
void overtaken_keep_freed(struct shard *shard, struct key *key, const struct tally *tally, const struct removal *removal); /* a hook */
const struct overtaken_value *overtaken_find(const struct shard *shard, const struct record *record);
void overtaken_tidy(struct shard *shard); /* frees the copies once no reader needs any */
void overtaken_drop(struct shard *shard); /* frees the copies. Readers that need one get no delta: they pull, or take an image */

#endif
