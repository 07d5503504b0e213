/* Names the evicted keys that SCAN, KEYS and RANDOMKEY come across. Peers send the names, so no value is fetched. A key that no reachable
 * member has is left out, just as GET misses it. */
#ifndef ANNEAL_NET_COMMANDS_TYPES_SCAN_EVICTED_H
#define ANNEAL_NET_COMMANDS_TYPES_SCAN_EVICTED_H

#include "net/commands/types/scan_spilled.h"

#define UNNAMED_MOST 512U /* names requested at a time */

/* Starts as {0}. */
struct unnamed_keys {
    struct buf keys; /* array of struct key_name */
    size_t seen;
    struct key_names_poll *poll;
    int64_t asked_us; /* 0: the names are not requested yet */
};
typedef void unnamed_visit(struct bytes stored_name, enum key_type type, void *arg);

size_t unnamed_count(const struct unnamed_keys *u);
/* The next two functions need the shard locked. This one returns the tag before which the shard has at most about `want` evicted keys. */
uint32_t unnamed_find_end(const struct call *call, uint32_t index, uint32_t cursor, size_t want);
size_t unnamed_add(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor, uint32_t end); /* returns the count */
/* Adds a random evicted key of the call's database. The shard is locked. Returns false if there is none. */
bool unnamed_draw(struct unnamed_keys *u, const struct call *call, uint32_t index, struct rng *rng);
/* Visits some keys. Those whose names come only with their values are added to `met`. Returns false if the client must wait for names. */
bool unnamed_visit_some(struct unnamed_keys *u, struct call *call, bool pauses, struct met_keys *met, unnamed_visit *visit, void *arg);
void unnamed_fini(struct unnamed_keys *u, struct node *node);

#endif
