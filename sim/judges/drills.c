/* Checks what an operator is promised on a bad day. These faults would confuse the other judges, so they come last.
 *
 * - Nodes without disks that stop together keep uploading, whatever pause a retry was in. If none reports a loss, there is none.
 * - A node that serves after a start has the writes that its reachable peers had before. A new node in a partition does not serve.
 * - A new node with an SSD is ready only when it has all values, or is full.
 * - A reverted process takes no earlier write from its peers, and none of them confirms a write that it lacks. */
#include "sim/judges/drills.h"

#include <stdio.h>

#include "net/node/tier/tier.h"
#include "persist/archive/archive.h"

#define SECOND_US INT64_C(1000000)
#define STOP_US (10 * SECOND_US)
#define PATIENCE_US (600 * SECOND_US)
#define LOOK_US 20000

static int64_t up_to(struct run *r, int64_t most) { return (int64_t)rng_below(world_rng(r->world), (uint64_t)most + 1); }
static uint32_t any_node(struct run *r) { return (uint32_t)up_to(r, world_node_count(r->world) - 1); }
static void wait_us(struct run *r, int64_t us) { world_run(r->world, world_now_us(r->world) + us); }

struct keys {
    struct node *node;
    const char *prefix;
    int64_t count, found;
    bool writes;
    struct gossip_mark mark; /* of the last write */
};

static void visit_keys(void *keys) {
    struct keys *k = keys;
    char name[32];
    for (int64_t i = 0; i < k->count; i++) {
        struct key_ref ref;
        snprintf(name, sizeof name, "drill:%s:%lld", k->prefix, (long long)i);
        uint32_t index = node_locate(k->node, bytes_str(name), &ref);
        struct shard *shard = k->node->shards[index];
        node_lock(k->node, index);
        if (k->writes) shard_set(shard, ref, bytes_str("v"), false, node_now(k->node).wall_ms);
        k->found += shard_peek(shard, ref, node_now(k->node).wall_ms) != NULL;
        k->mark = (struct gossip_mark){index, shard_own(shard), replicas_id(k->node->replicas, shard_self(shard)).incarnation};
        node_unlock(k->node, index);
    }
    node_flush(k->node);
}

static struct keys use_keys(struct run *r, uint32_t index, const char *prefix, int64_t count, bool writes) {
    struct keys k = {world_node(r->world, index), prefix, count, .writes = writes};
    if (k.node) world_enter(r->world, index, visit_keys, &k);
    return k;
}

/* Returns a node that lacks some of the keys after a long time, or UINT32_MAX. */
static uint32_t await_keys(struct run *r, const char *prefix, int64_t count) {
    uint32_t index = 0;
    for (int64_t end_us = world_now_us(r->world) + PATIENCE_US; world_now_us(r->world) < end_us; wait_us(r, SECOND_US / 2)) {
        for (index = 0; use_keys(r, index, prefix, count, false).found == count;)
            if (++index == world_node_count(r->world)) return UINT32_MAX;
    }
    return index;
}

/* --------------------------------------------------- a slow store at a stop */

struct loss {
    struct archive *archive;
    bool is_reported;
};

static void look_for_loss(void *loss) {
    ((struct loss *)loss)->is_reported |= archive_lacks_writes(((struct loss *)loss)->archive, &(uint64_t){0});
}

static void stop_together(struct run *r) {
    int64_t count = 1 + up_to(r, 20), out_us = up_to(r, 2 * STOP_US);
    struct loss loss = {0};
    world_set_store_out(r->world, true);
    use_keys(r, any_node(r), "stop", count, true);
    wait_us(r, up_to(r, 60 * SECOND_US));
    world_flush(r->world);
    for (int64_t waited_us = 0; waited_us < STOP_US && !world_is_flushed(r->world); waited_us += LOOK_US) {
        if (waited_us >= out_us) world_set_store_out(r->world, false);
        wait_us(r, LOOK_US);
    }
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        loss.archive = world_node(r->world, i)->archive;
        world_enter(r->world, i, look_for_loss, &loss);
    }
    if (loss.is_reported && out_us < STOP_US / 2) run_fail(r, 0, "reports a loss, although the store was back in time for the stop");
    world_set_store_out(r->world, false);
    if (loss.is_reported) return;
    for (uint32_t i = 0; i < world_node_count(r->world); i++) world_lose(r->world, i, 1000);
    uint32_t lacking = await_keys(r, "stop", count);
    if (lacking != UINT32_MAX) run_fail(r, lacking, "lacks writes after all nodes have stopped, and none has reported a loss");
    r->counts.stops_beside_store++;
}

/* ------------------------------------------------------------------ a start */

struct start {
    struct node *node;
    bool is_ready;
};

static void look_at_start(void *start) { ((struct start *)start)->is_ready = gossip_has_joined(((struct start *)start)->node->gossip); }

static bool serves_within(struct run *r, uint32_t index, int64_t us) {
    struct start s = {0};
    for (int64_t end_us = world_now_us(r->world) + us; !s.is_ready && world_now_us(r->world) < end_us;) {
        if ((s.node = world_node(r->world, index))) world_enter(r->world, index, look_at_start, &s);
        if (!s.is_ready) wait_us(r, LOOK_US);
    }
    return s.is_ready;
}

