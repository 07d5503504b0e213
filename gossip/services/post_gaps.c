/* The receiver's end of post_backlog.h: delivers each member's batches once and in order, and asks for the missing ones. */
#include "core/minmax.h"
#include "core/pack.h"
#include "gossip/members/flow.h"
#include "gossip/services/post_marks.h"

#define GRACE_MS 20     /* a missing batch may only be late */
#define PATIENCE_MS 200 /* for an answer, plus two round trips */
#define CONFIRM_BYTES (1U << 20)
#define TIME_US_MAX (UINT64_C(1) << 61) /* so that sums of times cannot overflow */

static struct heard_batches *heard_of(const struct member *m) { return &m->services->posts; }
static bool has_gap(const struct heard_batches *h) { return h->number < h->last; }
static int64_t subscribed_us(const struct gossip *g) {
    return g->config.subscribed_us ? g->config.subscribed_us(g->config.applied.self) : 0;
}

/* Confirms the batches before the gap, and asks for those up to `upto`. */
static void send_heard(struct gossip *g, struct member *m, uint64_t upto, int64_t since_us) {
    struct heard_batches *h = heard_of(m);
    struct wire_writer w;
    h->unconfirmed_bytes = 0;
    message_begin(g, &w, MESSAGE_HEARD);
    wire_u64(&w, h->origin);
    wire_u64(&w, h->number);
    wire_u64(&w, upto);
    wire_u64(&w, (uint64_t)max_i64(since_us, 0));
    transfer_send(g, m, &w);
}

/* --------------------------------------------------------------- delivering */

static void lose(struct gossip *g, const struct member *from, const struct post *where, int64_t age_us) {
    uint64_t closed = g->config.posts_lost ? g->config.posts_lost(g->config.applied.self, where, posts_clock_us(g) - age_us) : 0;
    if (closed && is_time_to_note(g, &g->services->posts.noted_us))
        member_note(g, from, "messages of PUBLISH from member %s are lost, so %llu subscribers were disconnected", member_name(from).text,
                    (unsigned long long)closed);
}

/* False: the list is malformed. */
static bool take_losses(struct gossip *g, const struct member *from, struct bytes losses) {
    struct unpacker u = {losses, false};
    while (unpack_more(&u)) {
        uint64_t kind = unpack_at_most(&u, LOSS_ANY);
        struct post where = {.sharded = kind == LOSS_SHARD_CHANNEL, .channel = unpack_text(&u)};
        int64_t age_us = (int64_t)unpack_at_most(&u, TIME_US_MAX);
        if (!u.bad) lose(g, from, kind == LOSS_ANY ? NULL : &where, age_us);
    }
    return !u.bad;
}

static void deliver(struct gossip *g, struct member *from, const struct post_batch *batch) {
    struct heard_batches *h = heard_of(from);
    struct wire_reader r = posted_items_open(batch->items);
    r.bad = !take_losses(g, from, batch->losses);
    for (struct posted_item item; posted_item_read(&r, &item);) {
        r.bad = !post_marks_take(g, from, h->delivered, item);
        g->stats.posts_received += !r.bad && item.kind < POSTED_TOKENS;
    }
    g->stats.messages_malformed += r.bad;
    h->number = h->delivered = batch->number;
    h->unconfirmed_bytes += batch->items.len;
}

static void deliver_early(struct gossip *g, struct member *from) {
    struct heard_batches *h = heard_of(from);
    for (const struct kept_batch *k; (k = fifo_first(&h->early)) && k->batch.number <= h->number + 1;) {
        if (k->batch.number > h->number) deliver(g, from, &k->batch);
        batches_pop(g, &h->early, &g->services->posts.early);
    }
}

/* A batch that is not kept here is asked for later. */
static void keep_early(struct gossip *g, struct heard_batches *h, const struct post_batch *batch) {
    const struct kept_batch *newest = fifo_last(&h->early);
    struct batch_memory *memory = &g->services->posts.early;
    if (newest && batch->number <= newest->batch.number) return;
    if (memory->bytes + batch->items.len > queues_limit(g->config.queues, QUEUE_PUBSUB, POSTS_BYTES_MAX) / 2) return;
    if (!newest || batch->number > newest->batch.number + 1) h->early_run = batch->number;
    batches_add(g, &h->early, memory, batch);
}

static void take_batch(struct gossip *g, struct member *from, const struct post_batch *batch) {
    struct heard_batches *h = heard_of(from);
    if (batch->number <= h->number)
        g->stats.posts_late++;
    else if (batch->number == h->number + 1)
        deliver(g, from, batch);
    else
        keep_early(g, h, batch);
    deliver_early(g, from);
    h->last = max_u64(h->last, batch->number);
}

/* --------------------------------------------------------------------- gaps */

