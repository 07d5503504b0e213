/* The further threads of a node with decided keys, or in a group. The owner of the world runs their code, and this file says when. A thread that is woken
 * runs a little later, so the threads of one node overtake each other. */
#include "sim/world/world_state.h"

static void plan(struct sim_node *n, unsigned part, int64_t at_us) {
    struct world *w = n->world;
    if (at_us <= w->now_us) at_us = w->now_us + 1 + (int64_t)rng_below(&w->rare, w->hostile ? (uint64_t)w->swarm->wake_us : 1);
    if (at_us < n->parts[part].blocked_until_us) at_us = n->parts[part].blocked_until_us;
    if (at_us >= n->parts[part].at_us) return;
    n->parts[part].at_us = at_us;
    event_push(w, (struct event){.at_us = at_us, .kind = EVENT_PART, .node = n->index, .life = n->life, .from = part});
}

static void ring(void *arg) {
    struct sim_part *p = arg;
    plan(p->node, (unsigned)(p - p->node->parts), 0);
}

struct waker world_waker(struct world *w, uint32_t index, unsigned part) {
    return (struct waker){ring, &w->nodes[index].parts[part]};
}

void world_resume_parts(struct world *w, uint32_t index) {
    struct sim_node *n = &w->nodes[index];
    for (unsigned part = 0; world_node(w, index) && world_stands_still(w, index) && part < WORLD_PARTS; part++)
        if (n->parts[part].at_us != INT64_MAX) plan(n, part, 0);
}

/* Most syncs take a small part of the longest time, so the disks of the voters overtake each other. */
void world_begin_sync(struct world *w, uint32_t index, unsigned part) {
    struct sim_node *n = &w->nodes[index];
    int64_t us = n->sync_us;
    if (!us && w->hostile && w->swarm->voter_sync_ms) us = w->swarm->voter_sync_ms * 1000 >> rng_below(&w->rare, 8);
    n->parts[part].blocked_until_us = w->now_us + us;
}

void world_set_syncs(struct world *w, uint32_t index, int64_t us) { w->nodes[index].sync_us = us; }

void parts_begin(struct sim_node *n) {
    for (unsigned part = 0; part < WORLD_PARTS; part++) n->parts[part] = (struct sim_part){n, INT64_MAX, 0};
    if (n->world->swarm->voters || n->world->swarm->groups) plan(n, 0, 0);
}

void parts_wake(struct sim_node *n) {
    if (n->world->swarm->groups && n->is_up) plan(n, 0, 0);
}

struct stepping {
    const struct event *event;
    struct world *world;
    int64_t next_us;
};

static void step(void *arg) {
    struct stepping *s = arg;
    s->next_us = s->world->ports.part(s->world->ports.arg, s->event->node, s->event->from);
}

void part_is_due(struct sim_node *n, const struct event *e) {
    struct stepping s = {e, n->world, 0};
    if (n->parts[e->from].at_us != e->at_us) return;
    n->parts[e->from].at_us = INT64_MAX;
    if (bucket_of(n)) bucket_sim_now(bucket_of(n), n->world->now_us);
    if (node_runs(n, &n->world->stats.ooms_part, step, &s)) plan(n, e->from, s.next_us);
}
