/* Writes the data of shards as bytes that can be applied again, for the disk log and the object store.
 *
 *   image    (shard + 1, answer)             everything that the shard holds
 *   piece    (shard + 1, piece), link:4      a part of an image that is too large for one record. The last piece is (shard + 1, answer), link:4.
 *                                            The link is the CRC-32C of the piece before, and 0 in the first one. It shows whether one is missing
 *   deltas   0 (shard + 1, delta)* 0         this node's own writes to some shards
 *   values   0 0 (shard + 1, hash, held)* 0  fetched values of ghosts (shard_write_held), in a record for deltas
 *
 * All are messages of wire.h. They are merged into the shards, so they may be applied in any order and more than
 * once. A delta whose predecessor is missing is left out and counted. So is one with a patch whose base is neither in the
 * shard nor in `bases`: the disk log and the object store each see to it that this does not happen.
 *
 * Threads: any. No shard may be locked, unless a comment says otherwise. */
#ifndef ANNEAL_PERSIST_REPLAY_H
#define ANNEAL_PERSIST_REPLAY_H

#include "core/long_text.h"
#include "lattice/ssd/spill_image.h"
#include "lattice/replication/feed.h"
#include "lattice/shard.h"

/* For shards that spill (lattice/ssd/spill.h) or evict. The functions may wait for a disk. Each may be NULL. */
struct replay_values {
    void (*make_room)(void *self); /* is called after each image and delta that was read */
    /* With these, images that are written in slices get the spilled values. If they are NULL, images have their ghosts. */
    void (*hold)(void *self, bool holds); /* no record goes meanwhile */
    void (*expect)(void *self, const struct spilled_key *keys, size_t count); /* these are read next, in this order */
    bool (*read)(void *self, struct spilled_key key, struct buf *message);
    void *self;
    /* Is called with the lock of a shard that reads the writes after `before`, up to `upto`. */
    void (*has_read)(void *self, uint32_t shard, const struct vclock *before, const struct vclock *upto);
    void (*reserve)(void *self, uint64_t bytes); /* the buffers of an object have taken so much, and those of the next may */
    bool (*wants_dropped)(void *self); /* make_room has dropped values for which there is room now */
    bool (*hangs)(void *self);         /* reads fail because the disk does not answer */
};
#define REPLAY_SLICE_KEYS 512U /* most keys that are expected at a time */
static inline bool replay_hangs(const struct replay_values *v) { return v && v->hangs && v->hangs(v->self); }

struct replay {
    struct shard *const *shards;
    uint32_t shard_count;
    struct replicas *replicas;
    const struct replay_values *values; /* may be NULL */
    size_t long_bytes;                  /* a longer image is read in parts (replay_long.c); 0: none is */
    bool packs;                         /* and replay_write_slice compresses it as it goes */
};
#define REPLAY_LONG_BYTES (128U << 20) /* for a node without maxmemory */

/* Appends the shard's writes beyond `since`. False: the replication log does not name them all, or they take more than `bytes_max`. Call
 * with the shard's lock. */
bool replay_write_locked_answer(const struct replay *r, uint32_t shard, const struct vclock *since, size_t bytes_max, struct buf *out);
/* Appends an image of the shard. `applied`, if not NULL, is set to the writes that it contains. Call with the shard's lock. */
void replay_write_locked_image(const struct replay *r, uint32_t shard, struct buf *out, struct vclock *applied);

/* An image that is written in slices, between which clients can use the shard (lattice/replication/image.h). Starts as {0}, and must not move. */
struct replay_slices {
    struct image *image; /* NULL: none is under way, or only spilled values are missing */
    struct wire_writer wire;
    const struct replay_values *holds; /* not NULL while spilled values may follow */
    struct spilled_rest rest;
    struct long_image *packing; /* NULL: the image is not long, or all that the shard has in memory is in `tail` */
    struct packed_text tail;    /* after the last slice: what follows the bytes in `out`. The caller takes it */
    bool is_begun;
    bool has_memory; /* all that the shard has in memory is written */
    bool has_unread; /* a spilled value could not be read */
    bool has_ghosts; /* after the last slice: `applied` covers a ghost. It ends before values that are yet to come from peers */
};
#define REPLAY_SLICE_ELEMENTS 4096U /* take about 2 ms */
#define REPLAY_PAUSE_US 200         /* between two slices. Threads that wait for the shard would not get it otherwise */
/* Writes the next slice, of so many elements. After the last one it does what replay_write_locked_image does, and returns true. */
bool replay_write_slice(const struct replay *r, uint32_t shard, struct replay_slices *s, size_t elements, struct buf *out, struct vclock *applied);
/* Writes the next slice of what the shard has in memory. After the last one it sets *applied and returns true, and the shard stays locked.
 * Unlock it, and go on with replay_write_slice. */
bool replay_slice_memory(const struct replay *r, uint32_t shard, struct replay_slices *s, size_t elements, struct vclock *applied) MUST_CHECK;
void replay_slices_fini(struct replay_slices *s); /* gives up an image that is under way */

