/* Keeps a leaf within its memory, in the manner of S3-FIFO.
 *
 * A new copy enters a small queue. It moves to the main queue if it is read again before it reaches the front, or is fetched again soon
 * after its eviction. So a scan passes only through the small queue. In the main queue, each use earns a copy another round. */
#include "net/leaf/copies/state.h"
#include "net/options/options.h"

#define LIMIT_DEFAULT_BYTES (UINT64_C(256) << 20)
#define SMALL_SHARE 8U
#define FREE_SHARE 32U      /* 1/32 of the memory stays free for fetches until the next call */
#define STEPS_AT_ONCE 65536 /* after maxmemory was lowered, invalidations must not wait for long */

uint64_t copies_memory_limit(const struct copies *all) {
    uint64_t most = (uint64_t)config_integer(all->host->config, OPTION_MAXMEMORY);
    return most ? most : LIMIT_DEFAULT_BYTES;
}

static uint64_t weight(const struct copy *c) { return copy_size(c) + c->value_bytes; }
static uint16_t *recent_slot(struct copies *all, const struct copy *c) { return &all->eviction.recent[c->hash % RECENT_EVICTIONS]; }
static uint16_t fingerprint(const struct copy *c) { return (uint16_t)(c->hash >> 32) | 1U; }

void eviction_enqueue(struct copies *all, struct copy *c) {
    if (c->queued.item) return;
    if (*recent_slot(all, c) == fingerprint(c)) {
        *recent_slot(all, c) = 0;
        c->is_in_main = true;
    }
    fifo_add(&all->eviction.queues[c->is_in_main], &c->queued, c);
    all->eviction.bytes[c->is_in_main] += weight(c);
}

void eviction_dequeue(struct copies *all, struct copy *c) {
    if (fifo_remove(&all->eviction.queues[c->is_in_main], &c->queued)) all->eviction.bytes[c->is_in_main] -= weight(c);
}

static void evict_or_keep(struct copies *all, struct copy *c) {
    eviction_dequeue(all, c);
    if (copy_is_pinned(c)) return; /* the copy is queued again when it is unpinned */
    if (c->uses) {
        c->uses = c->state == STATE_INVALID ? 0 : (uint8_t)(c->uses - c->is_in_main);
        c->is_in_main = true;
        eviction_enqueue(all, c);
        return;
    }
    if (!c->is_in_main) *recent_slot(all, c) = fingerprint(c);
    atomic_fetch_add(&all->counts.evictions, 1);
    copy_remove(all, c);
}

static uint64_t count_memory(struct copies *all) {
    node_set_beside(all->node, atomic_load(&all->table_bytes) + all->account.held + all->ids.unused.cap);
    return node_mem_about(all->node);
}

void eviction_make_room(struct copies *all) {
    uint64_t limit = copies_memory_limit(all);
    for (int steps = 0; count_memory(all) > limit - limit / FREE_SHARE && steps < STEPS_AT_ONCE; steps++) {
        const struct fifo *queue = &all->eviction.queues[all->eviction.bytes[false] * SMALL_SHARE < all->eviction.bytes[true]];
        if (!queue->first) return;
        struct copy *c = queue->first->item;
        uint32_t shard = c->shard;
        copies_lock(all, shard);
        evict_or_keep(all, c);
        copies_unlock(all, shard);
    }
}
