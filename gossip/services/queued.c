#include "gossip/services/services.h"

#include "gossip/eviction/prefixes.h"
#include "gossip/fetch/far_values.h"

#define COUNT_MS 5

static uint64_t copies_bytes(const struct express_queue *q) { return q->put_bytes - q->dropped_bytes; }

static void count(struct gossip *g, enum queue_kind kind, uint64_t bytes) {
    queues_count(g->config.queues, kind, &g->services->queued.counted[kind], bytes);
}

static void count_all(struct gossip *g) {
    const struct replication *r = g->replication;
    struct express *express = &g->services->express;
    pthread_mutex_lock(&express->lock);
    uint64_t copies = copies_bytes(&express->own) + copies_bytes(&express->held);
    pthread_mutex_unlock(&express->lock);
    count(g, QUEUE_OUTBOXES, transfer_queued_for_all(g) + g->relay.bundle.len + copies);
    count(g, QUEUE_PIECES, g->transfer.inbox_bytes);
    count(g, QUEUE_EARLY, r->pulls.early_bytes + r->missed_patches.len + prefixes_bytes(g) + outdated_bytes(g));
    count(g, QUEUE_STREAMS, streams_bytes(g));
}

/* Over budget, the queues are counted after each step, so that no key is evicted for bytes that were already sent. */
void queued_tick(struct gossip *g) {
    struct queue_counts *q = &g->services->queued;
    if (!g->config.queues || (g->now.mono_us < q->next_us && !atomic_load(&g->config.queues->excess))) return;
    q->next_us = g->now.mono_us + COUNT_MS * MS;
    count_all(g);
}
