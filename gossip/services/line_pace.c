#include "gossip/services/line_pace.h"

#define FAR_US 10000
#define QUEUE_US 60000      /* with the 20 ms that a confirmation may wait */
#define OUTDATED_US 5000000 /* after so long without a measurement, the queue of that time says nothing */
#define WINDOW_BYTES_MIN (128U << 10)
#define BULK_WINDOW_BYTES_MIN (32U << 10)
#define SEGMENT_BYTES (128U << 10)
#define FAR_SEGMENT_BYTES (30U << 10) /* longer messages wait behind large values between regions */
#define SEGMENTS_A_WINDOW 16

static bool is_far(const struct line_pace *p) { return p->crosses_regions || p->least_us >= FAR_US; }
static uint64_t least_window(const struct line_pace *p) { return p->is_bulk ? BULK_WINDOW_BYTES_MIN : WINDOW_BYTES_MIN; }

uint64_t line_pace_window(const struct line_pace *p) {
    if (!is_far(p) || p->window > LINE_WINDOW_BYTES_MAX) return LINE_WINDOW_BYTES_MAX;
    return p->window > least_window(p) ? p->window : least_window(p);
}

uint64_t line_pace_segment(const struct line_pace *p) {
    uint64_t share = line_pace_window(p) / SEGMENTS_A_WINDOW;
    return !is_far(p) ? SEGMENT_BYTES : share < FAR_SEGMENT_BYTES ? share : FAR_SEGMENT_BYTES;
}

int64_t line_pace_trip_us(const struct line_pace *p, int64_t now_us) {
    return p->trip_us && now_us - p->measured_us > OUTDATED_US + p->trip_us ? p->least_us : p->trip_us;
}

void line_pace_hint(struct line_pace *p, int64_t trip_us) {
    if (trip_us && (!p->least_us || trip_us < p->least_us)) p->least_us = trip_us;
}

void line_pace_sent(struct line_pace *p, uint64_t sent, uint64_t confirmed, int64_t now_us) {
    if (p->timed.since_us && p->timed.since_us != now_us) return; /* of a burst, the last byte is timed: it meets the longest queue */
    p->timed.since_us = now_us;
    p->timed.end = sent;
    p->timed.unconfirmed = sent - confirmed;
}

void line_pace_lost(struct line_pace *p) { p->timed.since_us = 0; }

static void resize(struct line_pace *p, int64_t took_us) {
    uint64_t window = line_pace_window(p), fits = p->timed.unconfirmed * (uint64_t)(p->least_us + QUEUE_US) / (uint64_t)took_us;
    int64_t queued_us = took_us - p->least_us;
    if (!p->has_queued && queued_us < QUEUE_US / 2 && fits < 2 * p->timed.unconfirmed) fits = 2 * p->timed.unconfirmed;
    if (queued_us <= QUEUE_US) {
        if (fits > p->window) p->window = fits;
    } else if (p->timed.unconfirmed >= window) {
        p->window = fits;
        p->has_queued = true;
        if (window == least_window(p)) p->least_us += (queued_us - QUEUE_US / 2) / 4; /* others fill the queue, or the route has changed */
    }
}

void line_pace_confirmed(struct line_pace *p, uint64_t confirmed, int64_t now_us) {
    if (!p->timed.since_us || confirmed < p->timed.end) return;
    int64_t took_us = now_us > p->timed.since_us ? now_us - p->timed.since_us : 1;
    line_pace_hint(p, took_us);
    int64_t before_us = p->last_us ? p->last_us : p->least_us;
    p->trip_us = took_us < before_us ? took_us : before_us; /* one slow answer may be a pause of the peer */
    p->last_us = took_us;
    p->measured_us = now_us;
    p->timed.since_us = 0;
    resize(p, took_us);
}
