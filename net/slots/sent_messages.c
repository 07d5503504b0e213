/* The publisher's end of message_order.h. Each message follows the tokens of the writes since the last one:
 *
 *     tokens := (group token)*
 *
 * A token covers a transaction or script only once that has unlocked its shards. So its messages wait in a queue until then, and later
 * ones behind them. */
#include "core/fifo.h"
#include "gossip/services/post_order.h"
#include "net/clients/session.h"
#include "net/commands/engine/command.h"
#include "net/slots/message_order.h"

#define QUEUED_BYTES_MAX (16U << 20)
#define QUEUED_US_MAX 1000000 /* a slow script must not hold up the messages of other clients */

struct queued_message {
    struct fifo_link link;
    const struct session *writer; /* NULL: its command has ended */
    int64_t since_us;
    struct buf post;
};

struct sent_messages {
    struct host *host;
    atomic_bool has_own_writes, has_queued;
    pthread_mutex_t lock; /* guards the rest */
    struct replica_id self;
    struct group_tokens written;
    struct fifo queue;
    uint64_t bytes, counted;
};

static struct gossip_token own_token(const struct sent_messages *m) {
    return (struct gossip_token){m->self, gossip_point(m->host->node->gossip)};
}

static void note(struct sent_messages *m, const struct group_id *group, struct gossip_token token) {
    group_tokens_put(&m->written, &(struct group_token){*group, token, .noted_us = node_now(m->host->node).mono_us});
}

/* A group that has all slots needs them too, since a write that a peer must pull arrives after the message. */
static void send_tokens(struct sent_messages *m) {
    struct buf tokens = {0};
    if (!m->written.count) return;
    for (size_t i = 0; i < m->written.count; i++) {
        pack_text(&tokens, bytes_str(m->written.at[i].group.text));
        token_pack(&tokens, &m->written.at[i].token);
    }
    gossip_post_tokens(m->host->node->gossip, buf_bytes(&tokens));
    gossip_post_tokens(m->host->node->mesh->gossip, buf_bytes(&tokens));
    group_tokens_expire(&m->written, INT64_MAX);
    buf_fini(&tokens);
}

static void note_own_writes(struct sent_messages *m) {
    if (atomic_exchange(&m->has_own_writes, false)) note(m, &host_slot_map(m->host)->names[GROUP_OWN], own_token(m));
}

static void send_message(struct sent_messages *m, const struct post *post) {
    note_own_writes(m);
    send_tokens(m);
    enum status in_group = gossip_post(m->host->node->gossip, post), in_mesh = gossip_post(m->host->node->mesh->gossip, post);
    if (in_group != STATUS_OK || in_mesh != STATUS_OK) atomic_fetch_add(&m->host->pubsub_messages_dropped, 1);
}

/* Messages from before `oldest_us` leave even if their command still runs. */
static void send_queued(struct sent_messages *m, int64_t oldest_us) {
    struct queues *queues = &m->host->node->queues;
    while (m->queue.first) {
        struct queued_message *q = m->queue.first->item;
        if (q->writer && q->since_us >= oldest_us && m->bytes <= queues_limit(queues, QUEUE_PUBSUB, QUEUED_BYTES_MAX)) break;
        struct post post = post_unpack(&(struct unpacker){buf_bytes(&q->post), false});
        send_message(m, &post);
        m->bytes -= sizeof *q + q->post.cap;
        buf_fini(&q->post);
        mem_free(fifo_remove(&m->queue, &q->link));
    }
    queues_count(queues, QUEUE_PUBSUB, &m->counted, m->bytes);
    atomic_store(&m->has_queued, m->queue.first != NULL);
}

void sent_messages_add(struct sent_messages *m, const struct post *post, const struct session *writer) {
    pthread_mutex_lock(&m->lock);
    if (writer || m->queue.first) {
        struct queued_message *q = mem_alloc(sizeof *q);
        *q = (struct queued_message){.writer = writer, .since_us = node_now(m->host->node).mono_us};
        post_pack(&q->post, post);
        m->bytes += sizeof *q + q->post.cap;
        fifo_add(&m->queue, &q->link, q);
        send_queued(m, INT64_MIN);
    } else {
        send_message(m, post);
    }
    pthread_mutex_unlock(&m->lock);
}

void sent_messages_end_command(struct sent_messages *m, const struct session *s) {
    if (s->unsettled.writes && !atomic_load(&m->has_own_writes)) atomic_store(&m->has_own_writes, true);
    if (!atomic_load(&m->has_queued) || !s->last || !(s->last->flags & (COMMAND_EXECUTES | COMMAND_SCRIPT))) return;
    pthread_mutex_lock(&m->lock);
    for (const struct fifo_link *link = m->queue.first; link; link = link->behind) {
        struct queued_message *q = link->item;
        if (q->writer == s) q->writer = NULL;
    }
    send_queued(m, INT64_MIN);
    pthread_mutex_unlock(&m->lock);
}

void sent_messages_note_write(struct sent_messages *m, const struct group_id *group, const struct gossip_token *token) {
    pthread_mutex_lock(&m->lock);
    note(m, group, *token);
    pthread_mutex_unlock(&m->lock);
}

struct gossip_token sent_messages_own_token(struct sent_messages *m) {
    pthread_mutex_lock(&m->lock);
    struct gossip_token token = own_token(m);
    pthread_mutex_unlock(&m->lock);
    return token;
}

void sent_messages_tick(struct sent_messages *m) {
    struct replica_id self = gossip_self(m->host->node->gossip);
    int64_t now_us = node_now(m->host->node).mono_us;
    pthread_mutex_lock(&m->lock);
    m->self = self;
    note_own_writes(m);
    group_tokens_expire(&m->written, now_us - TOKEN_KEPT_US);
    send_queued(m, now_us - QUEUED_US_MAX);
    pthread_mutex_unlock(&m->lock);
}

struct sent_messages *sent_messages_new(struct host *host) {
    struct sent_messages *m = mem_zero(1, sizeof *m);
    m->host = host;
    m->self = gossip_self(host->node->gossip);
    pthread_mutex_init(&m->lock, NULL);
    return m;
}

void sent_messages_free(struct sent_messages *m) {
    send_queued(m, INT64_MAX);
    group_tokens_expire(&m->written, INT64_MAX);
    pthread_mutex_destroy(&m->lock);
    mem_free(m);
}
