/* The part of shard.h that replication provides: deltas, pulls and their answers. shard.h has the rules for all calls. */
#ifndef ANNEAL_LATTICE_REPLICATION_EXCHANGE_H
#define ANNEAL_LATTICE_REPLICATION_EXCHANGE_H

#include "lattice/storage/keys.h"
#include "lattice/values/wire.h"

/* A command that writes several elements gives all of them one clock, so that it wins or loses against a concurrent command
 * as a whole. shard_tick returns a clock that is later than all writes in this shard. All writes have the clock that is
 * given to shard_write_at, until shard_unlock. */
uint64_t shard_tick(struct shard *shard, int64_t now_ms);
void shard_write_at(struct shard *shard, uint64_t clock);
/* Call these around writes whose condition has held, so that a merge can keep its sense. Pass the result of the first to the second. */
uint64_t shard_begin_condition(struct shard *shard, enum write_condition condition);
void shard_end_condition(struct shard *shard, uint64_t plain);

/* Marks the writes since shard_mark_own as removals of expired data. If they are lost, other nodes repeat them. */
void shard_note_expiring(struct shard *shard);
uint64_t shard_own_to_keep(const struct shard *shard); /* shard_own, without trailing expirations */

uint64_t shard_log_bytes(const struct shard *shard); /* the replication log's share of shard_mem_bytes */
/* Trims the replication log to `bytes`, oldest records first. Own writes stay until all readers of the feed have them. */
void shard_trim_log(struct shard *shard, uint64_t bytes);
void shard_cut_log(struct shard *shard, uint64_t bytes); /* also drops those. Their readers then need the whole shard */
/* The writes that members must have applied before the next resets are forgotten. NULL: there are no resets. */
const struct vclock *shard_resets_await(const struct shard *shard);
bool shard_has_many_resets(const struct shard *shard); /* forgetting more at once would stall clients */
/* Forgets the reset increments of the replicas with a 1 in `among`, which have applied the awaited writes. For a shard whose resets take
 * too much memory. */
void shard_forget_among(struct shard *shard, const struct vclock *among);
/* For a node without peers: forgets the resets of keys that loading deletes, and the replication log, whose deltas would need them. */
void shard_forget_shed(struct shard *shard);
/* As shard_forget_among, but more replicas will confirm soon. The resets that are left are **late**. */
void shard_forget_prompt(struct shard *shard, const struct vclock *among);
/* shard_resets_await and shard_forget_among for late resets. `among` is NULL if the awaited writes are stable. */
const struct vclock *shard_late_resets_await(const struct shard *shard);
void shard_forget_late(struct shard *shard, const struct vclock *among);

/* Takes a step that the history has (values/past.h, fold.c). It reads every key. */
void shard_take_step(struct shard *shard, struct dot step);

/* Appends the values of a key, for a node that has evicted them. */
void shard_write_key(struct shard *shard, struct wire_writer *writer, uint64_t key_hash);
/* Restores evicted values. Only values that match a ghost exactly are taken. */
enum status shard_read_key(struct shard *shard, struct wire_reader *reader) MUST_CHECK;
/* Variants in which the sender also lists what it lacks of the key. *lacked is shard_evicted_sum if the sender lacks all that is still
 * missing here. It is 0 if nothing is missing, or if the sender has removed some of it: then that removal is in flight. */
void shard_write_held(struct shard *shard, struct wire_writer *writer, uint64_t key_hash);
enum status shard_read_held(struct shard *shard, struct wire_reader *reader, uint64_t key_hash, uint64_t *lacked) MUST_CHECK;
uint64_t shard_evicted_sum(const struct shard *shard, uint64_t key_hash); /* a checksum of the key's ghosts; 0: none */

/* Appends a delta of all own writes after `after`. *upto becomes the counter of the last one. A delta always ends at the
 * newest write. It has the elements as they are now; if it ended earlier, the receiver would get values of later writes,
 * and could not tell later that they were removed.
 * STATUS_ERR_NOT_FOUND: there are no such writes. STATUS_ERR_GAP: the replication log no longer has all of them. STATUS_ERR_TOO_LARGE:
 * the delta is longer than the writer's limit; discard what was appended. The peers, the write-ahead log and the object store use
 * feed.h. */
enum status shard_write_delta(struct shard *shard, struct wire_writer *writer, uint64_t after, uint64_t *upto) MUST_CHECK;
/* Applies a delta, or changes nothing. STATUS_ERR_GAP: earlier writes are missing here, or the base of a patch is, so pull them.
 * STATUS_ERR_MALFORMED: it is not a valid delta. */
enum status shard_read_delta(struct shard *shard, struct wire_reader *reader, int64_t now_ms) MUST_CHECK;

/* The long strings of one writer, as its deltas so far have left them. A reader that cannot pull keeps them beside the shards, where other
 * writes may have removed them. Starts as {0}. patch_bases_fini resets it, and needs no lock. */
struct patch_bases {
    struct table table;
    struct mem_account account;
};
void patch_bases_fini(struct patch_bases *bases);
/* shard_read_delta for each delta of a series (feed.h), in their order, also for those that are applied already. `bases` may be NULL. */
enum status shard_read_delta_of_series(struct shard *shard, struct wire_reader *reader, struct patch_bases *bases,
                                       int64_t now_ms) MUST_CHECK;
