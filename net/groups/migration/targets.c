/* Chooses the node of each other group to which this node sends its forwarded requests (net/routing/forwarding/route.h).
 *
 * A ready node comes first, then one of this region, then one that has all keys, then the one with the shortest round trip. Among equals
 * each node draws its own order, so the load spreads. A route keeps its node until that fails, or until there is a better one by the first
 * three measures. If the new node does not take the stream, for example since it lacks earlier writes, the route returns to the old one. */
#include "gossip/services/trips.h"
#include "net/clients/events.h"
#include "net/routing/forwarding/route.h"
#include "net/groups/migration/state.h"

#define AGAIN_MS 20       /* the pause before reconnecting to a group */
#define WELCOME_MS 2000   /* for a node to take the stream */
#define KEEP_MS 5000      /* a route keeps its node at least so long */
#define RETURNED_MS 30000 /* replaces KEEP_MS after a failed switch, since each switch makes clients wait */
#define ALIKE_US 20000    /* round trips that differ less count as equal */

static unsigned class_of(const struct roster_node *f) {
    return 4U * roster_node_has(f, ANNOUNCEMENT_READY) + 2U * f->is_near + !(f->announcement.flags & ANNOUNCEMENT_SMALLER);
}

/* A busy node still serves, even if its announcement is late. */
static bool may_serve(const struct roster_node *f) { return f && f->is_up && f->announcement.flags & ANNOUNCEMENT_SERVES; }

static const struct roster_node *best_of(const struct migrator *m, const struct group_id *group, uint64_t failed) {
    const struct roster_node *best = NULL;
    uint64_t most = 0;
    ROSTER_EACH (f, &m->nodes) {
        if (!group_is(&f->group, group) || !may_serve(f)) continue;
        if (group_is(group, m->group) && (f->is_self || f->announcement.flags & ANNOUNCEMENT_SMALLER))
            continue; /* see choose_expiry_source */
        uint64_t steps = f->is_near ? 0 : (uint64_t)min_i64(f->round_trip_us / ALIKE_US, UINT8_MAX);
        uint64_t score = (uint64_t)(f->node != failed) << 48 | (uint64_t)class_of(f) << 40 | (UINT8_MAX - steps) << 32 |
                         view_with(0, f->node ^ view_with(0, m->self)) >> 32;
        if (!best || score > most) best = f;
        if (best == f) most = score;
    }
    return best;
}

/* A node that has just started has not received all announcements yet. One that only lacks the map gets it in a moment. */
static bool may_serve_soon(const struct migrator *m, const struct group_id *group) {
    ROSTER_EACH (f, &m->nodes) {
        bool lacks_map = f->announcement.flags & ANNOUNCEMENT_LOADED && !f->announcement.holders;
        if (group_is(&f->group, group) && f->is_up && (!f->announcement.flags || lacks_map)) return true;
    }
    return false;
}

static int64_t choose_node(struct migrator *m, struct route *route, const struct group_id *group) {
    struct route_link view = route_look(route);
    const struct roster_node *present = roster_nodes_find(&m->nodes, view.node);
    bool is_late = !view.is_welcome && m->now_us > view.aimed_us + WELCOME_MS * MS + 3 * gossip_trip_us(m->mesh);
    if (view.stream && present && present->is_up && !is_late) {
        int64_t kept_us = view.aimed_us + (view.has_returned ? RETURNED_MS : KEEP_MS) * MS;
        const struct roster_node *best = m->now_us > kept_us && present->is_reachable ? best_of(m, group, 0) : NULL;
        if (best && class_of(best) > class_of(present)) route_leave(route);
        return INT64_MAX;
    }
    if (m->now_us < view.aimed_us + AGAIN_MS * MS) return view.aimed_us + AGAIN_MS * MS;
    const struct roster_node *last = roster_nodes_find(&m->nodes, view.served_by);
    bool returns = view.node && view.node != view.served_by && may_serve(last) && roster_node_has(last, ANNOUNCEMENT_READY);
    const struct roster_node *best = returns && group_is(&last->group, group) ? last : best_of(m, group, view.node);
    if (best || !may_serve_soon(m, group)) route_set_target(route, best ? best->node : 0);
    return INT64_MAX;
}

/* Ghosts have no names, so only a node with the key can say that it has expired. */
static int64_t choose_expiry_source(struct migrator *m) {
    struct route *route = m->grouped->expiries;
    bool may_lack_names = room_evicts(m->node) && gossip_company(m->node->gossip) == COMPANY_HEARD;
    bool is_needed = may_lack_names && events_chosen(m->host) & EVENT_EXPIRED;
    int64_t next_us = is_needed ? choose_node(m, route, m->group) : INT64_MAX;
    if (!is_needed && route_look(route).node) route_set_target(route, 0);
    route_tick(route);
    return next_us;
}

int64_t targets_step(struct migrator *m) {
    struct holders holders = slot_map_holders(m->slot_map);
    int64_t next_us = choose_expiry_source(m);
    for (size_t i = 0; i < holders.count; i++)
        if (holders.groups[i] > GROUP_OWN) slots_destination.route(m->host, holders.groups[i]);
    for (unsigned group = GROUP_OWN; group < atomic_load(&m->slot_map->named); group++) {
        struct route *route = atomic_load(&m->grouped->routes[group]);
        if (!route || (group != GROUP_OWN && atomic_load(&m->grouped->closes_routes))) continue;
        if (group != GROUP_OWN)
            next_us = min_i64(next_us, choose_node(m, route, &m->slot_map->names[group]));
        else if (!route_look(route).stream)
            route_set_target(route, m->self);
        route_tick(route);
    }
    return next_us;
}
