/* Chooses the chunk that goes next to a member of another region.
 *
 * Bulk has a window for 40 ms of queue, and is spread evenly over the round trip. News (bundles) ignores that window, so bulk yields to it.
 * A wider window holds news back only when news alone overfills the link, which leaves room for heartbeats and Raft. */
#include "core/compress.h"
#include "gossip/members/flow_state.h"

#define BULK_QUEUE_MS 40
#define BULK_DRAINED_MS 30 /* probes without a chunk set the base delay, so the time to send a chunk looks like a queue */
#define BULK_WINDOW_FIRST (8U << 10)
#define BULK_WINDOW_LEAST (4U << 10)
#define NEWS_QUEUE_MS 100
#define NEWS_WINDOW_FIRST (128U << 10)
#define NEWS_WINDOW_LEAST (32U << 10)
#define BURST_MS 5 /* the timer resolution */
#define ROOM_MS 60 /* see flow_has_room */
#define ROOM_BYTES_IDLE (20U << 10)
#define CHUNKS_A_WINDOW 12U
#define CHUNK_BYTES_LEAST (4U << 10)
#define CHUNK_BYTES_MOST (128U << 10)
#define TINY_BYTES 200U       /* shorter messages gain nothing from compression */
#define COMPRESSED_MS 3600000 /* how long to compress after a link was full, since it may have room only thanks to that */
#define SHORT_BYTES (8U << 10)

static uint64_t weight_of(enum traffic traffic) { return traffic == TRAFFIC_FILL ? 1 : traffic == TRAFFIC_STREAMS ? 32 : 8; }

struct flow *flow_of(struct gossip *g, struct member *m) {
    if (m->flow) return m->flow;
    struct flow *f = m->flow = mem_zero(1, sizeof *f);
    f->id = (uint32_t)(g->config.self.incarnation + ++g->transfer.message_number);
    f->bulk = (struct congestion){.target_us = BULK_QUEUE_MS * MS,
                                  .drained_us = BULK_DRAINED_MS * MS,
                                  .window = BULK_WINDOW_FIRST,
                                  .window_least = BULK_WINDOW_LEAST};
    f->news = (struct congestion){
        .target_us = NEWS_QUEUE_MS * MS, .window = NEWS_WINDOW_FIRST, .window_least = NEWS_WINDOW_LEAST, .is_urgent = true};
    f->bulk.has_cross_traffic = f->news.has_cross_traffic = true;
    f->round_trip_us = round_trip_us(m);
    if (m->last_flow.replica == m->replica) f->bulk.base = m->last_flow.least; /* the first probes after a partition are queued */
    return f;
}

/* ------------------------------------------------------------------- queues */

static void pop(struct flow_queue *q) {
    struct flow_message *first = fifo_pop(&q->messages);
    assert(q->bytes >= parcel_len(first->parcel));
    q->bytes -= parcel_len(first->parcel);
    q->last_sent++;
    q->at = q->chunks = 0;
    buf_fini(&q->block);
    parcel_release(first->parcel);
    mem_free(first);
}

void flow_free(struct member *m) {
    for (enum traffic t = 0; m->flow && t < TRAFFIC_CLASSES; t++)
        while (m->flow->queues[t].messages.first) pop(&m->flow->queues[t]);
    mem_free(m->flow);
    m->flow = NULL;
}

uint64_t flow_queued(const struct member *m, enum traffic traffic) { return m->flow ? m->flow->queues[traffic].bytes : 0; }
uint64_t flow_last_queued(const struct member *m, enum traffic traffic) { return m->flow ? m->flow->queues[traffic].last_queued : 0; }
uint64_t flow_last_sent(const struct member *m, enum traffic traffic) { return m->flow ? m->flow->queues[traffic].last_sent : 0; }

int64_t flow_sent_us(const struct member *m, enum traffic traffic, uint64_t message) {
    return m->flow && flow_last_sent(m, traffic) - message < SENT_TIMES ? m->flow->queues[traffic].sent_us[message % SENT_TIMES] : 0;
}

uint64_t flow_queued_in_all(const struct member *m) {
    uint64_t bytes = 0;
    for (enum traffic t = 0; t < TRAFFIC_CLASSES; t++) bytes += flow_queued(m, t);
    return bytes;
}

