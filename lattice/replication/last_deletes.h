/* Remembers recent deletes, and finds the concurrent writes that must not outlive them.
 *
 * A DEL removes only the writes that its node has seen. Two rules make others **void**:
 *
 *   1. A string is void if it is older than a DEL of its key, or than a value that was evicted.
 *   2. An update (marks.h) of a string or field is void if it is concurrent with a DEL that found the key.
 *
 * Example: a deletes a session, while b saves it again. Each node that has both finds b's write void, and removes it by a write of its own
 * (cache/losers.h). So the join needs no special rule.
 *
 * A delete is remembered until it is causally stable, or until newer ones need its room. It travels in its delta, and in answers and
 * images as a record of KIND_LAST_DELETE. Nodes of 0.5.0 ignore both.
 *
 * An update does not say which value it has replaced. These facts show that it is concurrent with a delete:
 *
 *   the update came first    Its writer marks no updates of a key for MARKS_PAUSE_MS after it has learned of a delete.
 *   it comes in an answer    The sender has not applied the delete.
 *   it comes in a delta      No other value has come since the delete. A writer sends a new value before it marks an update of it.
 *                            If it may be of a field that was added, or has overtaken a value, the shard pulls instead.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_LAST_DELETES_H
#define ANNEAL_LATTICE_REPLICATION_LAST_DELETES_H

#include "core/bytes.h"
#include "core/sorted.h"
#include "lattice/storage/hooks.h"

#define DELETE_MARGIN_MS 20 /* clocks cannot order a DEL and a write that are closer than this */
#define MARKS_PAUSE_MS 60000

enum delete_kind {
    DELETE_OF_ABSENT, /* rule 1 */
    DELETE_OF_VALUE,  /* both rules */
    DELETE_EVICTION,  /* rule 1 */
    DELETE_EXPIRY,    /* no rule: a client has recreated an expired key, so its updates are not of the old value. It is never sent */
};

/* A delete as one number, for messages and the replication log; 0: there is none. Strings from before `before_ms` are void. */
static inline uint64_t delete_word(enum delete_kind kind, int64_t before_ms) { return (uint64_t)before_ms << 2 | kind; }

/* The void values of a key: those of the dot's replica up to `clock`, and of these only updates, unless the key is a string. */
struct void_range {
    uint64_t key_hash, clock;
    struct dot dot;
};

/* Part of a shard. Starts as {0}. */
struct last_deletes {
    /* One ring for DELs, and one for the rest, so that evictions cannot push out a logout. Deletes are numbered from 1. */
    struct delete_ring {
        struct last_delete *at;
        uint32_t *newest; /* for each bucket, the number of its last delete */
        uint32_t first, count, cap;
    } rings[2];
    int64_t latest_ms;     /* no `before_ms` is later */
    struct vclock stable;  /* all members have applied these writes, and their concurrent writes are here */
    struct buf found;      /* struct void_range */
    struct sorted undated; /* ghosts that are concurrent with a delete. They have no clock, so they are judged when their value comes */
    struct merge_source {
        bool is_peer;                 /* false: stored data, or no merge. Its order says nothing about concurrency */
        const struct vclock *applied; /* by the sender of an answer; else NULL */
        uint64_t clock;               /* the sender's; 0: unknown */
    } source;
};

static inline bool last_deletes_any(const struct last_deletes *d) { return d->rings[0].count | d->rings[1].count; }

void last_deletes_add(struct shard *shard, uint64_t key_hash, struct dot dot, uint64_t word); /* for a write of this node */
/* For a peer's delete that is new here. Call it after a delta's removal, or before an answer is merged. `may_have_values`: of the key. */
void last_deletes_learn(struct shard *shard, uint64_t key_hash, struct dot dot, uint64_t word, bool may_have_values);
uint64_t last_deletes_word(const struct shard *shard, uint64_t key_hash, struct dot dot); /* 0: it is forgotten */
/* Appends a struct record for each delete beyond `asker`. */
void last_deletes_list(const struct shard *shard, const struct vclock *asker, struct buf *records);
bool last_deletes_pause_marks(const struct shard *shard, uint64_t key_hash);

/* Call it for each value that a merge adds, or for its ghost. `clock` is 0 if it is unknown. */
void last_deletes_judge(struct shard *shard, uint64_t key_hash, enum kind kind, struct dot dot, uint64_t clock);
void last_deletes_own_replaced(struct shard *shard, uint64_t key_hash); /* a merge removes a value that this node has written */
/* True if a value would be void when it arrives from a node that has applied `applied`. */
bool last_deletes_would_void(const struct shard *shard, uint64_t key_hash, enum kind kind, const struct payload *value,
                             const struct vclock *applied);
bool last_deletes_void_updates(const struct shard *shard, uint64_t key_hash); /* the key is deleted, and has got no value since */
bool last_deletes_found(const struct shard *shard, uint64_t key_hash);        /* void values of the key were found lately */

bool last_deletes_await_stability(const struct shard *shard);
void last_deletes_stable(struct shard *shard, const struct vclock *stable);
void last_deletes_fini(struct shard *shard);

#endif
