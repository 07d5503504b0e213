/* The state of a keeper (keeper.h), and what its files call in each other. Only for this folder. */
#ifndef ANNEAL_PERSIST_DISK_KEEPER_STATE_H
#define ANNEAL_PERSIST_DISK_KEEPER_STATE_H

#include <pthread.h>

#include "persist/disk/backlog.h"
#include "persist/disk/batches.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper.h"
#include "persist/disk/keeper_files.h"

#define RETRY_US 1000000
#define STEP_US 100000
#define UNWRITTEN_BYTES (16U << 20)   /* a thread that adds more to the write-ahead log waits for the disk */
#define IMAGE_BYTES ((size_t)1 << 30) /* leaves room in a record for one more value */
#define COPY_BYTES (1U << 20)         /* how much of a file is copied at a time */

/* Changes of a shard that reach the write-ahead log only with its next image. Written under the shard's lock. */
struct unlogged {
    uint64_t resets_merged; /* shard_resets_merged at the last merge */
    bool has_changes;
    struct vclock since;   /* all changes are writes beyond it, and the shard keeps their records. Empty: only an image has the changes */
    atomic_bool has_reset; /* a counter was reset. Later writes must not be logged first (lattice/replication/resets.h) */
};

/* large_images.c. Only the thread that calls keeper_step uses it, except for `is_broken`. */
struct large_images {
    uint32_t shard, left; /* the current shard; the shards still to check */
    struct replay_pieces pieces;
    unsigned failures;
    bool keeps_log;
    bool is_ending;        /* the last piece is due */
    bool is_awaited;       /* the checkpoint waits for this pass */
    atomic_bool is_broken; /* recovery would not read the next piece as continuing the last one */
};

/* The images of the current gather. Guarded by batches_stop. */
struct image_group {
    bool is_open;    /* the thread holds `pieces` */
    bool has_new;    /* an image has come since the dirty shards were read */
    bool has_pieces; /* a last piece is of no use in the next log */
};

struct keeper { // NOLINT(clang-analyzer-optin.performance.Padding): a node has one, and its members are grouped by thread
    struct keeper_config config;
    struct replay shards;
    struct journal *log;
    _Atomic uint64_t next_number; /* the number of the next file */
    /* The logs of earlier processes count towards the size of the write-ahead log, until a checkpoint replaces them. */
    _Atomic uint64_t found_bytes, found_logs;
    _Atomic enum { WAL_OFF, WAL_STARTING, WAL_ON } wal; /* always WAL_ON with config.logs */
    _Atomic int64_t log_until_us;                       /* when a temporary log may end */
    atomic_bool is_lazy; /* recovery would not read the log yet, so commits wait for neither disk nor shards. Written under batches_stop */
    atomic_bool needs_checkpoint;
    struct buf cluster; /* the cluster's name, NUL-terminated */

    _Atomic uint64_t *changed, *arriving; /* one bit for each shard */
    struct unlogged *unlogged;            /* by shard */
    atomic_int sync, failure;
    atomic_bool is_lost; /* only a checkpoint ends the failure */
    struct batches batches;
    LINE_GAP(before_unwritten);
    atomic_bool unwritten; /* messages of peers were added since the last keeper_flush */
    LINE_GAP(before_gather);
    pthread_mutex_t pieces; /* keeps an image's pieces together: recovery drops them if another image or a new log comes between */
    atomic_bool any_changed, any_arriving, gathering;
    atomic_bool has_spanned;  /* a write to several shards has ended during the current pass of a gather */
    atomic_bool is_awaited;   /* a peer waits for the images of changed shards */
    _Atomic uint32_t imaging; /* shard + 1 whose bit in `changed` may be taken, and whose image is not logged yet */
    struct image_group group;
    _Atomic uint64_t messages; /* odd while a peer's message is applied and not logged */
    struct backlog backlog;
    atomic_bool backlogged;                                         /* the backlog has got a message since the last gather */
    enum { MESSAGE_NONE, MESSAGE_LOGGED, MESSAGE_DROPPED } message; /* the peer's message that is being applied */

    _Atomic uint64_t rewrite_percent, rewrite_bytes_min;
    int64_t sync_at_us, retry_at_us, rewrite_at_us, hurry_at_us;
    struct large_images large;

