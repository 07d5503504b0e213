/* Keeps receipts (lattice/cache/receipts.h) for members that a migration leaves out, from its start until these are back or given up.
 *
 * A node is **settled** if no member is in its grace period, it has caught up with all of them, and has found nothing to sweep since. When
 * the whole group is settled, no late write is left, and the receipts are dropped. */
#include "core/log.h"
#include "gossip/replication/grace.h"
#include "net/routing/protocol.h"
#include "net/slots/migration/state.h"

#define MEMORY_PART 3U  /* of the smallest maxmemory in the group */
#define MAP_MS 10000    /* the map of a failed attempt may be lost */
#define TOKENS_MS 30000 /* a token is lost with its process */
#define SETTLED_MS 5000

static bool has_level(const struct migrator *m) { return gossip_level(m->node->gossip) >= LEVEL_FAR_LINKS; }

/* ------------------------------------------------------------ in a migration */

static uint64_t count_bytes(const struct migrator *m) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < m->node->shard_count && node_enter(m->node, i); i++) {
        bytes += receipts_bytes(m->node->shards[i]);
        node_unlock(m->node, i);
    }
    return bytes;
}

static bool has_room(const struct migrator *m) {
    uint64_t bytes = count_bytes(m);
    ROSTER_EACH (f, &m->nodes) {
        uint64_t most = f->announcement.capacity.maxmemory;
        if (group_is(&f->group, m->group) && most && bytes > most / MEMORY_PART) return false;
    }
    return true;
}

/* The grace period is read first: a member that returns in between has changed the view. */
void returns_prepare(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    uint64_t view = 0;
    for (const struct participant_line *p = c->participants; p < c->participants + c->participant_count; p++) {
        if (!p->is_source) continue;
        pack_number(&c->keys.receipts.participants, p->node);
        view = view_with(view, p->node);
    }
    bool is_needed = has_level(m) && (gossip_grace_runs(m->node->gossip) || migrator_look_at_group(m) != view);
    bool is_full = is_needed && !has_room(m);
    if (is_full && !m->returns.is_full)
        log_line(LOG_WARNING, "groups: receipts for forgotten members take a third of maxmemory. If one of these returns, its deletes and "
                              "TTL changes of the keys that move from here on are lost. Raise maxmemory to keep them");
    m->returns.is_full = is_full;
    if (is_needed && !is_full) c->keys.receipts.ballot = c->move.ballot;
}

/* ------------------------------------------------------------------ afterwards */

/* A receipt is compared only once. So writes wait from its arrival until the map shows its migration. */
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
        if (claim_moves(&range->claim)) return false;
    return all_announce(m, ANNOUNCEMENT_SETTLED) && coordinator_is_self(m);
}

void returns_step(struct migrator *m) {
    struct returns *r = &m->returns;
    await_map(m);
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
    for (uint32_t i = 0; i < m->node->shard_count && node_enter(m->node, i); i++) {
        receipts_drop_all(m->node->shards[i], node_now(m->node).wall_ms);
        if (receipts_have_removals(m->node->shards[i])) orphans_suspect(m); /* a group with all slots does not scan */
        node_unlock(m->node, i);
    }
}
