/* Strings that cache something which is costly to compute. Redis's protocol (cache.c) and memcached's (memcached*.c) both use this.
 *
 * When such a value is missing, stale, or about to expire, one client of each node gets a **lease**, and computes the new value. The other clients get
 * the old value meanwhile. The client with the lease names the lease, or in memcached the **version** that it has seen, when it stores the result.
 * The result is refused if the key was written, deleted or marked as stale since then, or if one of its tags was purged.
 *
 * The shard of the key is locked for all calls. */
#ifndef ANNEAL_NET_COMMANDS_CACHE_H
#define ANNEAL_NET_COMMANDS_CACHE_H

#include "lattice/invalidation/note.h"
#include "net/engine/command.h"

#define LEASE_MS_MAX INT64_C(3600000) /* longer leases are cut to this, since they take memory until they end */

struct cached {
    struct place place;
    bool stale;
    bool leased;      /* a client of this node computes a new value */
    uint64_t version; /* of the value; if there is none, of the lease; else 0 */
    struct lease lease;
    struct note note;
};

/* The place has a string, or no key. */
void cached_read(const struct call *call, const struct place *place, struct cached *out);
/* True if no client computes a new value yet, though the present one is missing, is stale, or expires within early_ms. */
bool cached_needs_refresh(const struct call *call, const struct cached *c, int64_t early_ms);
/* Gives the lease to the caller, or changes its end. Updates *c. */
void cached_lease(const struct call *call, struct cached *c, int64_t until_ms);
/* True if one of the tags in `fresh` was purged since the lease began. */
bool cached_is_outdated(const struct cached *c, const struct note *fresh);
/* The value must exist. Its version changes, and its lease ends. Read *c again afterwards. */
void cached_mark_stale(const struct call *call, struct cached *c);

/* Adds the arguments from `from` on to the note, as tags. False after an error: there are too many. */
bool call_add_tags(struct call *call, const struct place *place, size_t from, struct note *note);

#endif