uint64_t shard_last_patch(const struct shard *shard); /* counter of the last own write that a delta may have as a patch; 0: none */

/* A list of cells, as bits, and into how many parts (1 << bits) each of them is divided. */
struct shard_refinement {
    uint8_t bits;
    uint8_t cells[SHARD_CELLS_BYTES];
};

/* Summarises the writes that a node has of a shard. The node sends this with a pull, so that the other node can tell what is missing. If
 * replication logs do not reach back far enough, cells say which parts of the hash space differ. Only `context.applied` and the cells are
 * sent. The asker keeps the whole summary until the answer is here. */
struct shard_summary {
    struct context context;
    bool has_cells;
    uint64_t cells[SHARD_CELLS];        /* sums of the elements' hashes; only the high 32 bits are sent if there are `fine` ones */
    struct shard_refinement refinement; /* the cells that `fine` has; 0 bits: none */
    uint32_t *fine;                     /* owned: the low 32 bits of each part's sum, cell by cell */
    uint64_t value_bytes;               /* not sent. For a small asker: past this size, the answer has ghosts for large values. 0: never */
    uint64_t large_bytes;               /* not sent. For a slow link: values of at least this length become ghosts (lean.h). 0: none do */
    bool omits_spilled;                 /* not sent. The answer has no ghosts of spilled values, since these follow (ssd/spill_image.h) */
};
void shard_summarise(struct shard *shard, bool cells, struct shard_summary *out);
/* A summary with cells, and with finer sums for those that the answer to the last summary asked for. It reads every key. */
void shard_summarise_finely(struct shard *shard, const struct shard_refinement *refinement, struct shard_summary *out);
void shard_summary_fini(struct shard_summary *summary);
void shard_write_summary(struct wire_writer *writer, const struct shard_summary *summary);
/* False if the summary is malformed. Then the reader is `bad`, and `out` needs no fini. */
bool shard_read_summary(struct wire_reader *reader, struct shard_summary *out);

/* True if the asker should pull again with the finer cells in `out`: its answer would be much shorter. The sender may also
 * answer without them. Do not release the lock between this call and the answer. */
bool shard_wants_finer(struct shard *shard, const struct shard_summary *asker, struct shard_refinement *out);
void shard_write_refinement(struct wire_writer *writer, const struct shard_refinement *refinement);
bool shard_read_refinement(struct wire_reader *reader, struct shard_refinement *out);

/* Appends the answer to a pull: all writes that the asker lacks, by any replica.
 * STATUS_ERR_GAP: the replication log does not reach back far enough. The asker has to send its cells. */
enum status shard_write_answer(struct shard *shard, struct wire_writer *writer, const struct shard_summary *asker) MUST_CHECK;
/* Applies an answer, or changes nothing. `asked` is the summary that this node sent; empty when an image is read from a
 * disk or an object store.
 * STATUS_ERR_GAP: it has a step that the history lacks (values/past.h).
 * STATUS_ERR_STALE: the sender lacks a step that is forgotten. It must resync. This is not checked for images. */
enum status shard_read_answer(struct shard *shard, struct wire_reader *reader, const struct shard_summary *asked,
                              int64_t now_ms) MUST_CHECK;

/* Sets the empty `out` to the vector of the image at `reader`. It stays empty if the image is malformed. */
void shard_peek_image(const struct shard *shard, struct wire_reader reader, struct vclock *out);
/* shard_peek_image for a delta, but only if the shard has applied all of it. */
void shard_peek_delta(const struct shard *shard, struct wire_reader reader, struct vclock *out);
/* These read a delta or an image only for the values of ghosts. The delta may be this node's own. */
enum status shard_refill_from_delta(struct shard *shard, struct wire_reader *reader, struct patch_bases *bases) MUST_CHECK;
/* `pause` is called between keys now and then. It may unlock the shard meanwhile, to make room. */
enum status shard_refill_from_image(struct shard *shard, struct wire_reader *reader, void (*pause)(void *arg), void *arg) MUST_CHECK;

/* Writes the next piece of an answer that is too long for one message. A piece has about bytes_max bytes, or one large
 * value. *rest is empty before the first piece. Each call stores there what the next call needs. If *rest is empty
 * afterwards, this was the last piece: read it with shard_read_last_piece, all others with shard_read_piece. `asker`
 * matters for the first piece only. After any error, start again. STATUS_ERR_GAP: as in shard_write_answer, or too much was
 * written since the first piece. */
enum status shard_write_piece(struct shard *shard, struct wire_writer *writer, const struct shard_summary *asker, struct buf *rest,
                              size_t bytes_max) MUST_CHECK;
/* Applies the last piece together with those in `gathered`, as one answer. Afterwards `gathered` can only be freed. NULL:
 * the last piece is the only one. */
enum status shard_read_last_piece(struct shard *shard, struct wire_reader *reader, const struct shard_summary *asked,
                                  struct shard *gathered, int64_t now_ms) MUST_CHECK;

/* The work of a pull that reads a whole shard, in slices between which clients use it. Messages are as without slices.
 *
 * Threads: hold the shard's lock, unless a comment says otherwise. */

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
