/* Finds what concurrent writes have left of evicted keys, so that a key is whole or absent.
 *
 * Example: a deletes a session to make room, while b sets one of its fields. That write wins, as it does over DEL. But a session with
 * one field is wrong, so each node that has both evicts this **remainder**, too. A string is never a remainder. If a has recreated
 * the key meanwhile, b evicts the new key, which would otherwise have a field of the old one.
 *
 *   which came first   how a merge finds the key
 *   the write          Evictions are flagged, and so is an answer without records that contains some.
 *   the eviction       The write names its **base**: an older write of the key. That was removed here, and the key is absent.
 *
 * The replication log tells an eviction from a DEL. If it has neither, the remainder is evicted while a member may lack some eviction of
 * this shard. So no memory is kept for an evicted key, however long a partition lasts.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_REMAINDERS_H
#define ANNEAL_LATTICE_REPLICATION_REMAINDERS_H

#include "core/sorted.h"
#include "lattice/replication/records.h"

struct key;
struct shard;

/* Part of a shard. Starts as {0}. */
struct remainders {
    struct vclock evictions; /* covers all evictions that a member may lack */
    enum record_cause cause; /* the highest cause among `evictions`; CAUSE_NONE: none */
    struct buf suspects;     /* possible remainders of the current merge */
    struct sorted found;     /* hashes of the keys that are to be evicted */
    struct sorted own;       /* those of them that are evicted even if they were recreated */
    struct sorted in_pull;   /* hashes of the keys that were evicted since this node sent its cells */
    uint64_t in_pull_most;   /* the limit of `in_pull`, since a pull may never be answered */
};

/* For senders. A live write of the key that is in `applied`; {0}: none was found. `key` may be NULL. */
struct dot remainders_base(const struct shard *shard, const struct key *key, uint64_t key_hash, const struct vclock *applied);
struct dot remainders_base_of_delta(const struct shard *shard, const struct key *key, uint64_t key_hash, uint64_t after);
/* The cause of the evictions that the asker may lack. */
enum record_cause remainders_cause_for(const struct shard *shard, const struct vclock *asker);
/* Adds a record for each remainder that is not evicted yet, since the asker would take it for a whole key. Its base has the counter 0. */
void remainders_list(const struct shard *shard, struct buf *records);

/* For merges. */
bool key_has_values(const struct shard *shard, uint64_t key_hash); /* in memory or evicted */
uint64_t elements_and_ghosts(const struct shard *shard);
void remainders_base_comes(struct shard *shard, uint64_t key_hash, struct dot base);             /* call it before the write is applied */
void remainders_key_removed(struct shard *shard, uint64_t key_hash, bool has_evicted_something); /* call it after a delta's removal */
/* Call these before an answer with this context is applied, for an eviction of one key or of unknown keys. */
void remainders_eviction_comes(struct shard *shard, uint64_t key_hash, const struct context *theirs);
void remainders_evictions_come(struct shard *shard, const struct context *theirs, enum record_cause cause);
/* An answer by cells has no bases, and omits elements that the asker had. So the asker records its evictions while it waits. */
void remainders_cells_leave(struct shard *shard);
void remainders_note_key(struct shard *shard, const struct record *eviction);
void remainders_cells_come(struct shard *shard);
void remainders_merge_ends(struct shard *shard, const struct context *theirs); /* `theirs` is NULL after a delta */
/* The parts of remainders_evictions_come and remainders_cells_come, for a merge that goes key by key. remainders_note_evictions returns
 * false if the sender had all writes of this shard, so that no key can be a remainder. */
bool remainders_note_evictions(struct shard *shard, const struct context *theirs, enum record_cause cause);
void remainders_evictions_come_to(struct shard *shard, uint64_t key_hash, const struct context *theirs, enum record_cause cause);
void remainders_cells_come_to(struct shard *shard, uint64_t key_hash);
void remainders_cells_end(struct shard *shard);

bool remainders_next(struct shard *shard, uint64_t *key_hash); /* takes a key that is to be evicted */
void remainders_stable(struct shard *shard, const struct vclock *stable);
void remainders_fini(struct shard *shard);

#endif
