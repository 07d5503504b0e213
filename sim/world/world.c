/* The simulated world: its event queue and clock, and how its nodes start, stop and crash. */
#include "sim/world/world.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "net/clients/events.h"
#include "net/clients/tracking.h"
#include "net/node/load_limit.h"
#include "net/node/mesh.h"
#include "net/node/tier/tier.h"
#include "net/routing/locating/locate.h"
#include "sim/locks/checker.h"
#include "sim/world/world_state.h"

#define BASE_WALL_MS INT64_C(1700000000000)

/* ------------------------------------------------------------------ events */

static bool is_before(const struct event *a, const struct event *b) {
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->seq < b->seq;
}

void event_push(struct world *w, struct event event) {
    event.seq = w->seq++;
    if (w->count == w->cap) {
        struct memory *caller = memory_switch(NULL);
        w->heap = mem_realloc(w->heap, (w->cap = w->cap ? 2 * w->cap : 64) * sizeof *w->heap);
        memory_switch(caller);
    }
    size_t at = w->count++;
    for (; at && is_before(&event, &w->heap[(at - 1) / 2]); at = (at - 1) / 2) w->heap[at] = w->heap[(at - 1) / 2];
    w->heap[at] = event;
}

static struct event event_pop(struct world *w) {
    struct event top = w->heap[0], last = w->heap[--w->count];
    size_t at = 0, child;
    while ((child = 2 * at + 1) < w->count) {
        if (child + 1 < w->count && is_before(&w->heap[child + 1], &w->heap[child])) child++;
        if (!is_before(&w->heap[child], &last)) break;
        w->heap[at] = w->heap[child];
        at = child;
    }
    w->heap[at] = last;
    return top;
}

void world_set_timer(struct world *w, struct world_timer *timer, int64_t at_us) {
    if (at_us <= w->now_us) at_us = w->now_us + 1;
    if (timer->at_us && timer->at_us <= at_us) return;
    timer->at_us = at_us;
    event_push(w, (struct event){.at_us = at_us, .kind = EVENT_TIMER, .timer = timer});
}

int64_t world_between(struct world *w, int64_t least, int64_t most) {
    return least + (int64_t)rng_below(&w->rng, (uint64_t)(most - least) + 1);
}

void world_trace_add(struct world *w, struct bytes bytes) { w->trace = hash_content(bytes, w->trace ^ (uint64_t)w->now_us); }

/* ------------------------------------------------------------------- nodes */

int64_t world_time_ms(const struct world *w) { return BASE_WALL_MS + w->now_us / 1000; }

static struct now node_clock(void *self) {
    const struct sim_node *n = self;
    return (struct now){world_time_ms(n->world) + n->world->now_us / 1000 * n->drift / 1000 + n->skew_ms, n->world->now_us};
}

static uint64_t entropy(void *self) { return rng_next(&((struct sim_node *)self)->world->rng); }

static void schedule_tick(struct sim_node *n, int64_t at_us) {
    if (at_us >= n->tick_at_us) return;
    n->tick_at_us = at_us;
    event_push(n->world, (struct event){.at_us = at_us, .kind = EVENT_TICK, .node = n->index, .life = n->life});
}

static void wake(void *arg) {
    struct sim_node *n = arg;
    schedule_tick(n, n->world->now_us);
}

/* Reads the nodes' log messages. "member ID at ADDRESS is gone" means that the cluster gave this member up for good: from then on, other nodes
 * may close its stream in the object store. */
static void hear_of_the_gone(struct world *w, const char *text) {
    size_t len = strlen(text);
    const char *id = strstr(text, "member ") == text ? text + 7 : strstr(text, "node ") == text ? text + 5 : NULL;
    bool ends_grace = strstr(text, " has no grace period any more");
    if (!id || len < 8) return;
    uint64_t node = strtoull(id, NULL, 16) & UINT32_MAX; /* the upper half counts the new ids of a pod */
    if (node < 1 || node > w->node_count) return;
    if (strstr(text, " is gone, with a grace period")) w->nodes[node - 1].had_grace_period = true;
    if (ends_grace || !strcmp(text + len - 8, " is gone") || !strcmp(text + len - 8, " is left")) world_gives_up(w, (uint32_t)node - 1);
}

