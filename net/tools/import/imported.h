/* The keys of a followed source, as known from its stream: a hash and an expiry for each, but no name. After a second snapshot, the keys
 * that the source no longer has are deleted. Keys that only clients have written stay. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_IMPORTED_H
#define ANNEAL_NET_TOOLS_IMPORT_IMPORTED_H

#include "net/clients/host.h"

struct source_key {
    struct bytes name;
    unsigned database, stored; /* the database number, and the stored database, which SWAPDB does not change */
    uint64_t hash;
};
struct source_key source_key_of(const struct node *node, unsigned database, struct bytes name);

struct imported_key {
    uint64_t hash;
    uint64_t end_ms : 48; /* no part of the key expires earlier; 0: never */
    uint64_t stored : 8;
    uint64_t fields_expire : 1;
    uint64_t is_queued : 1; /* the open transaction writes the key */
    uint64_t is_unseen : 1; /* the current snapshot or scan has not reached the key */
};
void imported_set_end(struct imported_key *key, int64_t end_ms);

#define IMPORTED_PARTS 64U /* many small tables, so that growing one needs little extra memory */

/* Starts as {0}. Adding or removing a key moves others. */
struct imported {
    struct imported_part {
        struct imported_key *at;
        size_t count, cap;
    } parts[IMPORTED_PARTS];
    size_t count;
};

void imported_prefetch(const struct imported *keys, uint64_t hash);
struct imported_key *imported_find(const struct imported *keys, uint64_t hash);
struct imported_key *imported_add(struct imported *keys, const struct source_key *key); /* returns the existing entry, if any */
void imported_remove(struct imported *keys, uint64_t hash);
/* `stays` may change a key, and may see one twice. */
void imported_filter(struct imported *keys, bool (*stays)(struct imported_key *key, const void *arg), const void *arg);
void imported_fini(struct imported *keys);

#endif
