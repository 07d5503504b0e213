/* Sends copies of revocations and purges to other nodes, ahead of all deltas. gossip/MESSAGES.md has the three forms of EXPRESS.
 *
 * A shard applies each node's writes in order. So a REVOKE waits if small writes alone overfill the link, or if its shard waits for a pull
 * or merges one. It cannot be merged early: the context would then say that the writes before it were seen and removed.
 *
 * The receiver of a copy makes an equal write of its own instead, with the original end or clock. Of two revocations of a key the later end
 * counts, and of two purges the later clock. So the original changes nothing when it arrives, and neither does a repeated or late copy.
 *
 * A copy is held for a moment. On a link with room the original, named by its dot, arrives meanwhile, and nothing is written. Neighbours
 * hold it a little longer, so that one write usually serves the region.
 *
 * The sender keeps a copy until digests show that all far members have the original. It repeats copies that are not acknowledged, so they
 * also come first after a partition. A full queue drops its oldest copies, whose originals still arrive by the usual way. */
#include "core/locks.h"
#include "core/minmax.h"
#include "gossip/services/express.h"

#include "gossip/services/services.h"

#define QUEUE_COPIES 16384U
#define QUEUE_BYTES (1U << 20)
#define NAME_BYTES_MAX 3072U
#define MESSAGE_BYTES 4096U      /* even with one more copy, a message counts as short, and so overtakes deltas */
#define WINDOW_BYTES (32U << 10) /* the most unacknowledged bytes, so that copies cannot fill the link's queue */
#define NUMBERS_BYTES 20U        /* the approximate overhead of a copy on the wire */
#define BATCH_MS 10
#define REPEAT_MS 200 /* plus two round trips */
#define REPEATS_DOUBLED 2U
#define HOLD_MS 20 /* plus the batching delay of relays */
#define NEIGHBOUR_MS 10
#define TIDY_MS 100

enum form { FORM_SENT = 1, FORM_PASSED_ON, FORM_TAKEN };

struct queued_copy {
    struct express_copy copy;
    struct dot original;
    uint64_t offset; /* the queue's put_bytes before this copy */
    int64_t due_us;  /* when a held copy is written */
    uint8_t name[];
};

/* ------------------------------------------------------------------ queues */

static uint64_t weight(const struct express_copy *copy) { return NUMBERS_BYTES + copy->name.len; }
static bool is_empty(const struct express_queue *q) { return q->first == q->end; }
static struct queued_copy *copy_at(const struct express_queue *q, uint64_t number) { return q->ring[number % QUEUE_COPIES]; }

static struct queued_copy *pop(struct express_queue *q) {
    assert(!is_empty(q));
    struct queued_copy *first = copy_at(q, q->first++);
    q->dropped_bytes += weight(&first->copy);
    return first;
}

static void push(struct express_queue *q, struct queued_copy *c) {
    if (!q->ring) q->ring = mem_alloc(QUEUE_COPIES * sizeof(struct queued_copy *));
    while (q->end - q->first == QUEUE_COPIES || q->put_bytes - q->dropped_bytes > QUEUE_BYTES) {
        mem_free(pop(q));
        q->overflowed = q->first;
    }
    c->offset = q->put_bytes;
    q->put_bytes += weight(&c->copy);
    q->ring[q->end++ % QUEUE_COPIES] = c;
}

static void queue_fini(struct express_queue *q) {
    while (!is_empty(q)) mem_free(pop(q));
    mem_free(q->ring);
}

static struct queued_copy *copy_new(const struct express_copy *copy, struct dot original) {
    assert(copy->name.len <= NAME_BYTES_MAX);
    struct queued_copy *c = mem_alloc(sizeof *c + copy->name.len);
    *c = (struct queued_copy){.copy = *copy, .original = original};
    if (copy->name.len) memcpy(c->name, copy->name.data, copy->name.len);
    c->copy.name.data = c->name;
    return c;
}

static bool has_original(const struct vclock *applied, const struct queued_copy *c) {
    return vclock_get(applied, dot_replica(c->original)) >= dot_counter(c->original);
}

void express_init(struct gossip *g) { lock_init(&g->services->express.lock, LOCK_EXPRESS); }

void express_free(struct gossip *g) {
    struct express *e = &g->services->express;
    queue_fini(&e->own);
    queue_fini(&e->held);
    pthread_mutex_destroy(&e->lock);
}

/* ----------------------------------------------------------------- sending */

void gossip_express(struct gossip *g, const struct express_copy *copy) {
    struct express *e = &g->services->express;
    if (!atomic_load_explicit(&e->is_on, memory_order_relaxed) || copy->name.len > NAME_BYTES_MAX) return;
    struct shard *shard = g->config.shards[copy->shard];
    struct queued_copy *c = copy_new(copy, dot_make(shard_self(shard), shard_own(shard)));
    pthread_mutex_lock(&e->lock);
    push(&e->own, c);
    atomic_store(&e->has_own, true);
    pthread_mutex_unlock(&e->lock);
}

