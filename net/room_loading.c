/* Keeps a node that evicts from taking all of a large object store into memory. Nothing can be deleted while the store is read, so
 * values that it has become ghosts. */
#include "net/node.h"

/* Segments that are as large as their checkpoint may come before the deletes that they need. A store that fits the node must not
 * cost it values, since it does not know yet which are hot. */
static bool is_far_beyond(const struct node *node) {
    uint64_t most = atomic_load(&node->room.most);
    return most && node_mem_about(node) > 2 * most + node->room.loading_spare;
}

static void drop_stored_values(void *self, struct shard *shard, const struct vclock *before) {
    struct node *node = self;
    uint32_t policy = atomic_load(&node->room.policy);
    if (policy == ROOM_NOEVICTION || !is_far_beyond(node)) return;
    const struct vclock *applied = shard_applied(shard);
    struct vclock stored = {.heirs = applied->heirs}; /* other writes may be from the disk, and nowhere else */
    VCLOCK_EACH(entry, applied) {
        if (entry->counter > vclock_get(before, entry->replica)) vclock_raise(&stored, entry->replica, entry->counter);
    }
    struct eviction how = {.by = EVICT_RANDOM,
                           .how = EVICT_VALUES,
                           .expiring = policy <= ROOM_VOLATILE_TTL,
                           .all_sizes = node->room.all_sizes,
                           .replays = true,
                           .stored = &stored};
    struct rng rng;
    rng_seed(&rng, atomic_fetch_add(&node->room.rounds, 1));
    for (size_t some = 1; some && is_far_beyond(node); atomic_fetch_add(&node->room.evicted, some))
        some = shard_evict(shard, &how, &rng, MEM_STEP, node_now(node).wall_ms);
    vclock_fini(&stored);
}

const struct replay_values *room_stored_values(struct node *node) {
    node->room.stored_values = (struct replay_values){.has_read = drop_stored_values, .self = node};
    return &node->room.stored_values;
}
