#include "net/slots/migration/migrator.h"

#include "net/clients/ready.h"
#include "net/clients/sentinel.h"
#include "net/slots/migration/heavy_slots.h"
#include "net/slots/migration/state.h"

#define IDLE_MS 100
#define POLL_MS 5      /* the shortest interval between two reads of the member list */
#define ANNOUNCE_MS 20 /* the shortest interval between two announcements */

uint64_t migrator_read_group(struct migrator *m) {
    struct member_line *all;
    size_t count = gossip_current_members(m->node->gossip, &all);
    m->self = all[0].id.node;
    m->group_view = 0;
    m->has_ungrouped = false;
    for (size_t i = 0; i < count; i++) {
        m->group_view = view_with(m->group_view, all[i].id.node);
        bool is_unnamed = all[i].has_spoken && !*all[i].group;
        m->has_ungrouped |= all[i].status == MEMBER_UP && is_unnamed && !roster_nodes_find(&m->nodes, all[i].id.node);
    }
    mem_free(all);
    return m->group_view;
}

static void read_members(struct migrator *m) {
    if (!m->loaded_us && !atomic_load(&m->host->loading)) m->loaded_us = m->now_us | 1;
    if (m->members_read_us && m->now_us < m->members_read_us + POLL_MS * MS) return;
    m->members_read_us = m->now_us;
    roster_look(m->grouped->roster, &m->nodes);
    migrator_read_group(m);
}

/* ------------------------------------------------------------------ announcement */

static unsigned flags_of(struct migrator *m) {
    struct gossip *g = m->node->gossip;
    bool serves = grouped_serves(m->grouped),
         has_keys = m->loaded_us && *m->group->text && !m->map.founded && (m->has_ungrouped || databases_count_keys(m->node));
    bool is_smaller = room_evicts(m->node) && gossip_company(g) == COMPANY_HEARD && gossip_level(g) >= LEVEL_SAFE_MIGRATION;
    return ANNOUNCEMENT_POSTED | (m->loaded_us ? ANNOUNCEMENT_LOADED : 0U) | (serves ? ANNOUNCEMENT_SERVES : 0U) |
           (serves && !ready_why_not(m->host) ? ANNOUNCEMENT_READY : 0U) | (has_keys ? ANNOUNCEMENT_HAS_KEYS : 0U) |
           (gossip_level_may_rise(g) ? ANNOUNCEMENT_UNSURE : 0U) | (gossip_level(g) > LEVEL_FIRST ? ANNOUNCEMENT_LEVELED : 0U) |
           (atomic_load(&m->node->memory.evicts) ? ANNOUNCEMENT_EVICTS : 0U) | (is_smaller ? ANNOUNCEMENT_SMALLER : 0U);
}

/* During a move the map changes with each shard, and the nodes that must know are told by the coordinator. */
static bool has_news(const struct announcement *now, const struct announcement *last, uint64_t epoch, uint64_t last_epoch) {
    return now->flags != last->flags || now->view != last->view || now->group_view != last->group_view || epoch != last_epoch ||
           now->has_details != last->has_details || now->capacity.maxmemory != last->capacity.maxmemory || now->holders != last->holders ||
           now->quit_count != last->quit_count || memcmp(now->quits, last->quits, sizeof now->quits) != 0;
}

