#include "net/routing/transfer/key_repairs.h"

#include "lattice/expiry/repair.h"

#define FETCHED_AT_ONCE 2U /* they are pinned, and may be large */
#define LOST_US 3000000    /* a value that no node can send for so long is left to the transfer, which waits or reports it */

void key_repairs_fini(struct key_repairs *r) {
    key_walk_fini(&r->walk);
    *r = (struct key_repairs){0};
}

static bool wants_none(const void *arg, struct bytes stored_name) { return (void)arg, (void)stored_name, false; }

static bool fetch_all(struct key_repairs *r, struct now now) {
    for (enum key_walk_step step; (step = key_walk_next(&r->walk, now, &(struct walked_key){0})) != KEY_WALK_END;) {
        if (step == KEY_WALK_KEY) {
            r->refused_us = 0;
            continue;
        }
        if (step == KEY_WALK_FETCHING) return false;
        if (!r->refused_us) r->refused_us = now.mono_us;
        if (now.mono_us < r->refused_us + LOST_US) return false;
        key_walk_skip(&r->walk);
    }
    return true;
}

/* Locking a shard repairs its whole keys, so the walk only has to fetch the others. */
bool key_repairs_run(struct key_repairs *r, struct node *node, uint32_t first_shard, uint32_t end_shard) {
    for (uint32_t shard; (shard = first_shard + r->shards_done) < end_shard; r->shards_done++) {
        if (!node_enter(node, shard)) return false;
        if (!r->walk.is_listed) {
            r->walk = (struct key_walk){node, shard, wants_none, .window = FETCHED_AT_ONCE, .is_listed = true};
            repair_list_waiting(node->shards[shard], &r->walk.hashes);
        }
        bool is_done = fetch_all(r, node_now(node));
        node_unlock(node, shard);
        if (!is_done) return false;
        key_walk_fini(&r->walk);
    }
    return true;
}