static void note(void *arg, const char *text) {
    const struct sim_node *n = arg;
    if (n->index < n->world->node_count) hear_of_the_gone(n->world, text);
    if (n->world->verbose) printf("%10lld n%u %s\n", (long long)n->world->now_us, n->index, text);
}

/* Fills the node's table of replicas with some that no longer exist, as in a cluster that has run for years. Each node gets different
 * ones, so the index of a replica differs from node to node. */
static void remember_past(struct sim_node *n) {
    struct world *w = n->world;
    int64_t count = w->swarm->past ? world_between(w, w->swarm->past / 2, w->swarm->past) : 0;
    for (int64_t i = 0; i < count; i++) {
        uint32_t index;
        struct replica_id id = {.node = 1 + rng_below(&w->rng, w->node_count)};
        id.incarnation = rng_next(&w->rng);
        if (replicas_intern(n->node->replicas, id, &index) != STATUS_OK) assert(false);
    }
}

/* Runs code of the node's process. False: the process ended inside that code, because its memory ran out (counted in `ends`) or
 * because the simulated disk ended it. */
static bool runs(struct sim_node *n, uint64_t *ends, void (*code)(void *arg), void *arg) {
    if (n->memory) memory_spare(n->memory, n->only && n->only != ends);
    if (memory_run(n->memory, code, arg)) return true;
    n->world->deaths++;
    events_take(); /* they are in a variable of the thread, which all nodes share here */
    tracking_runs(NULL);
    lock_checker_forget();
    bool dark = node_is_dark(n);
    ++*(dark ? &n->world->stats.blackouts : ends);
    if (n->world->verbose && dark) printf("%10lld n%u ends during a disk operation%s\n", (long long)n->world->now_us, n->index, n->dark_power ? ", with its machine" : "");
    else if (n->world->verbose) printf("%10lld n%u has run out of memory\n", (long long)n->world->now_us, n->index);
    return false;
}

#define DEAD_ID UINT64_C(1000000) /* node id of the first dead member */
#define DEAD_PORT 1000000          /* no node listens at this port or above */

/* Makes the first node know members that died long ago, as if it had read them from its disk. Each of them is created only to write a
 * table of members, in which it is the only one. */
static void hear_of_the_dead(struct sim_node *n) {
    struct world *w = n->world;
    for (int64_t i = 0; i < w->swarm->dead && n->index == 0 && n->life == 1; i++) {
        char address[32];
        struct buf table = {0};
        snprintf(address, sizeof address, "n0:%lld", (long long)(DEAD_PORT + i));
        struct node_config config = {.clock = n->node->clock, .shards = 1, .cluster_name = "sim", .node_id = DEAD_ID + (uint64_t)i,
                                     .gossip = {GOSSIP_CONFIG_DEFAULT}};
        config.gossip.address = address;
        struct node *dead = node_new(&config);
        gossip_write_members(dead->gossip, &table);
        gossip_add_members(n->node->gossip, buf_bytes(&table));
        buf_fini(&table);
        node_free(dead);
        w->stats.dead++;
    }
}

struct starting {
    struct sim_node *n;
    const struct node_config *config;
};

static void start(void *arg) {
    const struct starting *s = arg;
    struct sim_node *n = s->n;
    n->node = node_new(s->config);
    room_begin_replay(&n->node->room);
    ssd_open(n);
    const struct swarm *swarm = n->world->swarm; /* with a store, the large nodes may still load, and in the end all must hold what it has */
    bool is_limited_later = swarm->groups || (n->world->now_us && !n->world->hostile) || (swarm->stores && ((swarm->rooms && !swarm->strands) || !n->world->hostile));
    if (!is_limited_later && swarm_limit(n->world->swarm, n->index)) room_set(n->node, (uint64_t)swarm_limit(n->world->swarm, n->index), swarm->policy ? (enum room_policy)(swarm->policy - 1) : ROOM_ALLKEYS_LRU);
    if (n->world->swarm->budget) n->node->budget.least_bytes = (uint64_t)n->world->swarm->budget;
    name_is_asked(n);
    remember_past(n);
    hear_of_the_dead(n);
    if (node_recover(n)) {
        node_open_archive(n);
        return;
    }
    node_free(n->node);
    n->node = NULL;
    ssd_ends(n);
}

