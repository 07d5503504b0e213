/* Probes, and their echoes. A connection keeps the order of frames. So an echo confirms all that was sent before its probe, measures the
 * delay, and tells whether answers are still to come. No timer has to guess whether something is late or lost.
 *
 * The time that probes and echoes wait inside a busy node is not the link's delay. Taking it for a queue would shrink the windows, and the
 * ghosts and pulls that follow would cost that node still more CPU time. */
#include "core/minmax.h"
#include "gossip/members/flow_state.h"

#define PROBE_MS_LEAST 20
#define IDLE_BEATS 10 /* heartbeats between probes to a member that does not represent its region */
#define LONG_QUEUE_MS 250
#define FULL_QUEUE_MS 20 /* a link is full if it has this queueing delay for FULL_AFTER_MS */
#define FULL_AFTER_MS 200
#define UNREAD_BULK_BYTES (2U << 20)  /* caps widen() for bulk, since news waits behind it */
#define UNREAD_NEWS_BYTES (12U << 20) /* caps widen() for news, to fit the receiver's queue */
#define CREEP_PART 256
#define NEWS_DELAY_MS_MAX 30000U
#define TIME_MAX (UINT64_C(1) << 60)

struct stamp {
    uint64_t flow, sent_us;
    uint64_t held_us; /* how long a request had waited to be sent */
    struct congestion_mark bulk, news;
};

static void write_stamp(struct wire_writer *w, const struct stamp *s) {
    const uint64_t fields[] = {s->flow, s->sent_us, s->held_us, s->bulk.sent, s->bulk.in_flight, s->news.sent, s->news.in_flight};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) wire_u64(w, fields[i]);
}

static void read_stamp(struct wire_reader *r, struct stamp *s) {
    uint64_t *const fields[] = {&s->flow, &s->sent_us, &s->held_us, &s->bulk.sent, &s->bulk.in_flight, &s->news.sent, &s->news.in_flight};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) *fields[i] = wire_read_u64(r);
}

static int64_t age_us(const struct gossip *g, const struct flow_queue *q) {
    return flow_first(q) ? g->now.mono_us - flow_first(q)->queued_us : 0;
}

/* Reads the clock, since g->now is from the start of the step, which may have taken long. */
static int64_t clock_us(const struct gossip *g) { return max_i64(g->now.mono_us, g->config.clock.now(g->config.clock.self).mono_us); }

void probe_write(struct gossip *g, struct member *m, struct wire_writer *w) {
    struct flow *f = m->flow;
    int64_t control_us = age_us(g, &f->queues[TRAFFIC_CONTROL]), requests_us = age_us(g, &f->queues[TRAFFIC_REQUESTS]);
    int64_t delay_us =
        flow_time_us(f, &f->news, f->queues[TRAFFIC_NEWS].bytes) + flow_time_us(f, &f->bulk, f->queues[TRAFFIC_LONG_NEWS].bytes);
    wire_u64(w, (uint64_t)delay_us / MS << 1 | member_is_heard(g, m));
    f->probed_us = clock_us(g);
    int64_t held_us = f->probed_us - g->now.mono_us + max_i64(control_us, requests_us);
    write_stamp(w, &(struct stamp){f->id, (uint64_t)f->probed_us, (uint64_t)held_us, congestion_mark(&f->bulk), congestion_mark(&f->news)});
    if (!f->awaits_echo_us) f->awaits_echo_us = g->now.mono_us;
    f->probed_news = f->news.sent;
    f->wants_probe = false;
}

/* Probes while messages are queued, since the echo that opens the window may be lost. */
static int64_t probe_due_us(struct gossip *g, const struct member *m) {
    const struct flow *f = m->flow;
    int64_t beat_us = g->config.heartbeat_ms * MS, soon_us = PROBE_MS_LEAST * MS + f->round_trip_us;
    if ((f->wants_probe || flow_queued_in_all(m)) && soon_us < beat_us && member_is_heard(g, m)) return f->probed_us + soon_us;
    if (beat_us < round_trip_us(m)) beat_us = round_trip_us(m); /* probes must not keep a queue full */
    if (!f->probed_us || g->now.mono_us < f->probed_us + beat_us) return f->probed_us ? f->probed_us + beat_us : 0;
    return f->probed_us +
           beat_us * (f->wants_probe || f->echoed_us < f->probed_us || flow_backoff_us(m) || relay_pings(g, m) ? 1 : IDLE_BEATS);
}

