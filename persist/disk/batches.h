/* Keeps track of the shards that each thread has written, and logs them without a lock that threads share. Only for this folder. */
#ifndef ANNEAL_PERSIST_DISK_BATCHES_H
#define ANNEAL_PERSIST_DISK_BATCHES_H

#include "persist/disk/keeper.h"
#include "persist/disk/sections.h"

struct batches {
    struct lanes dirty, tied, skipped; /* sets of shards */
    struct lanes seen;                 /* shards that clients have read with unlogged writes */
    size_t words;                      /* words per set */
    struct logged *logged;             /* by shard */
    struct sections commits, passes;
    atomic_bool is_stopped;
    LINE_GAP(before_locks);
    pthread_mutex_t stop;
    pthread_mutex_t gathered_lock; /* guards the fields below */
    struct replay_deltas gathered; /* the record of the current or next gather */
    bool has_gathered, is_resetting;
    uint64_t gathers; /* those that have ended */
};

void batches_init(struct batches *b, uint32_t shard_count);
void batches_fini(struct batches *b);

/* Appends to the journal the writes of this thread, and of threads that serve no clients. journal_write must follow. */
void batches_commit(struct keeper *k);
void batches_mark_seen(struct batches *b);           /* marks as dirty the shards that those threads have read */
bool batches_has_own_marks(const struct batches *b); /* those threads have marked shards */
bool batches_has_marks(const struct batches *b);     /* any thread has marked shards */
bool batches_are_logged(const struct batches *b);    /* the journal has been given the writes of all threads */

/* Locks the write-ahead log exclusively. Waits until the journal has all deltas that other threads have read. */
void batches_stop(struct batches *b);
void batches_resume(struct batches *b);
/* The functions below need batches_stop. */
uint64_t batches_take_marks(struct batches *b, size_t word);
bool batches_end_gather(struct keeper *k); /* logs the record. False: it may have half a transaction, so read the dirty shards again */
void batches_set_resetting(struct batches *b, bool is_resetting); /* also drops the gathered record */
/* The functions below also need the shard's lock. */
bool batches_gather(struct keeper *k, uint32_t shard);       /* false: an image must replace the delta */
bool batches_skip_script(struct batches *b, uint32_t shard); /* for a half-written shard. False: earlier writes need its image */
/* Commits are stopped, and the shard is locked. Its own writes up to the result are in the journal. */
uint64_t batches_logged(const struct batches *b, uint32_t shard);
void batches_set_position(struct batches *b, uint32_t shard, uint64_t position);

#endif
