/* Messages that clients publish (PUBLISH). Every node gets all of them, and passes them to its own subscribers.
 *
 *   POSTS := number of the batch, (kind, channel, text)* 0         1: PUBLISH, 2: SPUBLISH, 3: the text is tokens (post_order.h)
 *
 * Clients put their messages into a queue. They leave with the next writes, in batches. Batches of a process are numbered, and a receiver
 * drops each one that is not newer than the last. So no message arrives twice, and those of one node stay in their order. A batch that is
 * lost is not sent again, since Redis promises no more either.
 *
 * The queue is bounded. It grows while peers take no broadcasts (window.c), and when it is full, further messages are dropped.
 *
 * `posts.lock` guards the queue. It is taken last, so shards may be locked. */
#include "gossip/services/post_order.h"
#include "gossip/services/services.h"

#define WAITING_BYTES_MAX (UINT64_C(16) << 20)
#define BATCH_BYTES (UINT64_C(64) << 10)
_Static_assert(BATCH_BYTES + GOSSIP_POST_BYTES_MAX < MESSAGE_FRAMES_MAX * (GOSSIP_FRAME_BYTES_MAX / 4 * 3), "a batch is at most this long");

enum { KIND_TOKENS = 3 };

struct waiting_post {
    unsigned kind;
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
    pthread_mutex_init(&g->services->posts.lock, NULL);
    g->services->posts.end = &g->services->posts.first;
}

void posts_follow_members(struct gossip *g) {
    uint32_t first = 0;
    while (first < g->member_count && !posts_concern(g, g->members[first])) first++;
    atomic_store_explicit(&g->services->posts.unheard, first == g->member_count, memory_order_relaxed);
}

static enum status add(struct gossip *g, const struct post *post, unsigned kind) {
    struct posts *p = &g->services->posts;
    if (post->channel.len + post->text.len > GOSSIP_POST_BYTES_MAX) return STATUS_ERR_TOO_LARGE;
    if (atomic_load_explicit(&p->unheard, memory_order_relaxed)) return STATUS_OK;
    pthread_mutex_lock(&p->lock);
    bool fits = !p->first || p->bytes + weight(post) <= queues_limit(g->config.queues, QUEUE_PUBSUB, WAITING_BYTES_MAX);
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

enum status gossip_post(struct gossip *g, const struct post *post) { return add(g, post, post->sharded ? 2 : 1); }

void gossip_post_tokens(struct gossip *g, struct bytes tokens) {
    if (gossip_level(g) >= LEVEL_FAR_LINKS) add(g, &(struct post){.text = tokens}, KIND_TOKENS);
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

/* Moves the first messages of the queue into w, and returns how many. */
static uint64_t write_batch(struct gossip *g, struct wire_writer *w) {
    struct posts *p = &g->services->posts;
    uint64_t count = 0;
    message_begin(g, w, MESSAGE_POSTS);
    wire_u64(w, ++p->number);
    pthread_mutex_lock(&p->lock);
    for (; p->first && w->body.len < BATCH_BYTES; pop(p)) {
        count += p->first->kind != KIND_TOKENS;
        wire_u64(w, p->first->kind);
        wire_bytes(w, p->first->post.channel);
        wire_bytes(w, p->first->post.text);
    }
    queues_count(g->config.queues, QUEUE_PUBSUB, &p->counted, p->bytes);
    atomic_store(&p->waiting, p->first != NULL);
    pthread_mutex_unlock(&p->lock);
    wire_u64(w, 0);
    return count;
}

uint64_t posts_send(struct gossip *g) {
    uint64_t sent = 0;
    bool heard = publish_has_peers(g);
    while (atomic_load(&g->services->posts.waiting)) {
        struct wire_writer w;
        if (sent && window_opens_us(g)) { /* the rest is sent when there is room */
            atomic_store(&g->pace.any_dirty, DIRTY_NEW);
            break;
        }
        sent += write_batch(g, &w);
        if (heard) transfer_broadcast(g, &w);
        else wire_fini(&w);
    }
    if (heard) g->stats.posts_sent += sent;
    return sent;
}

void posts_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct heard_posts *h = &from->services->posts;
    const struct post_filter *filter = g->services->posts.filter;
    uint64_t number = wire_read_u64(r), kind;
    if (r->bad || !posts_concern(g, from)) return;
    if (h->incarnation == from->id.incarnation && number <= h->number) {
        g->stats.posts_late++;
        return;
    }
    *h = (struct heard_posts){from->id.incarnation, number};
    while (!r->bad && (kind = wire_read_u64(r)) != 0) {
        struct post post = {.sharded = kind == 2};
        post.channel = wire_read_bytes(r);
        post.text = wire_read_bytes(r);
        if (kind > KIND_TOKENS || (kind == KIND_TOKENS && post.channel.len)) r->bad = true;
        if (r->bad) return;
        if (kind == KIND_TOKENS) {
            if (filter) filter->take_tokens(filter->arg, from->id.node, post.text);
            continue;
        }
        g->stats.posts_received++;
        if (filter && filter->holds(filter->arg, from->id.node, &post)) continue;
        if (g->config.posted) g->config.posted(g->config.applied.self, &post);
    }
}

void posts_free(struct gossip *g) {
    while (g->services->posts.first) pop(&g->services->posts);
    pthread_mutex_destroy(&g->services->posts.lock);
}
