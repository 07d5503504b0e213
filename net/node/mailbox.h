/* Queues messages from streams (gossip/services/streams.h) for a thread that cannot work under the lock of gossip. */
#ifndef ANNEAL_NET_NODE_MAILBOX_H
#define ANNEAL_NET_NODE_MAILBOX_H

#include <pthread.h>

#include "core/pack.h"
#include "gossip/services/streams.h"

/* Makes a thread call its step function soon. Any thread may ring, with any locks held. */
struct waker {
    void (*ring)(void *arg); /* may be NULL */
    void *arg;
};
static inline void waker_ring(const struct waker *w) {
    if (w->ring) w->ring(w->arg);
}

struct mailbox {
    struct stream_user user; /* for gossip_listen and gossip_stream_open */
    struct gossip *gossip;
    struct waker waker;
    pthread_mutex_t lock;
    struct buf arrived, taken;
    uint64_t counted; /* see queues_count */
};

struct letter {
    uint64_t stream, node;
    bool is_end; /* the stream has closed, and `node` is 0 */
    struct bytes bytes;
};

void mailbox_init(struct mailbox *m, struct gossip *gossip, struct waker waker);
/* Makes senders wait while the mailbox is full. Call it before any stream opens. */
void mailbox_limit(struct mailbox *m);
void mailbox_fini(struct mailbox *m); /* closes its streams */
/* Takes all messages that have arrived. They stay valid until the next call. */
struct unpacker mailbox_take(struct mailbox *m);
bool letter_next(struct unpacker *letters, struct letter *out);

#endif
