#include "net/node/room_shedding.h"

#include "core/locks.h"
#include "core/log.h"
#include "lattice/cache/shed.h"
#include "net/node/node.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"

#define STEP_PART 8U /* each pass visits all keys, so it frees this fraction of the limit */
#define AGAIN_PART 32U

void shedding_init(struct shedding *t) {
    lock_init(&t->lock, LOCK_ROOM_SHEDDING);
    t->kept = SHED_ALL;
}

void shedding_fini(struct shedding *t) { pthread_mutex_destroy(&t->lock); }

void shedding_read_members(struct node *node, struct bytes table) {
    if (gossip_names_others(node->gossip, table)) atomic_store(&node->room.shedding.has_members, true);
}

static void shed(struct node *node) {
    for (uint32_t s = 0; s < node->shard_count; s++) {
        shard_lock(node->shards[s]);
        size_t keys = shard_shed(node->shards[s], node->room.shedding.kept, node->room.shedding.is_finished, node_now(node).wall_ms);
        if (keys) node_reads_shard(node, s);
        shard_unlock(node->shards[s]);
        atomic_fetch_add(&node->room.evicted, keys);
    }
}

static bool must_begin(struct node *node, uint64_t most) {
    if (atomic_load(&node->room.shedding.has_members) || gossip_names_others(node->gossip, (struct bytes){0})) return false;
    return room_evicts(node) && !oom_is_below_floor(node) && atomic_load(&node->room.policy) > ROOM_VOLATILE_TTL &&
           atomic_load(&node->room.oom.sheds) && oom_residue_bytes(node) > most + most / STEP_PART + node->room.loading_spare;
}

/* Stops when the rest of the memory is not that of keys. */
static void shed_enough(struct node *node) {
    uint64_t aim = atomic_load(&node->room.most) / STEP_PART * (STEP_PART - 1);
    struct shedding *t = &node->room.shedding;
    shed(node);
    for (uint64_t used, before = UINT64_MAX; (used = node_mem_about(node)) > aim && used < before - before / AGAIN_PART; before = used) {
        t->kept -= t->kept / STEP_PART;
        shed(node);
    }
}

bool shedding_make_room(struct node *node) {
    struct shedding *t = &node->room.shedding;
    uint64_t most = atomic_load(&node->room.most), allowed = most + node->room.loading_spare;
    pthread_mutex_lock(&t->lock);
    if (!t->is_finished && node_mem_about(node) > allowed && node_mem_about(node) > t->vain_bytes + most / AGAIN_PART) {
        if (t->kept < SHED_ALL || must_begin(node, most)) shed_enough(node);
        t->vain_bytes = node_mem_about(node);
    }
    bool has_made = t->kept < SHED_ALL && node_mem_about(node) <= allowed;
    pthread_mutex_unlock(&t->lock);
    return has_made;
}

const char *shedding_finish(struct node *node) {
    struct shedding *t = &node->room.shedding;
    pthread_mutex_lock(&t->lock);
    bool has_shed = t->kept < SHED_ALL && !t->is_finished;
    t->is_finished = true;
    pthread_mutex_unlock(&t->lock);
    if (!has_shed) return NULL;
    if (atomic_load(&t->has_members))
        return "maxmemory is too small for the names and counters of the cluster's keys: raise it, or set evict-everywhere to no";
    shed_enough(node);
    for (uint32_t s = 0; s < node->shard_count; s++) node_read_shard(node, s);
    /* The next load would otherwise read all again, and evict newer keys for them. */
    if (node->keeper && node_has_disk(node)) keeper_save(node->keeper, true);
    if (node->archive) archive_save(node->archive);
    log_line(LOG_WARNING, "maxmemory is too small for the stored keys: the load has evicted at least %.0f %% of them",
             100.0 * (SHED_ALL - t->kept) / SHED_ALL);
    return NULL;
}
