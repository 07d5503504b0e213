#include "net/slots/overview.h"

#include <stdlib.h>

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
    l->is_leveled &= roster_node_has(f, ANNOUNCEMENT_LEVELED);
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
        *l = (struct group_line){names[i], group_is(&names[i], &g->slot_map->names[GROUP_OWN]), plan_share(&o->map, &names[i]),
                                 .is_leveled = true};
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
