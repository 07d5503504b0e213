#include "net/clients/ready.h"

#include <stdio.h>

#include "gossip/replication/behind.h"
#include "net/clients/leaf_status.h"
#include "net/routing/routing.h"
#include "persist/disk/keeper.h"

#define LEAF_SILENT_MS 5000 /* a shorter silence may be distance, or a move to another upstream */

int64_t ready_silent_ms(struct host *h) {
    int64_t now_us = node_now(h->node).mono_us, most_us = 0;
    pthread_mutex_lock(&h->lock);
    for (const struct worker *w = h->worker_list; w; w = w->next) {
        int64_t alive_us = atomic_load_explicit(&w->alive_us, memory_order_relaxed);
        if (!alive_us) alive_us = h->started.mono_us;
        if (now_us - alive_us > most_us) most_us = now_us - alive_us;
    }
    pthread_mutex_unlock(&h->lock);
    return most_us / 1000;
}

#define X(name, word, text) word ": the node " text,
static const char *const unfit_texts[] = {UNFITS(X)};
#undef X

/* The reasons that take precedence over the initial sync. */
static const char *why_unable(struct host *h) {
    static const char SILENT[] = "silent: a thread that serves clients does not answer";
    if (h->upstream) return ready_silent_ms(h) >= READY_SILENT_MS ? SILENT : upstream_why_unready(h->upstream);
    struct keeper *keeper = h->node->keeper;
    if (atomic_load(&h->loading) && !atomic_load(&h->joining))
        return atomic_load(&h->load_progress.awaits_store) ? "loading: the node waits for the object store"
                                                           : "loading: the node is reading the data that it had";
    enum unfit unfit = gossip_unfit(h->node->gossip);
    if (unfit) return unfit_texts[unfit];
    if (atomic_load(&h->node->refused)) return "refused: the cluster has no place for this node";
    if (atomic_load(&h->node->leaves) || gossip_has_left(h->node->gossip))
        return "left: the node has left the cluster, so other nodes do not get its writes";
    if (keeper && keeper_failure(keeper) != STATUS_OK) return "disk: the log cannot be written, so the node refuses writes";
    if (write_guards_need_save(h)) return "disk: the last checkpoint has failed, so the node refuses writes";
    return ready_silent_ms(h) >= READY_SILENT_MS ? SILENT : NULL;
}

struct readiness ready_check(struct host *h) {
    const char *why = why_unable(h);
    if (why || h->upstream) return (struct readiness){.why_not = why};
    if (!gossip_has_joined(h->node->gossip) || atomic_load(&h->loading))
        return (struct readiness){"behind: the node has just started, and is still getting data from the others", .is_syncing = true};
    why = routing_why_unready(h);
    if (why || gossip_has_values(h->node->gossip)) return (struct readiness){.why_not = why};
    return (struct readiness){"values: the node has just started, and is still fetching values from the others", .is_syncing = true};
}

bool ready_read_max_lag(const char *text, int64_t *max_ms) { return !text || (*text != '-' && bytes_to_i64(bytes_str(text), max_ms)); }

static int64_t leaf_lag_ms(struct upstream *u) {
    struct upstream_status status;
    upstream_status(u, &status);
    return status.silent_ms >= LEAF_SILENT_MS || !strcmp(status.state, "offline") ? status.silent_ms : 0;
}

const char *ready_why_lagging(struct host *h, int64_t max_ms, struct lag_text *room) {
    int64_t ms = h->upstream ? leaf_lag_ms(h->upstream) : gossip_lag_ms(h->node->gossip);
    if (ms <= max_ms) return NULL;
    snprintf(room->text, sizeof room->text, "lag: the node is %lld ms behind %s", (long long)ms, h->upstream ? "its upstream" : "a peer");
    return room->text;
}
