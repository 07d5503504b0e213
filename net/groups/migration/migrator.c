#include "net/groups/migration/migrator.h"

#include "net/clients/ready.h"
#include "net/clients/sentinel.h"
#include "net/groups/migration/state.h"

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
    m->join = gossip_join_state(m->mesh); /* first, so that a node that has answered is in the roster */
    roster_look(m->grouped->roster, &m->nodes);
    migrator_read_group(m);
}

/* ------------------------------------------------------------- heavy slots */

/* Finds **heavy slots**: those with at least 1/64 of a node's memory, by a large key or a common hash tag. Plans count them one by one.
 *
 * A hash tag is in one shard, so only shards of that size are scanned, and only after their size has changed. With 256 evenly filled
 * shards, no key is read. */

#define HEAVY_PART 64U
#define HEAVY_BYTES_LEAST (64U << 10)
#define SLICE_KEYS 512U
#define SLICE_US 10000
#define FIELD_SAMPLES 16U

struct heavy_slots {
    struct node *node;
    uint64_t *shard_bytes; /* of each shard, at its last scan */
    uint64_t *slot_bytes;  /* of the running scan; NULL: there is none */
    uint32_t shard, cursor;
    unsigned database;
    size_t slice_keys;
    int64_t due_us;
    struct found_slot {
        struct heavy_slot heavy; /* 0 bytes: the entry is free */
        uint32_t shard;
    } found[HEAVY_SLOTS_MAX];
};

static struct heavy_slots *heavy_slots_new(struct node *node) {
    struct heavy_slots *h = mem_zero(1, sizeof *h);
    h->node = node;
    h->shard_bytes = mem_zero(node->shard_count, sizeof *h->shard_bytes);
    return h;
}

static void heavy_slots_free(struct heavy_slots *h) {
    mem_free(h->shard_bytes);
    mem_free(h->slot_bytes);
    mem_free(h);
}

static void forget_shard(struct heavy_slots *h) {
    for (struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
        if (f->shard == h->shard) f->heavy.bytes = 0;
}

static bool begin_scan(struct heavy_slots *h, uint64_t least) {
    for (uint32_t left = h->node->shard_count; left; left--) {
        h->shard = (h->shard + 1) % h->node->shard_count;
        uint64_t bytes = shard_mem_about(h->node->shards[h->shard]), *was = &h->shard_bytes[h->shard];
        if (bytes < least) {
            if (*was) forget_shard(h);
            *was = 0;
        } else if (bytes > *was + least / 2 || *was > bytes + least / 2) {
            *was = bytes;
            h->slot_bytes = mem_zero(SLOTS, sizeof *h->slot_bytes);
            h->database = h->cursor = 0;
            return true;
        }
    }
    return false;
}

static void add_key(struct key *key, void *heavy_slots) {
    struct heavy_slots *h = heavy_slots;
    h->slot_bytes[slot_of(database_shown(key_name(key)))] += key_mem_bytes(key, FIELD_SAMPLES);
    h->slice_keys++;
}

static void scan_slice(struct heavy_slots *h) {
    int64_t now_ms = node_now(h->node).wall_ms;
    if (!node_enter(h->node, h->shard)) return;
    for (h->slice_keys = 0; h->slice_keys < SLICE_KEYS && h->database < DATABASES_MAX; h->database++, h->cursor = 0) {
        h->cursor = shard_key_scan(h->node->shards[h->shard], h->database, h->cursor, SLICE_KEYS, now_ms, add_key, h);
        if (h->cursor < TABLE_TAGS) break;
    }
    node_unlock(h->node, h->shard);
}

static void end_scan(struct heavy_slots *h, uint64_t least) {
    forget_shard(h);
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        if (h->slot_bytes[slot] < least) continue;
        struct found_slot *lightest = h->found;
        for (struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
            if (f->heavy.bytes < lightest->heavy.bytes) lightest = f;
        if (h->slot_bytes[slot] > lightest->heavy.bytes) *lightest = (struct found_slot){{slot, h->slot_bytes[slot]}, h->shard};
    }
    mem_free(h->slot_bytes);
    h->slot_bytes = NULL;
}

/* Returns when it is due again. */
static int64_t heavy_slots_step(struct heavy_slots *h, int64_t now_us) {
    if (now_us < h->due_us) return h->slot_bytes ? h->due_us : INT64_MAX;
    uint64_t part = node_mem_about(h->node) / HEAVY_PART, least = part > HEAVY_BYTES_LEAST ? part : HEAVY_BYTES_LEAST;
    h->due_us = now_us + SLICE_US;
    if (!h->slot_bytes && !begin_scan(h, least)) return INT64_MAX;
    scan_slice(h);
    if (h->database == DATABASES_MAX) end_scan(h, least);
    return h->due_us;
}

static void heavy_slots_list(const struct heavy_slots *h, struct capacity *out) {
    out->heavy_count = 0;
    for (const struct found_slot *f = h->found; f < h->found + HEAVY_SLOTS_MAX; f++)
        if (f->heavy.bytes) out->heavy[out->heavy_count++] = f->heavy;
}

/* ------------------------------------------------------------------ announcement */

static unsigned flags_of(struct migrator *m) {
    struct gossip *g = m->node->gossip;
    bool serves = grouped_serves(m->grouped),
         has_keys = m->loaded_us && *m->group->text && !m->map.founded && (m->has_ungrouped || databases_count_keys(m->node));
    bool is_smaller = room_evicts(m->node) && gossip_company(g) == COMPANY_HEARD;
    return ANNOUNCEMENT_POSTED | (m->loaded_us ? ANNOUNCEMENT_LOADED : 0U) | (serves ? ANNOUNCEMENT_SERVES : 0U) |
           (serves && !ready_why_not(m->host) ? ANNOUNCEMENT_READY : 0U) | (has_keys ? ANNOUNCEMENT_HAS_KEYS : 0U) |
           (gossip_awaits_cluster(g) ? ANNOUNCEMENT_UNSURE : 0U) | ANNOUNCEMENT_LEVELED |
           (atomic_load(&m->node->memory.evicts) ? ANNOUNCEMENT_EVICTS : 0U) | (is_smaller ? ANNOUNCEMENT_SMALLER : 0U);
}

/* During a move the map changes with each shard, and the nodes that must know are told by the coordinator. */
static bool has_news(const struct announcement *now, const struct announcement *last, uint64_t epoch, uint64_t last_epoch) {
    return now->flags != last->flags || now->view != last->view || now->group_view != last->group_view || epoch != last_epoch ||
           now->capacity.maxmemory != last->capacity.maxmemory || now->holders != last->holders || now->quit_count != last->quit_count ||
           memcmp(now->quits, last->quits, sizeof now->quits) != 0;
}

static int64_t announce(struct migrator *m) {
    if (m->announced_us && m->now_us < m->announced_us + ANNOUNCE_MS * MS) return m->announced_us + ANNOUNCE_MS * MS;
    struct announcement p = {flags_of(m),          roster_nodes_view(&m->nodes, NULL), m->group_view, m->hash, map_weight(&m->map),
                             .holders = m->holders};
    struct beacon beacon = sentinel_beacon(m->host);
    uint64_t epoch = map_epoch(&m->map) + m->map.plan.stamp;
    _Static_assert(sizeof beacon == sizeof p.beacon, "an announcement has a beacon");
    participant_list_quits(m, &p);
    p.capacity.maxmemory = atomic_load(&m->node->room.most);
    p.flags |= durability_flags(m) | orphans_flags(m) | returns_flags(m);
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
