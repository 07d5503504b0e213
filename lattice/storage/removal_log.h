/* Why keys are gone: the table of reasons, their counters, and each shard's log of recent removals, for ANNEAL KEY.
 *
 * The log has a fixed size, holds hashes instead of names, and is never stored or sent. It has a ring for each class of reasons, so that
 * expiry and eviction cannot push out a logout. A node records the reason of its own removals. Of a peer's it records only the origin.
 *
 * Threads: hold the shard's lock, unless a comment says otherwise. */
#ifndef ANNEAL_LATTICE_STORAGE_REMOVAL_LOG_H
#define ANNEAL_LATTICE_STORAGE_REMOVAL_LOG_H

#include "core/lanes.h"
#include "core/metric.h"
#include "lattice/storage/keys.h"

/* X(REASON, name, class, text). HAS_USER reasons also get the command and the user. Each has a metric removed_name. */
#define REMOVAL_REASONS(X)                                                                                                                 \
    X(DELETED, deleted, RING_DELETES | HAS_USER, "a command deleted or renamed the key, or gave it a TTL in the past")                     \
    X(REVOKED, revoked, RING_DELETES | HAS_USER, "a command revoked the key, or deleted it under final-deletes")                           \
    X(FLUSHED, flushed, RING_DELETES | HAS_USER | OF_DATABASE, "a command flushed the key's database")                                     \
    X(PURGED, purged, RING_DELETES, "a tag of the key was purged")                                                                         \
    X(EMPTIED, emptied, RING_ROUTINE | HAS_USER, "a command removed the key's last element")                                               \
    X(REPLACED, replaced, RING_ROUTINE | HAS_USER, "a command such as COPY or ZUNIONSTORE replaced the key with its result")               \
    X(EXPIRED, expired, RING_ROUTINE, "the key's TTL ended, or that of its last field")                                                    \
    X(EXPIRED_EARLY, expired_early, RING_ROUTINE, "the key's TTL ended, and memory was too short to await a peer's refresh")               \
    X(EVICTED, evicted, RING_ROUTINE, "maxmemory-policy evicted the key")                                                                  \
    X(EVICTED_SSD, evicted_ssd, RING_ROUTINE, "maxmemory-policy evicted the key from the SSD")                                             \
    X(CROWDED_OUT, crowded_out, RING_ROUTINE, "the key was among the oldest when names and counters filled a smaller node")                \
    X(LOST, lost, RING_RARE, "the key's value was evicted here, and no node had it any more")                                              \
    X(REMAINDER, remainder, RING_RARE, "a concurrent write had left only a part of the removed key")                                       \
    X(NOT_LOADED, not_loaded, RING_RARE, "the stored data exceeded maxmemory at the start, so the key was dropped")                        \
    X(STALE_FILL, stale_fill, RING_RARE, "cache-keys dropped the key, since its write came late or conflicted with a SET NX")              \
    X(REVOKED_WRITE, revoked_write, RING_RARE, "the key was revoked, so a concurrent or later write was removed")                          \
    X(LATE_WRITE, late_write, RING_RARE, "a delete or eviction of the key won against a concurrent write")                                 \
    X(UNFINISHED, unfinished, RING_RARE, "a large copy to the key was interrupted")                                                        \
    X(MOVED, moved, RING_RARE, "the key moved to another group, or to or from the voters")                                                 \
    X(REPEATED, repeated, RING_RARE, "the node repeated an earlier delete, after a resync or a migration, or for a leaf")                  \
    X(RESYNC, resync, RING_RARE | OF_DATABASE, "the node dropped its data to resync, and lost the keys that only it had")                  \
    X(PEER, peer, RING_ROUTINE, "another node removed the key")

enum removal_class { RING_DELETES, RING_ROUTINE, RING_RARE, REMOVAL_RINGS, HAS_USER = 4, OF_DATABASE = 8 };
enum removal_reason {
    REMOVAL_NONE, /* not recorded: the key had no value, or gets a new one in the same write, or the caller records it */
#define X(REASON, ...) REMOVAL_##REASON,
    REMOVAL_REASONS(X)
#undef X
        REMOVAL_END
};
struct removal_row {
    const char *name, *text;
    unsigned class;
};
extern const struct removal_row removal_table[REMOVAL_END];

#define REMOVAL_USER_BYTES 20U
struct removed_key {
    uint64_t key_hash; /* the stored database, for a reason with OF_DATABASE */
    int64_t at_ms;
    uint8_t reason;
    uint16_t command;              /* 1 + command_number; 0: none */
    char user[REMOVAL_USER_BYTES]; /* not terminated if it is full */
    uint64_t origin;               /* the node of REMOVAL_PEER; 0: unknown, as after a pull */
};

/* Shared by the shards of a node. Any thread. */
struct removal_counts {
    atomic_uint halvings;                  /* any thread may raise it. Each log then shrinks so often, and forgets its entries */
    struct lanes lanes;                    /* a word for each reason */
    void (*sign)(struct removed_key *one); /* adds the command that this thread runs; may be NULL */
};
struct removal_stats {
    uint64_t of[REMOVAL_END];
};
struct removal_stats removal_stats(const struct removal_counts *counts);
extern const struct metric_table removal_metrics;

/* Turns the log on. It takes up to `bytes`, as it fills. `counts` must outlive the shard. */
void shard_log_removals(struct shard *shard, struct removal_counts *counts, size_t bytes);
void removal_log_free(struct shard *shard);

void removal_note(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t at_ms);
/* For a key that only other nodes may have. It is not counted. */
void removal_note_absent(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t at_ms);
/* Call it before all keys of a stored database are removed. DATABASES_MAX: of all databases. */
void removal_note_database(struct shard *shard, unsigned database, enum removal_reason reason, int64_t at_ms);

/* A merge removes old writes before it adds new ones. So it lists the keys that have lost their value, and records those that are still
 * absent at its end. `is_delete`: the key that was listed last got a command's delete. A replay of stored data is not counted. */
void removal_suspect(struct shard *shard, uint64_t key_hash);
void removal_is_delete(struct shard *shard, uint64_t key_hash);
void removal_merge_ends(struct shard *shard, uint32_t origin, uint64_t clock, bool is_replay);

struct removal_history {
    struct removed_key last;         /* of the key or its database. REMOVAL_NONE: the log has none */
    int64_t deletes_ms, expiries_ms; /* the log has forgotten rare removals and deletes, and routine ones, up to these times; or 0 */
};
struct removal_history removal_history(const struct shard *shard, unsigned database, uint64_t key_hash, bool is_revoked);

#endif
