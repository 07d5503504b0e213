/* An operator stops a node as SIGTERM does, while faults go on. The node waits for its peers, and leaves if it has no disk.
 *
 * The promise: if it reports that no write is unconfirmed, other nodes have applied all that it has written. */
#include "sim/judges/stopping.h"

#include "gossip/services/before_stop.h"

#define TIMEOUT_US 10000000
#define LOOK_US 50000

struct look {
    struct node *node;
    struct before_stop_news news;
    bool has_peer;
};

/* The before_stop is made anew each time, since the node may crash between two looks. */
static void look(void *arg) {
    struct look *l = arg;
    struct member_info members[2];
    struct before_stop *before_stop = before_stop_new(l->node->gossip);
    l->news = before_stop_look(before_stop);
    before_stop_free(before_stop);
    l->has_peer = gossip_members(l->node->gossip, members, 2) > 1 && members[1].status == MEMBER_UP;
    gossip_request_acks(l->node->gossip);
}

static void leave(void *arg) {
    struct node *node = arg;
    gossip_leave(node->gossip, node_now(node));
}

static void check_handed_on(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    for (uint32_t s = 0; s < node->shard_count; s++) {
        uint64_t most = 0;
        for (uint32_t i = 0; i < world_node_count(r->world); i++) {
            uint64_t has = i == index ? 0 : journal_ever_applied(i, JOURNAL_ANY_ID, s, self_of(node));
            if (has > most) most = has;
        }
        if (most < shard_own_to_keep(node->shards[s]))
            run_fail(r, index, "stops and reports no loss, but no other node has its last writes to shard %u", s);
    }
    r->counts.stops_checked++;
}

/* False: the process has ended or resynced meanwhile. */
static bool wait_for_peers(struct run *r, uint32_t index, struct look *l) {
    struct replica_id self = self_of(world_node(r->world, index));
    for (int64_t end_us = world_now_us(r->world) + TIMEOUT_US;; world_run(r->world, world_now_us(r->world) + LOOK_US)) {
        l->node = world_node(r->world, index);
        if (!l->node || replica_id_compare(self, self_of(l->node))) return false;
        if (world_stands_still(r->world, index)) continue;
        if (!world_enter(r->world, index, look, l)) return false;
        if (!(l->news.lagging || (l->news.unconfirmed && l->news.may_come)) || world_now_us(r->world) >= end_us) return true;
    }
}

void stopping_acts(struct run *r) {
    struct rng *rng = world_rng(r->world);
    struct look l;
    if (!r->swarm.terms || (int64_t)rng_below(rng, 1000) >= r->swarm.terms) return;
    uint32_t index = (uint32_t)rng_below(rng, world_node_count(r->world));
    if (!world_node(r->world, index) || !wait_for_peers(r, index, &l)) return;
    if (!l.news.unconfirmed && l.has_peer) check_handed_on(r, index);
    if (!r->swarm.disks) {
        world_gives_up(r->world, index);
        if (!world_enter(r->world, index, leave, l.node)) return;
    }
    world_stop(r->world, index, 1000 + (int64_t)rng_below(rng, 3000000));
}
