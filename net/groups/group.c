#include "net/groups/group.h"

#include "net/routing/forwarding/route.h"

void grouped_ring(struct group_state *g, const struct waker *which) {
    pthread_mutex_lock(&g->lock);
    waker_ring(which);
    pthread_mutex_unlock(&g->lock);
}

void grouped_wake_by(struct group_state *g, struct waker *which, struct waker waker) {
    pthread_mutex_lock(&g->lock);
    *which = waker;
    pthread_mutex_unlock(&g->lock);
}

void grouped_stop(struct group_state *g) {
    atomic_store(&g->stops, true);
    grouped_ring(g, &g->migrator);
    grouped_ring(g, &g->serving);
}

bool grouped_close_routes(struct group_state *g) {
    bool are_closed = true;
    atomic_store(&g->closes_routes, true);
    for (unsigned group = GROUP_FIRST_OTHER; group < GROUP_NUMBERS; group++) {
        struct route *route = atomic_load(&g->routes[group]);
        if (route && !route_close(route, false)) are_closed = false;
        if (route) route_refuse_mixed(route);
    }
    return are_closed;
}

bool grouped_serves(struct group_state *g) {
    return slot_map_is_published(g->slot_map) && !atomic_load(&g->stops) && !atomic_load(&g->host->node->refused);
}

/* Every command reads trusted_until_us, so it is written rarely. */
void grouped_note_running(struct group_state *g, int64_t now_us) {
    int64_t until_us = atomic_load(&g->slot_map->trusted_until_us), left_us = until_us - now_us;
    if (until_us == INT64_MAX || (left_us > 0 && left_us < STALL_US - STALL_US / 16))
        atomic_compare_exchange_strong(&g->slot_map->trusted_until_us, &until_us, now_us + STALL_US);
}
