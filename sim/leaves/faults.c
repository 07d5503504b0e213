/* Faults of leaves and of their links. The world has those of members. */
#include "sim/leaves/edge.h"

static int64_t any_while_us(struct edge *e) { return 1000 + edge_draw(e, edge_draw(e, 2) ? SECOND_US : 8 * SECOND_US); }

static void stall(struct sim_leaf *l, uint32_t member, enum direction d, int64_t until_us) {
    l->paths[member].stalled_until_us[d] = until_us;
    sim_leaf_trouble(l, until_us);
    SOCKETS_EACH (s, l) sim_socket_wake(s, d);
}

void edge_faults_stall(struct sim_leaf *l, int64_t until_us) {
    for (uint32_t i = 0; i < l->edge->trial->nodes; i++) {
        stall(l, i, TO_LEAF, until_us);
        stall(l, i, TO_MEMBER, until_us);
    }
}

void edge_faults_reset(struct sim_leaf *l) {
    l->edge->counts.resets++;
    SOCKETS_EACH (s, l) {
        s->is_reset = true;
        sim_socket_wake(s, TO_LEAF);
    }
}

static void partition(struct sim_leaf *l) {
    l->edge->counts.stalls++;
    edge_faults_stall(l, edge_now(l->edge) + any_while_us(l->edge));
}

static void stall_one_way(struct sim_leaf *l) {
    enum direction d = edge_draw(l->edge, 2) ? TO_LEAF : TO_MEMBER;
    l->edge->counts.one_way++;
    stall(l, l->upstream, d, edge_now(l->edge) + any_while_us(l->edge));
}

static void drop(struct sim_leaf *l) {
    l->edge->counts.dropped++;
    SOCKETS_EACH (s, l) s->is_dropped = true;
}

/* The leaf's next member will lack what it reads and writes from now on. */
static void isolate_upstream(struct sim_leaf *l) {
    if (l->edge->swarm->cuts) world_isolate(l->edge->trial->world, l->upstream);
}

static void restart(struct sim_leaf *l) {
    l->edge->counts.restarts++;
    if (edge_draw(l->edge, 2)) drop(l);
    sim_leaf_end(l, any_while_us(l->edge) / 4);
}

static void stand_still(struct sim_leaf *l) {
    l->edge->counts.stops++;
    l->paused_until_us = max_i64(l->paused_until_us, edge_now(l->edge) + any_while_us(l->edge));
    sim_leaf_trouble(l, l->paused_until_us);
}

static void set_clock(struct sim_leaf *l) {
    int64_t most_ms = l->edge->swarm->leaf_skew_ms;
    l->skew_ms = edge_draw(l->edge, 2 * most_ms + 1) - most_ms;
}

void edge_faults_act(struct edge *e, int64_t for_us) {
    const struct swarm *s = e->swarm;
    const struct {
        int64_t an_hour;
        void (*happen)(struct sim_leaf *l);
        const char *text;
    } faults[] = {{10 * s->leaf_cuts, partition, "is partitioned"},
                  {10 * s->leaf_cuts, stall_one_way, "stalls in one direction"},
                  {30 * s->leaf_cuts, edge_faults_reset, "gets a reset"},
                  {5 * s->leaf_cuts, drop, "loses its connection silently"},
                  {5 * s->leaf_cuts, isolate_upstream, "may have an isolated upstream"},
                  {30 * s->leaf_crashes, restart, "crashes"},
                  {30 * s->leaf_crashes, stand_still, "stands still"},
                  {s->leaf_skew_ms ? 60 * s->jumps : 0, set_clock, "has a clock that jumps"}};
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        if (edge_draw(e, 3600 * SECOND_US) >= faults[i].an_hour * for_us) continue;
        struct sim_leaf *l = &e->leaves[edge_draw(e, s->leaf_nodes)];
        edge_say(e, "%s %s", l->site.name, faults[i].text);
        faults[i].happen(l);
    }
}

void edge_faults_end(struct edge *e) {
    edge_say(e, "the faults end");
    e->trial->is_calm = true;
    for (uint32_t i = 0; i < e->trial->nodes; i++) world_resume_parts(e->trial->world, i);
    world_heal(e->trial->world);
    SIM_LEAVES_EACH (l, e) edge_faults_stall(l, edge_now(e));
}