void node_is_up(struct sim_node *n) {
    struct world *w = n->world;
    if (!node_finish_load(n->node, &(struct buf){0})) abort();
    room_end_replay(&n->node->room);
    n->is_up = true;
    schedule_tick(n, w->now_us);
    parts_begin(n);
    if (w->ports.restart) w->ports.restart(w->ports.arg, n->index, WORLD_UP);
    n->is_void = n->lost_doubted = false;
}

#define POD_IDS (UINT64_C(1) << 32)

/* Lets some nodes restart as a Kubernetes pod without a volume does: with a new id, and at a new address. */
static void take_new_id(struct sim_node *n) {
    struct world *w = n->world;
    if (!n->is_replaced && (!n->life || !w->swarm->pods || !rng_percent(&w->rare, (unsigned)w->swarm->pods) || !disk_may_be_lost(n))) return;
    node_throw_disk_away(n);
    n->is_replaced = false;
    n->id += POD_IDS;
    n->port++;
    snprintf(n->address, sizeof n->address, "n%u:%u", n->index, n->port);
    w->stats.pods++;
}

struct node_config node_config_of(struct sim_node *n) {
    const struct swarm *s = n->world->swarm;
    struct node_config config = {
        .clock = {node_clock, entropy, n},
        .shards = (uint32_t)s->shards,
        .cluster_name = "sim",
        .node_id = n->id,
        .large = (uint32_t)s->large,
        .removal_bytes = 1 << 20,
        .log_bytes_max = (uint64_t)(s->log_bytes * s->shards),
        .gossip = {GOSSIP_CONFIG_DEFAULT, .transport = links_port(n), .wake = wake, .note = note, .is_vacant = links_find_vacant, .arg = n},
    };
    config.gossip.address = n->address;
    config.gossip.join = name_to_join(n);
    config.gossip.region = n->region;
    config.gossip.group = n->group;
    config.mesh_transport = links_mesh_port(n);
    config.gossip.region_batch_us = 5 * s->batch_us;
    config.gossip.batch_us = s->batch_us;
    config.gossip.piece_bytes = (uint64_t)s->piece_bytes;
    if (s->large && !s->groups) config.gossip.slice_pause_us = 4000; /* so that commands come between slices */
    config.gossip.flushed_by_writers = s->writers;
    config.gossip.heartbeat_ms = s->heartbeat_ms;
    config.gossip.suspect_ms = s->heartbeat_ms * 7 / 2;
    bool is_backed = s->rooms && !s->strands;
    config.gossip.away_ms = is_backed ? s->gone_ms / 2 : s->heartbeat_ms * 3 / 2;
    config.gossip.down_ms = is_backed ? s->gone_ms / 2 : s->heartbeat_ms * 10; /* a node that is cut off for long deletes keys to make room */
    config.gossip.gone_ms = s->gone_ms;
    config.gossip.replaced_ms = s->replaced_ms;
    config.gossip.retire.after_ms = s->retire_ms;
    if (s->rekeys) keys_of(n, &config.gossip.keys);
    config.gossip.home = (uint64_t)n->port << 8 | n->index;
    return config;
}

void node_begin_life(struct sim_node *n) {
    n->life++;
    n->is_up = false;
    n->up_us = n->world->now_us;
    n->tick_at_us = INT64_MAX;
    n->stopped_until_us = 0;
    links_clear(n);
}

