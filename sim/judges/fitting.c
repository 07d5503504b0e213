/* Checks what an operator is promised about copies, nodes that do not fit, and nodes that are replaced.
 *
 * - No stray (sim/world/strays.c) ever keeps a node from serving, and a stray that does not fit gets no data.
 * - A stray in a sound network is refused, for the right reason, and no node resyncs because of it.
 * - A node that is only cut off or slow is not declared gone before gone_ms.
 * - A node without a disk that is killed and replaced is soon no member any more. */
#include "sim/judges/fitting.h"

#define STRAY_US INT64_C(40000000)
#define LOADED_US INT64_C(5000000) /* a node that has loaded dials its peers by then */
#define LISTED_MAX 2001

static uint32_t any_node(struct run *r) { return (uint32_t)rng_below(world_rng(r->world), world_node_count(r->world)); }

static void wait_us(struct run *r, int64_t us) {
    for (int64_t end_us = world_now_us(r->world) + us; world_now_us(r->world) < end_us && !r->failed; fitting_look(r))
        world_run(r->world, world_now_us(r->world) + 500000);
}

/* A new node is rightly unfit while its peers cannot reach it, or have yet to load the store. */
static bool is_wrongly_out_of_reach(const struct run *r, const struct node *node) {
    return (r->is_over || !(r->swarm.cuts || r->swarm.stops || world_has_loaded_within(r->world, LOADED_US))) &&
           gossip_unfit(node->gossip) == UNFIT_ONE_WAY;
}

void fitting_look(struct run *r) {
    const struct node *stray = world_stray(r->world);
    bool is_copy = false;
    for (uint32_t i = 0; i < world_node_count(r->world) && (r->swarm.copies || r->swarm.misfits); i++) {
        const struct node *node = world_node(r->world, i);
        if (node && (node->refused || is_wrongly_out_of_reach(r, node)))
            run_fail(r, i, "serves no clients: it %s", unfit_text(gossip_unfit(node->gossip))->text);
        is_copy = is_copy || (stray && self_of(stray).node == world_node_id(r->world, i));
    }
    if (stray && !is_copy && node_write_count(stray)) run_fail(r, 0, "a node that does not fit has got data");
}

static void check_stray(struct run *r, enum unfit fault) {
    uint32_t contact = any_node(r), original = any_node(r);
    while (!world_stray_comes(r->world, fault, contact, original) && !r->failed) wait_us(r, STRAY_US);
    struct replica_id before = self_of(world_node(r->world, original));
    wait_us(r, STRAY_US);
    if (r->failed) return;
    const struct node *stray = world_stray(r->world);
    if (!stray->refused || gossip_unfit(stray->gossip) != fault)
        run_fail(r, contact, "has a stray process that %s, and that says that it %s", unfit_text(fault)->text,
                 unfit_text(gossip_unfit(stray->gossip))->text);
    if (replica_id_compare(before, self_of(world_node(r->world, original))))
        run_fail(r, original, "has resynced because of a stray process");
    world_stray_goes(r->world);
}

static bool waits_for(struct run *r, uint32_t index, uint64_t node) {
    struct member_info *all = mem_alloc(LISTED_MAX * sizeof *all);
    bool waits = false;
    for (size_t i = world_members(r->world, index, all, LISTED_MAX); i > 0; i--)
        waits = waits || (all[i - 1].id.node == node && all[i - 1].status <= MEMBER_DOWN);
    mem_free(all);
    return waits;
}

/* Members that are down for good may keep a majority from forming. */
static bool has_only_the_living(struct run *r) {
    struct member_info *all = mem_alloc(LISTED_MAX * sizeof *all);
    size_t living = 0;
    for (size_t i = world_members(r->world, 0, all, LISTED_MAX); i > 0; i--) living += all[i - 1].status <= MEMBER_DOWN;
    mem_free(all);
    return living == world_node_count(r->world);
}

static void check_replacing(struct run *r) {
    uint32_t index = any_node(r);
    uint64_t killed = world_node_id(r->world, index);
    if (world_has_ssd(r->world, index)) return; /* that is a disk */
    int64_t calm_us = 30 * r->swarm.heartbeat_ms * 1000;
    wait_us(r, calm_us);
    if (!has_only_the_living(r)) {
        forget_the_dead(r);
        wait_us(r, calm_us);
    }
    world_replace(r->world, index, 1000000);
    wait_us(r, 5000000 + calm_us + r->swarm.replaced_ms * 1000);
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (waits_for(r, i, killed)) run_fail(r, i, "still waits for n%u, which was killed and replaced", index);
}

void fitting_check(struct run *r) {
    static const enum unfit faults[] = {UNFIT_NAME, UNFIT_SHARDS, UNFIT_KEY};
    const struct swarm *s = &r->swarm;
    bool keeps_all = !s->pods && !s->leaves && !s->terms && !s->forgets && s->gone_ms > world_now_us(r->world) / 1000;
    for (uint32_t i = 0; i < world_node_count(r->world) && s->replaced_ms && keeps_all; i++)
        if (world_times_given_up(r->world, i) && !excuse(EXCUSE_GONE_FOR_MEMORY, s->revokes && (s->budget || s->caps || s->rooms)))
            run_fail(r, i, "was declared gone, and no new node had taken its place");
    if (s->misfits && !r->failed) check_stray(r, faults[rng_below(world_rng(r->world), 3)]);
    if (s->copies && !r->failed) check_stray(r, UNFIT_NODE_ID);
    if (s->replaced_ms && s->pods && s->nodes > 1 && !s->voters && !r->failed) check_replacing(r);
}
