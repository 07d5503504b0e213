/* Keeps tombstones (lattice/transfer/tombstones/tombstones.h) for members that a migration leaves out, from its start until these are back or given up.
 *
 * A node is **settled** if no member is in its grace period, it has caught up with all of them, and has found nothing to sweep since. When
 * the whole group is settled, no late write is left, and the tombstones are dropped. */
#include "core/log.h"
#include "core/minmax.h"
#include "gossip/replication/grace.h"
#include "net/routing/forwarding/protocol.h"
#include "net/groups/migration/state.h"

#define MEMORY_PART 3U /* tombstones take at most a third of maxmemory */
#define FULL_PART 16U  /* tombstones may take 1/16 of maxmemory even on a full node */
#define COUNT_MS 1000
#define WARN_MS 60000
#define MAP_MS 10000    /* the map of a failed attempt may be lost */
#define TOKENS_MS 30000 /* a token is lost with its process */
#define SETTLED_MS 5000

/* ----------------------------------------------------------------- the budget */

static uint64_t count_bytes(const struct migrator *m) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < m->node->shard_count; i++) {
        if (!shard_database_counts(m->node->shards[i], DATABASE_SETTINGS).keys || !node_enter(m->node, i)) continue;
        bytes += tombstones_bytes(m->node->shards[i]);
        node_unlock(m->node, i);
    }
    return bytes;
}

/* Tombstones cannot be evicted. So beyond a small part, they get only memory that keys do not need on any member. */
static uint64_t budget_of(const struct migrator *m, uint64_t bytes) {
    uint64_t budget = UINT64_MAX;
    ROSTER_EACH (f, &m->nodes) {
        uint64_t most = f->announcement.capacity.maxmemory, used = f->is_self ? node_mem_about(m->node) : f->announcement.bytes;
        uint64_t spare = sub_or_zero(most - most / FULL_PART, sub_or_zero(used, bytes));
        if (group_is(&f->group, m->group) && most) budget = min_u64(budget, max_u64(most / FULL_PART, min_u64(most / MEMORY_PART, spare)));
    }
    return budget == UINT64_MAX ? max_u64(BUDGET_LEAST_BYTES, node_mem_most(m->node) / MEMORY_PART) : budget;
}

void returns_warn(struct migrator *m) {
    if (m->now_us < m->returns.warn_us) return;
    m->returns.warn_us = m->now_us + WARN_MS * MS;
    log_line(LOG_WARNING, "groups: the tombstones of migrated keys exceed their budget, so some shards keep none. If a forgotten member "
                          "returns, its deletes and TTL changes of the keys there are lost. Raise maxmemory to keep more");
}

/* An attempt needs its tombstones until its deletes are done, and a sweep until its end. */
static bool may_trim(const struct migrator *m) {
    ROSTER_EACH (f, &m->nodes)
        if (group_is(&f->group, m->group) && roster_node_has(f, ANNOUNCEMENT_ORPHANS)) return false;
    return gossip_count_in_grace(m->node->gossip) && coordinator_is_self(m) && coordinator_is_idle(m) && !map_frozen_for(&m->map, m->group);
}

static void keep_budget(struct migrator *m) {
    uint64_t bytes = count_bytes(m), budget = bytes && may_trim(m) ? budget_of(m, bytes) : bytes;
    struct buf all = {0};
    pack_number(&all, 0);
    pack_number(&all, SLOTS - 1);
    for (uint32_t i = 0; bytes > budget && i < m->node->shard_count && node_enter(m->node, i); i++) {
        bytes = sub_or_zero(bytes, tombstones_bytes(m->node->shards[i]));
        tombstones_drop_slots(m->node->shards[i], buf_bytes(&all), node_now(m->node).wall_ms);
        node_unlock(m->node, i);
        returns_warn(m);
    }
    buf_fini(&all);
    atomic_store(&m->grouped->receipt_bytes, bytes);
    m->returns.count_us = m->now_us + COUNT_MS * MS;
}

/* ------------------------------------------------------------ in a migration */