/* An image that is written or read in pieces. Starts as {0}. */
struct replay_pieces {
    struct buf rest;      /* writing: what the next pieces will contain; empty after the last one */
    struct shard *gathered; /* reading: the data of the pieces that were read; NULL: none */
    uint32_t link;
};
void replay_pieces_fini(struct replay_pieces *p);
/* Appends the next piece, of about bytes_max bytes. If the first piece is also the last one, it is an image. Keep the
 * shard locked until all pieces are written. */
void replay_write_locked_piece(const struct replay *r, uint32_t shard, struct replay_pieces *p, size_t bytes_max, struct buf *out);
/* The same for a slice of the shard, which may be unlocked between pieces if it keeps its log (shard_keep_log). False: it has changed in
 * ways that the log does not record, so begin again. */
bool replay_write_short_piece(const struct replay *r, uint32_t shard, struct replay_pieces *p, size_t bytes_max, struct buf *out) MUST_CHECK;

/* A message with this node's own writes to many shards. */
struct replay_deltas {
    struct wire_writer wire;
    size_t empty;
    bool is_tied; /* the next delta is part of a transaction, and gets the mark of feed_read_tied */
};
void replay_deltas_begin(struct replay_deltas *d, const struct replay *r);
/* All that the reader has not read of the shard's feed. False: the shard's log does not reach back to `position`, or no record holds them
 * all: an image must take their place. The position moves in any case.
 * Call with the shard's lock. */
bool replay_deltas_add_locked(struct replay_deltas *d, const struct replay *r, uint32_t shard, enum feed_reader reader, uint64_t *position);
/* Appends the message, if there is anything in it; true if so. */
bool replay_deltas_end(struct replay_deltas *d, struct buf *out);

struct replay_counts {
    uint64_t images, messages; /* that were applied */
    uint64_t gaps;             /* deltas and pieces that were left out because the ones before them are missing */
    uint64_t malformed;        /* invalid images and messages */
};

/* The deltas and pieces that were left out. A later image often has the writes of such a delta: a node that pulls what it has missed logs the
 * deltas that follow at once, and the image of the shard a moment later. Starts as {0}. */
struct replay_gaps {
    struct buf deltas; /* for each: its shard and its last write */
    uint64_t pieces;
};
/* Returns how many of them have writes that the shards still lack. */
uint64_t replay_gaps_left(const struct replay_gaps *g, const struct replay *r);
void replay_gaps_fini(struct replay_gaps *g); /* it is {0} again */

#define REPLAY_THREADS_MAX 16u
/* Where the data goes. For every shard that something new was applied to, `changing` is called while the shard is
 * locked, and `changed` afterwards; both may be NULL. */
struct replay_sink {
    struct replay to;
    int64_t now_ms;
    struct replay_counts *counts;
    struct replay_gaps *gaps; /* may be NULL */
    struct patch_bases *bases; /* of the series that is being read (feed.h); NULL: there is none */
    const bool *only_fills;    /* by shard. If not NULL, nothing is applied, and only ghosts of these shards get their values */
    bool is_causal;            /* a delta is also a gap if a peer would let it wait (shard_offer_delta) */
    void (*changing)(void *arg, uint32_t shard);
    void (*changed)(void *arg, uint32_t shard);
    void *arg;
    void (*pause)(void); /* sleeps for REPLAY_PAUSE_US, while the merge of an answer ends; may be NULL */
};
void replay_read_image(const struct replay_sink *s, struct bytes payload);
/* Reads the next `len` bytes of the text, a part at a time. False: the text is damaged, and its position is unknown. */
bool replay_read_long_image(const struct replay_sink *s, struct text_reader *text, uint64_t len);
void replay_read_answer(const struct replay_sink *s, struct bytes payload); /* counts as a message, or as a gap */
void replay_read_deltas(const struct replay_sink *s, struct bytes payload);
/* For another reader of deltas: call the first behind a record's first number, and the second behind its deltas. */
bool replay_has_values(const struct wire_reader *reader, uint64_t first);
void replay_read_values(const struct replay_sink *s, struct wire_reader *reader);
/* Reads the pieces of an image in their order. The last one applies them all and counts as one image. If a piece is
 * missing, none is applied. */
void replay_read_piece(const struct replay_sink *s, struct replay_pieces *p, struct bytes payload, bool last);

/* Images that several threads will read together. Starts as {0}. */
struct replay_batch {
    struct bytes *images; /* point to the caller's memory, which must stay until they are read */
    size_t count, cap;
};
void replay_batch_add(struct replay_batch *b, struct bytes payload);
/* Reads all images and empties the batch. If `threads` is greater than 1, the callbacks are called from several
 * threads. */
void replay_batch_read(struct replay_batch *b, const struct replay_sink *s, uint32_t threads);

/* Makes room for all of a large, locked shard. A buffer that grows leaves its earlier pages with the allocator, which is twice its size.
 * Pages that are never used cost nothing. */
void replay_reserve(const struct shard *shard, struct buf *body);
/* wire_finish that takes the writer's body, so that a long message is not in memory twice. */
void replay_finish(struct wire_writer *w, struct buf *out);

#endif