void node_start(struct sim_node *n) {
    struct world *w = n->world;
    take_new_id(n);
    struct node_config config = node_config_of(n);
    node_begin_life(n);
    struct starting starting = {n, &config};
    if (!runs(n, &w->stats.ooms_start, start, &starting)) {
        n->lost_power = node_is_dark(n) && n->dark_power;
        n->lost_doubted = n->lost_doubted || n->lost_power;
        node_forget_all(n);
    }
    if (!n->node) { /* the start failed: the next try comes after a second */
        n->life++;
        event_push(w, (struct event){.at_us = w->now_us + 1000000, .kind = EVENT_START, .node = n->index});
        return;
    }
    if (!n->loading) node_is_up(n);
}

struct stepping {
    struct sim_node *n;
    struct gossip_event event;
    int64_t next_us;
};

static void step_gossip(struct stepping *s, struct node *node) {
    gossip_awake(node->gossip);
    int64_t next_us = gossip_step(node->gossip, &s->event, node_clock(s->n));
    if (!gossip_may_sleep(node->gossip)) next_us = gossip_step(node->gossip, &(struct gossip_event){0}, node_clock(s->n));
    if (next_us < s->next_us) s->next_us = next_us;
}

static void step(void *arg) {
    struct stepping *s = arg;
    struct sim_node *n = s->n;
    struct node *node = s->event.link >= GOSSIP_LINKS ? n->node->mesh : n->node;
    s->event.link %= GOSSIP_LINKS;
    step_gossip(s, s->event.kind == GOSSIP_FRAME ? node_of_frame(node, s->event.frame) : node);
    if (s->event.kind == GOSSIP_TICK && node->mesh) step_gossip(s, node->mesh);
    if (node_couple(n->node)) s->next_us = 0;
    expire_revive(n->node);
    room_follow(n->node);
    ssd_spill_some(n);
    if (n->incarnation) node_recovered_step(n);
}

void node_step(struct sim_node *n, struct gossip_event event) {
    struct world *w = n->world;
    struct stepping s = {n, event, INT64_MAX};
    if (n->loading) return; /* a node that still reads the object store does not gossip yet */
    if (!node_runs(n, &w->stats.ooms_step, step, &s)) return;
    /* Simulated clients use nodes that have not joined, to get more concurrent writes. So they also use one that its peers cannot dial. */
    if (n->node->refused && gossip_unfit(n->node->gossip) == UNFIT_ONE_WAY) n->node->refused = false;
    if (w->ports.step && n->index < w->node_count) w->ports.step(w->ports.arg, n->index, &event);
    schedule_tick(n, s.next_us <= w->now_us ? w->now_us + 1 : s.next_us);
}

static void is_down(struct world *w, uint32_t index, int64_t down_us) {
    w->nodes[index].life++;
    links_lose(w, index);
    stray_loses(w, index);
    event_push(w, (struct event){.at_us = w->now_us + down_us, .kind = EVENT_START, .node = index});
}

static void node_stop(struct world *w, uint32_t index, int64_t down_us, enum world_change how, bool power) {
    struct sim_node *n = &w->nodes[index];
    if (w->verbose) printf("%10lld n%u crashes for %lld us%s\n", (long long)w->now_us, index, (long long)down_us, power ? ", with its machine" : "");
    n->lost_power = power;
    if (w->ports.restart && !n->loading) w->ports.restart(w->ports.arg, index, how);
    node_forget_archive(n, true);
    node_forget_disk(n, power);
    ssd_count(n);
    node_free(n->node);
    n->node = NULL;
    ssd_ends(n);
    assert(!n->memory || memory_pieces(n->memory) == 0);
    w->stats.crashes++;
    is_down(w, index, down_us);
}

bool node_runs(struct sim_node *n, uint64_t *ends, void (*code)(void *arg), void *arg) {
    if (runs(n, ends, code, arg)) return true;
    locate_release_rule(); /* the node may have died in a script, and all nodes share this thread */
    n->dead = true;
    n->world->dead_count++;
    return false;
}

bool world_enter(struct world *w, uint32_t index, void (*code)(void *arg), void *arg) {
    return world_node(w, index) && node_runs(&w->nodes[index], &w->stats.ooms_command, code, arg);
}

