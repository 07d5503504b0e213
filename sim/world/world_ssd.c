/* The SSDs of simulated nodes, the threads that serve them, and their faults. An SSD is a second disk of the machine. */
#include "net/node/tier/tier.h"
#include "sim/world/world_state.h"

#define FULL_US_MOST 5000000

static bool has_ssd(const struct sim_node *n) {
    const struct swarm *s = n->world->swarm;
    return s->ssds && n->index < n->world->node_count && (s->groups ? n->index % 4 != 3 : swarm_limit(s, n->index) != 0);
}

/* A thread that is woken runs a little later, as a disk takes its time. */
static void plan(struct sim_node *n, enum tier_thread thread, int64_t after_us) {
    struct world *w = n->world;
    if (after_us <= 0) after_us = 1 + (int64_t)rng_below(&w->rare, w->hostile ? (uint64_t)w->swarm->ssd_us : 50);
    if (w->now_us + after_us >= n->ssd.at_us[thread]) return;
    n->ssd.at_us[thread] = w->now_us + after_us;
    event_push(w, (struct event){.at_us = w->now_us + after_us, .kind = EVENT_SSD, .node = n->index, .life = n->life, .from = thread});
}

static void ring(void *node, enum tier_thread thread) { plan(node, thread, 0); }
static void has_read(void *node) { parts_wake(node); }

void ssd_heals(struct sim_node *n) {
    uint32_t rate = n->world->hostile ? (uint32_t)n->world->swarm->ssd_fails : 0;
    if (!n->ssd.disk) return;
    disk_sim_fail(n->ssd.disk, rate, rate);
    disk_sim_limit(n->ssd.disk, UINT64_MAX);
    disk_sim_holes(n->ssd.disk, (unsigned)n->world->swarm->holes);
}

void ssd_open(struct sim_node *n) {
    struct world *w = n->world;
    struct buf error = {0};
    if (!has_ssd(n)) return;
    struct memory *caller = memory_switch(NULL);
    if (!n->ssd.disk) n->ssd.disk = disk_sim_new(rng_next(&w->rare));
    memory_switch(caller);
    ssd_heals(n);
    struct tier_config config = {disk_sim_port(n->ssd.disk), .bytes_max = (uint64_t)w->swarm->ssds, ring, has_read, n};
    if (n->index % 2) keyring_well_known(&config.keys, KEYRING_SSD);
    for (unsigned thread = 0; thread <= TIER_MAINTENANCE; thread++) n->ssd.at_us[thread] = INT64_MAX;
    enum status status = tier_open(n->node, &config, &error);
    assert(status == STATUS_OK);
    n->node->room.all_sizes = true;
}

void ssd_loaded(struct sim_node *n, bool has_data) {
    uint64_t bytes;
    if (!n->node->tier) return;
    tier_loaded(n->node->tier, has_data);
    while (has_data && !tier_has_claimed(n->node->tier, &bytes, &bytes)) tier_maintain(n->node->tier);
}

void ssd_count(struct sim_node *n) {
    struct world_stats *sum = &n->world->stats;
    struct tier_status s;
    if (!n->node->tier) return;
    tier_status(n->node->tier, &s);
    sum->ssd_reads += s.reads;
    sum->ssd_found += s.found_keys;
    sum->ssd_damaged += s.damaged;
    sum->ssd_failures += s.files.write_errors;
}

void ssd_ends(struct sim_node *n) {
    if (n->ssd.disk) (n->lost_power ? disk_sim_crash : disk_sim_kill)(n->ssd.disk);
}

void ssd_throw_away(struct sim_node *n) {
    if (n->ssd.disk) disk_sim_free(n->ssd.disk);
    n->ssd.disk = NULL;
}

/* ------------------------------------------------------------------ running */

static void spill_shard(struct node *node, uint32_t shard) {
    if (!node_enter(node, shard)) return;
    struct eviction how = room_eviction(node);
    shard_spill_all(node->shards[shard], &how, node_now(node).wall_ms);
    node_unlock(node, shard);
}

