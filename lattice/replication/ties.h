/* A command, transaction or script **ties** the shards that it has used: a reader of the feed must pass on their next deltas together, in
 * one message to peers or one segment of the object store. The write-ahead log has a reader on each thread, and keeps its ties by thread
 * (persist/disk/batches.c).
 *
 * A delta has all unread writes of its shard, so ties are transitive: after MSET a b and MSET b c, all three shards go together.
 *
 * Threads: any. A shard's ties change only under its lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_TIES_H
#define ANNEAL_LATTICE_REPLICATION_TIES_H

#include "lattice/replication/feed.h"

#define TIED_SHARDS_MAX 4096U
#define TIED_SCRIPT_MS 5000 /* how long tied deltas wait for a slow script. Redis answers BUSY from then on */

/* The node's way to lock shards in any order. No function waits for a slow script. */
struct ties_locks {
    bool (*begin)(void *self); /* true: until `end`, this thread may wait for a shard while it holds others */
    bool (*lock)(void *self, uint32_t shard, bool may_wait);
    void (*end)(void *self);
    void *self;
};

struct ties *ties_new(struct shard *const *shards, uint32_t count, struct ties_locks locks);
void ties_free(struct ties *ties);
struct ties *shard_ties(const struct shard *shard); /* the ties of the shard's node; may be NULL */

/* Call before a command unlocks the first of its shards. It does nothing unless the command has written. */
void ties_add(struct ties *ties, const uint32_t *shards, size_t count);
bool shard_is_tied(const struct shard *shard, enum feed_reader reader); /* without the shard's lock, the result may be stale */
/* Call it when the reader has read the locked shard. `unread` is a set of shards or NULL, and gets the shards with the other writes of the
 * tied commands. */
void shard_untie(struct shard *shard, enum feed_reader reader, uint64_t *unread);

/* Shards that a thread holds at once. It may unlock each one as soon as it has read or written it. */
struct tied {
    struct ties *ties;
    bool may_wait;
    uint32_t count;
    uint16_t shards[TIED_SHARDS_MAX];
    uint64_t set[TIED_SHARDS_MAX / 64];
};
void tied_begin(struct tied *tied, struct ties *ties);        /* hold no shard */
bool tied_lock(struct tied *tied, uint32_t shard) MUST_CHECK; /* false: a slow script is in the way */
void tied_end(struct tied *tied);                             /* no further shard will be locked */
static inline bool tied_has(const struct tied *tied, uint32_t shard) { return tied->set[shard / 64] >> shard % 64 & 1; }

/* Locks the shard and all that are tied to it. False: a slow script has some of them, and only the others are locked. Hold no shard. */
bool tied_lock_all(struct tied *tied, const struct shard *first, enum feed_reader reader) MUST_CHECK;

#endif
