/* Applies the Raft log to a voter's replica of the decided keys, makes snapshots, and serves while the voter leads (leadership.h).
 *
 *     follows --- elected ---> commits a batch of its own, and applies all before it ---> leads
 *        ^                                                                                  |
 *        +------------------------ rebuilds the replica from snapshot and log --------------+
 *
 * Sans-I/O. One thread calls these functions. */
#ifndef ANNEAL_NET_DECIDED_DECIDER_H
#define ANNEAL_NET_DECIDED_DECIDER_H

#include "net/decided/backup.h"

struct decider_config {
    struct host *host; /* the host that serves the node's clients */
    struct voter *voter;
    struct waker waker;    /* the voter's `reader` */
    struct backup *backup; /* NULL: there is no object store */
};

struct decider *decider_new(const struct decider_config *config);
void decider_free(struct decider *d);
int64_t decider_step(struct decider *d); /* returns when to call again, by the monotonic clock */
/* For tests: a hash of the replica, which is equal on voters that have applied the same writes. */
uint64_t decider_digest(struct decider *d);

#endif
