/* Messages for a link that is slow. A **lean** message has ghosts (storage/ghosts.h) in place of large values, so the receiver learns at
 * once that a key has changed. It fetches the values afterwards. */
#ifndef ANNEAL_LATTICE_REPLICATION_LEAN_H
#define ANNEAL_LATTICE_REPLICATION_LEAN_H

#include "lattice/replication/exchange.h"

/* Reads a delta of any replica, and appends it to `out` with ghosts for values and patches of `large_bytes` or more. The copy fits the
 * dictionary of the reader's message. False: the delta is malformed. Needs no lock. */
bool delta_copy_lean(const struct shard *shard, struct wire_reader *reader, size_t large_bytes, struct buf *out) MUST_CHECK;

/* Appends the dots of up to `most` missing values of a key. True if fetching only these pays: the list is complete, and another value of
 * the key is here or may arrive. Hold the shard's lock. */
bool shard_lacked_dots(const struct shard *shard, uint64_t key_hash, size_t most, struct buf *dots);
/* shard_write_held, but only with the elements that have one of the dots. They are sorted by dot_compare. */
void shard_write_held_of(struct shard *shard, struct wire_writer *writer, uint64_t key_hash, const struct dot *dots, size_t count);
/* How many leading dots have values that total about `bytes`. At least one. */
size_t shard_dots_that_fit(struct shard *shard, uint64_t key_hash, const struct dot *dots, size_t count, size_t bytes);

/* Flags for the values fetches have brought since shard_forget_fetched. NEW: a value that was never here. Both functions need no lock. */
enum { FETCHED_AGAIN = 1, FETCHED_NEW = 2 };
unsigned shard_fetched(const struct shard *shard);
void shard_forget_fetched(struct shard *shard);

#endif
