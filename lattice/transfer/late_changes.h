/* Carries late writes and removals (tombstones/tombstones.h) from a key's old group to its new one.
 *
 * Dots of one group mean nothing in another. So a migration gives its **copies** a recognisable clock, and a migration tombstone has a
 * checksum of each value. An element with both stands for the listed writes, also after further migrations. Any other write there is
 * concurrent:
 *
 *   change         on the copy                              on another value
 *   a value        it wins if it is later than the listed   last writer wins
 *   a removal      the copy goes; later increments stay     nothing
 *   an increment   it counts                                it counts
 *   a TTL          it replaces the copied TTL               the longest wins
 *
 * A record may arrive twice. So the new group notes for a while which increments and list items it has applied.
 *
 *   additions := kind flags listed-end listed-time addition*           packed as core/pack.h says
 *   addition  := name flags value time check end increments
 *   increments := a text of (id n total base-n base-total)*
 *
 * Threads: hold the shard's lock. The key must be in memory. */
#ifndef ANNEAL_LATTICE_TRANSFER_LATE_CHANGES_H
#define ANNEAL_LATTICE_TRANSFER_LATE_CHANGES_H

#include "lattice/storage/keys.h"

enum {
    ADDITIONS_ARE_SURE = 1 /* a seal shows that no migration has copied the additions */,
    ADDITIONS_ARE_PART = 2 /* part of a collection that began earlier */
};
enum { ADDITION_HAS_VALUE = 1, ADDITION_IS_LISTED = 2, ADDITION_BEATS_COPY = 4, ADDITION_IS_AT_HEAD = 8 };

/* Sets whether the writes until shard_unlock are a migration's copies. */
void late_changes_set_clock(struct shard *shard, bool are_copies, int64_t now_ms);

/* Finds keys in the tombstones. Starts as {0}, and is valid until the shard changes. */
struct tombstone_index {
    struct buf tombstones, keys;
};
void tombstone_index_fini(struct tombstone_index *index);
/* Appends the writes that the tombstones of this ballot lack, or all if it is 0. False: there are none. */
bool late_changes_pack(struct shard *shard, struct tombstone_index *index, uint64_t ballot, struct key *key, int64_t now_ms,
                       struct buf *out);

enum late_result {
    LATE_MALFORMED,
    LATE_MERGED,
    LATE_REPLACED /* the key is new, or its string is. The caller writes its other attributes */
};
enum late_result late_changes_add(struct shard *shard, struct key_ref ref, struct bytes additions, int64_t end_ms, int64_t now_ms);
/* The first number of `removals` is the key's hash. Send a key's additions first, or it may be absent in between. */
bool late_changes_remove(struct shard *shard, struct bytes removals, int64_t now_ms);

#endif
