/* Messages for a link that is slow. A **lean** message has ghosts (storage/ghosts.h) in place of large values, so the receiver learns at once
 * that a key has changed. It fetches the values afterwards. From format level 3 on. */
#ifndef ANNEAL_LATTICE_REPLICATION_LEAN_H
#define ANNEAL_LATTICE_REPLICATION_LEAN_H

#include "lattice/replication/exchange.h"

/* Reads a delta of any replica, and appends it to `out` with ghosts for values and patches of `large_bytes` or more. The copy fits the dictionary of the
 * reader's message. False: the delta is malformed. Needs no lock. */
bool delta_copy_lean(const struct shard *shard, struct wire_reader *reader, size_t large_bytes, struct buf *out) MUST_CHECK;

/* Appends a `struct dot` for each value that is missing of a key, but for `most` at most. Returns true if these are all, and some other value
 * of the key is here, or may come meanwhile. Then it pays to ask for these alone. Hold the shard's lock. */
bool shard_lacked_dots(const struct shard *shard, uint64_t key_hash, size_t most, struct buf *dots);
/* shard_write_held, but only with the elements that have one of the dots. They are sorted by dot_compare. */
void shard_write_held_of(struct shard *shard, struct wire_writer *writer, uint64_t key_hash, const struct dot *dots, size_t count);
/* How many of these dots, from the first on, have values of about `bytes`. At least one. */
size_t shard_dots_that_fit(struct shard *shard, uint64_t key_hash, const struct dot *dots, size_t count, size_t bytes);

/* Says which values fetches have brought since shard_forget_fetched. NEW: one that was never here. Both need no lock. */
enum { FETCHED_AGAIN = 1, FETCHED_NEW = 2 };
unsigned shard_fetched(const struct shard *shard);
void shard_forget_fetched(struct shard *shard);

#endif
