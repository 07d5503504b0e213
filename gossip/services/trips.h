/* The measured round trip, for waits that must not take a far peer for a silent one. Any thread, with any locks held. */
#ifndef ANNEAL_GOSSIP_SERVICES_TRIPS_H
#define ANNEAL_GOSSIP_SERVICES_TRIPS_H

#include <stdbool.h>
#include <stdint.h>

struct gossip;

/* The round trip to the slowest member that is up, capped at a second. */
int64_t gossip_trip_us(const struct gossip *g);
/* The time that distance adds to a wait for a value: several members may be asked in turn, and the value takes time on the link. */
int64_t gossip_distance_us(const struct gossip *g);
bool gossip_has_region(const struct gossip *g);

#endif
