/* A fetched value does not fit its ghost if its key was written meanwhile. It need not cross the link again for that. An older value gets
 * the patches that it has missed (lattice/replication/missed_patches.h). A newer one waits a moment for its delta, which a relay may be
 * batching. */
#include "gossip/fetch/far_values.h"
#include "lattice/replication/missed_patches.h"

#define KEPT_BYTES_MAX (4U << 20)
#define KEPT_MS 200
#define RETRY_MS 10

struct outdated {
    struct outdated *next;
    uint32_t shard;
    uint64_t key_hash;
    int64_t since_us, due_us;
    struct buf key; /* a message with only this key */
};

uint64_t outdated_bytes(const struct gossip *g) {
    uint64_t bytes = 0;
    for (const struct outdated *o = g->services->outdated; o; o = o->next) bytes += sizeof *o + o->key.len;
    return bytes;
}

void outdated_keep(struct gossip *g, uint32_t shard, uint64_t key_hash, const struct wire_reader *r, const uint8_t *begun) {
    struct wire_writer w;
    if (outdated_bytes(g) > queues_limit(g->config.queues, QUEUE_EARLY, KEPT_BYTES_MAX)) return;
    if (!g->relay.region_count) return;
    struct outdated *o = mem_alloc(sizeof *o);
    *o = (struct outdated){.next = g->services->outdated, .shard = shard, .key_hash = key_hash, .since_us = g->now.mono_us};
    wire_init(&w, g->config.replicas);
    far_copy(&w, r, begun, r->at);
    wire_end(&w, &o->key);
    g->services->outdated = o;
}

/* Builds a HELD message from the key's current state. */
static void write_for_log(struct gossip *g, const struct outdated *o, struct buf *message) {
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_HELD);
    wire_u64(&w, 0);
    wire_u64(&w, o->shard + 1);
    wire_u64(&w, o->key_hash);
    shard_write_held(g->config.shards[o->shard], &w, o->key_hash);
    wire_u64(&w, 0);
    wire_end(&w, message);
}

/* True if the refill should be retried. */
static bool refill_from(struct gossip *g, const struct outdated *o) {
    struct shard *shard = g->config.shards[o->shard];
    struct wire_reader r;
    struct buf message = {0};
    bool again = false;
    if (!shard_view_try_lock(g, o->shard)) return true;
    uint64_t lacked = shard_evicted_sum(shard, o->key_hash);
    if (lacked && wire_open_from(&r, buf_bytes(&o->key), g->config.replicas, WIRE_FOREIGN) == STATUS_OK) {
        again = missed_patches_refill(buf_bytes(&g->replication->missed_patches), shard, r, (struct prefix_sink){prefix_keep, g});
        wire_close(&r);
    }
    if (shard_evicted_sum(shard, o->key_hash) != lacked) write_for_log(g, o, &message);
    shard_unlock(shard);
    if (message.len) fetched_log(g, buf_bytes(&message), false);
    if (message.len && g->config.fetched) g->config.fetched(g->config.arg);
    buf_fini(&message);
    return again;
}

static void drop(struct outdated **at) {
    struct outdated *o = *at;
    *at = o->next;
    buf_fini(&o->key);
    mem_free(o);
}

int64_t outdated_tick(struct gossip *g) {
    for (struct outdated **at = &g->services->outdated, *o; (o = *at);) {
        bool is_due = o->due_us <= g->now.mono_us;
        if (is_due) o->due_us = g->now.mono_us + RETRY_MS * MS;
        if (is_due && (!refill_from(g, o) || g->now.mono_us - o->since_us >= KEPT_MS * MS))
            drop(at);
        else
            at = &o->next;
    }
    if (g->services->outdated) return g->now.mono_us + RETRY_MS * MS;
    bool has_ghosts = g->config.memory && atomic_load(&g->config.memory->ghosts);
    bool may_come = g->services->fetches.next_us != INT64_MAX || (g->own.far_state.fills && has_ghosts);
    if (!has_ghosts) prefixes_drop(g);
    if (!may_come) buf_fini(&g->replication->missed_patches);
    return INT64_MAX;
}

void outdated_free(struct gossip *g) {
    prefixes_drop(g);
    while (g->services->outdated) drop(&g->services->outdated);
    buf_fini(&g->replication->missed_patches);
}
