/* The links between regions. Each pair of regions has one for each direction, which all connections between them share. */
#ifndef ANNEAL_SIM_BANDWIDTH_H
#define ANNEAL_SIM_BANDWIDTH_H

#include "sim/world/world.h"

/* Foreign traffic fills the queue of a link for this time. The queue grows by half a second each second, up to link_queue_ms. */
void world_flood(struct world *w, uint32_t from_region, uint32_t to_region, int64_t for_us);
uint64_t world_link_bytes(const struct world *w, uint32_t from_region, uint32_t to_region); /* so far, without foreign traffic */
int64_t world_link_queue_us(struct world *w, uint32_t from_region, uint32_t to_region);     /* how long a frame would wait now */
/* Cuts a region off from the others, until world_mend. Its connections break, or else they only lose all frames. */
void world_isolate_region(struct world *w, uint32_t region, bool breaks);

#endif
