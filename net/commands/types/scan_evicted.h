/* Names the evicted keys that SCAN, KEYS and RANDOMKEY come across. Peers send the names, so no value is fetched.
 *
 * A scan that has to ask also **reads ahead**: the same round trip asks about many keys beyond its cursor, and later calls find the answers
 * in a cache (gossip/fetch/key_names.h). A key without a name is left out only if every member has said that it lacks the key, and the
 * object store lacks it too. */
#ifndef ANNEAL_NET_COMMANDS_TYPES_SCAN_EVICTED_H
#define ANNEAL_NET_COMMANDS_TYPES_SCAN_EVICTED_H

#include "net/commands/types/scan_spilled.h"

#define UNNAMED_MOST 512U /* a scan asks when it has met so many keys without a name */
#define UNNAMED_POLLS_MAX 17U

typedef void unnamed_visit(struct bytes stored_name, enum key_type type, void *arg);

/* Starts as {0}. The caller sets the first three fields in each of its turns. */
struct unnamed_keys {
    const struct scan_options *options;
    unnamed_visit *visit;
    void *arg;
    struct name_cache *cache; /* NULL until a scan meets an evicted key */
    size_t hits, misses;      /* in the cache, since the last batch */
    struct unnamed_batch {
        struct buf keys;  /* array of struct key_name: the keys that the command needs now */
        struct buf ahead; /* array of struct key_name: the keys that are read ahead */
        size_t seen;
        struct key_names_poll *polls[UNNAMED_POLLS_MAX];
        size_t poll_count, answered;
        int64_t progress_us; /* 0: the names are not requested yet */
    } batch;
};

size_t unnamed_count(const struct unnamed_keys *u);
/* The next two functions need the shard locked. This one returns the tag before which the shard has at most about `want` evicted keys. */
uint32_t unnamed_find_end(const struct call *call, uint32_t index, uint32_t cursor, size_t want);
/* Visits the keys whose names are cached, and adds the others. Returns the count of both. */
size_t unnamed_add(struct unnamed_keys *u, const struct call *call, uint32_t index, uint32_t cursor, uint32_t end);
/* Adds a random evicted key of the call's database. The shard is locked. Returns false if there is none. */
bool unnamed_draw(struct unnamed_keys *u, const struct call *call, uint32_t index, struct rng *rng);
/* Visits some keys, and returns MET_ALL then. Those whose names come only with their values are added to `met`. `cursor` is SCAN's. */
enum met_news unnamed_visit_some(struct unnamed_keys *u, struct call *call, bool pauses, struct met_keys *met, uint64_t cursor);
/* Reads ahead from SCAN's cursor as far as memory allows. Blocks the thread, which must have no shard locked. */
void unnamed_prefetch(struct call *call, const struct scan_options *options, uint64_t cursor);
void unnamed_fini(struct unnamed_keys *u, struct node *node, bool has_scan_ended);

#endif
