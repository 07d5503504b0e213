/* Two hash functions, with the same results on all nodes of a cluster. Names are hashed with SipHash-2-4 and a secret seed,
 * because clients choose names and could choose some that collide. Contents are hashed with XXH3, which is faster, to
 * compare nodes. */
#ifndef ANNEAL_LATTICE_HASH_H
#define ANNEAL_LATTICE_HASH_H

#include <stdint.h>

#include "core/bytes.h"

struct hash_seed {
    uint8_t bytes[16]; /* the same in the whole cluster */
};

#define CLUSTER_NAME_DEFAULT "anneal"

/* Returns the seed by which all nodes of a cluster hash names. It depends on the cluster's name and not on the encryption keys, which may
 * change. Deltas name a removed key only by its hash, so a reader of logs or segments needs this seed, too. */
struct hash_seed cluster_seed(struct bytes name);

uint64_t hash_key(const struct hash_seed *seed, struct bytes name);
/* The part of a key's name that decides its shard: what is between { and }, or the whole name, as in Redis Cluster. */
struct bytes hash_tag(struct bytes name);
uint64_t hash_content(struct bytes content, uint64_t seed);

#endif
