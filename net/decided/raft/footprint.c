/* A voter's memory beside the decided keys. Large snapshots are on the disk, so that is mostly the Raft log.
 *
 * Its budget equals the size of the keys. A snapshot is due at half of it, and three quarters may be kept for a voter that catches up. */
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define LOG_PART 6U /* maxmemory lowers the budget to no less than maxmemory / 6, or snapshots would never pause */

/* Until the keys are loaded, their snapshot gives an estimate. */
static uint64_t keys_bytes(const struct voter *v) {
    if (v->announced.rule_index) return v->announced.summary.bytes;
    return max_u64(v->announced.summary.bytes, max_u64(spool_bytes(v->raft_log.snapshot.data), spool_bytes(v->arriving.data)));
}

static uint64_t budget(const struct voter *v) {
    const struct queues *q = gossip_queues(v->config.gossip);
    uint64_t most = q ? atomic_load(&q->maxmemory) : 0, keys = keys_bytes(v);
    return most ? min_u64(keys, max_u64(max_u64(most, keys) / LOG_PART, sub_or_zero(most, keys) / 2)) : keys;
}

uint64_t footprint_log_bytes_max(const struct voter *v) {
    uint64_t all = budget(v);
    return min_u64(all / 2, max_u64(all / 4, sub_or_zero(all, v->memory.trailing_bytes)));
}

uint64_t footprint_catch_up_bytes_max(const struct voter *v) { return budget(v) / 4 * 3; }

static uint64_t trailing_bytes(struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    if (v->memory.before != l->before || v->memory.snapshot != l->snapshot.index) {
        v->memory = (struct voter_memory){.counted = v->memory.counted, .before = l->before, .snapshot = l->snapshot.index};
        for (uint64_t i = l->before + 1; i <= l->snapshot.index && i <= raft_log_last(l); i++)
            v->memory.trailing_bytes += blob_bytes(raft_log_at(l, i)->data).len;
    }
    return v->memory.trailing_bytes;
}

/* Keys that are about to be loaded count already, since eviction cannot make room as fast as they load. */
void footprint_count(struct voter *v) {
    uint64_t bytes =
        v->raft_log.bytes + trailing_bytes(v) + spool_memory_bytes(v->raft_log.snapshot.data) + spool_memory_bytes(v->arriving.data);
    bytes += keys_bytes(v) - v->announced.summary.bytes;
    queues_count(gossip_queues(v->config.gossip), QUEUE_RAFT, &v->memory.counted, bytes);
}
