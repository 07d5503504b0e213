/* Loads an image into an empty shard while its bytes arrive, so that it is never in memory as a whole.
 *
 * The shard is of no use before the last byte, or after an error. The image must have no ghosts, and be of format level 2 at most.
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_IMAGE_READ_H
#define ANNEAL_LATTICE_REPLICATION_IMAGE_READ_H

#include "lattice/replication/exchange.h"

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

/* answer_read.c, for image_read.c. The parsing functions return false if the bytes are malformed or end early. */
struct parsed;
bool answer_skip_head(const struct shard *shard, struct wire_reader *r, bool may_have_floors);
bool read_whole(const struct shard *shard, struct wire_reader *r, struct parsed *p, uint64_t kind, bool in_pieces);
/* Reads an image without its units, which the shard has already. */
enum status answer_merge_head(struct shard *shard, struct wire_reader *r, int64_t now_ms) MUST_CHECK;

#endif