static int64_t announce(struct migrator *m) {
    if (m->announced_us && m->now_us < m->announced_us + ANNOUNCE_MS * MS) return m->announced_us + ANNOUNCE_MS * MS;
    struct announcement p = {flags_of(m),          roster_nodes_view(&m->nodes, NULL), m->group_view, m->hash, map_weight(&m->map),
                             .holders = m->holders};
    struct beacon beacon = sentinel_beacon(m->host);
    uint64_t epoch = map_epoch(&m->map) + m->map.plan.stamp;
    _Static_assert(sizeof beacon == sizeof p.beacon, "an announcement has a beacon");
    participant_list_quits(m, &p);
    p.has_details = gossip_level(m->mesh) >= LEVEL_SAFE_MIGRATION;
    p.capacity.maxmemory = atomic_load(&m->node->room.most);
    if (gossip_level(m->node->gossip) >= LEVEL_SAFE_MIGRATION) p.flags |= durability_flags(m) | orphans_flags(m) | returns_flags(m);
    if (!has_news(&p, &m->announced, epoch, m->announced_epoch) && m->now_us < m->announced_us + roster_every_us(m->nodes.count))
        return INT64_MAX;
    beacon.ready_since_ms = (uint64_t)m->host->started.wall_ms;
    memcpy(p.beacon, &beacon, sizeof beacon);
    memcpy(p.obstacle, m->coordinator.obstacle, sizeof p.obstacle);
    p.keys = databases_count_keys(m->node);
    p.bytes = node_mem_about(m->node);
    p.capacity = capacity_of(m->node);
    heavy_slots_list(m->heavy_slots, &p.capacity);
    profile_of(m->host, &p.profile);
    roster_post(m->grouped->roster, &p);
    m->announced = p;
    m->announced_epoch = epoch;
    m->announced_us = m->now_us;
    return INT64_MAX;
}

/* ----------------------------------------------------------------- stepping */

int64_t migrator_step(struct migrator *m) {
    m->now_us = node_now(m->node).mono_us;
    read_members(m);
    int64_t next_us = m->members_read_us + (m->members_read_us == m->now_us ? (m->is_open ? IDLE_MS : ANNOUNCE_MS) : POLL_MS) * MS;
    bootstrap_step(m);
    next_us = min_i64(next_us, maps_step(m));
    next_us = min_i64(next_us, refresh_step(m));
    handover_step(m);
    next_us = min_i64(next_us, participant_step(m));
    next_us = min_i64(next_us, coordinator_step(m));
    next_us = min_i64(next_us, orphan_scan_step(m));
    next_us = min_i64(next_us, orphans_step(m));
    next_us = min_i64(next_us, durability_step(m));
    if (m->members_read_us == m->now_us) {
        participant_thaw(m);
        returns_step(m);
        if (m->loaded_us) next_us = min_i64(next_us, heavy_slots_step(m->heavy_slots, m->now_us));
        next_us = min_i64(next_us, targets_step(m));
        next_us = min_i64(next_us, announce(m));
    }
    node_flush(m->node);
    return next_us;
}

struct migrator *migrator_new(struct host *host, struct waker waker) {
    struct migrator *m = mem_zero(1, sizeof *m);
    m->host = host;
    m->node = host->node;
    m->grouped = host_group(host);
    m->slot_map = host_slot_map(host);
    m->mesh = node_wide(host->node);
    m->group = &m->slot_map->names[GROUP_OWN];
    rng_seed(&m->rng, m->node->clock.entropy(m->node->clock.self));
    m->heavy_slots = heavy_slots_new(m->node);
    maps_init(m, waker);
    participant_init(m, waker);
    coordinator_init(m, waker);
    refresh_init(m, waker);
    handover_init(m, waker);
    orphans_init(m);
    durability_init(m);
    roster_wake_by(m->grouped->roster, waker);
    grouped_wake_by(m->grouped, &m->grouped->migrator, waker);
    return m;
}

void migrator_free(struct migrator *m) {
    grouped_wake_by(m->grouped, &m->grouped->migrator, (struct waker){0});
    roster_wake_by(m->grouped->roster, (struct waker){0});
    durability_fini(m);
    orphans_fini(m);
    buf_fini(&m->returns.tokens);
    handover_fini(m);
    refresh_fini(m);
    coordinator_fini(m);
    participant_fini(m);
    maps_fini(m);
    heavy_slots_free(m->heavy_slots);
    roster_nodes_fini(&m->nodes);
    mem_free(m);
}
