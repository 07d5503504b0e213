/* Hot copies are cached replies to frequent reads of keys in other groups.
 *
 * One read in eight is sampled. The third sample in a short time is sent with FORWARDED_TRACKS, and its reply is kept. The serving node
 * reports a change of the key before any later reply, so this node's clients read their own writes. A copy expires with its key, or after
 * COPY_MS, which bounds its staleness if the serving node becomes unreachable.
 *
 * Each thread has its own cache, so a hot key takes no lock. Other threads invalidate copies by incrementing their slot's counter. */
#ifndef ANNEAL_NET_ROUTING_INVALIDATION_HOT_COPIES_H
#define ANNEAL_NET_ROUTING_INVALIDATION_HOT_COPIES_H

#include <stdatomic.h>

#include "net/routing/locating/slots.h"

#define COPY_MS 1000

/* Any thread. counts[SLOTS] applies to all slots. */
struct staleness {
    _Atomic uint32_t counts[SLOTS + 1];
    _Atomic uint64_t hits, bytes; /* totals of all caches, as of their last tick */
};
static inline void hot_invalidate(struct staleness *s, unsigned slot) { atomic_fetch_add(&s->counts[slot], 1); } /* SLOTS: all */

struct hot_lookup {
    struct bytes text; /* the cache key: all that the reply depends on, except the value */
    unsigned slot;
    uint32_t stamp; /* a copy is valid while this is unchanged */
    int64_t now_us;
    bool (*may_keep)(const void *arg); /* asked only for a hot key */
    const void *arg;
    bool must_miss; /* an earlier read of the pipeline may show a newer value than the copy */
};

struct hot_cache;
struct hot_cache *hot_cache_new(struct staleness *shared);
void hot_cache_free(struct hot_cache *s);                 /* NULL is allowed */
bool hot_cache_cares(struct hot_cache *s, unsigned slot); /* false: the read need not be looked up */
struct buf *hot_cache_scratch(struct hot_cache *s);       /* an empty buffer for hot_lookup.text */
/* Returns the cached reply, or nothing. After a miss, a nonzero *fill_id asks for hot_cache_fill. */
struct bytes hot_cache_find(struct hot_cache *s, const struct hot_lookup *q, uint64_t *fill_id);
/* `lasts_ms` counts from hot_cache_find. */
void hot_cache_fill(struct hot_cache *s, uint64_t fill_id, struct bytes reply, uint64_t lasts_ms);
void hot_cache_tick(struct hot_cache *s, uint64_t bytes_max, int64_t now_us); /* about every 100 ms */

#endif