void world_clear_up(struct world *w) {
    for (uint32_t i = 0; i < w->node_count && w->dead_count; i++) {
        struct sim_node *n = &w->nodes[i];
        if (!n->dead) continue;
        n->dead = false;
        w->dead_count--;
        n->lost_power = node_is_dark(n) && n->dark_power;
        if (w->ports.restart && !n->loading) w->ports.restart(w->ports.arg, i, WORLD_DIED);
        node_forget_all(n);
        is_down(w, i, world_between(w, 1000, rng_percent(&w->rng, 50) ? 1000000 : 20000000));
    }
}

void world_crash(struct world *w, uint32_t index, int64_t down_us) {
    if (w->nodes[index].node) node_stop(w, index, down_us, WORLD_DOWN, w->nodes[index].disk && rng_percent(&w->rng, (unsigned)w->swarm->power));
}

void world_snapshot(struct world *w, uint32_t index) {
    memory_save(w->nodes[index].memory);
    memcpy(w->saved_links, w->nodes[index].links, sizeof w->saved_links);
}

void world_revert(struct world *w, uint32_t index) {
    struct sim_node *n = &w->nodes[index];
    memory_revert(n->memory);
    n->reverts++;
    links_lose(w, index);
    links_revert(n, w->saved_links);
}

void world_replace(struct world *w, uint32_t index, int64_t down_us) {
    w->nodes[index].is_replaced = true;
    world_crash(w, index, down_us);
}

struct closing {
    struct keeper *keeper;
    struct tier *tier;
    bool closed;
};

static void close_keeper(void *arg) {
    struct closing *c = arg;
    c->closed = keeper_close(c->keeper) == STATUS_OK;
    if (c->tier) tier_write_index(c->tier);
}

void world_stop(struct world *w, uint32_t index, int64_t down_us) {
    struct sim_node *n = &w->nodes[index];
    struct closing closing = {n->keeper, n->node ? n->node->tier : NULL, false};
    if (!world_node(w, index) || (n->keeper && !node_runs(n, &w->stats.ooms_keeper, close_keeper, &closing))) return;
    w->stats.disk_stops += closing.closed;
    node_stop(w, index, down_us, closing.closed ? WORLD_STOPPED : WORLD_DOWN, false);
}

/* ------------------------------------------------------------------ running */

static void run_event(struct world *w, const struct event *e) {
    struct sim_node *n = &w->nodes[e->node];
    bool same_life = n->node && n->life == e->life;
    bool same_link = same_life && n->links[e->link].generation == e->generation;
    switch (e->kind) {
    case EVENT_TICK:
        if (!same_life || n->tick_at_us != e->at_us) break;
        n->tick_at_us = INT64_MAX;
        node_step(n, (struct gossip_event){.kind = GOSSIP_TICK});
        break;
    case EVENT_CONNECT:
        if (same_link) link_connect(n, e->link);
        break;
    case EVENT_DISCONNECT:
        if (same_link) link_disconnect(n, e->link);
        break;
    case EVENT_ARRIVE:
        if (n->node && node_inbound_life(n) == e->life && !w->cut[e->from][e->node]) link_arrive(w, e);
        break;
    case EVENT_SENT:
        if (same_link) link_sent(n, e);
        break;
    case EVENT_START:
        if (!n->node) node_start(n);
        break;
    case EVENT_FAULT: fault_happens(w, e->from); break;
    case EVENT_KEEPER:
        if (same_life) node_keeps(n);
        break;
    case EVENT_ROOM: disk_has_room(n, e->generation); break;
    case EVENT_ARCHIVE:
        if (same_life && n->archive && n->archive_at_us == e->at_us) node_archives(n);
        break;
    case EVENT_CRASH:
        if (w->hostile) world_crash(w, e->node, e->from);
        break;
    case EVENT_LOOKUP:
        if (same_life) name_is_looked_up(n);
        break;
    case EVENT_PART:
        if (same_life) part_is_due(n, e);
        break;
    case EVENT_SSD:
        if (same_life) ssd_is_due(n, e);
        break;
    case EVENT_TIMER:
        if (e->timer->at_us != e->at_us) break;
        e->timer->at_us = 0;
        e->timer->fire(e->timer->arg);
        break;
    case EVENT_STORE_BACK: store_is_back(w); break;
    }
}