/* Writes of another region may still be on their way to the peers that a new node copies, above all if it was their relay. */
static uint32_t nearest_peer(const struct run *r, uint32_t index) {
    uint32_t count = world_node_count(r->world);
    for (uint32_t peer = (index + 1) % count; peer != index; peer = (peer + 1) % count)
        if (swarm_region(&r->swarm, peer) == swarm_region(&r->swarm, index)) return peer;
    return (index + 1) % count;
}

/* A node that has its own data, or those of the object store, may serve them in a partition. */
static void start_node_again(struct run *r, uint32_t index) {
    const struct swarm *s = &r->swarm;
    int64_t count = 1 + up_to(r, 30), down_us = SECOND_US + up_to(r, 3 * SECOND_US);
    bool is_cut_off = !s->stores && up_to(r, 1);
    if (is_cut_off || up_to(r, 1))
        world_lose(r->world, index, down_us);
    else
        world_crash(r->world, index, down_us);
    use_keys(r, nearest_peer(r, index), "start", count, true);
    if (is_cut_off) {
        world_isolate(r->world, index);
        if (serves_within(r, index, down_us + up_to(r, 90 * SECOND_US)))
            return run_fail(r, index, "is new in a partition, and serves without data");
        world_heal(r->world);
    }
    if (!serves_within(r, index, PATIENCE_US)) return run_fail(r, index, "has started again, and does not get ready");
    int64_t found = use_keys(r, index, "start", count, false).found;
    if (found < count)
        run_fail(r, index, "serves after a start, and lacks %lld keys that its peers had before", (long long)(count - found));
    r->counts.starts_checked++;
}

/* ------------------------------------------------------ a replaced SSD node */

struct readiness {
    struct node *node;
    bool is_ready, was_full;
};

static void look_at_readiness(void *readiness) {
    struct readiness *s = readiness;
    struct tier_status ssd;
    tier_status(s->node->tier, &ssd);
    s->was_full |= strcmp(ssd.state, "starting") != 0 && (ssd.full || !tier_takes_more(s->node->tier));
    s->is_ready = gossip_has_joined(s->node->gossip);
}

static void replace_ssd_node(struct run *r, uint32_t index) {
    struct readiness s = {0};
    world_lose(r->world, index, 1000);
    for (int64_t end_us = world_now_us(r->world) + PATIENCE_US; !s.is_ready && world_now_us(r->world) < end_us;) {
        wait_us(r, LOOK_US / 10);
        if ((s.node = world_node(r->world, index))) world_enter(r->world, index, look_at_readiness, &s);
    }
    if (!s.is_ready) return run_fail(r, index, "has replaced a node, and does not get ready");
    uint64_t lacked = atomic_load(&s.node->memory.ghosts);
    if (lacked && !s.was_full)
        run_fail(r, index, "has replaced a node, and is ready without %llu values that its SSD has room for", (unsigned long long)lacked);
    r->counts.ssd_nodes_replaced += !s.was_full;
}

/* ------------------------------------------------------- a reverted process */

struct confirmations {
    struct keys *keys;
    uint32_t count;
};

static void count_confirmations(void *confirmations) {
    struct confirmations *c = confirmations;
    c->count += gossip_count_acked(c->keys->node->gossip, &c->keys->mark, 1, false);
}

static void revert_process(struct run *r) {
    uint32_t index = any_node(r), lacking;
    int64_t count = 1 + up_to(r, 30), beat_us = 1000 * r->swarm.heartbeat_ms;
    wait_us(r, 30 * beat_us);
    struct replica_id self = self_of(world_node(r->world, index));
    world_snapshot(r->world, index);
    use_keys(r, index, "before", count, true);
    await_keys(r, "before", count);
    wait_us(r, 10 * SECOND_US + 20 * beat_us);
    world_revert(r->world, index);
    struct keys after = use_keys(r, index, "after", 1 + up_to(r, 2 * count), true);
    struct confirmations confirmed = {&after, 0};
    for (int64_t end_us = world_now_us(r->world) + 10 * SECOND_US + 20 * beat_us; world_now_us(r->world) < end_us; wait_us(r, LOOK_US))
        world_enter(r->world, index, count_confirmations, &confirmed);
    if (!replica_id_compare(self, self_of(after.node))) run_fail(r, index, "was reverted, and goes on as the same replica");
    if (confirmed.count) run_fail(r, index, "was reverted, and takes a later write for confirmed");
    if ((lacking = await_keys(r, "before", count)) != UINT32_MAX)
        run_fail(r, lacking, "has lost confirmed writes of n%u, which was reverted", index);
    for (int64_t end_us = world_now_us(r->world) + PATIENCE_US; after.node->refused && world_now_us(r->world) < end_us;)
        wait_us(r, SECOND_US);
    if (after.node->refused) run_fail(r, index, "was reverted, and never serves again");
    r->counts.reverts++;
}

void drills_prepare(struct run *r) {
    if (r->swarm.dead && !serves_within(r, 0, 1)) forget_the_dead(r);
}

void drills_check(struct run *r) {
    const struct swarm *s = &r->swarm;
    uint32_t index = any_node(r);
    if (s->voters) return;
    if (s->nodes > 1 && world_has_ssd(r->world, index)) replace_ssd_node(r, index);
    if (s->rooms || s->caps) return;
    if (s->nodes > 1) start_node_again(r, index);
    if (s->disks || r->failed) return;
    if (s->stores) stop_together(r);
    if (!s->stores && s->nodes > 1 && !s->dead) revert_process(r);
}
