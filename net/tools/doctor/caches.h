/* Finds the prefixes that look like caches and have no cache-keys rule. It samples stored keys, so GET and SET pay nothing.
 *
 * Threads: one at a time, with no shard locked. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_CACHES_H
#define ANNEAL_NET_TOOLS_DOCTOR_CACHES_H

#include "net/tools/doctor/evidence.h"

#define CACHE_ENTRIES_LEAST 3U

struct caches {
    struct cache {
        struct clue clue;                      /* its count is that of `entries` */
        uint64_t entries[CACHE_ENTRIES_LEAST]; /* hashes of different keys */
        uint32_t exceptions;
        bool is_named;         /* known by its names, so its values may have any format */
        bool has_other_values; /* in no library's format */
        bool has_state;        /* sessions that no exception fits */
        bool is_guarded;       /* by tags or leases */
    } at[CLUES_OF_A_KIND];
    size_t count;
    uint32_t cursor; /* where the next sample begins in each shard */
};

void caches_sample(struct caches *all, const struct host *h);
/* Drops the prefixes that have a rule now, or were last seen before since_us. */
void caches_sift(struct caches *all, const struct matcher *cache_keys, int64_t since_us);
bool cache_key_has_tags(const struct shard *shard, const struct key *key); /* needs the shard's lock */

static inline bool cache_is_reported(const struct cache *c) { return c->clue.count == CACHE_ENTRIES_LEAST && !c->is_guarded; }
/* True if a rule for the prefix would also drop writes of other data. */
static inline bool cache_is_mixed(const struct cache *c) { return c->has_state || (c->has_other_values && !c->is_named); }

/* Tells the entries of cache libraries from other keys, by their names and the first bytes of their values. Pure functions. */

bool cache_has_name(struct bytes key);
bool cache_has_value(struct bytes key, struct bytes value);
bool cache_holds_session(struct bytes key, struct bytes value); /* frameworks store sessions through their cache libraries */

uint32_t cache_exception_for(struct bytes key); /* 0: none fits */
void cache_put_exceptions(uint32_t exceptions, struct buf *out);

#endif
