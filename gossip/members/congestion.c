/* A probe with n bytes in flight before it, and a round trip of t, shows a rate of n / t. The right window is that rate times the round
 * trip that the link would have with the target's queue. The window grows to that with each echo, and shrinks once in a round trip.
 *
 * A queue on the way back holds echoes up, and then delivers many at once. So the rate is also measured by the receiver's clock, and that
 * queue counts only while it lasts. Otherwise two regions that both send would lengthen each other's queues.
 *
 * A longer route looks like a queue, but stays when less is sent. So every 2 s by the wall clock, all senders **drain** the link together:
 * their windows dip below its capacity, and the least delay around that moment becomes the base delay. */
#include "gossip/members/congestion.h"

#include "core/minmax.h"

#define WINDOW_MOST (UINT64_C(32) << 20)
#define SHARE_BYTES 1024U    /* additive increase, so senders on one link converge to equal windows */
#define FIRST_BYTES_A_MS 125 /* 1 Mbit/s */
#define FIRST_US_MOST 160000
#define JITTER_US_MOST 20000 /* the most of a round's least delay that counts as jitter */
#define BURST_TARGETS 4      /* a queue of this many targets slows the window's growth */
#define OVERFULL_US 60000    /* a queue that is this much longer still shrinks the window at once */
#define CAREFUL_ROUNDS 3     /* rounds of slow growth after shrinking, since all senders on a link see the same room */
#define VAIN_ROUNDS 5        /* rounds above the target before a sender with cross traffic assumes a longer route */
#define PERIOD_MS 2000       /* each period ends with a drain */
#define SLOPE_MS_LEAST 100   /* the ramp on each side of a drain's bottom; it must exceed the clock skew */
#define SLOPE_MS_MOST 400
#define DRAINED_SHARE 0.85

/* The bytes in flight that make a queue of `aim_us`, if `bytes` have made one of `queue_us`. */
static uint64_t scaled(const struct congestion *c, uint64_t bytes, int64_t queue_us, int64_t aim_us) {
    return (uint64_t)((double)bytes * (double)(c->base.round_trip_us + aim_us) / (double)(c->base.round_trip_us + queue_us));
}

static uint64_t fitting_window(const struct congestion *c, uint64_t bytes, int64_t queue_us, int64_t aim_us) {
    return min_u64(max_u64(min_u64(scaled(c, bytes, queue_us, aim_us), 2 * bytes) + SHARE_BYTES, c->window_least), WINDOW_MOST);
}

/* The depth of the drain, from 0 to 1. Each slope takes a round trip, so that no burst follows. */
static double drain_depth(const struct congestion *c, int64_t wall_ms) {
    int64_t slope_ms = min_i64(max_i64(c->forth_us / 1000, SLOPE_MS_LEAST), SLOPE_MS_MOST);
    int64_t after_ms = wall_ms % PERIOD_MS - (PERIOD_MS - SLOPE_MS_MOST);
    return c->drain.bottom ? (double)max_i64(0, slope_ms - max_i64(after_ms, -after_ms)) / (double)slope_ms : 0;
}

void congestion_follow_drain(struct congestion *c, int64_t wall_ms) {
    c->drain.withheld = (uint64_t)(drain_depth(c, wall_ms) * (double)sub_or_zero(c->window, c->drain.bottom));
}

/* Raises the base delay. A small rise is ignored: it costs no throughput, and may be a queue that the drain left. After a large rise the
 * earlier window is restored, unless a much higher delay meanwhile shows that the link has lost bandwidth, too. */
static void raise_base(struct congestion *c, struct delays least) {
    int64_t rise_us = least.round_trip_us - c->base.round_trip_us;
    if (rise_us <= c->target_us / 2 || (c->has_cross_traffic && c->rise.rounds < VAIN_ROUNDS)) return;
    if (rise_us > 2 * c->target_us && c->rise.peak_us - least.round_trip_us < rise_us / 8 + 2 * c->target_us) {
        c->window = max_u64(c->window, c->rise.window);
        c->doubles_to = scaled(c, c->rise.window, c->target_us, rise_us + c->target_us);
    }
    c->base = least;
    c->drained_us = 0; /* the new base delay may hide a queue */
}

