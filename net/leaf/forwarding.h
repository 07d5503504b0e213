/* The leaf's end of LEAF_COMMANDS (wire/commands.h): it carries the batches of clients (net/routing/forwarding/forward.h) upstream, and their replies
 * back. A batch waits with its client while there is no connection, or while too many bytes are unanswered.
 *
 * Threads: any. One lock guards the fields that net/routing/forwarding/route.h marks as guarded. */
#ifndef ANNEAL_NET_LEAF_FORWARDING_H
#define ANNEAL_NET_LEAF_FORWARDING_H

#include "net/leaf/upstream.h"
#include "net/routing/forwarding/forward.h"

extern const struct upstream_service commands_upstream_service;
extern const struct destination_kind leaf_destination;

#define FORWARDING_COUNTS(X)                                                                                                               \
    X(leaf_commands_forwarded, COUNTER, COUNT, "commands and transactions that this leaf has sent upstream")                               \
    X(leaf_commands_refused, COUNTER, COUNT, "commands that got TRYAGAIN, since the leaf was offline")                                     \
    X(leaf_commands_unknown, COUNTER, COUNT, "commands whose client was disconnected, since the leaf could not tell whether they had run")
struct forwarding_counts {
    FORWARDING_COUNTS(METRIC_FIELD)
};
extern const struct metric_table forwarding_metrics;
struct forwarding_counts forwarding_counts(const struct host *h);

/* The state of a client's batch, for its own thread (requests.c). */
struct leaf_batch {
    struct held *last_held; /* until the batch is sent */
    struct buf used_keys;   /* the hashes of the keys of the requests behind the first held read */
    uint64_t last_barrier;  /* the number of the last request that no held read may run after */
    uint64_t written[16];   /* a Bloom filter of the keys that the batch writes */
    bool has_watch, has_forwarded, writes_any_key;
    bool has_missed; /* the first held read must be forwarded */
    bool goes_alone; /* that read is forwarded without the other held reads */
};
struct leaf_batch *forwarding_batch(struct sender *sender);

/* See struct carrier. */
struct sender *forwarding_add_sender(struct session *s, unsigned destination);
void forwarding_drop_sender(struct sender *sender);
void forwarding_send(struct sender *sender);
void forwarding_unblock(struct forwarded *e, bool with_error);
void forwarding_resume(struct forwarded *paused);
void forwarding_put_down_error(const struct host *h, unsigned destination, struct buf *out);

#endif