    /* The checkpoint that is being made. Used only by the thread that calls keeper_step. */
    struct journal *image;
    uint64_t image_number, log_number;
    bool was_needed; /* keeper_save_soon asked for the checkpoint */
    uint32_t image_shard;
    struct replay_slices slices; /* the progress in image_shard */
    uint64_t image_synced;       /* the checkpoint's synced bytes */
    /* The part of a starting log that the checkpoint still lacks. log_end is 0 until the images are written. */
    uint64_t log_copied, log_end;
    uint64_t image_counted; /* see queues_count */
    bool healing;
    uint64_t healing_log;  /* the number of a log that has begun since the old one was lost */
    uint64_t closed_bytes; /* the size of checkpoints and earlier logs, when they were last listed */
    bool lacks_files;

    pthread_mutex_t lock; /* guards the fields below */
    bool wanted;
    bool was_wanted;   /* the checkpoint that is being made was asked for */
    uint64_t securing; /* the checkpoint for which keeper_secure waits */
    struct buf members;
    struct keeper_status status;
};

/* keeper.c */
void keeper_note(struct keeper *k, const char *format, ...) __attribute__((format(printf, 2, 3)));
void keeper_put_header(const struct keeper *k, unsigned level, struct buf *out);
void keeper_add_header(struct keeper *k, struct journal *to);
void keeper_add_members(struct keeper *k, struct journal *to);
void keeper_set_members(struct keeper *k, struct bytes table);
void keeper_remove_files(struct keeper *k, const struct buf *names);

/* wal.c */
static inline bool wal_is_on(const struct keeper *k) { return k->wal != WAL_OFF; }
enum status wal_start(struct keeper *k, bool lose);
void wal_hold_feeds(struct keeper *k);
void wal_follow_feeds(struct keeper *k, bool holds);
void wal_gather(struct keeper *k);
enum status wal_commit(struct keeper *k, bool sync); /* commits the writes of all threads */
bool wal_owes_image(struct keeper *k, uint32_t index);
/* The next three functions need batches_stop. wal_gather_locked must follow the other two. */
void wal_open_group(struct keeper *k);
void wal_log_image(struct keeper *k, uint32_t index);
void wal_gather_locked(struct keeper *k, bool is_snapshot);
bool wal_has_changed(struct keeper *k, uint32_t index);
void wal_note_imaged(struct keeper *k, uint32_t index); /* the shard is still locked */
bool wal_log_changed(struct keeper *k, bool large_too); /* true if it skipped a large shard, or one that a script holds */
enum status wal_catch_up(struct keeper *k);
bool wal_secure(struct keeper *k);
void wal_step(struct keeper *k, struct now now);
uint64_t wal_bytes(struct keeper *k);
uint64_t wal_unwritten_bytes_max(const struct keeper *k);

/* failures.c */
void wal_set_failure(struct keeper *k, enum status failure);
void wal_set_lost(struct keeper *k, enum status failure);
void wal_mark_unsafe(struct keeper *k);
bool wal_is_paused(struct keeper *k);
void wal_resume(struct keeper *k);
void wal_note_checkpoint(struct keeper *k, enum status status);

/* temporary_log.c */
enum status temporary_log_start(struct keeper *k);
enum status temporary_log_name(struct keeper *k);
void temporary_log_stop(struct keeper *k);

/* answer_records.c. Hold the shard's lock, except for answer_records_write. */
void answer_records_begin(struct keeper *k, uint32_t index, const struct vclock *before);
void answer_records_end(struct keeper *k, uint32_t index);
/* Logs the shard's changes, with commits stopped. False: that takes an image. */
bool answer_records_write(struct keeper *k, uint32_t index);

/* image_records.c */
void image_records_give(struct keeper *k, struct journal *to, const struct replay_pieces *pieces, struct buf *piece);
enum status image_records_write(struct keeper *k, struct journal *to, uint32_t index);
enum status image_records_continue(struct keeper *k);

/* large_images.c */
void large_images_begin(struct keeper *k); /* begins a pass over all shards */
void large_images_step(struct keeper *k);
void large_images_drop(struct keeper *k); /* abandons the image in progress */

/* checkpoint.c */
int64_t checkpoint_step(struct keeper *k, struct now now);

#endif