/* The grace period is read first: a member that returns in between has changed the view. */
void returns_prepare(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint64_t view = 0;
    for (const struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++) {
        if (!p->is_source) continue;
        pack_number(&c->keys.tombstones.participants, p->node);
        view = view_with(view, p->node);
    }
    if (!gossip_grace_runs(m->node->gossip) && migrator_read_group(m) == view) return;
    uint64_t bytes = count_bytes(m);
    c->keys.tombstones.ballot = c->move.ballot;
    c->keys.tombstone_room = sub_or_zero(budget_of(m, bytes), bytes);
}

/* ------------------------------------------------------------------ afterwards */

/* A tombstone is compared only once. So writes wait from its arrival until the map shows its migration. */
static void await_map(struct migrator *m) {
    struct returns *r = &m->returns;
    uint64_t ballot = atomic_load(&m->node->memory.missed_ballot);
    if (!ballot) return;
    if (!r->missed_us) {
        r->missed_us = m->now_us | 1;
        r->has_caught_up = false;
        r->tokens_us = 0;
        orphans_suspect(m);
    }
    bool is_over = m->now_us >= r->missed_us + MAP_MS * MS;
    RANGES_EACH (range, &m->map.claims) is_over |= m->published == m->copied && range->claim.ballot >= ballot;
    if (!is_over || !atomic_compare_exchange_strong(&m->node->memory.missed_ballot, &ballot, 0)) return;
    r->missed_us = 0;
    maps_wake_clients(m);
}

static bool all_announce(const struct migrator *m, unsigned flag) {
    ROSTER_EACH (f, &m->nodes)
        if (group_is(&f->group, m->group) && (!roster_node_has(f, flag) || f->announcement.group_view != m->group_view)) return false;
    return true;
}

static void catch_up(struct migrator *m) {
    struct returns *r = &m->returns;
    if (!r->tokens_us || m->now_us >= r->tokens_us + TOKENS_MS * MS) {
        struct gossip_token token;
        r->tokens_us = m->now_us | 1;
        r->tokens.len = 0;
        ROSTER_EACH (f, &m->nodes)
            if (!f->is_self && gossip_token_of(m->node->gossip, f->node, &token)) token_pack(&r->tokens, &token);
    }
    r->has_caught_up = tokens_are_reached(m->node, buf_bytes(&r->tokens), m->now_us);
    if (!r->has_caught_up || !count_bytes(m)) return;
    orphan_scan_hurry(m);
    if (!gossip_grace_runs(m->node->gossip)) orphans_suspect(m); /* a scan misses evicted keys */
}

static bool is_swept(const struct migrator *m) {
    return m->returns.has_caught_up && orphans_are_swept(m) && (!m->orphan_scan.hurried || slot_map_owns_all(m->slot_map));
}

bool returns_allow_clear(const struct migrator *m) { return is_swept(m) || !count_bytes(m); }

unsigned returns_flags(const struct migrator *m) {
    return is_swept(m) && !gossip_count_in_grace(m->node->gossip) ? ANNOUNCEMENT_SETTLED : 0U;
}

static bool may_drop(const struct migrator *m) {
    RANGES_EACH (range, &m->map.claims)
        if (claim_moves(&range->claim) && claim_concerns(&range->claim, m->group)) return false;
    return all_announce(m, ANNOUNCEMENT_SETTLED) && coordinator_is_self(m);
}

void returns_step(struct migrator *m) {
    struct returns *r = &m->returns;
    await_map(m);
    if (m->now_us >= r->count_us) keep_budget(m);
    if (r->group_view != m->group_view || !all_announce(m, ANNOUNCEMENT_LOADED)) {
        r->has_caught_up = false;
        r->tokens_us = 0;
    } else if (!r->has_caught_up) {
        catch_up(m);
    }
    r->group_view = m->group_view;
    if (!may_drop(m)) r->unsettled_us = m->now_us;
    if (m->now_us < r->unsettled_us + SETTLED_MS * MS) return;
    r->unsettled_us = m->now_us;
    failed_copies_drop(m);
    for (uint32_t i = 0; i < m->node->shard_count && node_enter(m->node, i); i++) {
        tombstones_drop_all(m->node->shards[i], node_now(m->node).wall_ms);
        if (tombstones_have_removals(m->node->shards[i])) orphans_suspect(m); /* a group with all slots does not scan */
        node_unlock(m->node, i);
    }
}
