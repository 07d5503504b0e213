/* Writes the image of a large shard in slices, so that clients can use the shard in between.
 *
 * The result is what shard_write_answer would have written for an empty node at the moment of the last slice. So slicing changes neither
 * the format nor the speed of reading.
 *
 * Threads: one for each image. Several images of a shard may be under way. */
#ifndef ANNEAL_LATTICE_REPLICATION_IMAGE_H
#define ANNEAL_LATTICE_REPLICATION_IMAGE_H

#include "lattice/replication/exchange.h"

struct image;
/* The image is appended to `to`, which nothing else may use until image_end. A slice has up to `elements`. Needs no lock. */
struct image *image_begin(struct shard *shard, struct wire_writer *to, size_t elements, bool omits_spilled);
/* Allocates the memory for the next slice. Call it without the lock, since that may copy all slices so far. */
void image_prepare(struct image *image);
/* Writes the next slice, with the shard locked. Returns true after the last one. If the shard was changed in ways that its replication log
 * does not record, as by FLUSHALL, the image begins again. After a few tries all of it is written at once. */
bool image_go_on(struct image *image) MUST_CHECK;
/* Joins the slices and frees the image. Before the last slice it aborts, leaving the writer unusable. Needs no lock. */
void image_end(struct image *image);

/* Replaces image_go_on, for a caller that stores the slices outside memory. Appends the next slice to *out, with the shard locked.
 * DONE: that was the last slice, and the writer has the image's head. OUTDATED: the shard was flushed, so begin a new image. */
enum image_progress { IMAGE_GOES_ON, IMAGE_DONE, IMAGE_OUTDATED };
enum image_progress image_take_slice(struct image *image, struct buf *out) MUST_CHECK;
/* After IMAGE_DONE, call it for each slice in order. Appends the bytes that follow the head. Needs no lock. */
void image_filter_slice(struct image *image, struct bytes slice, struct buf *out);

/* Loads an image into an empty shard while its bytes arrive, so that it is never in memory as a whole.
 *
 * The shard is of no use before the last byte, or after an error. The image must have no ghosts, and have the format of the Raft log (shard_has_raft_format).
 * Threads: hold the shard's lock. */

/* Starts as {0}. */
struct image_reader {
    struct wire_reader wire; /* has the dictionary */
    struct buf head;         /* empty until the whole head has arrived */
};

/* `bytes` continue the message (shard + 1, answer). Returns how many were used: pass the unused bytes again, followed by new ones.
 * The last byte is never used, and neither are malformed ones. */
size_t image_read_more(struct image_reader *r, struct shard *shard, struct bytes bytes);
/* `rest`: the bytes that were not used. False: the image is malformed. */
bool image_read_end(struct image_reader *r, struct shard *shard, struct bytes rest, int64_t now_ms) MUST_CHECK;
void image_reader_fini(struct image_reader *r);

/* answer_read.c, for image.c. The parsing functions return false if the bytes are malformed or end early. */
struct parsed;
bool answer_skip_head(const struct shard *shard, struct wire_reader *r, bool may_have_floors);
bool read_whole(const struct shard *shard, struct wire_reader *r, struct parsed *p, uint64_t kind, bool in_pieces);
/* Reads an image without its units, which the shard has already. */
enum status answer_merge_head(struct shard *shard, struct wire_reader *r, int64_t now_ms) MUST_CHECK;

#endif
