/* A **stray** is a process that an operator has started by mistake: it has the node id of a node that runs, or it does not fit the cluster. It
 * joins by one node, has no clients, and is stopped after a while. There is one at a time, in the place behind the nodes.
 *
 * A stray is always the newcomer: it comes only to nodes that have run for a while, and goes when one of these ends. */
#include <stdio.h>

#include "sim/world/world_state.h"

#define SETTLED_US INT64_C(30000000) /* more than down_ms, and than a frame can be late */
#define STRANGER_US 5000000          /* as in net/peers */

static struct sim_node *stray_of(struct world *w) { return &w->nodes[w->node_count]; }

static bool has_settled(const struct world *w, uint32_t index) {
    const struct sim_node *n = &w->nodes[index];
    return n->node && !n->dead && !n->loading && w->now_us - n->up_us >= SETTLED_US;
}

bool world_stray_comes(struct world *w, enum unfit fault, uint32_t contact, uint32_t original) {
    struct sim_node *n = stray_of(w);
    if (n->node || !has_settled(w, contact) || !has_settled(w, original)) return false;
    w->stray = (struct stray){fault, contact, original};
    n->world = w;
    n->index = w->node_count;
    n->id = fault == UNFIT_NODE_ID ? w->nodes[original].id : n->index + 1;
    n->skew_ms = w->hostile && !w->swarm->lives ? world_between(w, -w->swarm->skew_ms, w->swarm->skew_ms) : 0;
    snprintf(n->address, sizeof n->address, "n%u:%u", n->index, n->port = n->port + 2);
    snprintf(n->join, sizeof n->join, "n%u:1", contact);
    memcpy(n->region, w->nodes[original].region, sizeof n->region);
    struct node_config config = node_config_of(n);
    if (fault == UNFIT_NAME) config.cluster_name = "other";
    if (fault == UNFIT_SHARDS) config.shards++;
    if (fault == UNFIT_KEY) keyring_well_known(&config.gossip.keys, "other");
    if (w->verbose) printf("%10lld n%u is a guest of n%u: %s\n", (long long)w->now_us, n->index, contact, unfit_text(fault)->word);
    ++*(fault == UNFIT_NODE_ID ? &w->stats.copies : &w->stats.misfits);
    node_begin_life(n);
    n->node = node_new(&config);
    node_step(n, (struct gossip_event){.kind = GOSSIP_TICK});
    return true;
}

void world_stray_goes(struct world *w) {
    struct sim_node *n = stray_of(w);
    if (!n->node) return;
    node_free(n->node);
    n->node = NULL;
    n->life++;
    links_lose(w, n->index);
}

struct node *world_stray(struct world *w) {
    return stray_of(w)->node;
}

void stray_loses(struct world *w, uint32_t index) {
    if (index == w->stray.contact || index == w->stray.original) world_stray_goes(w);
}

static void come_or_go(struct world *w, enum unfit fault) {
    uint32_t contact = (uint32_t)rng_below(&w->rare, w->node_count), original = (uint32_t)rng_below(&w->rare, w->node_count);
    if (!world_stray_comes(w, fault, contact, original)) world_stray_goes(w);
}

void copy_comes_or_goes(struct world *w) { come_or_go(w, UNFIT_NODE_ID); }

void misfit_comes_or_goes(struct world *w) {
    static const enum unfit faults[] = {UNFIT_NAME, UNFIT_SHARDS, UNFIT_KEY};
    come_or_go(w, faults[rng_below(&w->rare, 3)]);
}

void stray_connects(struct sim_node *n, int link) {
    struct world *w = n->world;
    if (n != stray_of(w) || w->stray.fault != UNFIT_KEY) return;
    event_push(w, (struct event){.at_us = w->now_us + STRANGER_US,
                                 .kind = EVENT_DISCONNECT,
                                 .node = n->index,
                                 .life = n->life,
                                 .link = link,
                                 .generation = n->links[link].generation});
}