static void put_copy(struct wire_writer *w, const struct queued_copy *c) {
    wire_u64(w, c->copy.kind);
    wire_u64(w, c->copy.shard);
    wire_dot(w, c->original);
    wire_bytes(w, c->copy.name);
    wire_u64(w, c->copy.time);
    wire_u64(w, c->copy.stamp);
}

static void begin_range(const struct gossip *g, struct wire_writer *w, enum form form, uint64_t from, uint64_t to) {
    message_begin(g, w, MESSAGE_EXPRESS);
    wire_u64(w, form);
    wire_u64(w, from);
    wire_u64(w, to);
}

static bool lacks(const struct member *m, const struct queued_copy *c) {
    return !has_original(&m->replication->digests.latest[c->copy.shard], c);
}

static bool region_lacks(const struct gossip *g, const char *region, const struct queued_copy *c) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->up && member_counts(m) && strcmp(m->region, region) == 0 && lacks(m, c)) return true;
    }
    return false;
}

static bool is_within(const struct express_queue *q, uint64_t from, uint64_t number, uint64_t bytes) {
    assert(from >= q->first);
    assert(from <= number);
    return number < q->end && copy_at(q, number)->offset - copy_at(q, from)->offset < bytes;
}

static void send_next(struct gossip *g, struct member *m) {
    const struct express_queue *q = &g->services->express.own;
    struct express_cursor *at = &m->services->express;
    struct wire_writer w;
    uint64_t to = at->sent;
    while (is_within(q, at->sent, to, MESSAGE_BYTES)) to++;
    if (at->sent == at->taken) at->awaited_us = g->now.mono_us;
    at->next_us = g->now.mono_us + BATCH_MS * MS;
    begin_range(g, &w, FORM_SENT, at->sent, to);
    for (; at->sent < to; at->sent++) {
        if (!region_lacks(g, m->region, copy_at(q, at->sent))) continue;
        put_copy(&w, copy_at(q, at->sent));
        g->stats.express_sent++;
    }
    wire_u64(&w, 0);
    transfer_send(g, m, &w);
}

static int64_t repeat_us(const struct member *m) {
    const struct express_cursor *at = &m->services->express;
    return at->sent == at->taken ? INT64_MAX : at->awaited_us + ((REPEAT_MS * MS + 2 * round_trip_us(m)) << at->repeats);
}

/* Returns when to call again. */
static int64_t send_to(struct gossip *g, struct member *m) {
    const struct express_queue *q = &g->services->express.own;
    struct express_cursor *at = &m->services->express;
    if (g->now.mono_us < at->next_us) return at->next_us;
    if (g->now.mono_us >= repeat_us(m)) {
        at->sent = at->taken;
        at->repeats += at->repeats < REPEATS_DOUBLED;
    }
    if (at->taken < at->sent && at->taken < q->overflowed) return repeat_us(m); /* dropped copies still occupy the window */
    if (at->taken < q->first) at->taken = q->first;
    while (at->taken < q->end && !region_lacks(g, m->region, copy_at(q, at->taken))) at->taken++;
    if (at->sent < at->taken) at->sent = at->taken;
    while (is_within(q, at->taken, at->sent, WINDOW_BYTES)) send_next(g, m);
    return repeat_us(m);
}

/* Neighbours get each copy once, since a pull makes up for a lost one. Returns when to call again. */
static int64_t send_near(struct gossip *g) {
    const struct express_queue *q = &g->services->express.own;
    struct express_cursor *at = &g->services->express.near;
    at->sent = has_neighbours(g) ? max_u64(at->sent, q->first) : q->end;
    if (at->sent < q->end && g->now.mono_us >= at->next_us) {
        at->next_us = g->now.mono_us + BATCH_MS * MS;
        for (uint64_t first = at->sent; is_within(q, first, at->sent, WINDOW_BYTES) && !window_opens_us(g);) {
            struct wire_writer w;
            message_begin(g, &w, MESSAGE_EXPRESS);
            wire_u64(&w, FORM_PASSED_ON);
            for (uint64_t from = at->sent; is_within(q, from, at->sent, MESSAGE_BYTES); at->sent++) put_copy(&w, copy_at(q, at->sent));
            wire_u64(&w, 0);
            transfer_spread(g, &w);
        }
    }
    return at->sent < q->end ? at->next_us : INT64_MAX;
}

int64_t express_send(struct gossip *g) {
    struct express *e = &g->services->express;
    if (!atomic_load(&e->has_own)) return INT64_MAX;
    pthread_mutex_lock(&e->lock);
    int64_t next_us = send_near(g);
    for (uint32_t i = 0; i < g->relay.region_count; i++) {
        struct member *m = member_of_node(g, g->relay.regions[i].target);
        if (m && m->present && m->up) next_us = min_i64(next_us, send_to(g, m));
    }
    pthread_mutex_unlock(&e->lock);
    return next_us;
}

