/* Asks members for the names of evicted keys, since a ghost has only their hashes. Any thread, with any shards locked. */
#ifndef ANNEAL_GOSSIP_FETCH_KEY_NAMES_H
#define ANNEAL_GOSSIP_FETCH_KEY_NAMES_H

#include "core/fifo.h"
#include "core/sorted.h"
#include "lattice/shard.h"

struct gossip;

#define KEY_NAMES_PATTERN_BYTES_MAX 256U
#define KEY_NAME_MISMATCH 127U /* on the wire, in place of a type */

/* The caller sets `hash`, `id` and `shard`, zeroes the other fields, and frees `name`. */
struct key_name {
    uint64_t hash;
    uint64_t id; /* for the cache of names */
    uint32_t shard;
    enum key_type type; /* KEY_NONE: no member has named the key */
    bool needs_value;   /* a member may have the key but not its name, as when it is on an SSD */
    bool is_mismatch;   /* the name does not match the pattern, so it was not sent */
    bool is_lost;       /* every member has said that it lacks the key; set by key_names_end */
    struct buf name;    /* the stored name */
};

/* The caller must not touch the keys until key_names_end. `pattern` may be NULL. Peers may also name keys that do not match it. */
struct key_names_poll *key_names_ask(struct gossip *g, struct key_name *keys, size_t count, const struct bytes *pattern);
bool key_names_have_come(const struct key_names_poll *p);    /* all keys have a name, or all reachable members have answered */
bool key_names_are_complete(const struct key_names_poll *p); /* every member has answered */
void key_names_end(struct gossip *g, struct key_names_poll *p);

/* Remembers for a few seconds which evicted keys match a pattern, so that the calls of a scan share their round trips. A key that does not
 * match takes only its id. The name of a hash never changes, so a cache is never stale, and any client may go on with it.
 *
 * Threads: any, with any shards locked. A cache belongs to one command from name_cache_take to name_cache_return. */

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
