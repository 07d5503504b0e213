/* A shard holds a part of the key space: its keys and values, the context that merges need, and a log of what was written.
 * A node locks and replicates each shard by itself. README.md explains how values are merged.
 * The headers that are included below have the calls of the lower floors.
 *
 * Ownership: the shard copies the names and values that it is given.
 * Threads: hold the shard's lock for every call below, unless its comment says otherwise. Returned pointers are valid until
 * you release the lock or change the shard.
 * Time: `now_ms` is Unix time in milliseconds. It decides which keys have expired, and moves the clock that orders writes. */
#ifndef ANNEAL_LATTICE_SHARD_H
#define ANNEAL_LATTICE_SHARD_H

#include "lattice/cache/features.h"
#include "lattice/cache/filling.h"
#include "lattice/cache/reclaim.h"
#include "lattice/ssd/spill.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/reserved.h"
#include "lattice/storage/keys.h"
#include "lattice/values/revived.h"

struct shard *shard_new(uint32_t index, const struct shard_config *config);
void shard_free(struct shard *shard);
/* Empties the shard. Its next writes are those of replica `self`. A node does this when the others have declared it gone. */
void shard_reset(struct shard *shard, uint32_t self);
/* The next writes are those of replica `self`, and the keys stay. Only for a shard that one node at a time writes, and whose log is empty. */
void shard_write_as(struct shard *shard, uint32_t self);
uint64_t shard_mem_about(const struct shard *shard); /* about shard_mem_bytes, when it was last unlocked; needs no lock */

void shard_lock(struct shard *shard);
/* Returns false if another thread has the lock. */
bool shard_try_lock(struct shard *shard) MUST_CHECK;
/* The same, but waits until this time of the monotonic clock. */
bool shard_lock_until(struct shard *shard, int64_t mono_us) MUST_CHECK;
bool shard_try_lock_first(struct shard *shard) MUST_CHECK; /* for a caller that will wait if it fails: see lock_try_first */
/* The thread that has the lock will keep it for long. Others then do not wait, if they can come back later. Any thread may ask, without the lock. */
void shard_set_slow(struct shard *shard, bool slow);
bool shard_is_slow(const struct shard *shard);
/* Everything that was written since shard_lock is one group: other nodes get all of it, or nothing. */
void shard_unlock(struct shard *shard);

/* ---------------------------------------------------------------- reading */

/* For keys of several shards that will be used soon, so that their cache misses overlap. First call shard_expect for all of them: it needs no
 * lock, and prefetches what leads to the key. Then shard_guess returns where the key probably is, or NULL. Prefetch that, but never read it. */
void shard_expect(const struct shard *shard, uint64_t key_hash, bool writes);
const void *shard_guess(struct shard *shard, struct key_ref ref, bool writes);

/* Goes through the visible keys of all databases. Start with {0}; NULL is the end. */
struct key *shard_key_next(struct shard *shard, struct keys_at *at, int64_t now_ms);

struct key *shard_listed_key(struct shard *shard, uint64_t key_hash, int64_t now_ms); /* NULL unless SCAN shows it */

/* A random visible key; NULL if there is none. All are nearly equally likely, unless most keys of
 * the database are hidden (expired, or removed). */
struct key *shard_key_random(struct shard *shard, unsigned database, struct rng *rng, int64_t now_ms);
/* For SCAN: visits at least `want` keys from `cursor` on, and returns the next cursor. Cursors begin at 0 and end at
 * TABLE_TAGS. A key that exists during the whole scan is visited. */
uint32_t shard_key_scan(struct shard *shard, unsigned database, uint32_t cursor, size_t want, int64_t now_ms,
                        void (*visit)(struct key *key, void *arg), void *arg);
/* True if the key has changed since then: it was written or removed, here or on another node, or it has expired. Adding a
 * member that the key has already is no change. */
bool shard_watch_broken(struct shard *shard, struct key_ref ref, const struct watch *watch, int64_t now_ms);

/* ---------------------------------------------------------------- writing Each call is one or more writes, each with a dot
 * of its own. If the key has expired, its old content is removed first. */

void shard_set(struct shard *shard, struct key_ref ref, struct bytes value, bool keep_ttl,
               int64_t now_ms);
/* shard_set with an expiry that belongs to this value: it does not count if a concurrent SET wins. EXPIRY_NEVER: there is none. */
void shard_set_until(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms);
/* Replaces the string by one that was made from it, as APPEND does. The key keeps its expiry and its note (note.h). */
void shard_edit(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms);
/* shard_edit for a change of some bytes, as SETRANGE makes it. A string that is too short gets zeros first. */
void shard_patch(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t now_ms);
/* shard_patch for a client's command, which says how its bytes join those of a string that has expired only here. */
void shard_change(struct shard *shard, struct key_ref ref, enum string_change change, size_t at, struct bytes part, int64_t now_ms);
/* shard_set_until for such a change. */
void shard_patch_until(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t at_ms, int64_t now_ms);
/* True if a patch of a string of this length costs as much as its bytes. Else each one may copy the string. */
bool shard_patches_in_place(size_t len);
/* Adds `by` to the string, which must be a number or absent. The caller has checked that the sum is in range. */
void shard_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms);
/* Writes a field of a hash, a member of a set, and so on. Members of sets have an empty value. */
void shard_write_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, struct bytes value, int64_t now_ms);
/* Writes all fields of a new hash, or all members of a new set, which is quicker than one by one. `words` has `count` names, in a hash each with
 * its value behind it. False: nothing was written, because the key exists, or names repeat, or they are many, or a feature needs single writes. */
