/* Serves the requests that other nodes forward to one port of this node (downstream.h). The client threads run them (runners.h). The
 * **serving thread** does the rest: it welcomes and dismisses nodes, sends their notices, and is the runners' timer.
 *
 * Sans-I/O. Call the step functions with no lock held. */
#ifndef ANNEAL_NET_ROUTING_SERVING_SERVING_H
#define ANNEAL_NET_ROUTING_SERVING_SERVING_H

#include "net/clients/thread_port.h"
#include "net/routing/serving/downstream.h"

/* What differs between the requests of other groups (net/groups/serving.c) and ordered commands (net/ordered/ordering.c). */
struct serving_kind {
    enum stream_port port;
    size_t peer_bytes; /* of its struct for a downstream, which begins with a `struct downstream` */
    int64_t idle_ms;   /* between steps, at most */
    bool (*serves)(struct host *h, const struct downstream *peer); /* false: the downstream must leave */
    bool (*may_welcome)(struct host *h, struct downstream *peer, int64_t now_us);
    void (*count)(struct host *h, uint64_t requests, bool is_new_thread);

    /* The fields below may be zero. Functions that return bool return true while the serving thread must poll. */
    bool keeps_earlier_streams; /* a node may have several downstreams */
    bool spreads_relayed;       /* see relayed_writes.h */
    void (*take_item)(struct host *h, struct downstream *peer, enum forwarding_item item, struct unpacker *u);
    void (*follow_wants)(struct host *h, const struct downstream *first);
    bool (*begin_step)(struct host *h, struct downstream *first, int64_t now_us); /* before the invalidations are taken */
    void (*put_notices)(struct host *h, struct downstream *peer);                 /* in each step, after them */
    bool (*needs_polling)(const struct downstream *peer);
    void (*before_sending)(struct host *h, struct downstream *peer);
    void (*free_peer)(struct downstream *peer);
};

/* `waker` is that of the serving thread. The ports of the client threads are copied. */
struct serving *serving_new(struct host *host, const struct serving_kind *kind, struct waker waker, const struct thread_port *threads,
                            unsigned thread_count);
void serving_free(struct serving *g);             /* when all these threads have ended */
int64_t serving_step(struct serving *g);          /* returns when it is due again, in mono_us */
bool serving_is_drained(const struct serving *g); /* no other node has a stream here. Any thread */

/* A client thread calls serving_run when it is woken. If that returns true, it calls serving_reply and then node_flush. */
bool serving_run(struct serving *g, unsigned thread);
void serving_reply(struct serving *g, unsigned thread);
void serving_work(void *serving, unsigned thread); /* both */

#endif
