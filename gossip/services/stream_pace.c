#include "gossip/services/stream_pace.h"

#include "core/minmax.h"

#define FAR_US 10000
#define QUEUE_US 60000      /* the target queueing delay, including the 20 ms that an ack may wait */
#define OUTDATED_US 5000000 /* an older measurement says nothing about the current queue */
#define WINDOW_BYTES_MIN (128U << 10)
#define BULK_WINDOW_BYTES_MIN (32U << 10)
#define SEGMENT_BYTES (128U << 10)
#define FAR_SEGMENT_BYTES (30U << 10) /* longer messages wait behind large values between regions */
#define SEGMENTS_A_WINDOW 16

static bool is_far(const struct stream_pace *p) { return p->crosses_regions || p->least_us >= FAR_US; }

struct stream_pace stream_pace_new(bool is_bulk) {
    uint64_t least = is_bulk ? BULK_WINDOW_BYTES_MIN : WINDOW_BYTES_MIN;
    return (struct stream_pace){
        is_bulk,
        .congestion = {.target_us = QUEUE_US, .window = least, .window_least = least, .doubles_to = UINT64_MAX, .is_urgent = !is_bulk}};
}

uint64_t stream_pace_window(const struct stream_pace *p) {
    return is_far(p) ? min_u64(congestion_window(&p->congestion), STREAM_WINDOW_BYTES_MAX) : STREAM_WINDOW_BYTES_MAX;
}

uint64_t stream_pace_segment(const struct stream_pace *p) {
    uint64_t share = p->congestion.window / SEGMENTS_A_WINDOW;
    return !is_far(p) ? SEGMENT_BYTES : share < FAR_SEGMENT_BYTES ? share : FAR_SEGMENT_BYTES;
}

int64_t stream_pace_trip_us(const struct stream_pace *p, int64_t now_us) {
    return p->trip_us && now_us - p->measured_us > OUTDATED_US + p->trip_us ? p->least_us : p->trip_us;
}

void stream_pace_hint(struct stream_pace *p, int64_t trip_us) {
    if (trip_us && (!p->least_us || trip_us < p->least_us)) p->least_us = trip_us;
}

void stream_pace_sent(struct stream_pace *p, uint64_t sent, uint64_t confirmed, int64_t now_us) {
    p->congestion.sent = max_u64(p->congestion.sent, sent);
    if (p->timed.since_us && p->timed.since_us != now_us) return; /* in a burst, the last byte is timed: it meets the longest queue */
    p->timed.since_us = now_us;
    p->timed.mark = (struct congestion_mark){sent, sent - confirmed};
}

void stream_pace_lost(struct stream_pace *p) { p->timed.since_us = 0; }

void stream_pace_confirmed(struct stream_pace *p, uint64_t confirmed, struct now now) {
    if (is_far(p)) congestion_follow_drain(&p->congestion, now.wall_ms);
    if (!p->timed.since_us || confirmed < p->timed.mark.sent) return;
    int64_t took_us = max_i64(now.mono_us - p->timed.since_us, 1);
    stream_pace_hint(p, took_us);
    int64_t before_us = p->last_us ? p->last_us : p->least_us;
    p->trip_us = took_us < before_us ? took_us : before_us; /* one slow answer may be a pause of the peer */
    p->last_us = took_us;
    p->measured_us = now.mono_us;
    p->timed.since_us = 0;
    if (!p->congestion.forth_us) p->congestion.base = (struct delays){p->least_us, p->least_us};
    if (is_far(p)) congestion_confirm(&p->congestion, p->timed.mark, (struct delays){took_us, took_us}, now);
}