static bool is_far(const struct member *m) { return !m->near && !m->unidentified && member_counts(m); }

static bool is_needed(const struct gossip *g, const struct queued_copy *c) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (is_far(g->known[i]) && (!g->known[i]->present || lacks(g->known[i], c))) return true;
    return false;
}

static void tidy(struct gossip *g) {
    struct express *e = &g->services->express;
    bool any_far = false;
    for (uint32_t i = 0; i < g->known_count && !any_far; i++) any_far = is_far(g->known[i]);
    atomic_store(&e->is_on, any_far || g->member_count);
    pthread_mutex_lock(&e->lock);
    while (e->own.first < e->near.sent && !is_needed(g, copy_at(&e->own, e->own.first))) mem_free(pop(&e->own));
    atomic_store(&e->has_own, !is_empty(&e->own));
    pthread_mutex_unlock(&e->lock);
    e->tidy_us = g->now.mono_us + TIDY_MS * MS;
}

/* --------------------------------------------------------------- receiving */

/* False: the shard is busy. */
static bool write_if_lacked(struct gossip *g, const struct queued_copy *c) {
    bool wrote = false;
    shard_view_look(g, c->copy.shard);
    if (g->own.leaving || !g->config.write_copy || has_original(&g->replication->shards[c->copy.shard].applied, c)) return true;
    bool is_done = g->config.write_copy(g->config.applied.self, &c->copy, &wrote);
    g->stats.express_written += wrote;
    return is_done;
}

static int64_t write_due(struct gossip *g) {
    struct express_queue *q = &g->services->express.held;
    while (!is_empty(q) && copy_at(q, q->first)->due_us <= g->now.mono_us) {
        struct queued_copy *c = pop(q);
        if (write_if_lacked(g, c)) {
            mem_free(c);
        } else {
            c->due_us = g->now.mono_us + HOLD_MS * MS;
            push(q, c);
        }
    }
    return is_empty(q) ? INT64_MAX : copy_at(q, q->first)->due_us;
}

int64_t express_tick(struct gossip *g) {
    if (g->now.mono_us >= g->services->express.tidy_us) tidy(g);
    int64_t next_us = write_due(g);
    return min_i64(next_us, express_send(g));
}

/* NULL: the list has ended, or is malformed. */
static struct queued_copy *read_copy(const struct gossip *g, struct wire_reader *r) {
    uint64_t kind = wire_read_u64(r);
    if (!kind || r->bad) return NULL;
    uint64_t shard = wire_read_u64(r);
    struct dot dot = wire_read_dot(r);
    struct bytes name = wire_read_bytes(r);
    uint64_t time = wire_read_u64(r), stamp = wire_read_u64(r);
    if (kind > EXPRESS_SOFT_PURGE || shard >= g->config.shard_count || name.len > NAME_BYTES_MAX || time >= INT64_MAX) r->bad = true;
    if (r->bad) return NULL;
    struct express_copy copy = {(enum express_kind)kind, (uint32_t)shard, name, time, stamp};
    return copy_new(&copy, dot);
}

/* `onward` is NULL if a neighbour has forwarded the copies. */
static void hold_copies(struct gossip *g, struct wire_reader *r, struct wire_writer *onward) {
    for (struct queued_copy *c; (c = read_copy(g, r));) {
        c->due_us = g->now.mono_us + g->config.region_batch_us + (HOLD_MS + (onward ? 0 : NEIGHBOUR_MS)) * MS;
        if (onward) put_copy(onward, c);
        push(&g->services->express.held, c);
    }
}

static void read_sent(struct gossip *g, struct wire_reader *r, struct member *sender) {
    uint64_t from = wire_read_u64(r), to = wire_read_u64(r);
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_EXPRESS);
    wire_u64(&w, FORM_PASSED_ON);
    hold_copies(g, r, &w);
    wire_u64(&w, 0);
    if (r->bad || window_opens_us(g))
        wire_fini(&w); /* neighbours then get this node's own writes */
    else
        transfer_spread(g, &w);
    if (r->bad) return;
    begin_range(g, &w, FORM_TAKEN, from, to);
    transfer_send(g, sender, &w);
}

static void read_taken(const struct gossip *g, struct wire_reader *r, struct express_cursor *at) {
    uint64_t from = wire_read_u64(r), to = wire_read_u64(r);
    if (r->bad || from > at->taken || to <= at->taken || to > at->sent) return;
    at->taken = to;
    at->awaited_us = g->now.mono_us;
    at->repeats = 0;
}

void express_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    if (message_with(r)->bytes.len > WINDOW_BYTES) r->bad = true;
    switch (r->bad ? 0 : wire_read_u64(r)) {
    case FORM_SENT:
        read_sent(g, r, from);
        break;
    case FORM_PASSED_ON:
        hold_copies(g, r, NULL);
        break;
    case FORM_TAKEN:
        read_taken(g, r, &from->services->express);
        break;
    default:
        r->bad = true;
    }
}