void post_gaps_give_up(struct gossip *g, struct member *m) {
    struct heard_batches *h = heard_of(m);
    if (has_gap(h)) lose(g, m, NULL, 0);
    h->number = h->last;
    deliver_early(g, m);
}

/* Call it when a gap has opened, or has become shorter. */
static void plan_ask(struct gossip *g, struct heard_batches *h, int64_t wait_us) {
    h->stalled_us = g->now.mono_us;
    h->ask_us = g->now.mono_us + wait_us;
    g->services->posts.gaps_us = min_i64(g->services->posts.gaps_us, h->ask_us);
}

/* Asks only a member that is reached, since messages do not wait for the writes of any other (post_marks.c). */
static void ask(struct gossip *g, struct member *m) {
    struct heard_batches *h = heard_of(m);
    uint64_t upto = h->early.first ? h->early_run - 1 : h->last;
    int64_t since_us = subscribed_us(g);
    h->ask_us = g->now.mono_us + PATIENCE_MS * MS + 2 * round_trip_us(m);
    if (since_us == INT64_MAX) {
        h->number = upto;
        deliver_early(g, m);
    } else if (member_silence_us(g, m, h->stalled_us) >= g->config.down_ms * MS) {
        post_gaps_give_up(g, m);
    } else if (member_is_reached(g, m)) {
        send_heard(g, m, upto, since_us - h->offset_us);
    }
}

int64_t post_gaps_tick(struct gossip *g) {
    int64_t *next_us = &g->services->posts.gaps_us;
    if (g->now.mono_us < *next_us) return *next_us;
    *next_us = INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct heard_batches *h = heard_of(g->members[i]);
        if (has_gap(h) && h->ask_us <= g->now.mono_us) ask(g, g->members[i]);
        if (has_gap(h)) *next_us = min_i64(*next_us, h->ask_us);
    }
    return *next_us;
}

/* ----------------------------------------------------------------- messages */

/* The record of a retired process may have been dropped, and with it the number of its last batch. */
static bool is_heeded(struct gossip *g, const struct member *from) {
    bool is_retired = replica_is_retired(g->config.replicas, from->replica);
    g->stats.posts_late += is_retired;
    return !is_retired && posts_concern(g, from);
}

static struct bytes read_items(struct wire_reader *r) {
    const uint8_t *start = r->at;
    for (struct posted_item item; posted_item_read(r, &item);) continue;
    return bytes_of(start, (size_t)(r->at - start));
}

void posts_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct heard_batches *h = heard_of(from);
    struct post_batch batch = {.number = wire_read_u64(r)};
    batch.items = read_items(r);
    bool resends = r->at < r->end; /* release 0.5.0 does not */
    if (resends) batch.losses = wire_read_bytes(r);
    uint64_t origin = resends ? wire_read_u64(r) : from->id.incarnation, clock_us = resends ? wire_read_u64(r) : 0;
    uint64_t last = resends ? wire_read_u64(r) : batch.number;
    r->bad = r->bad || clock_us > TIME_US_MAX;
    if (r->bad || !is_heeded(g, from)) return;
    if (origin != h->origin) {
        post_gaps_give_up(g, from);
        *h = (struct heard_batches){.origin = origin};
    }
    uint64_t had = h->number;
    bool had_gap = has_gap(h);
    if (!resends && batch.number > h->number) h->number = batch.number - 1;
    if (batch.number) take_batch(g, from, &batch);
    h->last = max_u64(h->last, last);
    if (has_gap(h)) h->offset_us = posts_clock_us(g) - (int64_t)clock_us;
    if (has_gap(h) && (!had_gap || h->number > had)) plan_ask(g, h, GRACE_MS * MS + (from->near ? 0 : 2 * flows_news_delay_us(g)));
    if (resends && (!batch.number || h->unconfirmed_bytes >= CONFIRM_BYTES)) send_heard(g, from, 0, 0);
}

void reposts_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct heard_batches *h = heard_of(from);
    uint64_t origin = wire_read_u64(r), skipped = wire_read_u64(r), had = h->number;
    struct bytes losses = wire_read_bytes(r);
    if (r->bad || origin != h->origin || !is_heeded(g, from)) return;
    if (skipped > h->number) {
        r->bad = !take_losses(g, from, losses);
        h->number = skipped;
        h->last = max_u64(h->last, skipped);
        deliver_early(g, from);
    }
    for (struct post_batch batch = {0}; !r->bad && (batch.number = wire_read_u64(r));) {
        batch.items = wire_read_bytes(r);
        batch.losses = wire_read_bytes(r);
        if (!r->bad) take_batch(g, from, &batch);
    }
    if (has_gap(h) && h->number > had) plan_ask(g, h, 0);
}
