#include "sim/far/far.h"

#include <stdarg.h>

#include "sim/far/scenario.h"

#define RECOVERY_US (3 * SECOND_US) /* to dial again, and for a heartbeat in each direction */
#define RECOVERY_ROUND_TRIPS 3
#define QUEUES_US_MOST (12 * SECOND_US) /* of both directions together. A node takes a longer round trip for a partition, and dials again */

void scenario_fail(struct scenario *s, enum promise promise, const char *format, ...) {
    va_list arguments;
    if (s->broken >> promise & 1) return;
    s->broken |= 1U << promise;
    printf("seed %llu: with pages, at %lld us, ", (unsigned long long)s->seed, (long long)s->now_us);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
}

int64_t scenario_recovered_us(const struct scenario *s) {
    return s->outage_end_us ? s->outage_end_us + RECOVERY_US + 2 * s->swarm->far_us * RECOVERY_ROUND_TRIPS : 0;
}

/* Foreign traffic takes twice the queue's length to fill it, and the queue then takes its length to drain. */
static void begin_outage(struct scenario *s) {
    int64_t queue_us = 1000 * s->swarm->link_queue_ms;
    uint32_t last = s->regions - 1, directions = 1 + scenario_draw(s, 3);
    if (s->swarm->cut_ms) {
        world_isolate_region(s->world, last, s->swarm->cut_breaks);
        s->outage_end_us = s->now_us + 1000 * s->swarm->cut_ms;
    } else if (s->swarm->floods) {
        int64_t flood_us = directions == 3 && 2 * queue_us > QUEUES_US_MOST ? QUEUES_US_MOST : 2 * queue_us;
        if (directions & 1) world_flood(s->world, 0, last, flood_us);
        if (directions & 2) world_flood(s->world, last, 0, flood_us);
        s->outage_end_us = s->now_us + 3 * queue_us;
    }
}

static void step(struct scenario *s) {
    s->now_us += STEP_US;
    world_run(s->world, s->now_us);
    if (s->now_us == OUTAGE_US) begin_outage(s);
    if (s->now_us >= s->outage_end_us && s->now_us < s->outage_end_us + STEP_US) world_mend(s->world);
    sites_step(s);
    writers_step(s);
    traffic_step(s);
    readers_step(s);
}

struct far_result far_run(uint64_t seed, const struct swarm *swarm, bool is_verbose) {
    struct scenario s = {
        .seed = seed, .swarm = swarm, .is_verbose = is_verbose, .nodes = (uint32_t)swarm->nodes, .regions = (uint32_t)swarm->regions};
    rng_seed(&s.rng, seed ^ 0xfa4);
    s.world = world_new(seed, swarm, &(struct world_ports){0});
    world_verbose(s.world, is_verbose);
    s.sites = mem_zero(s.nodes, sizeof *s.sites);
    for (uint32_t i = 0; i < s.nodes; i++) s.sites[i].started_us = s.sites[i].ready_us = NEVER_US;
    writers_open(&s);
    readers_open(&s);
    traffic_open(&s);
    while (s.now_us < later_of(LOAD_US + 1000 * swarm->load_ms + SECOND_US, scenario_recovered_us(&s)) || !readers_are_done(&s)) step(&s);
    writers_close(&s);
    readers_close(&s);
    traffic_close(&s);
    sites_close(&s);
    struct far_result result = {s.broken != 0, world_trace_hash(s.world), s.counts};
    world_free(s.world);
    buf_fini(&s.writes);
    mem_free(s.sites);
    return result;
}
