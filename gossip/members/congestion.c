/* A probe with n bytes in flight before it, and a round trip of t, shows a rate of n / t. The right window is that rate times the round trip
 * that the link would have with the target's queue. The window grows to that with each echo, and shrinks once in a round trip. */
#include "gossip/members/congestion.h"

#define PERIOD_US 15000000
#define WINDOW_MOST (UINT64_C(32) << 20)
#define SHARE_BYTES 2048U /* each sender adds the same, so senders that share a link come to equal windows */
#define VAIN_ROUNDS_MAX 3U

static int64_t less(int64_t a, int64_t b) { return a < b ? a : b; }

static struct delays least_of(struct delays a, struct delays b) {
    return (struct delays){less(a.round_trip_us, b.round_trip_us), less(a.one_way_us, b.one_way_us)};
}

struct congestion congestion_new(int64_t target_us, uint64_t window, uint64_t window_least) {
    return (struct congestion){.target_us = target_us, .window = window, .window_least = window_least};
}

/* The one-way delay also grows when clocks drift, and the round trip when the way back is full. Only a queue on the way there adds to both. */
static int64_t measure_queue(struct congestion *c, struct delays d, int64_t now_us) {
    if (!c->least_us || now_us - c->least_us >= PERIOD_US) {
        c->least[1] = c->least_us ? c->least[0] : d;
        c->least[0] = d;
        c->least_us = now_us;
    }
    c->least[0] = least_of(c->least[0], d);
    struct delays own = least_of(c->least[0], c->least[1]);
    return less(d.round_trip_us - own.round_trip_us, d.one_way_us - own.one_way_us);
}

static uint64_t fitting_window(const struct congestion *c, uint64_t bytes, int64_t without_queue_us, int64_t queue_us) {
    int64_t aim_us = queue_us < c->target_us / 4 ? 2 * c->target_us : c->target_us; /* a long link would take many seconds to fill */
    double gain = (double)(without_queue_us + aim_us) / (double)(without_queue_us + queue_us + 1);
    uint64_t window = (uint64_t)((double)bytes * (gain < 2 ? gain : 2)) + SHARE_BYTES;
    return window < c->window_least ? c->window_least : window < WINDOW_MOST ? window : WINDOW_MOST;
}

/* A queue that the least window does not shorten is a longer route, or the traffic of others. It counts as the link's own delay then. */
static void end_round(struct congestion *c, int64_t without_queue_us, int64_t now_us) {
    uint64_t window = fitting_window(c, c->window, without_queue_us, c->round_queue_us);
    if (c->round_queue_us > c->target_us) c->window = window;
    c->vain_rounds = c->window == c->window_least && c->round_queue_us > 3 * c->target_us ? c->vain_rounds + 1 : 0;
    if (c->vain_rounds >= VAIN_ROUNDS_MAX) c->least_us = 0;
    c->round_us = now_us;
    c->round_queue_us = INT64_MAX;
}

void congestion_confirm(struct congestion *c, struct congestion_mark mark, struct delays delays, int64_t now_us) {
    if (mark.sent > c->sent || mark.sent < c->confirmed || mark.in_flight > mark.sent) return;
    c->confirmed = mark.sent;
    int64_t queue_us = measure_queue(c, delays, now_us), without_queue_us = delays.round_trip_us - queue_us;
    uint64_t window = fitting_window(c, mark.in_flight, without_queue_us, queue_us);
    if (queue_us <= c->target_us && window > c->window) c->window = window;
    c->round_queue_us = less(c->round_queue_us, queue_us);
    if (now_us - delays.round_trip_us >= c->round_us) end_round(c, without_queue_us, now_us);
}
