/* A **partial checkpoint** saves some shards of a node that has no write-ahead log, at the cost of these shards alone.
 *
 * Its file is a log (keeper.h) that has only images. So a start merges it into the last checkpoint, and the next checkpoint deletes it.
 * The file gets its name when it is complete: after a crash, all its shards are saved or none.
 *
 * Threads: one partial checkpoint at a time, from any thread, with no shard locked. A full checkpoint may run meanwhile. */
#ifndef ANNEAL_PERSIST_DISK_PARTIAL_H
#define ANNEAL_PERSIST_DISK_PARTIAL_H

#include "persist/disk/journal.h"
#include "persist/disk/keeper.h"

#define PARTIAL_TMP "anneal-log.tmp"

/* `shards` has a flag for each shard, and must outlive the result. */
struct partial *partial_new(struct keeper *keeper, const bool *shards);
void partial_free(struct partial *p);
/* Writes a slice. ERR_BUSY: call it again. OK: all images are written. */
enum status partial_write(struct partial *p) MUST_CHECK;
/* Makes the images durable. ERR_STALE: the node has resynced or changed its format level, so begin anew. */
enum status partial_commit(struct partial *p) MUST_CHECK;

/* The keeper's part. */
const struct keeper_config *keeper_config_of(const struct keeper *k);
size_t keeper_image_bytes_max(const struct keeper *k);
/* Images need a checkpoint from after the last resync. Without one, this asks for it, and returns ERR_BUSY or the last one's error. */
enum status keeper_await_base(struct keeper *k) MUST_CHECK;
uint64_t keeper_generation(struct keeper *k);               /* changes with each resync and format level */
uint64_t keeper_take_number(struct keeper *k);              /* checkpoints that begin later replace the log with this number */
void keeper_add_head(struct keeper *k, struct journal *to); /* the header and the members */
void keeper_count_partial(struct keeper *k, uint64_t bytes);

#endif
