/* Messages that clients publish (PUBLISH). Every node gets all of them, and passes them to its own subscribers.
 *
 *   POSTS := number of the batch, (kind, channel, text)* 0         1: PUBLISH, 2: SPUBLISH, 3: the text is tokens (post_order.h), 4 and 5: post_marks.h
 *
 * Clients put their messages into a queue. They leave with the next writes, in batches. Batches of a process are numbered, and a receiver
 * drops each one that is not newer than the last. So no message arrives twice, and those of one node stay in their order. A batch that is
 * lost is not sent again, since Redis promises no more either.
 *
 * The queue is bounded. It grows while peers take no broadcasts (window.c), and when it is full, further messages are dropped.
 *
 * `posts.lock` guards the queue. */
#include "core/locks.h"
#include "gossip/services/post_marks.h"
#include "gossip/services/post_order.h"
#include "gossip/services/services.h"

#define WAITING_BYTES_MAX (UINT64_C(16) << 20)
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
}

void posts_follow_members(struct gossip *g) {
    uint32_t first = 0;
    while (first < g->member_count && !posts_concern(g, g->members[first])) first++;
    atomic_store_explicit(&g->services->posts.unheard, first == g->member_count, memory_order_relaxed);
}

static enum status add(struct gossip *g, const struct post *post, enum posted_kind kind) {
    struct posts *p = &g->services->posts;
    if (post->channel.len + post->text.len > GOSSIP_POST_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    if (atomic_load_explicit(&p->unheard, memory_order_relaxed)) return STATUS_OK;
    pthread_mutex_lock(&p->lock);
    size_t needed = kind == POSTED_MARKS ? 0 : weight(post); /* a message must not fit where its marks did not */
    bool fits = !p->first || p->bytes + needed <= queues_limit(g->config.queues, QUEUE_PUBSUB, WAITING_BYTES_MAX);
    if (fits) {
        *p->end = copy_of(post);
        (*p->end)->kind = kind;
        p->end = &(*p->end)->next;
        p->bytes += weight(post);
        queues_count(g->config.queues, QUEUE_PUBSUB, &p->counted, p->bytes);
        atomic_store(&p->waiting, true);
    }
    pthread_mutex_unlock(&p->lock);
    if (!fits) return STATUS_ERR_BUSY;
    gossip_hurry(g);
    return STATUS_OK;
}

enum status gossip_post(struct gossip *g, const struct post *post) { return add(g, post, post->sharded ? POSTED_SHARD_MESSAGE : POSTED_MESSAGE); }

void gossip_post_tokens(struct gossip *g, struct bytes tokens) {
    if (gossip_level(g) >= LEVEL_MESSAGE_ORDER) add(g, &(struct post){.text = tokens}, POSTED_TOKENS);
}

bool gossip_post_marks(struct gossip *g, struct bytes shards) {
    struct posts *p = &g->services->posts;
    if (gossip_level(g) >= LEVEL_MESSAGE_ORDER && !atomic_load(&p->unheard)) return add(g, &(struct post){.text = shards}, POSTED_MARKS) == STATUS_OK;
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
    bool any = false;
    message_begin(g, w, MESSAGE_POSTS);
    wire_u64(w, ++p->number);
    post_marks_begin_batch(g, w);
    pthread_mutex_lock(&p->lock);
    for (; p->due_bytes && w->body.len < BATCH_BYTES && write_first(g, w); pop(p)) {
        p->due_bytes -= weight(&p->first->post);
        *count += p->first->kind < POSTED_TOKENS;
        any = true;
    }
    queues_count(g->config.queues, QUEUE_PUBSUB, &p->counted, p->bytes);
    atomic_store(&p->waiting, p->first != NULL);
    pthread_mutex_unlock(&p->lock);
    wire_u64(w, 0);
    return any;
}

/* A message may announce what another connection has written. So it follows a whole pass over the shards, in which pacing holds nothing back. */
void posts_before_writes(struct gossip *g) {
    struct posts *p = &g->services->posts;
    if (!atomic_load(&p->waiting) || g->replication->publish.turn) return;
    pthread_mutex_lock(&p->lock);
    p->due_bytes = p->bytes;
    pthread_mutex_unlock(&p->lock);
    publish_hold_nothing(g);
}

uint64_t posts_send(struct gossip *g) {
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

void posts_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct heard_posts *h = &from->services->posts;
    uint64_t number = wire_read_u64(r), kind;
    if (r->bad || !posts_concern(g, from)) return;
    bool is_retired = replica_is_retired(g->config.replicas, from->replica); /* its record, with `h`, may have been dropped since */
    if (is_retired || (h->incarnation == from->id.incarnation && number <= h->number)) {
        g->stats.posts_late++;
        return;
    }
    uint64_t previous = h->incarnation == from->id.incarnation ? h->number : 0;
    *h = (struct heard_posts){from->id.incarnation, number};
    while (!r->bad && (kind = wire_read_u64(r)) != 0) {
        struct posted_item item = {.kind = (enum posted_kind)kind};
        item.channel = wire_read_bytes(r);
        item.text = wire_read_bytes(r);
        r->bad = r->bad || kind > POSTED_LAST_MARKS || !post_marks_take(g, from, previous, item);
        g->stats.posts_received += !r->bad && kind < POSTED_TOKENS;
    }
}

void posts_free(struct gossip *g) {
    post_marks_free(g);
    while (g->services->posts.first) pop(&g->services->posts);
    pthread_mutex_destroy(&g->services->posts.lock);
}
