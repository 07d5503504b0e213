/* Runs ordered commands (net/engine/ordered.h) at the home of their keys. README.md explains how.
 *
 * A member orders commands from ordering_start on. The **ordering thread** then calls ordering_step, and each client thread calls
 * serving_run and serving_reply (net/routing/serving/serving.h) when it is woken. Sans-I/O. Call these functions with no lock held. */
#ifndef ANNEAL_NET_ORDERED_ORDERING_H
#define ANNEAL_NET_ORDERED_ORDERING_H

#include "net/clients/host.h"
#include "net/clients/thread_port.h"
#include "net/node/mailbox.h"

#define ORDERING_TIMEOUT_US INT64_C(2000000) /* a sequencer or delegate that is silent for so long is replaced */

/* `waker` is that of the ordering thread. The ports of the client threads are copied. */
struct serving *ordering_start(struct host *h, struct waker waker, const struct thread_port *threads, unsigned thread_count);
int64_t ordering_step(struct host *h); /* returns when it is due again, in mono_us */
/* A node stops in two phases, and waits for ordering_has_handed_over after each. In the first, it hands its keys over, and takes back the
 * requests of its clients that block. In the second, it forwards nothing more; its clients may then be disconnected. Any thread. */
void ordering_prepare_stop(struct host *h);
void ordering_hand_over(struct host *h); /* includes the first phase */
bool ordering_has_handed_over(const struct host *h);
void ordering_end(struct host *h); /* when the ordering thread and the client threads have ended; frees the serving */

/* For ANNEAL LEAVE: while it yields, a node is a home only if no other can be. The calls nest. Any thread. */
void ordering_yield(struct host *h, bool yields);
bool ordering_has_yielded(const struct host *h);

#define ORDERING_COUNTS(X)                                                                                                                 \
    X(commands_forwarded, COUNTER, COUNT, "commands and transactions that this node has sent to the home of their keys")                   \
    X(forwarded_batches, COUNTER, COUNT, "round trips of those commands; a pipeline takes one")                                            \
    X(forwarded_time, COUNTER, MICROSECONDS, "total duration of those round trips, without the ones that block")                           \
    X(commands_served, COUNTER, COUNT, "commands and transactions that other nodes have forwarded to this one as their home")              \
    X(commands_refused, COUNTER, COUNT, "ordered commands that got TRYAGAIN, since they had no home in time")                              \
    X(commands_unknown, COUNTER, COUNT, "ordered commands whose connection was closed, since their home failed before it answered")        \
    X(sequencer_changes, COUNTER, COUNT, "times that this node has followed a new sequencer, or has become it")                            \
    X(delegated_keys, GAUGE, COUNT, "keys that the sequencer has delegated; on other nodes, those of their region")                        \
    X(recalls, COUNTER, COUNT, "keys that this node has recalled from a delegate")

struct ordering_status {
    uint64_t sequencer; /* its node id, which may be this node's; 0: none is known, or this node orders no commands */
    uint64_t via;       /* the member that forwards for this node, which does not reach the sequencer; else 0 */
    ORDERING_COUNTS(METRIC_FIELD)
};
struct ordering_status ordering_status(const struct host *h); /* any thread; {0} on a leaf */
/* The node where an ordered command on this key of the own group would run, as far as this node knows; 0: none is known. It ignores
 * local-keys. Any thread, with any shards locked. */
uint64_t ordering_home(const struct host *h, unsigned stored_database, struct bytes key);

#endif
