/* A client's own cache (CLIENT TRACKING) must not outlast leaf-stale-ms either. Dropping a copy invalidates that cache, but a copy that
 * only ages causes no event. So while the leaf may miss changes, each tick flushes the keys that clients have cached since the last
 * tick. */
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/engine/gate.h"
#include "net/leaf/copies/state.h"

#define VISITS_A_TICK 8192U

static bool may_miss_changes(struct copies *all) {
    const struct slot_ages *slots = all->age.slots;
    int64_t oldest_us = all->age.heartbeat_us;
    for (unsigned i = 0; slots && i < SLOTS; i++) oldest_us = min_i64(oldest_us, slots->heartbeat_us[i]);
    if (!copies_are_online(all) || all->age.heartbeat_us - oldest_us > SILENT_US) return true;
    return age_now_us(all) - oldest_us >= all->age.least_stale_ms * MS;
}

void client_caches_read(struct call *call, const struct copy *c) {
    struct copies *all = upstream_state(call->session->host->upstream, LEAF_COPIES);
    gate_run_locked(call);
    if (!all->client_caches.has_grown) all->client_caches.has_grown = true;
    if (c->state == STATE_INVALID) tracking_copy_ended(all->host->trackers, c->shard, c->hash);
}

static void end_if_expired(struct copies *all, struct copy *c, const void *now_ms) {
    if (c->content == CONTENT_VALUE && c->until_ms <= *(const int64_t *)now_ms) copy_invalidate(all, c);
}

/* A member may send no INVALID for the expiry of a value that it has evicted. */
static void sweep_expired(struct copies *all) {
    struct copy_cursor *at = &all->client_caches.at;
    int64_t now_ms = node_now(all->node).wall_ms;
    for (size_t visits = 0; visits < VISITS_A_TICK && at->shard < all->node->shard_count;)
        visits += copies_visit_some(all, at, end_if_expired, &now_ms);
    at->shard %= all->node->shard_count;
}

void client_caches_tick(struct copies *all) {
    if (trackers_clients(all->host->trackers) && copies_are_online(all)) sweep_expired(all);
    bool was_unsure = all->client_caches.is_unsure;
    all->client_caches.is_unsure = trackers_clients(all->host->trackers) && may_miss_changes(all);
    if (all->client_caches.is_unsure && (atomic_exchange(&all->client_caches.has_grown, false) || !was_unsure))
        tracking_tell_all(all->host->trackers);
}