/* Each direction has its own minimum: when both ends send, every probe may meet one of the two queues. */
static void follow_base(struct congestion *c, uint64_t in_flight, struct delays d, int64_t sent_ms) {
    struct congestion_drain *n = &c->drain;
    int64_t number = sent_ms / PERIOD_MS, back_us = d.round_trip_us - d.one_way_us;
    if (!c->base.round_trip_us) c->base = d;
    c->base = (struct delays){min_i64(c->base.round_trip_us, d.round_trip_us), min_i64(c->base.one_way_us, d.one_way_us)};
    if (number == n->number - 1) return; /* sent_ms is rounded, and may step back */
    n->forth_us = min_i64(n->forth_us, d.one_way_us);
    n->back_us = min_i64(n->back_us, back_us);
    /* A sender with pauses may miss the bottom, so its first pieces count, too. */
    n->is_measured |= drain_depth(c, sent_ms) > 0.4 || !n->bottom || in_flight / 2 <= CONGESTION_PIECE_BYTES;
    if (number > n->number && n->is_measured) raise_base(c, (struct delays){n->forth_us + n->back_us, n->forth_us});
    if (number != n->number || sent_ms % PERIOD_MS < PERIOD_MS - 2 * SLOPE_MS_MOST)
        *n = (struct congestion_drain){number, n->bottom, n->withheld, d.one_way_us, back_us, false};
}

/* Clock drift also raises the one-way delay, and reverse-path queueing the round trip. Only forward queueing raises both. */
static int64_t measure_queue(struct congestion *c, uint64_t in_flight, struct delays d, int64_t now_us) {
    struct congestion_round *r = &c->round;
    int64_t both_us = d.round_trip_us - c->base.round_trip_us, queue_us = min_i64(both_us, d.one_way_us - c->base.one_way_us);
    c->forth_us = c->base.round_trip_us + queue_us;
    c->back_us = min_i64(c->back_us, both_us - queue_us);
    *r = (struct congestion_round){r->began_us, min_i64(r->least_queue_us, queue_us), min_i64(r->least_back_us, both_us - queue_us),
                                   max_i64(r->most_queue_us, queue_us), max_u64(r->most_in_flight, in_flight)};
    if (queue_us <= c->target_us || !c->rise.window) c->rise = (struct congestion_rise){.window = c->window};
    c->rise.peak_us = max_i64(c->rise.peak_us, d.round_trip_us);
    if (queue_us > BURST_TARGETS * c->target_us) c->hurries_us = max_i64(c->hurries_us, now_us + d.round_trip_us);
    return queue_us;
}

/* Returns the delivery rate in bytes per microsecond. */
static double measure_rate(struct congestion *c, struct congestion_mark mark, struct delays d, int64_t now_us) {
    struct arrivals last = {mark.sent, now_us - d.round_trip_us + d.one_way_us};
    if (mark.sent - mark.in_flight >= c->confirmed) c->marks[0] = c->marks[1] = last; /* the sender had paused */
    if (last.at_us - c->marks[0].at_us >= c->target_us) {
        c->marks[1] = c->marks[0];
        c->marks[0] = last;
    }
    double rate = (double)mark.in_flight / (double)d.round_trip_us;
    if (last.at_us <= c->marks[1].at_us) return rate;
    double arriving = (double)(last.sent - c->marks[1].sent) / (double)(last.at_us - c->marks[1].at_us);
    if (last.at_us - c->marks[1].at_us >= c->target_us && now_us > c->hurries_us)
        rate *= CONGESTION_PACE; /* a window is sent in less than a round trip */
    return arriving < rate ? arriving : rate;
}

static bool is_overfull(const struct congestion *c, int64_t queue_us) { return queue_us > BURST_TARGETS * c->target_us + OVERFULL_US; }

