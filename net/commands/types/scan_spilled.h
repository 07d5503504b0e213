/* Names the spilled keys that SCAN, KEYS and RANDOMKEY come across. The names are on the SSD, so the keys are read back in batches, and
 * stay pinned until the command has seen them. */
#ifndef ANNEAL_NET_COMMANDS_TYPES_SCAN_SPILLED_H
#define ANNEAL_NET_COMMANDS_TYPES_SCAN_SPILLED_H

#include "net/engine/command.h"

/* Starts as {0}. */
struct met_keys {
    struct buf keys;
    size_t seen;
    uint64_t bytes;
    int64_t since_us; /* when the command last saw a key */
    bool may_omit;    /* set by RANDOMKEY, which can do without a key whose name is out of reach */
};
typedef void met_visit(struct shard *shard, struct key *key, void *arg);

static inline bool met_keys_wait(const struct met_keys *m) { return m->keys.len; }
bool met_keys_are_enough(const struct met_keys *m, const struct node *node); /* the batch is full */
/* shard_key_scan up to the tag `end`, with the shard locked. Keys on the SSD are added to *m, and *seen counts them. */
uint32_t met_keys_scan(struct met_keys *m, const struct call *call, uint32_t shard, uint32_t cursor, uint32_t end, size_t want,
                       met_visit *visit, void *arg, size_t *seen);
/* Adds an evicted key of the locked shard, whose value a peer has. */
void met_keys_fetch(struct met_keys *m, const struct call *call, uint32_t shard, uint64_t hash);
/* Adds a random spilled key of the locked shard. Returns false if there is none. */
bool met_keys_draw(struct met_keys *m, const struct call *call, uint32_t shard, struct rng *rng);

/* met_keys_visit visits the keys that were read back, and blocks on the disk if the command cannot pause. MET_LATE: an error was
 * appended. */
enum met_news { MET_ALL, MET_WAITS, MET_LATE };
enum met_news met_keys_visit(struct met_keys *m, struct call *call, bool pauses, met_visit *visit, void *arg);
#define MET_LOOK_US 1000 /* polling interval; the SSD reader wakes local clients sooner, but not remote sessions */
enum met_news met_refuse_unreachable(struct call *call); /* appends the error, and returns MET_LATE */
void met_keys_fini(struct met_keys *m, struct node *node);

#endif