void probe_send(struct gossip *g, struct member *m) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_PROBE);
    probe_write(g, m, &w);
    transfer_send(g, m, &w);
}

int64_t probes_tick(struct gossip *g, struct member *m) {
    if (m->transfer.outbox.count || !m->last_message_us || !member_counts(m)) return INT64_MAX;
    if (probe_due_us(g, m) <= g->now.mono_us) probe_send(g, m);
    return probe_due_us(g, m);
}

void probe_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct stamp stamp;
    struct wire_writer w;
    uint64_t head = wire_read_u64(r), delay_ms = head >> 1, busy = 0;
    read_stamp(r, &stamp);
    if (r->bad) return;
    struct flow *f = flow_of(g, from);
    if (head & 1 && from->transfer.fresh_us == g->now.mono_us) f->hears_us = from->transfer.active_us = g->now.mono_us;
    if (from->transfer.fresh_us == g->now.mono_us) from->transfer.is_one_way = !(head & 1);
    f->news_delay_us = (int64_t)(delay_ms < NEWS_DELAY_MS_MAX ? delay_ms : NEWS_DELAY_MS_MAX) * MS;
    f->news_delay_until_us = g->now.mono_us + f->news_delay_us;
    for (enum traffic t = 0; t < TRAFFIC_CLASSES; t++) busy |= (uint64_t)(f->queues[t].messages.first || f->queues[t].owes) << t;
    message_begin(g, &w, MESSAGE_ECHO);
    int64_t read_us = clock_us(g);
    wire_u64(&w, (uint64_t)read_us);
    wire_u64(&w, busy);
    write_stamp(&w, &stamp);
    wire_u64(&w, (uint64_t)(read_us - g->now.mono_us + g->transfer.waited_us));
    transfer_send(g, from, &w);
}

/* Doubles the window when busy nodes delayed an echo more than the link did, since most bytes in flight had then arrived. */
static void widen(struct congestion *c, struct congestion_mark mark, uint64_t most) {
    c->window = max_u64(c->window, 2 * min_u64(mark.in_flight, most / 2));
}

/* `delays` include the waits in both nodes. */
static void measure_link(struct gossip *g, struct flow *f, const struct stamp *s, struct delays delays, int64_t waited_there_us) {
    assert(delays.round_trip_us > 0);
    f->cpu_us = min_i64(waited_there_us + g->transfer.waited_us, delays.round_trip_us - 1);
    delays = (struct delays){delays.round_trip_us - f->cpu_us, delays.one_way_us - waited_there_us};
    struct now arrival = {.mono_us = g->now.mono_us - f->cpu_us, .wall_ms = g->now.wall_ms - f->cpu_us / MS};
    congestion_confirm(&f->bulk, s->bulk, delays, arrival);
    congestion_confirm(&f->news, s->news, delays, arrival);
    bool has_queue = f->bulk.forth_us - f->bulk.base.round_trip_us >= FULL_QUEUE_MS * MS;
    if (!has_queue || f->cpu_us >= FULL_QUEUE_MS * MS) /* a busy node may have stopped reading */
        f->queue_since_us = 0;
    else if (!f->queue_since_us)
        f->queue_since_us = g->now.mono_us;
    else if (g->now.mono_us - f->queue_since_us >= FULL_AFTER_MS * MS)
        f->full_us = g->now.mono_us;
    if (has_queue || f->cpu_us <= f->bulk.forth_us || flow_was_full(g, f, FULL_KEPT_MS)) return;
    widen(&f->bulk, s->bulk, UNREAD_BULK_BYTES);
    widen(&f->news, s->news, UNREAD_NEWS_BYTES);
}

