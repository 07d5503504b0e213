/* In runs with `names`, nodes join by one name, as by a headless service of Kubernetes. Each node looks it up every few seconds. While faults happen,
 * a lookup lists only some of the nodes that run, or none, and also addresses where no node is any more. Some lookups fail. */
#include <stdio.h>

#include "gossip/members/joins.h"
#include "sim/world/world_state.h"

#define NAME "nodes:1"
#define LOOKUP_US_MAX 5000000

static void plan_lookup(struct sim_node *n, int64_t most_us) {
    struct world *w = n->world;
    event_push(
        w, (struct event){.at_us = w->now_us + world_between(w, 100, most_us), .kind = EVENT_LOOKUP, .node = n->index, .life = n->life});
}

const char *name_to_join(const struct sim_node *n) { return n->world->swarm->names && n->index < n->world->node_count ? NAME : n->join; }

void name_is_asked(struct sim_node *n) {
    if (!n->world->swarm->names) return;
    gossip_join_addresses(n->node->gossip, NAME, NULL);
    plan_lookup(n, 50000);
}

struct lookup {
    struct sim_node *n;
    bool fails;
    char addresses[WORLD_NODES_MAX * 32];
};

static void tell_addresses(void *arg) {
    struct lookup *l = arg;
    if (l->fails)
        gossip_join_failed(l->n->node->gossip, NAME);
    else
        gossip_join_addresses(l->n->node->gossip, NAME, l->addresses);
}

void name_is_looked_up(struct sim_node *n) {
    struct world *w = n->world;
    struct lookup l = {.n = n, .fails = w->hostile && rng_percent(&w->rare, 20)};
    size_t len = 0;
    for (uint32_t i = 0; i < w->node_count; i++) {
        bool is_listed = w->hostile ? rng_percent(&w->rare, (unsigned)w->swarm->names) : w->nodes[i].node != NULL;
        bool is_stale = w->hostile && rng_percent(&w->rare, 10);
        if (is_listed) len += (size_t)snprintf(l.addresses + len, sizeof l.addresses - len, "n%u:%u,", i, is_stale ? 0 : w->nodes[i].port);
    }
    w->stats.lookups++;
    plan_lookup(n, LOOKUP_US_MAX);
    if (node_runs(n, &w->stats.ooms_step, tell_addresses, &l)) node_step(n, (struct gossip_event){.kind = GOSSIP_TICK});
}
