/* A link between regions sends one frame after the other, in the order in which they came. Its queue stands for the buffers of sockets and
 * routers, so a sender notices nothing until link_queue_ms are in it. Further frames wait at their sender, as with TCP: none is dropped. */
#include "sim/world/bandwidth.h"

#include "sim/world/world_state.h"

#define FRAME_OVERHEAD_BYTES 60 /* IP, TCP and nng */

static int64_t least(int64_t a, int64_t b) { return a < b ? a : b; }

static struct far_link *link_now(struct world *w, uint32_t from_region, uint32_t to_region) {
    struct far_link *l = &w->far_links[from_region][to_region];
    int64_t flooded_us = least(w->now_us, l->flood_until_us) - l->updated_us, room_us = 1000 * w->swarm->link_queue_ms - l->queue_us;
    if (flooded_us < 0) flooded_us = 0;
    l->queue_us += room_us > 0 ? least(room_us, flooded_us / 2) : -least(-room_us, flooded_us);
    l->queue_us -= least(l->queue_us, w->now_us - l->updated_us - flooded_us);
    l->updated_us = w->now_us;
    return l;
}

bool bandwidth_limits(const struct world *w, uint32_t from, uint32_t to) {
    return w->swarm->link_kbit && swarm_region(w->swarm, from) != swarm_region(w->swarm, to);
}

int64_t bandwidth_take(struct world *w, uint32_t from, uint32_t to, size_t len) {
    if (!bandwidth_limits(w, from, to) || w->cut[from][to]) return 0;
    struct far_link *l = link_now(w, swarm_region(w->swarm, from), swarm_region(w->swarm, to));
    w->stats.queued_long += l->queue_us > 1000000;
    l->bytes += len + FRAME_OVERHEAD_BYTES;
    l->queue_us += (int64_t)(len + FRAME_OVERHEAD_BYTES) * 8000 / w->swarm->link_kbit;
    return l->queue_us;
}

void world_flood(struct world *w, uint32_t from_region, uint32_t to_region, int64_t for_us) {
    link_now(w, from_region, to_region)->flood_until_us = w->now_us + for_us;
    w->stats.floods++;
    if (w->verbose)
        printf("%10lld foreign traffic from r%u to r%u for %lld us\n", (long long)w->now_us, from_region, to_region, (long long)for_us);
}

void flood_begins(struct world *w) {
    int64_t regions = w->swarm->regions, from = world_between(w, 0, regions - 1), to = (from + world_between(w, 1, regions - 1)) % regions;
    world_flood(w, (uint32_t)from, (uint32_t)to, world_between(w, 0, 3000 * w->swarm->link_queue_ms));
}

void floods_end(struct world *w) {
    for (uint32_t from = 0; from < w->swarm->regions; from++)
        for (uint32_t to = 0; to < w->swarm->regions; to++) link_now(w, from, to)->flood_until_us = 0;
}

uint64_t world_link_bytes(const struct world *w, uint32_t from_region, uint32_t to_region) {
    return w->far_links[from_region][to_region].bytes;
}

int64_t world_link_queue_us(struct world *w, uint32_t from_region, uint32_t to_region) {
    return link_now(w, from_region, to_region)->queue_us;
}

void world_isolate_region(struct world *w, uint32_t region, bool breaks) {
    if (w->verbose) printf("%10lld r%u is cut off\n", (long long)w->now_us, region);
    for (uint32_t a = 0; a < w->node_count; a++) {
        struct sim_node *n = &w->nodes[a];
        for (uint32_t b = 0; b < w->node_count; b++)
            w->cut[a][b] = (swarm_region(w->swarm, a) == region) != (swarm_region(w->swarm, b) == region);
        for (int link = 0; breaks && n->node && link < 2 * GOSSIP_LINKS; link++)
            if (n->links[link].connected && w->cut[a][n->links[link].target]) link_disconnect(n, link);
    }
}
