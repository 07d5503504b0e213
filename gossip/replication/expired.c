/* Finds out when expired keys may be removed: once no member can have extended their TTL (lattice/expiry/held.h).
 *
 * It works in rounds. A round begins when a shard holds expired keys, and notes the time and what these shards have applied. It ends
 * when every member has sent a digest of which three things are true:
 *
 *   1. The member had applied all that was noted. So it knew the expiries that count here.
 *   2. The member's own time had reached the noted time. So it saw these keys as expired, unless it knew of a later expiry.
 *   3. This node has all that the member had (points.c). So a later expiry is here, too, and has released its key.
 *
 * Digests come at every heartbeat, so a round takes about a second, and costs no message.
 *
 * A lagging import postpones the end of a round. The members then confirm again and again, so that none of them counts as slow. */
#include "gossip/replication/expired.h"

#include "gossip/replication/grace.h"
#include "gossip/replication/replication.h"
#include "gossip/eviction/elsewhere.h"
#include "lattice/expiry/held.h"

#define TICK_MS 100
#define SLOW_BEATS 3 /* a member that holds large values back reports no point until it is asked */

static void await_members(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    e->began_ms = gossip_now(g, g->config.clock.now(g->config.clock.self)).wall_ms; /* not before any of these keys was held */
    e->began_us = e->asked_us = g->now.mono_us;
    e->is_put_off = false;
}

static void begin_round(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    assert(!e->shard_count);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        struct shard *shard = g->config.shards[s];
        if (!shard_has_unconfirmed_expiries(shard) || !shard_view_try_lock(g, s)) continue;
        if (!e->shards) e->shards = mem_alloc(g->config.shard_count * sizeof *e->shards);
        struct noted_shard *noted = &e->shards[e->shard_count++];
        noted->shard = s;
        vclock_copy(&noted->applied, shard_applied(shard));
        shard_ask_about_expiries(shard);
        shard_unlock(shard);
    }
    if (!e->shard_count) return;
    await_members(g);
    e->noted_ms = e->began_ms;
}

void expired_forget(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    while (e->shard_count) vclock_fini(&e->shards[--e->shard_count].applied);
    mem_free(e->shards);
    e->shards = NULL;
    e->has_missed = false;
    vclock_fini(&e->points);
    atomic_store(&e->was_put_off, false);
}

static bool holds_round(const struct expired *e, int64_t from_ms) { return from_ms && from_ms <= e->noted_ms; }

static void put_round_off(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    e->has_missed = false;
    vclock_fini(&e->points);
    atomic_store(&e->was_put_off, true);
    await_members(g);
}

static void end_round(struct gossip *g) {
    const struct expired *e = &g->replication->expired;
    assert(e->shard_count > 0);
    for (uint32_t i = 0; i < e->shard_count; i++) {
        if (!shard_view_try_lock(g, e->shards[i].shard)) continue; /* the next round asks again */
        shard_spare_expired(g->config.shards[e->shards[i].shard], grace_since_ms(g));
        shard_confirm_expiries(g->config.shards[e->shards[i].shard]);
        shard_unlock(g->config.shards[e->shards[i].shard]);
    }
    expired_forget(g);
}

static bool has_applied_all(const struct expired *e, const struct member *m) {
    for (uint32_t i = 0; i < e->shard_count; i++)
        if (!vclock_covers(&m->replication->digests.latest[e->shards[i].shard], &e->shards[i].applied)) return false;
    return true;
}

static bool has_confirmed(struct gossip *g, struct member *m) {
    struct expired *e = &g->replication->expired;
    if (!m->present || !member_counts(m)) return false;
    if (!vclock_get(&e->points, m->replica) && m->replication->report.point && m->replication->report.point_ms >= e->began_ms &&
        has_applied_all(e, m)) {
        vclock_raise(&e->points, m->replica, m->replication->report.point);
        e->is_put_off |= holds_round(e, m->replication->report.holds_from_ms);
    }
    uint64_t point = vclock_get(&e->points, m->replica);
    return point && points_reached(g, m) >= point;
}

