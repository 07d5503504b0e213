#include "gossip/services/post_backlog.h"

#include "core/minmax.h"
#include "core/pack.h"
#include "gossip/members/flow.h"
#include "gossip/services/post_marks.h"

#define KEPT_DOWNS 6 /* batches are kept for this many times down_ms: a minute */
#define ANSWER_BYTES (512U << 10)
#define STOP_PROBE_MS 50

_Static_assert(+LOSS_CHANNEL == +POSTED_MESSAGE && +LOSS_SHARD_CHANNEL == +POSTED_SHARD_MESSAGE, "a message's kind is that of its loss");

static size_t weight(const struct post_batch *b) { return mem_held(sizeof(struct kept_batch) + b->items.len + b->losses.len); }

void batches_add(struct gossip *g, struct fifo *queue, struct batch_memory *memory, const struct post_batch *batch) {
    struct kept_batch *k = mem_alloc(sizeof *k + batch->items.len + batch->losses.len);
    *k = (struct kept_batch){.batch = *batch};
    k->batch.items.data = k->data;
    k->batch.losses.data = k->data + batch->items.len;
    if (batch->items.len) memcpy(k->data, batch->items.data, batch->items.len);
    if (batch->losses.len) memcpy(k->data + batch->items.len, batch->losses.data, batch->losses.len);
    fifo_add(queue, &k->link, k);
    queues_count(g->config.queues, QUEUE_PUBSUB, &memory->counted, memory->bytes += weight(batch));
}

void batches_pop(struct gossip *g, struct fifo *queue, struct batch_memory *memory) {
    struct kept_batch *k = fifo_pop(queue);
    queues_count(g->config.queues, QUEUE_PUBSUB, &memory->counted, memory->bytes -= weight(&k->batch));
    mem_free(k);
}

/* ------------------------------------------------------------ lost channels */

void lost_channels_note(struct lost_channels *all, enum loss_kind kind, struct bytes name, const struct post_batch *batch) {
    struct lost_channel *c = all->at, *end = c + all->count;
    if (all->count && c->kind == LOSS_ANY && c->batch == batch->number) return;
    while (c < end && !(c->kind == kind && bytes_equal(bytes_of(c->name, c->len), name))) c++;
    if (kind == LOSS_ANY || name.len > LOST_NAME_BYTES_MAX || c == all->at + LOST_CHANNELS_MAX) {
        c = all->at;
        c->kind = LOSS_ANY;
        c->len = 0;
        all->count = 1;
    } else if (c == end) {
        c->kind = kind;
        c->len = name.len;
        if (name.len) memcpy(c->name, name.data, name.len);
        all->count++;
    }
    c->batch = batch->number;
    c->sent_us = batch->sent_us;
}

void lost_channels_pack(const struct lost_channels *all, uint64_t after, int64_t since_us, int64_t now_us, struct buf *out) {
    for (const struct lost_channel *c = all->at; c < all->at + all->count; c++) {
        if (c->batch <= after || c->sent_us < since_us) continue;
        pack_number(out, c->kind);
        pack_text(out, bytes_of(c->name, c->len));
        pack_number(out, (uint64_t)(now_us - c->sent_us));
    }
}

/* ------------------------------------------------------------------ keeping */

static struct post_backlog *backlog_of(const struct gossip *g) { return &g->services->posts.backlog; }

static uint64_t confirmed_by(const struct member *m) {
    return m->services->confirmed_posts.incarnation == m->id.incarnation ? m->services->confirmed_posts.number : 0;
}

/* Only a node that this one has not heard of can lack a confirmed batch, so its names are not worth reading. */
static void drop_first(struct gossip *g, bool is_confirmed) {
    struct post_backlog *b = backlog_of(g);
    const struct post_batch *first = &((struct kept_batch *)fifo_first(&b->batches))->batch;
    struct wire_reader r = posted_items_open(first->items);
    if (is_confirmed || first->losses.len) lost_channels_note(&b->lost, LOSS_ANY, (struct bytes){0}, first);
    for (struct posted_item item; !is_confirmed && posted_item_read(&r, &item);)
        if (item.kind < POSTED_TOKENS) lost_channels_note(&b->lost, (enum loss_kind)item.kind, item.channel, first);
    batches_pop(g, &b->batches, &b->memory);
}

static void trim(struct gossip *g) {
    uint64_t confirmed = g->own.joined ? UINT64_MAX : 0; /* a starting node has yet to meet its members */
    int64_t oldest_us = g->now.mono_us - KEPT_DOWNS * g->config.down_ms * MS;
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_counts(g->known[i]) && posts_concern(g, g->known[i])) confirmed = min_u64(confirmed, confirmed_by(g->known[i]));
    for (const struct kept_batch *k; (k = fifo_first(&backlog_of(g)->batches));) {
        if (k->batch.number > confirmed && k->batch.sent_us >= oldest_us) break;
        drop_first(g, k->batch.number <= confirmed);
    }
}

void post_backlog_clear(struct gossip *g) {
    while (backlog_of(g)->batches.first) drop_first(g, false);
}