void flow_owe(struct gossip *g, struct member *m, enum traffic traffic, bool owes) {
    if (member_has_flow(m)) flow_of(g, m)->queues[traffic].owes = owes;
}

/* ------------------------------------------------------------------- pacing */

/* Paces a little faster than the window allows, so that the window fills and can grow. */
int64_t flow_time_us(const struct flow *f, const struct congestion *c, uint64_t bytes) {
    return (int64_t)((double)(c->forth_us ? c->forth_us : f->round_trip_us) * (double)bytes / (CONGESTION_PACE * (double)c->window));
}

static int64_t paced_after(const struct gossip *g, const struct flow *f, size_t bytes) {
    return (f->paced_us > g->now.mono_us ? f->paced_us : g->now.mono_us) + flow_time_us(f, &f->bulk, bytes);
}

/* When bulk may be sent next. INT64_MAX: after an echo. */
static int64_t bulk_due_us(const struct flow *f, enum traffic traffic) {
    uint64_t in_flight = congestion_in_flight(&f->bulk);
    /* Small writes may wait behind long news, which therefore does not wait for echoes as other bulk does. */
    bool overdraws = traffic == TRAFFIC_LONG_NEWS && (double)in_flight < CONGESTION_PACE * (double)congestion_window(&f->bulk);
    if (!congestion_room(&f->bulk) && !overdraws) return INT64_MAX;
    return f->paced_us - BURST_MS * MS;
}

bool flow_is_fast(const struct gossip *g, const struct member *m, size_t bytes) {
    const struct flow *f = m->flow;
    if (!f || !f->echoed_us || flow_was_full(g, f, FULL_KEPT_MS)) return false;
    double windows = (double)(flow_queued_in_all(m) + bytes) / (double)f->bulk.window;
    return windows * (double)f->bulk.base.round_trip_us <= (double)(BURST_MS * MS + f->cpu_us);
}

bool flow_needs_compression(const struct gossip *g, const struct member *m) {
    return !flow_is_fast(g, m, 0) || flow_was_full(g, m->flow, COMPRESSED_MS);
}

bool flow_has_room(struct gossip *g, struct member *m, size_t bytes) {
    const struct flow *f = flow_of(g, m);
    if (flow_queued_in_all(m) || bytes > congestion_room(&f->bulk)) return false;
    if (!congestion_in_flight(&f->bulk) && bytes <= ROOM_BYTES_IDLE) return true;
    return paced_after(g, f, bytes) <= g->now.mono_us + ROOM_MS * MS;
}

void flow_charge(struct gossip *g, struct member *m, size_t bytes) {
    struct flow *f = flow_of(g, m);
    f->paced_us = paced_after(g, f, bytes);
    f->bulk.sent += bytes;
    f->wants_probe = true;
}

/* ------------------------------------------------------------------- chunks */

static void make_block(const struct gossip *g, struct member *m, struct flow_queue *q) {
    const struct parcel *parcel = flow_first(q)->parcel;
    struct buf plain = {0};
    assert(!q->block.len);
    assert(q->at < parcel_len(parcel));
    size_t left = parcel_len(parcel) - q->at;
    q->block_len = left < BLOCK_BYTES ? left : BLOCK_BYTES;
    q->block_sent = 0;
    parcel_put_range(parcel, q->at, q->at + q->block_len, &plain);
    q->at += q->block_len;
    if (plain.len >= TINY_BYTES && parcel_kind(parcel) != MESSAGE_BUNDLE)
        compress_within(flow_needs_compression(g, m) ? NULL : &m->flow->compression, g->now.mono_us, buf_bytes(&plain), &q->block);
    bool gains = q->block.len && q->block.len < plain.len;
    buf_fini(gains ? &plain : &q->block);
    if (!gains) q->block = plain;
}

static bool is_bulk(const struct flow *f, enum traffic traffic) {
    const struct flow_queue *q = &f->queues[traffic];
    return traffic > TRAFFIC_NEWS || (traffic != TRAFFIC_NEWS && (q->block.len > SHORT_BYTES || q->at > BLOCK_BYTES));
}

static size_t chunk_len(const struct flow_queue *q, const struct congestion *c) {
    size_t most = c->window / CHUNKS_A_WINDOW, left = q->block.len - q->block_sent;
    most = most < CHUNK_BYTES_LEAST ? CHUNK_BYTES_LEAST : most < CHUNK_BYTES_MOST ? most : CHUNK_BYTES_MOST;
    return left < most + most / 4 ? left : most;
}

