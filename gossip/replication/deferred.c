/* Keeps tied deltas while one of them waits: for a slow script, a reserved key, or a third node's write that it depends on.
 *
 * Each sender has a queue, which also takes its later deltas for these shards. Pulls of the shards wait meanwhile, since an answer has only
 * one shard. When time or memory runs out, each delta is handled separately, and the node catches up as after a lost message. */
#include "gossip/replication/replication.h"
#include "lattice/replication/ties.h"

#define FIRST_RETRY_MS 2 /* later retries come with pulls_tick */

struct deferred {
    struct fifo_link link;
    int64_t since_us;
    size_t len;
    uint8_t message[];
};

void deferred_keep(struct gossip *g, struct member *from, struct bytes front, struct bytes deltas) {
    size_t len = front.len + deltas.len + 1;
    int64_t retry_us = g->now.mono_us + FIRST_RETRY_MS * MS;
    struct deferred *d = mem_alloc(sizeof *d + len);
    *d = (struct deferred){.since_us = g->now.mono_us, .len = len};
    memcpy(d->message, front.data, front.len);
    memcpy(d->message + front.len, deltas.data, deltas.len);
    d->message[len - 1] = 0;
    fifo_add(&from->replication->deferred, &d->link, d);
    g->replication->pulls.early_bytes += sizeof *d + len;
    if (!g->replication->pulls.deferred_count++ && retry_us < g->replication->pulls.next_us) g->replication->pulls.next_us = retry_us;
}

static void drop_first(struct gossip *g, struct fifo *queue) {
    struct deferred *d = fifo_pop(queue);
    assert(g->replication->pulls.deferred_count > 0);
    assert(g->replication->pulls.early_bytes >= sizeof *d + d->len);
    g->replication->pulls.early_bytes -= sizeof *d + d->len;
    mem_free(d);
    if (--g->replication->pulls.deferred_count) return;
    for (uint32_t s = 0; s < g->config.shard_count; s++) g->replication->shards[s].has_deferred = false;
}

void deferred_drop(struct gossip *g, struct member *m) {
    while (m->replication->deferred.first) drop_first(g, &m->replication->deferred);
}

static void retry_member(struct gossip *g, struct member *m, bool may_give_up) {
    if (!member_counts(m)) deferred_drop(g, m);
    for (struct fifo *queue = &m->replication->deferred; queue->first; drop_first(g, queue)) {
        const struct deferred *d = queue->first->item;
        int64_t waited_us = g->replication->pulls.early_bytes > early_bytes_max(g) ? INT64_MAX : g->now.mono_us - d->since_us;
        if (!publish_read_deferred(g, bytes_of(d->message, d->len), m, may_give_up ? waited_us : 0)) return;
    }
}

/* The first deltas of one queue may wait for those of another. */
void deferred_retry(struct gossip *g) {
    const size_t *count = &g->replication->pulls.deferred_count;
    for (size_t before = SIZE_MAX; *count && *count < before;) {
        before = *count;
        for (uint32_t i = 0; i < g->member_count; i++) retry_member(g, g->members[i], false);
    }
    for (uint32_t i = 0; *count && i < g->member_count; i++) retry_member(g, g->members[i], true);
}

bool deferred_delays_pull(const struct gossip *g, uint32_t shard) {
    const struct shard_view *v = &g->replication->shards[shard];
    return v->has_deferred && v->catches_up_until_us <= g->now.mono_us && g->now.mono_us - v->behind_since_us < TIED_SCRIPT_MS * MS;
}
