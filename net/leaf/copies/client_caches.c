/* A client's own cache (CLIENT TRACKING) must not outlast leaf-stale-ms either. The end of a copy invalidates it, but a copy that only
 * grows old has no event. So while the leaf may miss changes, each tick flushes what clients have cached since the last one. */
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/commands/engine/gate.h"
#include "net/leaf/copies/state.h"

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

void client_caches_tick(struct copies *all) {
    bool was_unsure = all->client_caches.is_unsure;
    all->client_caches.is_unsure = trackers_clients(all->host->trackers) && may_miss_changes(all);
    if (all->client_caches.is_unsure && (atomic_exchange(&all->client_caches.has_grown, false) || !was_unsure))
        tracking_tell_all(all->host->trackers);
}