static void count_chunk(struct gossip *g, struct member *m, enum traffic traffic, size_t len) {
    struct flow *f = m->flow;
    if (traffic == TRAFFIC_NEWS) f->news.sent += len;
    if (f->news.sent - f->probed_news >= f->news.window / CHUNKS_A_WINDOW) f->wants_probe = true;
    if (is_bulk(f, traffic)) flow_charge(g, m, len);
}

/* Returns the chunk's length. */
static size_t send_chunk(struct gossip *g, struct member *m, enum traffic traffic) {
    struct flow *f = m->flow;
    struct flow_queue *q = &f->queues[traffic];
    struct wire_writer w;
    assert(q->block_sent < q->block.len);
    size_t len = chunk_len(q, is_bulk(f, traffic) ? &f->bulk : &f->news);
    bool ends_block = q->block_sent + len == q->block.len, ends = ends_block && q->at == parcel_len(flow_first(q)->parcel);
    message_begin(g, &w, MESSAGE_CHUNK);
    wire_u64(&w, traffic);
    wire_u64(&w, flow_first(q)->parcel->number);
    wire_u64(&w, q->chunks++);
    wire_u64(&w, (q->block.len < q->block_len ? CHUNK_COMPRESSED : 0U) | (ends_block ? CHUNK_ENDS_BLOCK : 0U) |
                     (ends ? CHUNK_ENDS_MESSAGE : 0U));
    wire_u64(&w, q->block_len);
    wire_bytes(&w, bytes_of(q->block.data + q->block_sent, len));
    count_chunk(g, m, traffic, len);
    if (f->wants_probe) probe_write(g, m, &w);
    q->block_sent += len;
    if (ends_block) q->block.len = 0;
    if (ends) pop(q);
    if (ends) q->sent_us[q->last_sent % SENT_TIMES] = g->now.mono_us;
    transfer_send(g, m, &w);
    return len;
}

/* The class that sends next; TRAFFIC_CLASSES if none can. */
static enum traffic next_class(const struct gossip *g, struct member *m, uint64_t served) {
    struct flow *f = m->flow;
    enum traffic best = TRAFFIC_CLASSES;
    for (enum traffic t = 0; t < TRAFFIC_CLASSES; t++) {
        struct flow_queue *q = &f->queues[t];
        if (!flow_first(q) || (t == TRAFFIC_NEWS && !congestion_room(&f->news))) continue;
        if (!q->block.len) make_block(g, m, q);
        if (!is_bulk(f, t)) return t;
        if (q->served - served > BLOCK_BYTES) q->served = served; /* the class was idle, or its region has a new lead */
        if (best == TRAFFIC_CLASSES || q->served < f->queues[best].served) best = t;
    }
    return f->queues[TRAFFIC_LONG_NEWS].messages.first && !congestion_room(&f->bulk) ? TRAFFIC_LONG_NEWS : best;
}

/* All flows to a region share one link. So their bulk also counts in the window of the flow that carries its bundles. */
static struct member *lead_of(struct gossip *g, struct member *m) {
    struct member *lead = relay_target(g, m);
    return lead && lead->up && lead->flow ? lead : m;
}

static bool has_turn(const struct gossip *g, const struct member *m) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct flow *f = g->members[i]->flow;
        if (f && g->members[i]->up && f->waits_for_turn && f->turn < m->flow->turn && strcmp(g->members[i]->region, m->region) == 0)
            return false;
    }
    return true;
}

/* Returns 0 if it has sent a chunk, and else when to try again. */
static int64_t send_bulk(struct gossip *g, struct member *m, struct member *lead, enum traffic traffic) {
    struct flow *f = m->flow;
    int64_t due_us = m == lead ? 0 : bulk_due_us(f, traffic);
    if (due_us > g->now.mono_us) return due_us;
    f->turn = f->queues[traffic].served;
    due_us = bulk_due_us(lead->flow, traffic);
    if (due_us <= g->now.mono_us && !has_turn(g, m)) due_us = g->now.mono_us + MS;
    if ((f->waits_for_turn = due_us > g->now.mono_us)) return due_us;
    size_t len = send_chunk(g, m, traffic);
    lead->flow->served = f->turn;
    f->queues[traffic].served += len / weight_of(traffic);
    if (m == lead) return 0;
    flow_charge(g, lead, len);
    probe_send(g, lead);
    return 0;
}

