/* The state of one key in a shard, for ANNEAL KEY. Reading it changes nothing, and is no use of the key. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_CACHE_KEY_FACTS_H
#define ANNEAL_LATTICE_CACHE_KEY_FACTS_H

#include "lattice/storage/removal_log.h"

#define KEY_FACTS_ELEMENTS_MAX 1000000U /* of a larger key, the writes are not read */

struct key_facts {
    enum { KEY_IS_ABSENT, KEY_IN_MEMORY, KEY_ON_SSD, KEY_ON_PEERS } where; /* the last two: all of the value, or a part */
    enum key_type type;
    uint64_t size, bytes; /* only in memory: the length of a string, or the count of elements; and their memory */
    int64_t until_ms;
    uint64_t writer;    /* the node of the newest write; 0: unknown */
    int64_t written_ms; /* 0: unknown */
    uint64_t digest;    /* equal on nodes that have the same writes; 0: unknown */
    uint32_t conflicts; /* elements with concurrent values */
    uint32_t tags;
    bool is_stale;
    int64_t revoked_until_ms;       /* 0: the key is not revoked */
    struct removal_history history; /* a key that has expired, or is purged or revoked, counts as removed */
};
struct key_facts shard_key_facts(struct shard *shard, struct key_ref ref, int64_t now_ms);

/* The time of a key's oldest write. The key must be in memory, and its shard locked. */
int64_t key_oldest_ms(struct shard *shard, struct key *key); /* only the first increment of each node has a time */

#endif
