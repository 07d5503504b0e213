#include "gossip/services/trips.h"

#include "gossip/services/services.h"

#define LOOK_MS 10
#define UNMEASURED_MS 250 /* the assumed round trip to a far member that has not answered yet */
#define ASKING_TRIPS 4    /* near members, two far ones, and one trip to spare */
/* A link with more latency is assumed to have less bandwidth. The limit is enough for 300 kB at 5 Mbit/s. */
#define SENDING_TRIPS 10
#define SENDING_MS_MOST 500

void trips_tick(struct gossip *g) {
    int64_t slowest_us = 0;
    if (g->now.mono_us < g->services->trips.next_us && g->member_count == g->services->trips.member_count) return;
    g->services->trips.member_count = g->member_count;
    g->services->trips.next_us = g->now.mono_us + LOOK_MS * MS;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        int64_t trip_us = m->near || m->ack_us ? round_trip_us(m) : UNMEASURED_MS * MS;
        if (member_is_reached(g, m) && trip_us > slowest_us) slowest_us = trip_us;
    }
    atomic_store_explicit(&g->services->trips.slowest_us, slowest_us, memory_order_relaxed);
    if (g->config.trip) g->config.trip(g->config.applied.self, g->member_count, slowest_us);
}

bool gossip_has_region(const struct gossip *g) { return g->config.region[0]; }

int64_t gossip_trip_us(const struct gossip *g) { return atomic_load_explicit(&g->services->trips.slowest_us, memory_order_relaxed); }

int64_t gossip_distance_us(const struct gossip *g) {
    int64_t trip_us = gossip_trip_us(g), sending_us = SENDING_TRIPS * trip_us;
    return ASKING_TRIPS * trip_us + (sending_us < SENDING_MS_MOST * MS ? sending_us : SENDING_MS_MOST * MS);
}