bool shard_begin_fields(struct shard *shard, struct key_ref ref, enum key_type type, const struct bytes *words, size_t count, int64_t now_ms) MUST_CHECK;
void shard_add_to_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, __int128 by, int64_t now_ms);
static inline void shard_add_member(struct shard *shard, struct key_ref ref, struct bytes member, int64_t now_ms) {
    shard_write_field(shard, ref, KEY_SET, member, (struct bytes){0}, now_ms);
}
static inline void shard_set_field(struct shard *shard, struct key_ref ref, struct bytes field, struct bytes value, int64_t now_ms) {
    shard_write_field(shard, ref, KEY_HASH, field, value, now_ms);
}
static inline void shard_increase_field(struct shard *shard, struct key_ref ref, struct bytes field, __int128 by, int64_t now_ms) {
    shard_add_to_field(shard, ref, KEY_HASH, field, by, now_ms);
}
/* Expiries of fields. `at_ms` is after now_ms and at most FIELD_EXPIRY_MAX, or EXPIRY_NEVER. shard_set_field clears the
 * expiry of its field, and shard_increase_field keeps it. */
#define FIELD_KEEPS_EXPIRY INT64_MIN /* for shard_set_field_until */
void shard_set_field_until(struct shard *shard, struct key_ref ref, struct bytes name, struct bytes value, int64_t at_ms, int64_t now_ms);
/* Does nothing if the field does not exist. EXPIRY_NEVER is HPERSIST, which wins over concurrent expiries. */
void shard_expire_field(struct shard *shard, struct key_ref ref, struct bytes name, int64_t at_ms, int64_t now_ms);
/* True if the field existed. */
bool shard_remove_field(struct shard *shard, struct key_ref ref, enum key_type type,
                        struct bytes name, int64_t now_ms);
/* Items of lists. The key must be a list, or absent for an insertion. `rank` counts from 0. An inserted item comes before the one that had
 * this rank, or at the end. A replaced one keeps its place among items that other nodes insert. */
void shard_insert_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms);
void shard_push_items(struct shard *shard, struct key_ref ref, bool right, const struct bytes *values, size_t count, int64_t now_ms); /* one after another */
void shard_replace_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms);
/* Removes neighbours, of a list or a stream, beginning with this rank. */
void shard_remove_items(struct shard *shard, struct key_ref ref, enum key_type type, uint64_t rank, uint64_t count, int64_t now_ms);
static inline void shard_remove_item(struct shard *shard, struct key_ref ref, uint64_t rank, int64_t now_ms) {
    shard_remove_items(shard, ref, KEY_LIST, rank, 1, now_ms);
}
/* `at_ms` is Unix time. EXPIRY_NEVER is PERSIST, which wins over concurrent expiries. */
void shard_expire(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms);
/* FLUSHALL. It removes all writes that this shard has heard of, also on nodes that get them later. */
void shard_flush(struct shard *shard, int64_t now_ms);
/* FLUSHDB. It does the same to the keys of one database only. */
void shard_flush_database(struct shard *shard, unsigned database, int64_t now_ms);

/* ------------------------------------------------------------ replication */

/* Makes a shard that shows the key as another node has sent it (shard_write_key), but without what was removed here. Only this thread uses it, and
 * frees it. NULL: the message is malformed. *is_ahead, if given: the sender has writes that this shard lacks. The key is then merged with
 * this shard's copy. The sender's last dot may follow the key. */
struct shard *shard_shown(struct shard *shard, struct wire_reader *reader, bool *is_ahead);
/* Reads over a delta without applying it. Needs no lock. */
enum status shard_skip_delta(const struct shard *shard, struct wire_reader *reader) MUST_CHECK;
/* Adds a piece to *gathered, a shard that holds the pieces so far. It is NULL before the first piece, and the caller frees
 * it. `shard` itself does not change yet. */
enum status shard_read_piece(struct shard *shard, struct wire_reader *reader, struct shard **gathered) MUST_CHECK;

/* Tells the shard that all members have applied the writes up to `stable`. It removes them from its log, and forgets
 * increments whose reset all members have applied. Returns false if resets wait for more (shard_resets_await). */
bool shard_stable(struct shard *shard, const struct vclock *stable);
bool shard_remembers(const struct shard *shard); /* whether shard_stable will have something to forget */

/* INCRBY as one step, which decodes the counter only once. `key` is the string that shard_find has returned, or NULL.
 * STATUS_ERR_INVALID: the value is not an integer. STATUS_ERR_OVERFLOW: the sum is out of range. */
enum status shard_add_integer(struct shard *shard, struct key_ref ref, struct key *key, int64_t by, int64_t now_ms,
                              int64_t *sum) MUST_CHECK;

#endif