static void frame_free(struct buf *frame) {
    if (frame) buf_fini(frame);
    mem_free(frame);
}

/* A node that still reads the object store does not gossip yet, so events of its links have to wait. */
static bool is_early(const struct sim_node *n, const struct event *e) {
    return n->loading && (e->kind == EVENT_CONNECT || e->kind == EVENT_DISCONNECT || e->kind == EVENT_SENT);
}

/* Puts off the events of a node that stands still until it goes on, and events of links that come too early. True: the event was put
 * off. */
static bool postpone(struct world *w, const struct event *e) {
    struct sim_node *n = &w->nodes[e->node];
    if (n->node && n->life == e->life && is_early(n, e)) {
        struct event later = *e;
        later.at_us = w->now_us + 10000;
        event_push(w, later);
        return true;
    }
    if (e->kind == EVENT_FAULT || e->kind == EVENT_ROOM || e->kind == EVENT_STORE_BACK || !n->node || n->life != e->life || n->stopped_until_us <= w->now_us) return false;
    struct event later = *e;
    later.at_us = n->stopped_until_us;
    if (e->kind == EVENT_TICK && n->tick_at_us == e->at_us) n->tick_at_us = later.at_us;
    if (e->kind == EVENT_ARCHIVE && n->archive_at_us == e->at_us) n->archive_at_us = later.at_us;
    if (e->kind == EVENT_PART && n->parts[e->from].at_us == e->at_us) n->parts[e->from].at_us = later.at_us;
    if (e->kind == EVENT_SSD && n->ssd.at_us[e->from] == e->at_us) n->ssd.at_us[e->from] = later.at_us;
    event_push(w, later);
    return true;
}

void world_run(struct world *w, int64_t until_us) {
    world_clear_up(w);
    while (w->count && w->heap[0].at_us <= until_us) {
        struct event e = event_pop(w);
        assert(e.at_us >= w->now_us);
        w->now_us = e.at_us;
        w->stats.events++;
        if (postpone(w, &e)) continue;
        run_event(w, &e);
        frame_free(e.frame);
        world_clear_up(w);
    }
    w->now_us = until_us;
}

static void node_init(struct world *w, uint32_t i, bool ring) {
    struct sim_node *n = &w->nodes[i];
    uint32_t nodes = w->node_count, late = (uint32_t)w->swarm->late;
    n->world = w;
    n->index = i;
    n->memory = w->swarm->ooms || w->swarm->blackouts || w->swarm->leaf_nodes || w->swarm->drills ? memory_new() : NULL;
    n->id = i + 1;
    n->port = 1;
    snprintf(n->address, sizeof n->address, "n%u:1", i);
    if (w->swarm->regions) snprintf(n->region, sizeof n->region, "r%u", (unsigned)(i % w->swarm->regions));
    if (w->swarm->groups && !w->swarm->ungrouped) snprintf(n->group, sizeof n->group, "g%u", swarm_group(w->swarm, i));
    if (swarm_is_voter_only(w->swarm, swarm_group(w->swarm, i))) snprintf(n->group, sizeof n->group, GOSSIP_VOTER_ONLY);
    /* Each node joins through its neighbour (a ring), or all join through the first two nodes. Both must become one cluster. */
    snprintf(n->join, sizeof n->join, "n%u:1,n%u:1", ring ? (i + 1) % nodes : 0, ring ? i : 1 % nodes);
    if (i + late < nodes) {
        node_start(n);
        return;
    }
    w->stats.joins++;
    event_push(w, (struct event){.at_us = world_between(w, 1000000, 20000000), .kind = EVENT_START, .node = i});
}

