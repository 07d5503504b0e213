/* The world stretches the pauses between the slices of a pull. That is a fault, so it ends before a judge takes a time. */
#include "gossip/members/state.h"
#include "sim/world/world.h"

void world_end_slow_slices(struct world *w) {
    const struct gossip_config shipped = {GOSSIP_CONFIG_DEFAULT};
    for (uint32_t i = 0; i < world_node_count(w); i++)
        if (world_node(w, i)) world_node(w, i)->gossip->config.slice_pause_us = shipped.slice_pause_us;
}