void echo_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct flow *f = from->flow;
    struct stamp s;
    uint64_t arrival_us = wire_read_u64(r), busy = wire_read_u64(r);
    read_stamp(r, &s);
    uint64_t waited_us = wire_read_u64(r);
    if (arrival_us > TIME_MAX || waited_us > TIME_MAX || s.sent_us > TIME_MAX || s.held_us > s.sent_us) r->bad = true;
    int64_t sent_us = (int64_t)s.sent_us;
    if (r->bad || !f || s.flow != f->id || sent_us < f->echoed_us || sent_us > f->probed_us) return;
    if (from->transfer.fresh_us != g->now.mono_us) return; /* a repeated echo would look like a long delay */
    struct delays delays = {g->now.mono_us > sent_us ? g->now.mono_us - sent_us : 1, (int64_t)arrival_us - sent_us};
    f->least_trip_us += (sent_us - f->echoed_us) / CREEP_PART;
    if (!f->echoed_us || delays.round_trip_us < f->least_trip_us) f->least_trip_us = delays.round_trip_us;
    f->echoed_us = sent_us;
    f->awaits_echo_us = sent_us < f->probed_us ? g->now.mono_us : 0;
    f->round_trip_us = from->ack_us = delays.round_trip_us;
    if (f->paced_us > g->now.mono_us + f->round_trip_us) f->paced_us = g->now.mono_us; /* paced_us was set during a stall */
    measure_link(g, f, &s, delays, (int64_t)waited_us);
    from->last_flow.replica = from->replica;
    from->last_flow.least = f->bulk.base;
    for (enum traffic t = 0; t < TRAFFIC_CLASSES; t++)
        if (!(busy >> t & 1)) flow_answered(from, t, sent_us - (int64_t)s.held_us);
}

int64_t flow_backoff_us(const struct member *m) {
    int64_t queue_us = m->flow && m->flow->echoed_us ? m->flow->round_trip_us - m->flow->least_trip_us : 0;
    return queue_us > LONG_QUEUE_MS * MS ? 2 * queue_us : 0;
}

bool flow_skips_beat(const struct gossip *g, const struct member *m) {
    uint64_t beats = (uint64_t)(round_trip_us(m) / (g->config.heartbeat_ms * MS));
    return beats > 1 && member_has_flow(m) && (g->own.heartbeat + m->id.node) % beats;
}

bool flow_repeats_table(const struct gossip *g, struct member *m, int64_t changed_us) {
    if (!m->flow || !m->up) return true;
    if (g->now.mono_us - m->flow->table_us <= m->flow->table_us - changed_us) return false;
    m->flow->table_us = g->now.mono_us;
    return true;
}

void flow_answered(struct member *m, enum traffic answer, int64_t asked_us) {
    if (m->flow && asked_us > m->flow->answered_us[answer]) m->flow->answered_us[answer] = asked_us;
}

/* The members of a region share its link, and some of them are seldom probed. */
static int64_t region_silence_us(const struct gossip *g, const struct member *m, int64_t since_us) {
    const struct member *slowest = m;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->ack_us > slowest->ack_us && strcmp(g->members[i]->region, m->region) == 0) slowest = g->members[i];
    return member_silence_us(g, slowest, since_us);
}

bool flow_lacks_echo(const struct gossip *g, const struct member *m, int64_t patience_us) {
    int64_t since_us = m->flow ? m->flow->awaits_echo_us : 0;
    return since_us && g->now.mono_us - since_us >= patience_us && region_silence_us(g, m, since_us) >= patience_us;
}

bool flow_has_had_echo(const struct member *m) { return m->flow && m->flow->echoed_us; }

/* A member that sends no echoes counts as silent, since this node does not reach it. */
bool flow_is_overdue(struct gossip *g, struct member *m, enum traffic answer, int64_t asked_us, int64_t patience_us) {
    if (g->now.mono_us - asked_us < patience_us) return false;
    if (!m->up || !member_has_flow(m) || !member_is_heard(g, m)) return true;
    struct flow *f = flow_of(g, m);
    int64_t echo_us = f->echoed_us + f->round_trip_us, since_us = echo_us > asked_us + patience_us ? echo_us : asked_us + patience_us;
    f->wants_probe = true;
    if (f->answered_us[answer] - asked_us >= patience_us) return true;
    /* The round trip is unknown before the first echo, which will come as long as this node reaches the member. */
    if (!f->echoed_us && g->now.mono_us - (f->hears_us > asked_us ? f->hears_us : asked_us) < g->config.down_ms * MS) return false;
    return member_silence_us(g, m, since_us) >= g->config.suspect_ms * MS && region_silence_us(g, m, since_us) >= g->config.suspect_ms * MS;
}

int64_t flows_news_delay_us(const struct gossip *g) {
    int64_t most_us = 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct flow *f = g->members[i]->flow;
        if (f && g->now.mono_us < f->news_delay_until_us && f->news_delay_us > most_us) most_us = f->news_delay_us;
    }
    return most_us;
}