struct world *world_new(uint64_t seed, const struct swarm *swarm, const struct world_ports *ports) {
    assert(swarm->nodes >= 1);
    assert(swarm->nodes <= WORLD_NODES_MAX);
    struct world *w = mem_zero(1, sizeof *w);
    rng_seed(&w->rng, seed);
    rng_seed(&w->rare, seed ^ 0x4a4e);
    w->swarm = swarm;
    w->node_count = (uint32_t)swarm->nodes;
    world_store_open(w, seed);
    if (swarm->lives) clock_goes_wrong(w, &w->nodes[w->wrong_clock = (uint32_t)rng_below(&w->rare, w->node_count)]);
    bool ring = rng_percent(&w->rng, 50);
    for (uint32_t i = 0; i < w->node_count; i++) node_init(w, i, ring);
    w->ports = *ports;
    return w;
}

void world_free(struct world *w) {
    world_stray_goes(w);
    for (size_t i = 0; i < w->count; i++) frame_free(w->heap[i].frame);
    mem_free(w->heap);
    for (uint32_t i = 0; i < w->node_count; i++) {
        struct sim_node *n = &w->nodes[i];
        if (n->node) node_forget_archive(n, true);
        if (n->node) node_forget_disk(n, false);
        if (n->node) node_free(n->node);
        node_throw_disk_away(n);
        ssd_throw_away(n);
        if (n->memory) memory_free(n->memory);
    }
    world_store_close(w);
    mem_free(w);
}

struct node *world_node(struct world *w, uint32_t index) { return w->nodes[index].dead || w->nodes[index].loading ? NULL : w->nodes[index].node; }

const struct node *world_process(const struct world *w, uint32_t index) { return w->nodes[index].node; }
uint64_t world_heap_bytes(const struct world *w, uint32_t index) { return memory_bytes(w->nodes[index].memory); }
uint64_t world_deaths(const struct world *w) { return w->deaths; }

size_t world_members(struct world *w, uint32_t index, struct member_info *out, size_t max) {
    struct memory *caller = memory_switch(w->nodes[index].memory);
    size_t count = gossip_members(w->nodes[index].node->gossip, out, max);
    memory_switch(caller);
    return count;
}

bool world_lost_power(const struct world *w, uint32_t index) { return w->nodes[index].lost_power; }
void world_gives_up(struct world *w, uint32_t index) {
    w->nodes[index].given_up = true;
    w->nodes[index].times_given_up++;
}
bool world_has_first_process(const struct world *w) {
    for (uint32_t i = 0; i < w->node_count; i++)
        if (w->nodes[i].node && !w->nodes[i].up_us) return true;
    return false;
}

uint64_t world_times_given_up(const struct world *w, uint32_t index) { return w->nodes[index].times_given_up; }
bool world_was_declared_gone(const struct world *w, uint32_t index) { return w->nodes[index].times_given_up || w->nodes[index].had_grace_period; }
bool world_was_ended_alive(const struct world *w, uint32_t index) { return w->nodes[index].ended_alive; }
bool world_is_void(const struct world *w, uint32_t index) { return w->nodes[index].is_void; }
bool world_lost_doubted(const struct world *w, uint32_t index) { return w->nodes[index].lost_doubted; }
bool world_has_rotted(const struct world *w, uint32_t index) { return w->nodes[index].rotten; }
bool world_stands_still(const struct world *w, uint32_t index) { return w->nodes[index].stopped_until_us > w->now_us; }
uint64_t world_node_id(const struct world *w, uint32_t index) { return w->nodes[index].id; }
uint32_t world_others_before(const struct world *w, uint32_t index) { return (uint32_t)(w->nodes[index].id / POD_IDS); }
uint32_t world_node_count(const struct world *w) { return w->node_count; }
struct rng *world_rng(struct world *w) { return &w->rng; }
int64_t world_now_us(const struct world *w) { return w->now_us; }

void world_stats(const struct world *w, struct world_stats *out) {
    *out = w->stats;
    for (uint32_t i = 0; i < w->node_count; i++)
        if (w->nodes[i].disk) disk_counts(w->nodes[i].disk, &out->disks);
    if (w->buckets[0]) bucket_sim_stats(w->buckets[0], &out->bucket);
}

uint64_t world_trace_hash(const struct world *w) { return w->trace; }
void world_verbose(struct world *w, bool verbose) { w->verbose = verbose; }
