#include "net/routing/forwarding/message_queue.h"

#include "core/locks.h"
#include "gossip/services/post_order.h"
#include "net/routing/forwarding/forward.h"

#define QUEUED_BYTES_MAX (16U << 20) /* beyond it, messages leave although their command runs */
#define SLOW_US 250000

struct queued_message {
    struct fifo_link link;
    const struct session *writer; /* NULL: its command has ended */
    int64_t since_us;
    struct buf post;
};

struct message_queue {
    struct host *host;
    atomic_bool has_queued;
    pthread_mutex_t lock; /* guards the rest */
    struct fifo queue, aside;
    uint64_t bytes, counted;
};

/* This node has the home's writes before it has the replies, so its token covers them. An open batch may bring further ones. */
static void mark_writes_at_home(struct session *s) {
    if (host_slot_map(s->host))
        slots_destination.end_command(s);
    else if (!gossip_post_marks(s->host->node->gossip, (struct bytes){0}))
        return;
    s->routing->wrote_at_home = s->routing->home;
}

void message_queue_end_batch(struct session *s) {
    if (s->routing->wrote_at_home && host_slot_map(s->host)) mark_writes_at_home(s);
}

void message_queue_mark_writes(struct session *s) {
    struct buf shards = {0};
    if (s->routing && s->routing->wrote_at_home) mark_writes_at_home(s);
    for (uint32_t shard = 0; session_next_written(s, SINCE_MESSAGE, &shard); shard++) pack_number(&shards, shard);
    if (!shards.len) return;
    if (gossip_post_marks(s->host->node->gossip, buf_bytes(&shards))) session_forget_written(s, SINCE_MESSAGE);
    buf_fini(&shards);
}

static void send_message(struct host *h, const struct post *post) {
    if (host_slot_map(h))
        slots_destination.post(h, post);
    else if (gossip_post(h->node->gossip, post) != STATUS_OK)
        atomic_fetch_add(&h->pubsub_messages_dropped, 1);
}

static void send_one(struct message_queue *m, struct fifo *from, struct fifo_link *link) {
    struct queued_message *q = fifo_remove(from, link);
    struct post post = post_unpack(&(struct unpacker){buf_bytes(&q->post), false});
    send_message(m->host, &post);
    m->bytes -= sizeof *q + q->post.cap;
    buf_fini(&q->post);
    mem_free(q);
}

/* A command that has published before `slow_us` counts as slow. */
static void send_queued(struct message_queue *m, int64_t slow_us) {
    struct queues *queues = &m->host->node->queues;
    while ((m->aside.first || m->queue.first) && m->bytes > queues_limit(queues, QUEUE_PUBSUB, QUEUED_BYTES_MAX)) {
        struct fifo *oldest = m->aside.first ? &m->aside : &m->queue;
        send_one(m, oldest, oldest->first);
    }
    while (m->queue.first) {
        struct queued_message *q = m->queue.first->item;
        if (q->writer && q->since_us >= slow_us) break;
        if (q->writer)
            fifo_add(&m->aside, &q->link, fifo_remove(&m->queue, &q->link));
        else
            send_one(m, &m->queue, &q->link);
    }
    queues_count(queues, QUEUE_PUBSUB, &m->counted, m->bytes);
    atomic_store(&m->has_queued, m->queue.first != NULL);
}

void routing_post(struct host *h, const struct post *post, struct session *by, bool is_nested) {
    struct message_queue *m = h->router->messages;
    if (is_nested) session_routing(by)->has_queued_message = true;
    if (by && !is_nested) message_queue_mark_writes(by);
    if (!is_nested && !atomic_load(&m->has_queued)) {
        send_message(h, post);
        return;
    }
    struct queued_message *q = mem_alloc(sizeof *q);
    *q = (struct queued_message){.writer = is_nested ? by : NULL, .since_us = node_now(h->node).mono_us};
    post_pack(&q->post, post);
    pthread_mutex_lock(&m->lock);
    m->bytes += sizeof *q + q->post.cap;
    fifo_add(&m->queue, &q->link, q);
    send_queued(m, INT64_MIN);
    pthread_mutex_unlock(&m->lock);
}

void message_queue_release(struct session *s) {
    if (!s->routing || !s->routing->has_queued_message) return;
    struct message_queue *m = s->host->router->messages;
    s->routing->has_queued_message = false;
    message_queue_mark_writes(s);
    pthread_mutex_lock(&m->lock);
    for (struct fifo_link *link = m->aside.first, *next; link; link = next) {
        next = link->behind;
        if (((struct queued_message *)link->item)->writer == s) send_one(m, &m->aside, link);
    }
    for (const struct fifo_link *link = m->queue.first; link; link = link->behind) {
        struct queued_message *q = link->item;
        if (q->writer == s) q->writer = NULL;
    }
    send_queued(m, INT64_MIN);
    pthread_mutex_unlock(&m->lock);
}

void routing_end_command(struct session *s) {
    if (host_slot_map(s->host)) slots_destination.end_command(s);
    message_queue_release(s);
}

void message_queue_tick(struct message_queue *m) {
    if (!m || !atomic_load(&m->has_queued)) return;
    pthread_mutex_lock(&m->lock);
    send_queued(m, node_now(m->host->node).mono_us - SLOW_US);
    pthread_mutex_unlock(&m->lock);
    node_flush(m->host->node);
}

struct message_queue *message_queue_new(struct host *host) {
    struct message_queue *m = mem_zero(1, sizeof *m);
    m->host = host;
    lock_init(&m->lock, LOCK_MESSAGE_QUEUE);
    return m;
}

/* The sessions have ended, and have released their messages. */
void message_queue_free(struct message_queue *m) {
    if (m) pthread_mutex_destroy(&m->lock);
    mem_free(m);
}
