/* The round trip of a stream, and how many of its bytes may be unconfirmed.
 *
 * All streams to a peer share one link, so a snapshot that filled the link's queue would delay Raft's heartbeats by seconds. A far stream
 * times one byte in each round trip. Those delays set its window (congestion.h). */
#ifndef ANNEAL_GOSSIP_SERVICES_STREAM_PACE_H
#define ANNEAL_GOSSIP_SERVICES_STREAM_PACE_H

#include "gossip/members/congestion.h"

#define STREAM_WINDOW_BYTES_MAX (2U << 20)

struct stream_pace {
    bool is_bulk;         /* no client waits for the stream's bytes */
    bool crosses_regions; /* if false, only a long round trip makes the stream far */
    struct congestion congestion;
    int64_t least_us, last_us, trip_us, measured_us;
    struct {
        int64_t since_us; /* 0: no byte is timed */
        struct congestion_mark mark;
    } timed;
};

struct stream_pace stream_pace_new(bool is_bulk);
void stream_pace_hint(struct stream_pace *p, int64_t trip_us); /* a round trip that was measured elsewhere; 0: none */
/* `sent` and `confirmed` are byte offsets. */
void stream_pace_sent(struct stream_pace *p, uint64_t sent, uint64_t confirmed, int64_t now_us);
void stream_pace_confirmed(struct stream_pace *p, uint64_t confirmed, struct now now);
void stream_pace_lost(struct stream_pace *p);

uint64_t stream_pace_window(const struct stream_pace *p);
uint64_t stream_pace_segment(const struct stream_pace *p);                /* the most bytes in one frame */
int64_t stream_pace_trip_us(const struct stream_pace *p, int64_t now_us); /* 0: not measured yet */

#endif
