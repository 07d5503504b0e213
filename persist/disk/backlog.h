/* Holds back peers' messages until this node's patches (lattice/replication/patches.h) are in the write-ahead log.
 *
 * Own writes are logged once for a batch of replies, and a peer's message at once. So the message may overtake them. Example: a client
 * appends to `k`, then a peer's DEL of the old value arrives. In the other order, replay would delete the base and could not apply the
 * patch. Messages keep their order: while one waits, all later ones do. They also wait for an image that has a reset of a counter.
 *
 * Threads: backlog_note, backlog_hold, backlog_takes and backlog_clear from the thread that applies messages; backlog_write from one thread
 * at a time. */
#ifndef ANNEAL_PERSIST_DISK_BACKLOG_H
#define ANNEAL_PERSIST_DISK_BACKLOG_H

#include <pthread.h>
#include <stdatomic.h>

#include "persist/disk/journal.h"

struct backlog {
    uint64_t *patches; /* by shard: the last own patch for which a message has waited */
    bool must_wait;    /* the current message must wait */
    pthread_mutex_t lock;
    struct buf messages; /* length-prefixed */
    atomic_size_t bytes; /* the size of `messages`; readable without the lock */
    struct queues *queues;
    uint64_t counted;
};

void backlog_init(struct backlog *b, uint32_t shard_count, struct queues *queues);
void backlog_fini(struct backlog *b);
void backlog_clear(struct backlog *b, uint32_t shard_count); /* the node resyncs; not during backlog_write */
/* The current message has changed this shard, whose last own patch is `patch`. True if the message must wait for that patch. */
bool backlog_note(struct backlog *b, uint32_t shard, uint64_t patch);
static inline void backlog_hold(struct backlog *b) { b->must_wait = true; } /* the current message waits for an image */
/* False: the message need not wait, and the caller logs it. */
bool backlog_takes(struct backlog *b, struct bytes message);
static inline size_t backlog_bytes(struct backlog *b) { return atomic_load(&b->bytes); }
/* Logs the messages that were waiting when backlog_bytes returned `bytes`. */
void backlog_write(struct backlog *b, size_t bytes, struct journal *log, uint16_t kind);

#endif
