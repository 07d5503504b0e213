#include "gossip/services/post_marks.h"

#include "core/fifo.h"
#include "core/pack.h"
#include "gossip/services/post_order.h"

#define HELD_BYTES_MAX (8U << 20)

/* ------------------------------------------------------------------ sending */

void posted_item_write(struct wire_writer *w, const struct posted_item *item) {
    wire_u64(w, item->kind);
    wire_bytes(w, item->channel);
    wire_bytes(w, item->text);
}

bool posted_item_read(struct wire_reader *r, struct posted_item *item) {
    uint64_t kind = r->bad ? 0 : wire_read_u64(r);
    if (!kind) return false;
    item->kind = (enum posted_kind)kind;
    item->channel = wire_read_bytes(r);
    item->text = wire_read_bytes(r);
    r->bad = r->bad || kind > POSTED_LAST_MARKS;
    return !r->bad;
}

static void note_marked(struct gossip *g) {
    g->services->posts.marked_batch = g->services->posts.number;
    g->services->posts.marked_point = gossip_point(g);
}

/* If the batch names itself, all receivers wait for the token. */
static void write_last_marks(struct gossip *g, struct wire_writer *w, bool names_itself) {
    struct buf text = {0};
    if (names_itself) note_marked(g);
    if (!g->services->posts.marked_batch) return;
    pack_number(&text, g->services->posts.marked_batch);
    pack_number(&text, g->services->posts.marked_point);
    posted_item_write(w, &(struct posted_item){POSTED_LAST_MARKS, .text = buf_bytes(&text)});
    buf_fini(&text);
}

void post_marks_begin_batch(struct gossip *g, struct wire_writer *w) {
    write_last_marks(g, w, atomic_exchange(&g->services->posts.has_skipped_marks, false));
}

static bool put_mark(struct gossip *g, uint32_t shard, struct buf *out) {
    uint64_t counter = g->replication->shards[shard].published;
    if (g->replication->shards[shard].held || lanes_marks(&g->replication->publish.dirty, shard / 64) >> shard % 64 & 1) {
        if (!shard_view_try_lock(g, shard)) return false;
        counter = shard_own(g->config.shards[shard]);
        shard_unlock(g->config.shards[shard]);
    }
    pack_number(out, shard);
    pack_number(out, counter);
    return true;
}

bool post_marks_write(struct gossip *g, struct wire_writer *w, struct bytes shards) {
    struct buf text = {0};
    bool is_whole = true;
    if (!shards.len) return write_last_marks(g, w, true), true;
    for (struct unpacker u = {shards, false}; is_whole && unpack_more(&u);) is_whole = put_mark(g, (uint32_t)unpack_number(&u), &text);
    if (is_whole) posted_item_write(w, &(struct posted_item){POSTED_MARKS, .text = buf_bytes(&text)});
    if (is_whole) note_marked(g);
    buf_fini(&text);
    return is_whole;
}

/* ---------------------------------------------------------------- receiving */

struct held_item {
    struct fifo_link link;
    struct posted_item item;
    struct replica_id from;
    int64_t until_us;
    size_t bytes;
    uint8_t data[]; /* the channel, then the text */
};

/* Each sender has its own queue, so that one behind a full link delays only its own messages. */
struct held_posts {
    struct held_posts *next;
    uint64_t node, bytes;
    struct fifo items;
};

static bool has_applied(struct gossip *g, uint32_t shard, uint32_t replica, uint64_t counter) {
    if (vclock_get(&g->replication->shards[shard].applied, replica) >= counter) return true;
    if (!shard_view_try_lock(g, shard)) return false;
    bool has = vclock_get(shard_applied(g->config.shards[shard]), replica) >= counter;
    shard_unlock(g->config.shards[shard]);
    return has;
}

/* True if the item must still wait. Drops the marks that are reached from the item's text. */
static bool must_wait(struct gossip *g, const struct member *from, struct posted_item *item) {
    if (item->kind < POSTED_MARKS) return false;
    for (struct unpacker u = {item->text, false}; unpack_more(&u); item->text = u.rest) {
        uint64_t shard = unpack_number(&u), number = unpack_number(&u);
        if (item->kind == POSTED_LAST_MARKS) return !tokens_reach(g, &(struct gossip_token){from->id, number}, INT64_MAX);
        if (!has_applied(g, (uint32_t)shard, from->replica, number)) return true;
    }
    return false;
}

