/* Messages that clients publish (PUBLISH). Every node gets all of them, and passes them to its own subscribers.
 *
 * An item of POSTS is a message of PUBLISH (1) or SPUBLISH (2), tokens (3, post_order.h), or marks (4 and 5, post_marks.h).
 *
 * Clients put their messages into a queue. They leave with the next writes, in numbered batches, which post_backlog.h sends again if
 * they are lost.
 *
 * The queue is bounded. It grows while peers take no broadcasts (window.c), and when it is full, further messages are dropped. The next
 * batch names their channels, so that the peers disconnect the subscribers.
 *
 * `posts.lock` guards the queue. */
#include "core/locks.h"
#include "gossip/services/post_marks.h"
#include "gossip/services/post_order.h"
#include "gossip/services/services.h"

#define BATCH_BYTES (UINT64_C(64) << 10)
_Static_assert(BATCH_BYTES + GOSSIP_POST_BYTES_MAX < MESSAGE_FRAMES_MAX * (GOSSIP_FRAME_BYTES_MAX / 4 * 3), "a batch is at most this long");

struct waiting_post {
    enum posted_kind kind;
    struct waiting_post *next;
    struct post post;
    uint8_t data[]; /* the channel, then the text */
};

static size_t weight(const struct post *post) { return sizeof(struct waiting_post) + post->channel.len + post->text.len; }

static struct waiting_post *copy_of(const struct post *post) {
    struct waiting_post *w = mem_alloc(weight(post));
    struct bytes channel = post->channel, text = post->text;
    if (channel.len) memcpy(w->data, channel.data, channel.len);
    if (text.len) memcpy(w->data + channel.len, text.data, text.len);
    w->next = NULL;
    w->post = (struct post){post->sharded, bytes_of(w->data, channel.len), bytes_of(w->data + channel.len, text.len)};
    return w;
}

void posts_init(struct gossip *g) {
    lock_init(&g->services->posts.lock, LOCK_POSTS);
    g->services->posts.end = &g->services->posts.first;
    g->services->posts.backlog.origin = g->config.self.incarnation;
    g->services->posts.gaps_us = INT64_MAX;
}

static void skip_unheard(struct gossip *g) {
    atomic_bool *has_unheard = &g->services->posts.has_unheard;
    if (atomic_load(has_unheard) && atomic_exchange(has_unheard, false)) post_backlog_skip(g);
}

/* An absent member may come back, and a starting node has yet to meet its members. */
void posts_follow_members(struct gossip *g) {
    uint32_t first = 0;
    skip_unheard(g);
    while (first < g->member_count && !posts_concern(g, g->members[first])) first++;
    bool is_alone = g->own.joined && first == g->known_count;
    atomic_store_explicit(&g->services->posts.unheard, is_alone, memory_order_relaxed);
}

