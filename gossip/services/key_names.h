/* Asks members for the names of evicted keys, since a ghost has only their hashes. Any thread, with any shards locked. */
#ifndef ANNEAL_GOSSIP_SERVICES_KEY_NAMES_H
#define ANNEAL_GOSSIP_SERVICES_KEY_NAMES_H

#include "lattice/shard.h"

struct gossip;

#define KEY_NAMES_PATTERN_BYTES_MAX 256U
#define KEY_NAME_MISMATCH 127U /* on the wire, in place of a type */

/* The caller sets `hash`, `id` and `shard`, zeroes the other fields, and frees `name`. */
struct key_name {
    uint64_t hash;
    uint64_t id; /* for name_cache.h */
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

#endif
