/* Buffers out-of-order deltas until a pull brings the writes that they depend on.
 *
 * Deltas overtake the answer. Without them the node would be behind again after each pull. It would never catch up if that takes longer
 * than the peer's replication log reaches back, as on full nodes, or if each answer has a long string that clients keep patching.
 *
 * A delta may also await a reset by another node (lattice/replication/resets.h). That reset is mostly in flight, so no pull is needed. */
#include "gossip/replication/replication.h"

#define EARLY_BYTES_MAX ((size_t)16 << 20)   /* the limit for all shards. Beyond it, a shard drops its buffer */
#define RETRIED_BYTES_MAX ((size_t)64 << 10) /* each retry reads the whole buffer, so a larger one waits for an answer */
#define PASSES_MOST 8U

struct early_head {
    struct replica_id from;
    size_t len;
};

size_t early_bytes_max(const struct gossip *g) { return queues_limit(g->config.queues, QUEUE_EARLY, EARLY_BYTES_MAX); }

void early_drop(struct gossip *g, uint32_t shard) {
    struct buf *early = &g->replication->shards[shard].early;
    assert(g->replication->pulls.early_bytes >= early->len);
    g->replication->pulls.early_bytes -= early->len;
    buf_fini(early);
}

void early_keep(struct gossip *g, uint32_t shard, const struct member *from, struct bytes front, struct bytes delta) {
    struct buf *early = &g->replication->shards[shard].early;
    struct early_head head = {from->id, front.len + delta.len + 1};
    size_t bytes = sizeof head + head.len, most = early_bytes_max(g);
    if (g->replication->pulls.early_bytes + bytes > most) early_drop(g, shard);
    if (g->replication->pulls.early_bytes + bytes > most) return;
    buf_put(early, &head, sizeof head);
    buf_put_bytes(early, front);
    buf_put_bytes(early, delta);
    buf_put_byte(early, 0);
    g->replication->pulls.early_bytes += bytes;
}

static void apply_once(struct gossip *g, uint32_t shard) {
    struct buf early = g->replication->shards[shard].early;
    struct early_head head;
    g->replication->pulls.early_bytes -= early.len;
    g->replication->shards[shard].early = (struct buf){0};
    for (size_t at = 0; at < early.len; at += sizeof head + head.len) {
        memcpy(&head, early.data + at, sizeof head);
        assert(at + sizeof head + head.len <= early.len);
        struct member *from = member_find(g, head.from);
        if (from && from->up && member_counts(from)) publish_read_again(g, bytes_of(early.data + at + sizeof head, head.len), from);
    }
    buf_fini(&early);
}

/* A delta may await a later one of another writer. */
void early_apply(struct gossip *g, uint32_t shard) {
    const struct buf *early = &g->replication->shards[shard].early;
    for (size_t before = SIZE_MAX, passes = 0; early->len && early->len < before; passes++) {
        if (passes >= PASSES_MOST && early->len >= RETRIED_BYTES_MAX) return;
        before = early->len;
        apply_once(g, shard);
    }
}

void early_retry(struct gossip *g, uint32_t shard) {
    if (g->replication->shards[shard].early.len < RETRIED_BYTES_MAX) early_apply(g, shard);
}