void post_backlog_skip(struct gossip *g) {
    struct post_batch skipped = {.number = ++g->services->posts.number, .sent_us = posts_clock_us(g)};
    post_backlog_clear(g);
    lost_channels_note(&backlog_of(g)->lost, LOSS_ANY, (struct bytes){0}, &skipped);
}

static void write_trailer(const struct gossip *g, struct wire_writer *w, const struct post_batch *batch) {
    wire_bytes(w, batch->losses);
    wire_u64(w, backlog_of(g)->origin);
    wire_u64(w, (uint64_t)batch->sent_us);
    wire_u64(w, batch->number);
}

void post_backlog_add(struct gossip *g, struct wire_writer *w, size_t items_at, struct bytes losses) {
    struct post_backlog *b = backlog_of(g);
    struct post_batch batch = {.number = g->services->posts.number,
                               .sent_us = posts_clock_us(g),
                               .items = bytes_of(w->body.data + items_at, w->body.len - items_at),
                               .losses = losses};
    uint64_t most = queues_limit(g->config.queues, QUEUE_PUBSUB, POSTS_BYTES_MAX);
    while (b->batches.first && b->memory.bytes + weight(&batch) > most) drop_first(g, false);
    batches_add(g, &b->batches, &b->memory, &batch);
    write_trailer(g, w, &batch);
}

/* ------------------------------------------------------------------ probing */

static bool is_behind(const struct gossip *g, const struct member *m) {
    return m->up && member_counts(m) && confirmed_by(m) < g->services->posts.number && posts_concern(g, m);
}

/* Release 0.5.0 takes a probe for a late batch. */
static void probe(struct gossip *g, struct member *m) {
    struct wire_writer w;
    m->services->confirmed_posts.probed_us = g->now.mono_us;
    message_begin(g, &w, MESSAGE_POSTS);
    wire_u64(&w, 0);
    wire_u64(&w, 0);
    write_trailer(g, &w, &(struct post_batch){.number = g->services->posts.number, .sent_us = posts_clock_us(g)});
    transfer_send(g, m, &w);
}

void post_backlog_tick(struct gossip *g) {
    struct post_backlog *b = backlog_of(g);
    if (!g->services->posts.number || b->heartbeat == g->own.heartbeat) return;
    b->heartbeat = g->own.heartbeat;
    if (b->batches.first) trim(g);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (is_behind(g, g->members[i]) && !flow_skips_beat(g, g->members[i])) probe(g, g->members[i]);
}

/* A member that has never confirmed may be of release 0.5.0, so it gets only a heartbeat's time. */
bool post_backlog_awaits(struct gossip *g, struct member *m) {
    const struct confirmed_posts *c = &m->services->confirmed_posts;
    const struct kept_batch *last = fifo_last(&backlog_of(g)->batches);
    if (atomic_load(&g->services->posts.waiting)) return true;
    if (!last || !is_behind(g, m)) return false;
    if (g->now.mono_us - c->probed_us >= STOP_PROBE_MS * MS) probe(g, m);
    return c->incarnation == m->id.incarnation || g->now.mono_us - last->batch.sent_us < g->config.heartbeat_ms * MS + round_trip_us(m);
}

/* ---------------------------------------------------------------- answering */

static void resend(struct gossip *g, struct member *to, uint64_t after, uint64_t upto, int64_t since_us) {
    struct post_backlog *b = backlog_of(g);
    const struct kept_batch *k = NULL;
    struct wire_writer w;
    struct buf losses = {0};
    for (const struct fifo_link *link = b->batches.last; link; link = link->before) {
        const struct kept_batch *before = link->item;
        if (before->batch.number <= after || before->batch.sent_us < since_us) break;
        k = before;
    }
    lost_channels_pack(&b->lost, after, since_us, posts_clock_us(g), &losses);
    message_begin(g, &w, MESSAGE_REPOSTS);
    wire_u64(&w, b->origin);
    wire_u64(&w, k ? k->batch.number - 1 : g->services->posts.number);
    wire_bytes(&w, buf_bytes(&losses));
    for (; k && k->batch.number <= upto && w.body.len < ANSWER_BYTES; k = fifo_next(&k->link)) {
        wire_u64(&w, k->batch.number);
        wire_bytes(&w, k->batch.items);
        wire_bytes(&w, k->batch.losses);
        g->stats.posts_resent++;
    }
    wire_u64(&w, 0);
    transfer_send(g, to, &w);
    buf_fini(&losses);
}

void heard_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct confirmed_posts *c = &from->services->confirmed_posts;
    uint64_t origin = wire_read_u64(r), number = wire_read_u64(r), upto = wire_read_u64(r), since_us = wire_read_u64(r);
    if (r->bad || origin != backlog_of(g)->origin) return;
    r->bad = max_u64(number, upto) > g->services->posts.number || since_us > INT64_MAX;
    if (r->bad) return;
    c->number = max_u64(confirmed_by(from), number);
    c->incarnation = from->id.incarnation;
    trim(g);
    bool is_answering = from->transfer.outbox.bytes + flow_queued(from, TRAFFIC_REQUESTS) >= ANSWER_BYTES / 2;
    if (upto > number && !is_answering) resend(g, from, number, upto, (int64_t)since_us);
}
