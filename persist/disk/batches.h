/* Keeps track of the shards that each thread has written, and logs them without a lock that threads share. Only for this folder. */
#ifndef ANNEAL_PERSIST_DISK_BATCHES_H
#define ANNEAL_PERSIST_DISK_BATCHES_H

#include "persist/disk/keeper.h"
#include "persist/disk/sections.h"

struct batches {
    struct lanes dirty, tied, skipped; /* sets of shards */
    size_t words;                      /* of a set */
    struct logged *logged;             /* by shard */
    struct sections commits, passes;
    atomic_bool is_stopped;
    LINE_GAP(before_locks);
    pthread_mutex_t stop;
};

void batches_init(struct batches *b, uint32_t shard_count);
void batches_fini(struct batches *b);

/* Gives the journal the writes of this thread, and of threads that serve no clients. journal_write must follow. */
void batches_commit(struct keeper *k);
bool batches_has_own_marks(const struct batches *b); /* of these threads */
bool batches_has_marks(const struct batches *b);     /* of any thread */
bool batches_are_logged(const struct batches *b);    /* the journal has been given the writes of all threads */

/* The log's exclusive lock. It waits until the journal has all deltas that other threads have read. */
void batches_stop(struct batches *b);
void batches_resume(struct batches *b);
/* These need that lock. */
uint64_t batches_take_marks(struct batches *b, size_t word);
/* These also need the shard's lock. False: an image must replace the delta. */
bool batches_read(struct keeper *k, struct replay_deltas *deltas, uint32_t shard);
void batches_set_position(struct batches *b, uint32_t shard, uint64_t position);

#endif
