/* Limits the bytes in flight on a link, so that its queue stays short. Flows between regions, far streams and leaves all use it.
 * The window follows the delay, as in LEDBAT (RFC 6817): the delay of the empty link is the base delay, and the rest is queueing. */
#ifndef ANNEAL_GOSSIP_MEMBERS_CONGESTION_H
#define ANNEAL_GOSSIP_MEMBERS_CONGESTION_H

#include <stdbool.h>

#include "core/port.h"

#define CONGESTION_PACE 1.25         /* pacing gain: the windows that a sender spreads over a round trip */
#define CONGESTION_PIECE_BYTES 4096U /* the smallest window */

struct delays {
    int64_t round_trip_us;
    int64_t one_way_us; /* includes the difference of the two clocks */
};

/* The owner sets the fields above `sent`, and counts `sent`. */
struct congestion {
    int64_t target_us, drained_us; /* the target queueing delay; the delay that a drain may leave */
    uint64_t window, window_least; /* in bytes, ignoring queueing on the reverse path */
    uint64_t doubles_to;           /* the slow start threshold; UINT64_MAX: slow start ends at the first queueing */
    bool is_urgent;                /* the sender keeps window_least in a drain, too */
    bool has_cross_traffic;        /* the sender yields to any queue, and raises the base delay only if a smaller window did not help */
    uint64_t sent, confirmed;
    struct delays base;        /* zeros: unknown */
    int64_t forth_us, back_us; /* forth: the last round trip without back_us (0: unknown). back: reverse-path queueing */
    int64_t hurries_us;        /* until then, the window grows slowly */
    struct arrivals {
        uint64_t sent;
        int64_t at_us; /* by the receiver's clock */
    } marks[2];        /* two recent echoes, the younger first */
    struct congestion_round {
        int64_t began_us; /* the round ends with the echo of a later probe */
        int64_t least_queue_us, least_back_us, most_queue_us;
        uint64_t most_in_flight;
    } round;
    struct congestion_drain {
        int64_t number;
        uint64_t bottom, withheld; /* the drain's least window (0: no queue); the bytes now taken off the window */
        int64_t forth_us, back_us; /* the least delays measured during the drain */
        bool is_measured;          /* a probe was sent near the bottom */
    } drain;
    struct congestion_rise {
        uint64_t window; /* the window when the queue was last within the target */
        int64_t peak_us; /* the longest round trip since then */
        uint64_t rounds; /* rounds since then */
    } rise;
};

/* The state of a window when a probe was sent. The probe's echo brings it back. */
struct congestion_mark {
    uint64_t sent, in_flight;
};

static inline uint64_t congestion_in_flight(const struct congestion *c) { return c->sent - c->confirmed; }
static inline struct congestion_mark congestion_mark(const struct congestion *c) {
    return (struct congestion_mark){c->sent, congestion_in_flight(c)};
}
static inline uint64_t congestion_window(const struct congestion *c) { return c->window - c->drain.withheld; }
uint64_t congestion_room(const struct congestion *c); /* the bytes that may be sent now */
/* Handles an echo: all bytes before its probe have arrived, or are lost. */
void congestion_confirm(struct congestion *c, struct congestion_mark mark, struct delays delays, struct now now);
void congestion_follow_drain(struct congestion *c, int64_t wall_ms); /* advances the drain between echoes, for a sender with few probes */

#endif