static enum status add(struct gossip *g, const struct post *post, enum posted_kind kind) {
    struct posts *p = &g->services->posts;
    if (post->channel.len + post->text.len > GOSSIP_POST_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    if (atomic_load_explicit(&p->unheard, memory_order_relaxed)) {
        if (!atomic_load(&p->has_unheard)) atomic_store(&p->has_unheard, true);
        return STATUS_OK;
    }
    pthread_mutex_lock(&p->lock);
    size_t needed = kind == POSTED_MARKS ? 0 : weight(post); /* a message must not fit where its marks did not */
    bool fits = !p->first || p->bytes + needed <= queues_limit(g->config.queues, QUEUE_PUBSUB, POSTS_BYTES_MAX);
    if (fits) {
        *p->end = copy_of(post);
        (*p->end)->kind = kind;
        p->end = &(*p->end)->next;
        p->bytes += weight(post);
        queues_count(g->config.queues, QUEUE_PUBSUB, &p->counted, p->bytes);
        atomic_store(&p->waiting, true);
    } else if (kind < POSTED_TOKENS) {
        lost_channels_note(&p->dropped, (enum loss_kind)kind, post->channel, &(struct post_batch){.number = 1});
    }
    pthread_mutex_unlock(&p->lock);
    if (!fits) return STATUS_ERR_BUSY;
    gossip_hurry(g);
    return STATUS_OK;
}

enum status gossip_post(struct gossip *g, const struct post *post) { return add(g, post, post->sharded ? POSTED_SHARD_MESSAGE : POSTED_MESSAGE); }

void gossip_post_tokens(struct gossip *g, struct bytes tokens) {
    add(g, &(struct post){.text = tokens}, POSTED_TOKENS);
}

bool gossip_post_marks(struct gossip *g, struct bytes shards) {
    struct posts *p = &g->services->posts;
    if (!atomic_load(&p->unheard)) return add(g, &(struct post){.text = shards}, POSTED_MARKS) == STATUS_OK;
    if (!atomic_load(&p->has_skipped_marks)) atomic_store(&p->has_skipped_marks, true);
    return true;
}

void gossip_filter_posts(struct gossip *g, const struct post_filter *filter) {
    pthread_mutex_lock(&g->lock);
    g->services->posts.filter = filter;
    pthread_mutex_unlock(&g->lock);
}

/* Frees the first message of the queue. */
static void pop(struct posts *p) {
    struct waiting_post *w = p->first;
    p->first = w->next;
    if (!p->first) p->end = &p->first;
    p->bytes -= weight(&w->post);
    mem_free(w);
}

/* Marks need shard locks, so the queue is unlocked for them. Only the holder of gossip's lock removes items. */
static bool write_first(struct gossip *g, struct wire_writer *w) {
    struct posts *p = &g->services->posts;
    const struct waiting_post *first = p->first;
    if (first->kind != POSTED_MARKS) {
        posted_item_write(w, &(struct posted_item){first->kind, first->post.channel, first->post.text});
        return true;
    }
    pthread_mutex_unlock(&p->lock);
    bool is_written = post_marks_write(g, w, first->post.text);
    pthread_mutex_lock(&p->lock);
    return is_written;
}

/* Moves the first items of the queue into w, and counts its messages. False: the first one waits for a slow script. */
static bool write_batch(struct gossip *g, struct wire_writer *w, uint64_t *count) {
    struct posts *p = &g->services->posts;
    struct buf losses = {0};
    bool any = false;
    skip_unheard(g);
    message_begin(g, w, MESSAGE_POSTS);
    wire_u64(w, ++p->number);
    size_t items_at = w->body.len;
    post_marks_begin_batch(g, w);
    pthread_mutex_lock(&p->lock);
    for (; p->due_bytes && w->body.len < BATCH_BYTES && write_first(g, w); pop(p)) {
        p->due_bytes -= weight(&p->first->post);
        *count += p->first->kind < POSTED_TOKENS;
        any = true;
    }
    queues_count(g->config.queues, QUEUE_PUBSUB, &p->counted, p->bytes);
    atomic_store(&p->waiting, p->first != NULL);
    if (any) {
        lost_channels_pack(&p->dropped, 0, 0, 0, &losses);
        p->dropped.count = 0;
    }
    pthread_mutex_unlock(&p->lock);
    wire_u64(w, 0);
    if (any) post_backlog_add(g, w, items_at, buf_bytes(&losses));
    else p->number--;
    buf_fini(&losses);
    return any;
}

/* A message may announce what another connection has written. So it follows a whole pass over the shards, in which pacing holds nothing back. */
static void posts_before_writes(struct gossip *g) {
    struct posts *p = &g->services->posts;
    if (!atomic_load(&p->waiting) || g->replication->publish.turn) return;
    pthread_mutex_lock(&p->lock);
    p->due_bytes = p->bytes;
    pthread_mutex_unlock(&p->lock);
    publish_hold_nothing(g);
}

static uint64_t posts_send(struct gossip *g) {
    uint64_t sent = 0;
    bool heard = publish_has_peers(g);
    while (atomic_load(&g->services->posts.waiting)) {
        struct wire_writer w;
        if (!g->services->posts.due_bytes || g->replication->publish.turn || (sent && window_opens_us(g))) { /* the rest is sent later */
            atomic_store(&g->pace.any_dirty, DIRTY_NEW);
            break;
        }
        bool any = write_batch(g, &w, &sent);
        if (heard && any) transfer_broadcast(g, &w);
        else wire_fini(&w);
        if (!any) break; /* its shard is tried again soon (publish.c), and so is this */
    }
    if (heard) g->stats.posts_sent += sent;
    return sent;
}

uint64_t posts_send_with_writes(struct gossip *g) {
    posts_before_writes(g);
    uint64_t writes = publish_dirty(g);
    return writes + posts_send(g);
}

void posts_free(struct gossip *g) {
    post_marks_free(g);
    post_backlog_clear(g);
    while (g->services->posts.first) pop(&g->services->posts);
    pthread_mutex_destroy(&g->services->posts.lock);
}
