/* Merges a large answer in slices, between which clients use the shard. README.md ("Merging in slices") says why that is safe.
 *
 * The answer takes effect at merge_begin, and cannot fail afterwards. But each key is merged only when its turn comes, or when a command
 * needs it. So while shard_is_merging:
 *
 *   a command            calls shard_merge_key for each of its keys
 *   internal keys        are merged already, and may be used
 *   deltas of own writes are built as always
 *   eviction             spares unmerged keys, which count as reserved (replication/reserved.h)
 *   expiry               holds the keys that are due, which sends their events, and removes none
 *   all other work       waits, or calls shard_finish_merge
 *
 * Threads: hold the shard's lock, unless a comment says otherwise. */
#ifndef ANNEAL_LATTICE_MERGING_MERGING_H
#define ANNEAL_LATTICE_MERGING_MERGING_H

#include "lattice/shard.h"

struct merge;

/* Is called with the shard locked, after merge_begin and after each shard_merge_slice. `before` is what the shard had applied when the
 * merge began. It is NULL if the merge may change more than the writes beyond that, since it may refill ghosts. */
struct merge_listener {
    void (*changed)(void *arg, uint32_t shard, const struct vclock *before); /* may be NULL */
    void *arg;
};

/* A snapshot of the shard's state that parsing reads, so that parsing needs no lock. It must be recent. */
struct glance {
    uint64_t own, elements;
    bool is_unused; /* the caller sets it if no client waits for the shard. An empty one then takes an answer of one piece at once */
};
struct glance shard_glance(const struct shard *shard);

/* merge_new and the merge_read functions need no lock. The latter return false if the message is malformed: then free the merge. *asked
 * must outlive merge_begin. */
struct merge *merge_new(struct shard *shard, struct merge_listener listener);
bool merge_read_piece(struct merge *m, struct glance glance, struct wire_reader *reader) MUST_CHECK;
bool merge_read_last_piece(struct merge *m, struct glance glance, struct wire_reader *reader, const struct shard_summary *asked) MUST_CHECK;
/* After freeing a merge that has begun and not ended, the shard is unusable and must be freed. */
void merge_free(struct merge *m);

/* Fails as shard_read_answer does. A small answer is merged at once. `reader` is that of the last piece, and may be closed afterwards. */
enum status merge_begin(struct merge *m, const struct wire_reader *reader, int64_t now_ms) MUST_CHECK;
bool merge_is_sliced(const struct merge *m); /* true if merge_begin will merge in slices */
uint64_t merge_bytes(const struct merge *m); /* the memory of unmerged elements. Needs no lock before merge_begin */

/* Use counts of peers (shard_read_uses) wait until their keys are merged. Only the merge's owner may call these; merge_keep_uses needs no
 * lock. */
void merge_keep_uses(struct merge *m, struct bytes uses);
bool merge_uses_slice(struct merge *m); /* false: there was nothing to do */

/* Reads all whole units that the reader has, and leaves it before the rest. They go to *gathered, as those of shard_read_piece do, unless
 * that pointer is NULL. The units of ghosts are appended to `ghosts`, since they belong into the last piece. */
void shard_read_units(struct shard *shard, struct wire_reader *reader, bool in_pieces, struct shard **gathered, struct buf *ghosts);
/* shard_read_last_piece for an image. It moves a large key bit by bit, so that the key is not in memory twice. */
enum status shard_merge_gathered(struct shard *shard, struct wire_reader *reader, struct shard *gathered, int64_t now_ms) MUST_CHECK;

bool shard_is_merging(const struct shard *shard);
bool shard_merge_slice(struct shard *shard); /* false: there was nothing to do */
void shard_lock_merged(struct shard *shard); /* shard_lock, then merges all remaining slices */

/* The functions below do not call the listener, so commands may use them. Call shard_remove_void afterwards. */
void shard_merge_key(struct shard *shard, uint64_t key_hash);
/* False if the key is large. It is then merged by the next slices. */
bool shard_try_merge_key(struct shard *shard, uint64_t key_hash) MUST_CHECK;
void shard_finish_merge(struct shard *shard);

#endif
