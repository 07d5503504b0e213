/* Broadcasts, and how many of them may be unconfirmed.
 *
 * One call of the transport sends a broadcast frame to all peers. The transport has a queue for each peer. If a queue is
 * full, it drops the frame and reports nothing. To keep the queues from filling up, broadcast frames are numbered, and
 * peers confirm them. A node with too many unconfirmed frames sends no more. Its writes wait in the shards' logs meanwhile.
 * That costs little: later writes of a key replace earlier ones, so the next delta is short.
 *
 *   sender    1 2 3 ... 96 ... 192 | waits        TAKEN 96 -> 193 ... 288 | waits
 *   receiver           96: TAKEN 96 ---^
 *
 * If a peer confirms nothing for a few round trips, the sender no longer waits for it. That peer may miss frames, and pulls
 * what it lacks. As soon as it has confirmed enough, the sender waits for it again.
 *
 *   TAKEN := number of the last broadcast frame that came from the receiver of this message; digests have it as well */
#include "gossip/members/state.h"

#define WINDOW_BYTES (UINT64_C(8) << 20)
#define CONFIRM_BYTES (UINT64_C(1) << 20) /* half of the least window */
#define PATIENCE_MS_LEAST 20
#define PATIENCE_MS_MOST 1000

static bool takes_broadcasts(const struct member *m) { return m->up && m->near && member_counts(m); }

static uint64_t bytes_upto(const struct gossip *g, uint64_t number) { return g->broadcasts.bytes[number % WINDOW_FRAMES]; }

uint64_t window_number(struct gossip *g, size_t len) {
    uint64_t bytes = bytes_upto(g, g->broadcasts.count) + len;
    g->broadcasts.bytes[++g->broadcasts.count % WINDOW_FRAMES] = bytes;
    return g->broadcasts.count;
}

/* Half of the transport's queue, since a whole message may follow. */
static uint64_t window_bytes_max(const struct gossip *g) { return queues_limit(g->config.queues, QUEUE_BROADCASTS, 2 * WINDOW_BYTES) / 2; }

/* How full the window is for this peer: 0 is empty, 1 or more is full. */
static double fill_of(const struct gossip *g, const struct member *m) {
    uint64_t frames = g->broadcasts.count - m->window.taken;
    if (frames >= WINDOW_FRAMES) return 1;
    double by_bytes = (double)(bytes_upto(g, g->broadcasts.count) - bytes_upto(g, m->window.taken)) / (double)window_bytes_max(g);
    double by_frames = (double)frames / (WINDOW_FRAMES - MESSAGE_FRAMES_MAX);
    return by_bytes > by_frames ? by_bytes : by_frames;
}

static int64_t patience_of(const struct member *m) {
    int64_t us = 3 * m->ack_us;
    if (us < PATIENCE_MS_LEAST * MS) return PATIENCE_MS_LEAST * MS;
    return us < PATIENCE_MS_MOST * MS ? us : PATIENCE_MS_MOST * MS;
}

int64_t window_opens_us(struct gossip *g) {
    int64_t opens_us = 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!takes_broadcasts(m) || m->window.left_out || fill_of(g, m) < 1) continue;
        if (!m->window.full_us) m->window.full_us = g->now.mono_us;
        int64_t until_us = m->window.full_us + patience_of(m);
        if (until_us <= g->now.mono_us) {
            m->window.left_out = true;
            g->stats.peers_left_out++;
        } else if (until_us > opens_us) {
            opens_us = until_us;
        }
    }
    return opens_us;
}

static bool gets_broadcasts(const struct member *m) { return m->up && m->broadcasts; }

uint64_t window_bytes(const struct gossip *g, const struct member *m) {
    return m->transfer.bytes_sent + (gets_broadcasts(m) ? bytes_upto(g, g->broadcasts.count) - m->window.begun_at : 0);
}

void window_end(struct gossip *g, struct member *m) { m->transfer.bytes_sent = window_bytes(g, m); }

void window_begin(struct gossip *g, struct member *m) {
    m->window.begun_at = bytes_upto(g, g->broadcasts.count);
    m->window.taken = g->broadcasts.count;
    m->window.full_us = 0;
    m->window.left_out = false;
}

void window_confirmed(struct gossip *g, struct member *m, uint64_t number) {
    if (number > g->broadcasts.count || number <= m->window.taken) return;
    m->window.taken = number;
    if (fill_of(g, m) > 0.5) return;
    m->window.full_us = 0;
    m->window.left_out = false;
    bool waits = atomic_load(&g->pace.any_dirty) && g->pace.not_before_us > g->now.mono_us;
    if (waits) g->pace.not_before_us = g->now.mono_us; /* publishing may have waited for this peer */
}

/* ---------------------------------------------------------------- receiving */

static void confirm(struct gossip *g, struct member *from) {
    struct wire_writer w;
    if (!from->up) return;
    from->window.heard.confirmed = from->window.heard.number;
    from->window.heard.bytes = 0;
    message_begin(g, &w, MESSAGE_TAKEN);
    wire_u64(&w, from->window.heard.number);
    transfer_send(g, from, &w);
}

bool window_heard(struct gossip *g, struct member *from, uint64_t number, size_t len) {
    struct heard_broadcasts *h = &from->window.heard;
    if (number <= h->number) {
        g->stats.broadcasts_repeated++;
        return false;
    }
    if (h->number) g->stats.broadcasts_lost += number - h->number - 1;
    else h->confirmed = number - 1;
    h->number = number;
    h->bytes += len;
    if (number - h->confirmed >= WINDOW_FRAMES / 2 || h->bytes >= CONFIRM_BYTES) confirm(g, from);
    return true;
}

void taken_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t number = wire_read_u64(r);
    if (!r->bad) window_confirmed(g, from, number);
}
