/* Remembers for a few seconds which evicted keys match a pattern, so that the calls of a scan share their round trips. A key that does not
 * match takes only its id. The name of a hash never changes, so a cache is never stale, and any client may go on with it.
 *
 * Threads: any, with any shards locked. A cache belongs to one command from name_cache_take to name_cache_return. */
#ifndef ANNEAL_GOSSIP_SERVICES_NAME_CACHE_H
#define ANNEAL_GOSSIP_SERVICES_NAME_CACHE_H

#include "core/fifo.h"
#include "core/sorted.h"
#include "gossip/services/key_names.h"

struct name_cache {
    struct buf pattern;
    int64_t timed_out_us; /* set by its user: when peers last failed to answer */
    bool is_finished;     /* set by its user: the scan has ended, so other scans may have the memory */
    /* The other fields are private. */
    struct fifo_link link;
    struct sorted mismatches, entries;
    struct buf names;
    struct mem_account account;
    uint64_t counted_bytes;
    int64_t used_us;
};

struct name_cache *name_cache_take(struct gossip *g, struct bytes pattern);
void name_cache_return(struct gossip *g, struct name_cache **cache, int64_t now_us);

/* Returns how many bytes all caches together may still take. Frees idle caches if less than half of the budget is left. */
uint64_t name_cache_room(struct gossip *g, uint64_t budget_bytes, int64_t now_us);
/* Counts the cache's present size, and `reserved_bytes` for names that are on their way. */
void name_cache_count(struct gossip *g, struct name_cache *c, uint64_t reserved_bytes);
void name_cache_clear(struct gossip *g, struct name_cache *c);

/* NAME_WITHHELD: peers have answered without a name, which may change. */
enum name_state { NAME_UNKNOWN, NAME_WITHHELD, NAME_MISMATCH, NAME_MATCH };
struct cached_name {
    enum name_state state;
    enum key_type type;
    struct bytes stored_name; /* valid until the cache changes */
};
void name_cache_add(struct name_cache *c, const struct key_name *key);
struct cached_name name_cache_find(const struct name_cache *c, uint64_t id);

#endif
