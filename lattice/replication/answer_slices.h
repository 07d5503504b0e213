/* The work of a pull that reads a whole shard, in slices between which clients use it. Messages are as without slices.
 *
 * Threads: hold the shard's lock, unless a comment says otherwise. */
#ifndef ANNEAL_LATTICE_REPLICATION_ANSWER_SLICES_H
#define ANNEAL_LATTICE_REPLICATION_ANSWER_SLICES_H

#include "lattice/replication/exchange.h"

/* Changes that the replication log does not record make slices useless. After this many tries, the work is done at once. */
#define SLICED_TRIES 3U

bool shard_is_large(const struct shard *shard); /* reading the whole shard at once would stall clients */
bool shard_answer_reads_all(const struct shard *shard, const struct shard_summary *asker);
/* While pieces are under way, the replication log must keep its records. Calls nest, and need no lock. */
void shard_keep_log(struct shard *shard, bool keeps);

/* The sums of finer cells (fine_sums.c). */
struct fine_sums;
struct fine_sums *fine_sums_begin(struct shard *shard, const struct shard_refinement *refinement);
bool fine_sums_slice(struct fine_sums *f); /* true after the last slice */
/* For the asker: adds the sums to a summary with cells, taken under the same hold of the lock as fine_sums_begin. */
void fine_sums_ask(struct fine_sums *f, struct shard_summary *summary);
/* For the sender: compares the sums with the asker's, and sets *rest for the first piece. */
bool shard_needs_fine_sums(const struct shard *shard, const struct shard_summary *asker);
void fine_sums_answer(const struct fine_sums *f, const struct shard_summary *asker, struct buf *rest);
void fine_sums_free(struct fine_sums *f); /* needs no lock; `f` may be NULL */

/* shard_write_piece, but a piece of the first pass also ends when a slice of the shard was read. *may_grow is true then: after
 * piece_reopen, the next call adds to the same piece. */
enum status shard_write_slice(struct shard *shard, struct wire_writer *writer, const struct shard_summary *asker, struct buf *rest,
                              size_t bytes_max, bool *may_grow) MUST_CHECK;
static inline void piece_reopen(struct wire_writer *writer) { writer->body.len--; /* the 0 that ends the units */ }

#endif