static void resize(struct congestion *c, uint64_t in_flight, double rate, int64_t queue_us, int64_t now_us) {
    bool is_short = queue_us < c->target_us / 2;
    int64_t aim_us = is_short && now_us > c->hurries_us ? 2 * c->target_us : c->target_us; /* a long link would take many seconds to fill */
    if (c->doubles_to == UINT64_MAX ? !is_short : c->window >= c->doubles_to) c->doubles_to = 0;
    c->window = max_u64(c->window, min_u64(2 * in_flight, min_u64(c->doubles_to, WINDOW_MOST)));
    if (queue_us <= c->target_us)
        c->window = max_u64(c->window, fitting_window(c, (uint64_t)(rate * (double)c->forth_us), queue_us, aim_us));
    else if (is_overfull(c, queue_us) && in_flight >= c->window / 2)
        c->window = min_u64(c->window, fitting_window(c, in_flight, queue_us, aim_us));
}

static uint64_t drain_bottom(const struct congestion *c) {
    if (c->round.least_queue_us <= c->target_us / 4 + c->drained_us) return 0;
    uint64_t full = scaled(c, min_u64(c->round.most_in_flight, c->window), c->round.least_queue_us, c->drained_us);
    return max_u64((uint64_t)(DRAINED_SHARE * (double)full), c->is_urgent ? c->window_least : CONGESTION_PIECE_BYTES);
}

static void end_round(struct congestion *c, bool is_drained, int64_t now_us) {
    const struct congestion_round *r = &c->round;
    int64_t queue_us = r->least_queue_us - min_i64((r->most_queue_us - r->least_queue_us) / 2, JITTER_US_MOST);
    if (!is_drained && !c->drain.withheld) c->drain.bottom = drain_bottom(c);
    /* With little in flight, this sender did not cause the delay. */
    bool is_cause = r->most_in_flight >= c->window / 2 || (r->most_in_flight > c->window_least && is_overfull(c, queue_us));
    if (queue_us > c->target_us && (is_cause || c->has_cross_traffic)) {
        c->window = fitting_window(c, c->window, queue_us, c->target_us);
        c->hurries_us = now_us + CAREFUL_ROUNDS * (c->base.round_trip_us + c->target_us);
    }
    if (r->least_queue_us > c->target_us) c->doubles_to = 0;
    c->rise.rounds++;
    c->back_us = r->least_back_us;
    c->round = (struct congestion_round){now_us, INT64_MAX, INT64_MAX, 0, 0};
}

void congestion_confirm(struct congestion *c, struct congestion_mark mark, struct delays delays, struct now now) {
    if (mark.sent > c->sent || mark.sent < c->confirmed || mark.in_flight > mark.sent) return;
    int64_t sent_ms = now.wall_ms - delays.round_trip_us / 1000;
    bool is_drained = drain_depth(c, sent_ms) > 0, is_idle = congestion_in_flight(c) < max_u64(c->drain.bottom, congestion_window(c) / 2);
    double rate = measure_rate(c, mark, delays, now.mono_us);
    c->confirmed = mark.sent;
    follow_base(c, mark.in_flight, delays, sent_ms);
    uint64_t first = (uint64_t)(min_i64(c->base.round_trip_us, FIRST_US_MOST) + c->target_us) / 1000 * FIRST_BYTES_A_MS;
    if (!c->forth_us && first > c->window) c->window = first;
    int64_t queue_us = measure_queue(c, mark.in_flight, delays, now.mono_us);
    resize(c, mark.in_flight, is_drained ? 0 : rate, queue_us, now.mono_us); /* a drain's short queue is no reason to grow */
    if (now.mono_us - delays.round_trip_us >= c->round.began_us) end_round(c, is_drained, now.mono_us);
    congestion_follow_drain(c, now.wall_ms);
    if (is_idle) c->drain.withheld = 0; /* no further echo may come to end the drain */
}

uint64_t congestion_room(const struct congestion *c) {
    double most = (double)congestion_window(c) * (1 + (double)c->back_us / (double)(c->forth_us + c->target_us));
    return sub_or_zero(most < (double)WINDOW_MOST ? (uint64_t)most : WINDOW_MOST, congestion_in_flight(c));
}
