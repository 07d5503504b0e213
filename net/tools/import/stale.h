/* Keys that may differ from those of a followed source, with their names, so that they can be fetched from it. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_STALE_H
#define ANNEAL_NET_TOOLS_IMPORT_STALE_H

#include "net/tools/import/imported.h"

struct stale_key {
    uint64_t hash;
    const char *failed; /* the name of a command that has failed on the key, or NULL */
    bool is_logout;     /* if the key turns out to be absent, a client of the source has deleted it */
    uint8_t stored;
    size_t len;
    uint8_t name[];
};

/* Starts as {0}. */
struct stale_keys {
    struct table wanted;
    struct table parked; /* keys whose fetch was redirected. The source may still have a copy in a slot that it does not serve */
    uint32_t cursor;
    struct mem_account account;
};

struct stale_key *stale_find(const struct stale_keys *s, uint64_t hash);
struct stale_key *stale_add(struct stale_keys *s, const struct source_key *key); /* returns the existing entry, if any, and unparks it */
void stale_park(struct stale_keys *s, uint64_t hash);
void stale_remove(struct stale_keys *s, uint64_t hash);
/* Visits about `count` wanted keys, continuing from the last call. Returns false at the end. */
bool stale_scan(struct stale_keys *s, size_t count, void (*visit)(void *key, void *arg), void *arg);
void stale_fini(struct stale_keys *s); /* leaves *s empty */

#endif
