/* Writes a snapshot (batch.h) to a spool in steps of some milliseconds, between which the shard may change.
 *
 * The first pass writes the slices of the image to a spool of its own. The second pass copies them, without the elements that were changed
 * during the first one (lattice/replication/image.h). One thread. */
#ifndef ANNEAL_PERSIST_DECIDED_SNAPSHOT_WRITER_H
#define ANNEAL_PERSIST_DECIDED_SNAPSHOT_WRITER_H

#include "persist/decided/spool.h"
#include "persist/replay.h"

/* `from` has one shard. A slice has up to `elements`. */
struct snapshot_writer *snapshot_writer_new(const struct replay *from, size_t elements, const struct spool_config *config);
void snapshot_writer_free(struct snapshot_writer **w); /* sets *w to NULL, which it may already be */
/* True during the first pass. The snapshot has the keys as they are at its last step. */
bool snapshot_writer_reads_keys(const struct snapshot_writer *w);
/* `front`: the batch's time, and its parts before the image. Returns true after the last step. The caller then owns *out, which is NULL if
 * the disk has failed. */
bool snapshot_writer_step(struct snapshot_writer *w, struct bytes front, struct spool **out);
uint64_t snapshot_writer_bytes(const struct snapshot_writer *w); /* bytes that both passes have written so far */

#endif