/* Returns when more may be sent; INT64_MAX: after some event. */
static int64_t send_due(struct gossip *g, struct member *m) {
    m->flow->waits_for_turn = false;
    if (!flow_queued_in_all(m)) return INT64_MAX;
    struct member *lead = lead_of(g, m);
    for (enum traffic t; m->up && !m->transfer.outbox.count && (t = next_class(g, m, lead->flow->served)) != TRAFFIC_CLASSES;) {
        int64_t due_us = 0;
        if (is_bulk(m->flow, t))
            due_us = send_bulk(g, m, lead, t);
        else
            send_chunk(g, m, t);
        if (due_us) return due_us;
    }
    return INT64_MAX;
}

static void push(struct gossip *g, struct member *m, enum traffic traffic, struct parcel *parcel) {
    assert(traffic < TRAFFIC_CLASSES);
    struct flow_queue *q = &flow_of(g, m)->queues[traffic];
    if (!transfer_has_room(g, m, q->bytes, parcel_len(parcel))) {
        g->stats.outbox_dropped++;
        return;
    }
    struct flow_message *message = mem_alloc(sizeof *message);
    *message = (struct flow_message){.parcel = parcel, .queued_us = g->now.mono_us};
    fifo_add(&q->messages, &message->link, message);
    q->bytes += parcel_len(parcel);
    q->last_queued++;
    parcel->refs++;
    if (send_due(g, m) != INT64_MAX) g->transfer.interrupted = true; /* makes a client thread wake the gossip thread */
}

void flow_send(struct gossip *g, struct member *m, enum traffic traffic, struct wire_writer *message) {
    struct parcel *parcel = parcel_of(g, message);
    if (parcel && m->up) push(g, m, traffic, parcel);
    parcel_release(parcel);
}

/* TRAFFIC_CLASSES: the message bypasses the flow. A member table must be readable by a node that does not know this one. */
static enum traffic class_of(const struct parcel *parcel) {
    enum message_kind kind = parcel_kind(parcel);
    if (kind == MESSAGE_CHUNK || kind == MESSAGE_MEMBERS) return TRAFFIC_CLASSES;
    if (kind == MESSAGE_STREAM) return TRAFFIC_STREAMS;
    if (kind == MESSAGE_PULL) return TRAFFIC_REQUESTS;
    if (kind == MESSAGE_ANSWER || kind == MESSAGE_USES) return TRAFFIC_ANSWERS;
    if (parcel_len(parcel) > SHORT_BYTES) return kind == MESSAGE_TOLD || kind == MESSAGE_HELD ? TRAFFIC_WANTED : TRAFFIC_REQUESTS;
    return parcel_len(parcel) < TINY_BYTES ? TRAFFIC_CLASSES : TRAFFIC_CONTROL;
}

bool flow_takes(struct gossip *g, struct member *m, struct parcel *parcel) {
    enum traffic traffic = member_has_flow(m) ? class_of(parcel) : TRAFFIC_CLASSES;
    if (traffic != TRAFFIC_CLASSES) push(g, m, traffic, parcel);
    return traffic != TRAFFIC_CLASSES;
}

static bool has_room_for_owed(const struct flow *f) {
    for (enum traffic t = 0; t < TRAFFIC_CLASSES; t++)
        if (f->queues[t].owes && !f->queues[t].messages.first) return true;
    return false;
}

int64_t flows_tick(struct gossip *g) {
    int64_t next_us = INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!m->up || !member_has_flow(m)) continue;
        const struct flow *f = flow_of(g, m);
        send_due(g, m);
        if (has_room_for_owed(f)) members_tell(g, MEMBER_HAS_ROOM, m);
        int64_t due_us = send_due(g, m), probe_us = probes_tick(g, m);
        if (has_room_for_owed(f)) due_us = g->now.mono_us + MS; /* the answer waits for an SSD, or goes to a neighbour */
        if (due_us < next_us) next_us = due_us;
        if (probe_us < next_us) next_us = probe_us;
    }
    return next_us;
}
