#include "net/groups/overview.h"

#include <stdlib.h>

#include "net/routing/forwarding/route.h"

static const char *state_of(const struct group_line *l) {
    if (!l->nodes_up) return "down";
    if (l->slots_left) return "giving";
    if (l->share.arriving || l->share.planned > l->share.slots) return "taking";
    return l->share.slots ? "serving" : "empty";
}

static void add_node(struct group_line *l, const struct roster_node *f) {
    const struct announcement *p = &f->announcement;
    l->nodes++;
    if (!roster_node_has(f, ANNOUNCEMENT_LOADED)) return;
    l->nodes_up++;
    l->keys = p->keys > l->keys ? p->keys : l->keys;
    l->bytes = p->bytes > l->bytes ? p->bytes : l->bytes;
    if (*p->obstacle) memcpy(l->obstacle, p->obstacle, sizeof l->obstacle);
}

void overview_take(struct group_state *g, struct overview *o) {
    struct group_id names[GROUPS_MAX];
    *o = (struct overview){0};
    grouped_copy_map(g, &o->map);
    roster_look(g->roster, &o->nodes);
    o->count = map_groups(&o->map, names);
    RANGES_EACH (range, &o->map.plan.targets) o->count = groups_add(names, o->count, &range->claim.owner);
    ROSTER_EACH (f, &o->nodes)
        if (*f->group.text) o->count = groups_add(names, o->count, &f->group);
    o->lines = mem_zero(o->count + 1, sizeof *o->lines);
    for (size_t i = 0; i < o->count; i++) {
        struct group_line *l = &o->lines[i];
        *l = (struct group_line){
            .name = names[i], .is_own = group_is(&names[i], &g->slot_map->names[GROUP_OWN]), .share = plan_share(&o->map, &names[i])};
        l->slots_left = plan_slots_left(&o->map, &names[i], g->slot_map->node->shard_count);
        ROSTER_EACH (f, &o->nodes)
            if (group_is(&f->group, &names[i])) add_node(l, f);
        if (!l->slots_left) l->obstacle[0] = 0;
        l->state = state_of(l);
        o->slots_left += l->slots_left;
    }
}

static int by_name(const void *name, const void *line) { return strcmp(name, ((const struct group_line *)line)->name.text); }

const struct group_line *overview_find(const struct overview *o, const struct group_id *name) {
    return bsearch(name->text, o->lines, o->count, sizeof *o->lines, by_name);
}

void overview_fini(struct overview *o) {
    map_fini(&o->map);
    roster_nodes_fini(&o->nodes);
    mem_free(o->lines);
    *o = (struct overview){0};
}

#define X(...) METRIC_ROW(struct group_metrics, __VA_ARGS__)
const struct metric_table groups_state_metrics = METRIC_TABLE("", GROUPS_STATE(X));
const struct metric_table groups_traffic_metrics = METRIC_TABLE("groups_", GROUPS_TRAFFIC(X));
#undef X

static void add_group(struct group_metrics *m, const struct group_line *l) {
    m->groups_down += !l->nodes_up && (l->share.slots || l->share.arriving || l->share.planned);
    /* A group that is down has no node that could name an obstacle. */
    m->groups_moves_waiting += l->slots_left && (*l->obstacle || !l->nodes_up);
    if (!l->is_own) return;
    m->group_slots = l->share.slots;
    m->group_slots_planned = l->share.planned;
}

static void add_route(struct group_metrics *m, struct route *route) {
    struct route_counts counts;
    route_counts(route, &counts);
    m->commands_forwarded += counts.commands;
    m->commands_refused += counts.commands_refused;
    m->commands_unknown += counts.commands_unknown;
    m->node_changes += counts.leader_changes;
}

void group_metrics_take(struct group_state *g, struct group_metrics *m) {
    struct overview *o = &m->overview;
    *m = (struct group_metrics){.hot_copy_hits = atomic_load(&g->slot_map->staleness.hits),
                                .hot_copy_bytes = (int64_t)atomic_load(&g->slot_map->staleness.bytes)};
    overview_take(g, o);
    memcpy(m->group_name, &g->slot_map->names[GROUP_OWN], sizeof(struct group_id));
    m->groups_have_slots = o->map.founded != 0;
    m->groups_count = (int64_t)o->count;
    m->groups_slots_to_move = o->slots_left;
    for (size_t i = 0; i < o->count; i++) add_group(m, &o->lines[i]);
    for (size_t i = 0; i < GROUP_NUMBERS; i++) {
        struct route *route = atomic_load(&g->routes[i]);
        if (route) add_route(m, route);
    }
#define X(name, ...) m->name = (__typeof__(m->name))atomic_load(&g->name);
    GROUPED_COUNTERS(X)
#undef X
#define X(name, ...) m->name = atomic_load(&g->host->router->name);
    ROUTER_COUNTERS(X)
#undef X
}

void group_metrics_put_lines(const struct group_metrics *m, struct buf *out) {
    for (size_t i = 0; i < m->overview.count; i++) {
        const struct group_line *l = &m->overview.lines[i];
        buf_printf(out, "group%zu:name=%s,state=%s,slots=%u,slots_planned=%u,slots_to_give=%u,", i, l->name.text, l->state, l->share.slots,
                   l->share.planned, l->slots_left);
        buf_printf(out, "nodes=%zu,nodes_up=%zu,keys=%llu,used_memory=%llu\r\n", l->nodes, l->nodes_up, (unsigned long long)l->keys,
                   (unsigned long long)l->bytes);
    }
}