/* Retries within a round trip would keep a slow link full. */
static int64_t slowest_beat_us(const struct gossip *g) {
    int64_t us = g->config.heartbeat_ms * MS;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (!g->members[i]->near && round_trip_us(g->members[i]) > us) us = round_trip_us(g->members[i]);
    return us;
}

static bool all_have_confirmed(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    bool all = true, asks = g->now.mono_us - e->asked_us >= SLOW_BEATS * slowest_beat_us(g);
    if (asks) e->asked_us = g->now.mono_us;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (!member_needs_resets(m) || has_confirmed(g, m)) continue;
        all = false;
        if (asks && m->present && m->up && member_counts(m)) digest_ask(g, m);
    }
    return all;
}

/* Tells the shards at once that they have peers, since a client may write an expired key before the next expiry pass (revival.h). */
static void tell_shards_of_members(struct gossip *g) {
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!shard_view_try_lock(g, s)) continue;
        shard_set_peers(g->config.shards[s], true, 0);
        shard_unlock(g->config.shards[s]);
    }
}

/* After a partition, keys that others have refreshed look expired here. So a node counts as in the minority until it catches up. */
void expired_look_at_members(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    uint32_t others = 0, heard = 0;
    for (uint32_t i = 0; i < g->known_count; i++) {
        if (!member_needs_resets(g->known[i])) continue;
        others++;
        heard += member_status_of(g, g->known[i]) == MEMBER_UP;
    }
    int64_t patience_us = g->config.down_ms * MS;
    if (2 * (heard + 1) <= others + 1 || g->replication->pulls.running || !e->behind_us) e->behind_us = g->now.mono_us;
    e->has_missed = heard < others || (e->has_missed && e->shard_count); /* a member is reachable before its new TTLs arrive */
    bool slow = e->has_missed || (e->shard_count && g->now.mono_us - e->began_us >= patience_us);
    enum expired_wait in_vain = g->now.mono_us - e->behind_us >= patience_us ? EXPIRED_WAIT_IN_MAJORITY : EXPIRED_WAIT_IN_MINORITY;
    bool was_alone = atomic_load(&e->wait) == EXPIRED_WAIT_FOR_NOBODY;
    atomic_store(&e->wait, grace_runs(g) ? in_vain : !others ? EXPIRED_WAIT_FOR_NOBODY : slow ? in_vain : EXPIRED_WAIT_BRIEFLY);
    if (was_alone && others) tell_shards_of_members(g);
}

void expired_tick(struct gossip *g) {
    struct expired *e = &g->replication->expired;
    if (g->now.mono_us < e->next_us && atomic_load(&e->wait) != EXPIRED_WAIT_FOR_NOBODY) return;
    e->next_us = g->now.mono_us + TICK_MS * MS;
    e->ticked_from_ms = atomic_load(&e->holds_from_ms);
    expired_look_at_members(g);
    smallest_limits_revocations(g);
    if (atomic_load(&g->paused)) return;
    if (e->shard_count && g->now.wall_ms < e->began_ms) expired_forget(g); /* the time was set back */
    if (e->shard_count && all_have_confirmed(g)) {
        if (e->is_put_off || holds_round(e, e->ticked_from_ms))
            put_round_off(g);
        else
            end_round(g);
    }
    if (!e->shard_count && (g->known_count || e->ticked_from_ms)) begin_round(g);
}

enum expired_wait gossip_expired_wait(const struct gossip *g) {
    enum expired_wait wait = atomic_load(&g->replication->expired.wait);
    return wait == EXPIRED_WAIT_FOR_NOBODY && atomic_load(&g->replication->expired.holds_from_ms) ? EXPIRED_WAIT_BRIEFLY : wait;
}

void gossip_hold_expired(struct gossip *g, int64_t from_ms) { atomic_store(&g->replication->expired.holds_from_ms, from_ms); }

bool gossip_expired_are_put_off(const struct gossip *g) { return atomic_load(&g->replication->expired.was_put_off); }