void world_pause_spills(struct world *w, bool pause) { w->pauses_spills = pause; }

/* Keys of a run are few and small, so memory would seldom be short for them. */
void ssd_spill_some(struct sim_node *n) {
    struct world *w = n->world;
    struct node *node = n->node;
    if (!node->tier || !(w->hostile || w->swarm->groups) || !rng_percent(&w->rare, (unsigned)w->swarm->ssd_spills)) return;
    uint32_t shard = (uint32_t)rng_below(&w->rare, node->shard_count);
    if (!w->pauses_spills) spill_shard(node, shard);
}

/* The maintenance thread comes by some ten times a second. */
static void go_wrong(struct sim_node *n) {
    struct world *w = n->world;
    if (w->now_us < n->ssd.faults_us) return;
    n->ssd.faults_us = w->now_us + 100000;
    if (w->now_us >= n->ssd.full_until_us) ssd_heals(n);
    if (!w->hostile) return;
    if ((int64_t)rng_below(&w->rare, 600) < w->swarm->ssd_rots) world_rot_ssd(w, n->index);
    if (w->swarm->ssd_fails && !rng_below(&w->rare, 200)) {
        disk_sim_limit(n->ssd.disk, disk_sim_bytes(n->ssd.disk) + rng_below(&w->rare, 500));
        n->ssd.full_until_us = w->now_us + (int64_t)rng_below(&w->rare, FULL_US_MOST);
    }
}

struct stepping {
    struct sim_node *n;
    enum tier_thread thread;
    int64_t after_us;
};

static void step(void *arg) {
    struct stepping *s = arg;
    struct tier *tier = s->n->node->tier;
    struct ssd_buffers buffers = {0};
    if (s->thread == TIER_READER) s->after_us = tier_read(tier, &buffers) ? 0 : INT64_MAX;
    if (s->thread == TIER_WRITER) s->after_us = tier_write(tier);
    if (s->thread == TIER_MAINTENANCE) s->after_us = tier_maintain(tier);
    ssd_buffers_fini(&buffers);
}

void ssd_is_due(struct sim_node *n, const struct event *e) {
    struct stepping s = {n, (enum tier_thread)e->from, 0};
    if (n->ssd.at_us[s.thread] != e->at_us) return;
    n->ssd.at_us[s.thread] = INT64_MAX;
    if (s.thread == TIER_MAINTENANCE) go_wrong(n);
    if (node_runs(n, &n->world->stats.ooms_keeper, step, &s) && s.after_us != INT64_MAX) plan(n, s.thread, s.after_us);
}

/* ---------------------------------------------------------------- for judges */

bool world_has_ssd(const struct world *w, uint32_t index) { return has_ssd(&w->nodes[index]); }
uint64_t world_ssd_rots(const struct world *w) { return w->stats.ssd_rots; }

void world_rot_ssd(struct world *w, uint32_t index) { w->stats.ssd_rots += disk_sim_rot(w->nodes[index].ssd.disk); }

void world_replace_ssd(struct world *w, uint32_t index, int64_t down_us) {
    world_stop(w, index, down_us);
    if (!w->nodes[index].node) ssd_throw_away(&w->nodes[index]);
}

static void read_back(void *of) {
    struct node *node = of;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        shard_lock(node->shards[s]);
        for (uint64_t hash, from = 0; shard_evicted_keys(node->shards[s], from, &hash, 1) && (from = hash + 1);)
            shard_want(node->shards[s], hash, true);
        shard_unlock(node->shards[s]);
    }
}

static void spill_all(void *of) {
    struct node *node = of;
    for (uint32_t s = 0; s < node->shard_count; s++) spill_shard(node, s);
}

void world_scrub_ssd(struct world *w, uint32_t index) {
    if (world_has_ssd(w, index)) world_enter(w, index, spill_all, w->nodes[index].node);
    world_read_ssd(w, index);
}

void world_read_ssd(struct world *w, uint32_t index) {
    if (world_has_ssd(w, index)) world_enter(w, index, read_back, w->nodes[index].node);
}
