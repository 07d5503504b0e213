/* Assigns the slots of a cluster that has no slot map yet.
 *
 * A group that already has keys gets all slots at once, since its clients are waiting. In a new cluster the node with the lowest id divides
 * them, when enough groups have met and all nodes know the same members. So nodes that start together create only one map. */
#include "core/log.h"
#include "net/options/options.h"
#include "net/groups/migration/state.h"
#include "net/groups/plan.h"

#define MAPLESS_MS 3000 /* commands wait so long for a map, and fail from then on */
#define WARN_MS 30000

static bool others_have_keys(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes)
        if (roster_node_has(f, ANNOUNCEMENT_HAS_KEYS) && !group_is(&f->group, m->group)) return true;
    return false;
}

/* These two return the reason why the bootstrap must wait, or NULL. */
static const char *obstacle_with_keys(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes)
        if (f->is_up && !f->is_self && (!f->is_reachable || f->announcement.map_hash)) return "another node has not told its map";
    return others_have_keys(m) ? "several groups have keys from before, and only one can keep them; start the others with empty dirs"
                               : NULL;
}

static const char *obstacle_without_keys(const struct migrator *m, size_t groups) {
    uint64_t view = roster_nodes_view(&m->nodes, NULL);
    if (!*m->group->text) return "this node has voter only, and waits for nodes that have the option group";
    if (m->join.given && !m->join.answered && m->nodes.count == 1) return "no node of `join` has answered";
    if (groups < (size_t)config_integer(m->host->config, OPTION_GROUPS)) return "fewer groups have joined than the option `groups` says";
    ROSTER_EACH (f, &m->nodes) {
        if (!*f->group.text && (!f->is_up || (f->is_reachable && !f->announcement.map_hash))) continue; /* voter only */
        if (!roster_node_has(f, ANNOUNCEMENT_LOADED) || f->announcement.view != view)
            return "some nodes are down, or not connected to each other; ANNEAL FORGET removes one that is lost";
        if (f->announcement.map_hash || f->announcement.flags & (ANNOUNCEMENT_HAS_KEYS | ANNOUNCEMENT_UNSURE) || f->node < m->self)
            return "another node will give them out";
    }
    return NULL;
}

/* The keys may be the first writes under a map that no announcement has told of yet. */
static bool has_asked_all(struct migrator *m) {
    if (!m->bootstrap_refresh_id) m->bootstrap_refresh_id = slot_map_refresh(m->host, UINT64_MAX);
    return atomic_load(&m->slot_map->refreshes_done) >= m->bootstrap_refresh_id && !slot_map_learned(m->slot_map);
}

static bool any_is_unsure(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes)
        if (roster_node_has(f, ANNOUNCEMENT_UNSURE)) return true;
    return false;
}

void bootstrap_step(struct migrator *m) {
    struct group_id groups[GROUPS_MAX];
    if (m->map.founded || !m->stored_us) return;
    size_t count = roster_nodes_groups(&m->nodes, groups);
    bool has_keys = m->announced.flags & ANNOUNCEMENT_HAS_KEYS, is_late = m->now_us > m->loaded_us + MAPLESS_MS * MS && !any_is_unsure(m);
    const char *obstacle = has_keys ? obstacle_with_keys(m) : obstacle_without_keys(m, count);
    if (is_late) atomic_store(&m->slot_map->is_mapless, true);
    if (obstacle && is_late && (!m->warned_us || m->now_us > m->warned_us + WARN_MS * MS)) {
        m->warned_us = m->now_us;
        log_line(LOG_WARNING, "groups: no group has slots yet, so no key is served: %s", obstacle);
    }
    if (obstacle || !count || (has_keys && !has_asked_all(m))) return;
    plan_initial(has_keys ? m->group : groups, has_keys ? 1 : count, (uint64_t)node_now(m->node).wall_ms << 16 | (m->self & UINT16_MAX) | 1,
                 &m->map);
    m->has_bootstrapped = true;
    maps_change(m);
    log_line(LOG_NOTICE, "groups: the slots are assigned to %zu group%s", m->map.claims.count, m->map.claims.count == 1 ? "" : "s");
}
