/* A proposal in the Raft log: the effects of a batch of commands. A snapshot is a batch, too, with the rule and an image.
 *
 *   batch := time (kind length bytes)*   packed as core/pack.h says; time: the leader's, in milliseconds
 *
 *   DELTA     the writes since the batch before (lattice/replication/exchange.h)
 *   IMAGE     all keys (persist/replay.h), which replace the existing ones
 *   RULE      number rule                which keys are decided from now on (net/routing/locating/rule.h). The numbers count from 1
 *   OUTCOME   origin reply               a reply for a client of the process `origin` (net/routing/forwarding/protocol.h)
 *   OUTCOME   0 classes item*            keyspace events (net/decided/leadership.c) */
#ifndef ANNEAL_PERSIST_DECIDED_BATCH_H
#define ANNEAL_PERSIST_DECIDED_BATCH_H

#include "core/pack.h"
#include "lattice/replication/image.h"
#include "persist/decided/spool.h"
#include "persist/replay.h"

enum batch_part { PART_DELTA, PART_IMAGE, PART_RULE, PART_OUTCOME };
#define ORIGIN_OF_EVENTS 0

static inline void batch_put(struct buf *batch, enum batch_part kind, struct bytes text) {
    pack_number(batch, kind);
    pack_text(batch, text);
}

/* Returns the batch's time. */
static inline int64_t batch_open(struct unpacker *u, struct bytes batch) {
    *u = (struct unpacker){batch, false};
    return (int64_t)unpack_at_most(u, INT64_MAX);
}

/* False at the end, and if the batch is malformed or of a later release: then u->bad is set. */
static inline bool batch_next(struct unpacker *u, enum batch_part *kind, struct bytes *text) {
    if (!unpack_more(u)) return false;
    *kind = (enum batch_part)unpack_at_most(u, PART_OUTCOME);
    *text = unpack_text(u);
    return !u->bad;
}

struct batch_reader {
    const struct replay *to; /* one shard */
    struct replica_id self;  /* the shard's replica after an image. It must differ from the batches' writer, or their deltas are refused */
    int64_t *time_ms;        /* is raised to each batch's time */
    struct snapshot_writer **own; /* a snapshot in progress, which an image aborts; may be NULL */
    struct buf *rule;             /* NULL: rules are skipped */
    uint64_t *rule_number;
    struct buf *events; /* gets the batch's `classes item*`, if it has them; may be NULL */
};
/* False: the batch is invalid. Its first parts may have been applied. */
bool batch_apply(const struct batch_reader *r, struct bytes batch);
void batch_clear(const struct batch_reader *r); /* removes all keys */

/* Applies a batch that arrives in pieces, which may be split anywhere. Its image is never in memory as a whole. Starts as {0}. */
struct batch_stream {
    struct buf pending; /* bytes that cannot be applied yet */
    bool has_time, is_invalid;
    uint64_t image_bytes; /* bytes left of the image that is being read */
    struct image_reader image;
};
void batch_stream_feed(struct batch_stream *s, const struct batch_reader *r, struct bytes piece);
bool batch_stream_end(struct batch_stream *s); /* returns as batch_apply does; *s is {0} again */
/* batch_apply for a spool. Also false if the spool cannot be read. An empty spool is valid. */
bool batch_apply_spool(const struct batch_reader *r, struct spool *batch);

/* Writes a snapshot to a spool in steps of some milliseconds, between which the shard may change.
 *
 * The first pass writes the slices of the image to a spool of its own. The second pass copies them, without the elements that were changed
 * during the first one (lattice/replication/image.h). One thread. */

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
