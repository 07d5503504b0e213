#include "net/node/mailbox.h"

#include "core/locks.h"

#define KEPT_BYTES (256U << 10)
#define ARRIVED_BYTES_MAX (32U << 20)

static void count(struct mailbox *m) { queues_count(gossip_queues(m->gossip), QUEUE_STREAMS, &m->counted, m->arrived.len + m->taken.len); }

static void put(struct mailbox *m, const struct letter *letter) {
    pthread_mutex_lock(&m->lock);
    bool is_first = !m->arrived.len;
    pack_number(&m->arrived, letter->stream);
    pack_number(&m->arrived, letter->node);
    pack_number(&m->arrived, letter->is_end);
    pack_text(&m->arrived, letter->bytes);
    count(m);
    pthread_mutex_unlock(&m->lock);
    if (is_first) waker_ring(&m->waker);
}

static void on_message(void *arg, uint64_t stream, uint64_t node, struct bytes message) {
    put(arg, &(struct letter){stream, node, false, message});
}
static void on_closed(void *arg, uint64_t stream) { put(arg, &(struct letter){.stream = stream, .is_end = true}); }

void mailbox_init(struct mailbox *m, struct gossip *gossip, struct waker waker) {
    *m = (struct mailbox){.user = {.message = on_message, .closed = on_closed, .arg = m}, .gossip = gossip, .waker = waker};
    lock_init(&m->lock, LOCK_MAILBOX);
}

static bool is_full(void *arg) {
    struct mailbox *m = arg;
    pthread_mutex_lock(&m->lock);
    size_t bytes = m->arrived.len;
    pthread_mutex_unlock(&m->lock);
    return bytes >= queues_limit(gossip_queues(m->gossip), QUEUE_STREAMS, ARRIVED_BYTES_MAX);
}

void mailbox_limit(struct mailbox *m) { m->user.is_full = is_full; }

void mailbox_fini(struct mailbox *m) {
    gossip_streams_leave(m->gossip, &m->user);
    buf_fini(&m->arrived);
    buf_fini(&m->taken);
    count(m);
    pthread_mutex_destroy(&m->lock);
}

struct unpacker mailbox_take(struct mailbox *m) {
    struct buf empty = m->taken;
    buf_empty(&empty, KEPT_BYTES);
    pthread_mutex_lock(&m->lock);
    m->taken = m->arrived;
    m->arrived = empty;
    count(m);
    pthread_mutex_unlock(&m->lock);
    return (struct unpacker){buf_bytes(&m->taken), false};
}

bool letter_next(struct unpacker *letters, struct letter *out) {
    if (!unpack_more(letters)) return false;
    out->stream = unpack_number(letters);
    out->node = unpack_number(letters);
    out->is_end = unpack_number(letters);
    out->bytes = unpack_text(letters);
    return true;
}