static void deliver(struct gossip *g, uint64_t node, const struct posted_item *item) {
    const struct post_filter *filter = g->services->posts.filter;
    struct post post = {item->kind == POSTED_SHARD_MESSAGE, item->channel, item->text};
    if (item->kind == POSTED_TOKENS && filter) filter->take_tokens(filter->arg, node, item->text);
    if (item->kind >= POSTED_TOKENS || (filter && filter->holds(filter->arg, node, &post))) return;
    if (g->config.posted) g->config.posted(g->config.applied.self, &post);
}

static void resize(struct gossip *g, struct held_posts *q, uint64_t bytes) {
    struct posts *p = &g->services->posts;
    p->held_bytes += bytes - q->bytes;
    q->bytes = bytes;
    queues_count(g->config.queues, QUEUE_PUBSUB, &p->held_counted, p->held_bytes);
}

static void drop_first(struct gossip *g, struct held_posts *q) {
    struct held_item *h = fifo_pop(&q->items);
    resize(g, q, q->bytes - h->bytes);
    mem_free(h);
}

static void hold(struct gossip *g, struct held_posts *q, const struct member *from, const struct posted_item *item) {
    size_t split = item->channel.len, bytes = sizeof(struct held_item) + split + item->text.len;
    struct held_item *h = mem_alloc(bytes);
    *h = (struct held_item){.from = from->id, .until_us = g->now.mono_us + POST_WAIT_US_MAX, .bytes = bytes};
    if (split) memcpy(h->data, item->channel.data, split);
    if (item->text.len) memcpy(h->data + split, item->text.data, item->text.len);
    h->item = (struct posted_item){item->kind, bytes_of(h->data, split), bytes_of(h->data + split, item->text.len)};
    fifo_add(&q->items, &h->link, h);
    resize(g, q, q->bytes + bytes);
}

static bool is_well_formed(const struct gossip *g, const struct posted_item *item) {
    struct unpacker u = {item->text, false};
    while (item->kind >= POSTED_MARKS && unpack_more(&u)) {
        unpack_at_most(&u, item->kind == POSTED_MARKS ? g->config.shard_count - 1 : UINT64_MAX);
        unpack_number(&u);
    }
    return !u.bad && (item->kind < POSTED_TOKENS || !item->channel.len);
}

bool post_marks_take(struct gossip *g, const struct member *from, uint64_t previous, struct posted_item item) {
    struct held_posts **at = &g->services->posts.held;
    if (!is_well_formed(g, &item)) return false;
    if (item.kind == POSTED_LAST_MARKS && unpack_number(&(struct unpacker){item.text, false}) <= previous) return true;
    while (*at && (*at)->node != from->id.node) at = &(*at)->next;
    if (!*at && must_wait(g, from, &item)) {
        *at = mem_zero(1, sizeof **at);
        (*at)->node = from->id.node;
    }
    if (*at)
        hold(g, *at, from, &item);
    else
        deliver(g, from->id.node, &item);
    return true;
}

/* The longest queue gives way when memory is short. */
static bool overflows(const struct gossip *g, const struct held_posts *q) {
    const struct held_posts *longer = g->services->posts.held;
    if (g->services->posts.held_bytes <= queues_limit(g->config.queues, QUEUE_PUBSUB, HELD_BYTES_MAX)) return false;
    while (longer && longer->bytes <= q->bytes) longer = longer->next;
    return !longer;
}

static void release(struct gossip *g, struct held_posts *q) {
    for (struct held_item *h; (h = fifo_first(&q->items)); drop_first(g, q)) {
        const struct member *from = member_find(g, h->from);
        bool lacks = from ? must_wait(g, from, &h->item) : h->item.kind >= POSTED_MARKS;
        if (lacks && g->now.mono_us < h->until_us && !overflows(g, q) && tokens_may_arrive(g, h->from)) return;
        g->stats.posts_timeouts += lacks;
        deliver(g, q->node, &h->item);
    }
}

static void drop_queue(struct gossip *g, struct held_posts **at) {
    struct held_posts *q = *at;
    while (q->items.first) drop_first(g, q);
    assert(!q->bytes);
    *at = q->next;
    mem_free(q);
}

void post_marks_release(struct gossip *g) {
    for (struct held_posts **at = &g->services->posts.held; *at;) {
        release(g, *at);
        if ((*at)->items.first)
            at = &(*at)->next;
        else
            drop_queue(g, at);
    }
}

void post_marks_free(struct gossip *g) {
    while (g->services->posts.held) drop_queue(g, &g->services->posts.held);
}
