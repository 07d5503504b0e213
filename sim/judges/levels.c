/* Checks format levels, in runs that begin at the first one.
 *
 * An operator sends ANNEAL UPGRADE to some node now and then, while faults go on, until one says OK. The level of a node never falls. It outlasts
 * a restart once the node's log takes writes at that level. When all is well again, all nodes have the same level. */
#include "persist/disk/keeper.h"
#include "sim/judges/run.h"

#define SPREAD_BEATS 5 /* a new level travels with the tables of members */
#define TRIES_EVERY 10 /* commands of clients */

static unsigned level_of(struct run *r, uint32_t index) { return gossip_level(world_node(r->world, index)->gossip); }

static void look(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    if (!node) return;
    unsigned level = level_of(r, index);
    if (level < r->levels.seen[index]) run_fail(r, index, "its format level fell from %u to %u", r->levels.seen[index], level);
    r->levels.seen[index] = level;
    if (node->keeper && keeper_failure(node->keeper) == STATUS_OK) r->levels.logged[index] = level;
    for (uint32_t s = 0; s < node->shard_count; s++)
        if (shard_level(node->shards[s]) != level) run_fail(r, index, "shard %u is not at the node's format level", s);
}

static void upgrade(struct run *r) {
    uint32_t index = (uint32_t)rng_below(world_rng(r->world), world_node_count(r->world));
    if (!world_node(r->world, index) || world_stands_still(r->world, index)) return;
    bool was_first = level_of(r, index) == LEVEL_FIRST;
    if (client_ask(r, index, 2, (const char *[]){"ANNEAL", "UPGRADE"}).data[0] != '+') return;
    r->levels.upgraded = true;
    r->counts.upgrades += was_first;
    if (world_node(r->world, index) && level_of(r, index) != FORMAT_LEVEL) run_fail(r, index, "ANNEAL UPGRADE said OK and raised nothing");
}

void levels_act(struct run *r, int64_t op) {
    if (!r->swarm.upgrade) return;
    if (!r->levels.upgraded && op * 100 >= r->swarm.upgrade * r->swarm.ops && op % TRIES_EVERY == 0) upgrade(r);
    for (uint32_t i = 0; i < world_node_count(r->world); i++) look(r, i);
}

void levels_finish(struct run *r) {
    if (!world_node(r->world, 0) || !r->swarm.upgrade || level_of(r, 0) != LEVEL_FIRST) return;
    upgrade(r);
}

void levels_restarted(struct run *r, uint32_t index) {
    unsigned level = level_of(r, index), logged = r->levels.logged[index];
    if (level < logged && !excuse(EXCUSE_BIT_FLIP, world_has_rotted(r->world, index)))
        run_fail(r, index, "restarts at format level %u, and had logged level %u", level, logged);
    if (level < logged) r->levels.logged[index] = 0;
    r->levels.seen[index] = 0;
}

void levels_agree(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world) && !r->failed; i++) {
        if (level_of(r, i) != level_of(r, 0)) world_run(r->world, world_now_us(r->world) + SPREAD_BEATS * r->swarm.heartbeat_ms * 1000);
        look(r, i);
        if (level_of(r, i) != level_of(r, 0)) run_fail(r, i, "has another format level than node 0");
    }
}
