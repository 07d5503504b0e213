/* Finds causally **stable** writes: all members have applied them, and they are in the object store. Shards may forget their resets.
 *
 * When counter resets take too much memory, the node is under pressure (gossip_press), and escalates:
 *
 *   1. It asks for digests all the time, so resets are forgotten within some milliseconds.
 *   2. It waits for prompt members only, and forgets only their increments (lattice/replication/forget.c). An object store that
 *      is not prompt gets an image of the shard, since it must not get a later write without the reset.
 *   3. It compacts the resets that wait for absent or late members (lattice/replication/floors.h).
 *   4. If too many remain and it has a majority, it declares down members gone. */
#include "gossip/replication/grace.h"
#include "gossip/replication/replication.h"
#include "gossip/replication/resync.h"
#include "lattice/replication/floors.h"

#define STABLE_MS 200
#define PRESSED_MS 3  /* the pause between digest requests, per member */
#define PROMPT_MS 200 /* a prompt member answers within this time plus two round trips */
#define AT_ONCE_MS 15
#define STORE_TIMES 10  /* the object store's timeout, as a multiple of a member's */
#define RETURN_MS 30000 /* time to catch up with a member that was away */
#define PULL_MS 25      /* the pause between two pulls that only add resets. A shard needs two, so 256 take 13 s */
#define PULLS_PRESSED 4U
#define OVER_BYTES (UINT64_C(2) << 20)
#define COMPACT_PART 3U /* compact floors take at most a third of the memory */
#define COMPACTED_MS 500
#define WRITES_ON_THE_WAY 128U
#define LAGGING_TIMES 10 /* a member that timed out is skipped for this many timeouts */

static bool is_stream_closed(struct gossip *g, struct replica_id id, bool close, bool for_good) {
    return !g->config.stream_closed || g->config.stream_closed(g->config.applied.self, id, close, for_good);
}

bool stable_was_seen_for(struct gossip *g, uint32_t replica, int64_t ms) {
    struct vclock *seen = &g->replication->stable.first_seen;
    if (!vclock_get(seen, replica)) vclock_raise(seen, replica, (uint64_t)g->now.mono_us);
    return (g->now.mono_us - (int64_t)vclock_get(seen, replica)) / MS >= ms;
}

/* True if the replica's node has left or is gone, and this was known for down_ms. If a newer process of the node were alive, it would
 * have been seen by now. */
static bool is_gone_for_long(struct gossip *g, const struct member *m, uint32_t replica) {
    return !member_may_write(m) && stable_was_seen_for(g, replica, g->config.down_ms);
}

/* For a replica whose writes are here, but which is not a member: true if no more of its writes can arrive from the object store.
 *
 * Usually a newer process of its node is a member, and takes care of these writes. So its stream in the store is closed only if the
 * node has left or is gone. If the node is unknown, it is added as an unidentified member, and counts as down. */
bool stable_is_finished(struct gossip *g, uint32_t replica) {
    struct replica_id id = replicas_id(g->config.replicas, replica);
    struct member *m = member_of_node(g, id.node);
    if (replica == g->config.self_index || is_past(id) || replica_is_retired(g->config.replicas, replica) ||
        vclock_get(&g->replication->stable.finished, replica) || (m && (m->grace.runs || replica_id_compare(m->id, id) == 0)))
        return true;
    bool ours = id.node == g->config.self.node, unknown = !ours && !m;
    bool close = ours || (m && is_gone_for_long(g, m, replica));
    if (is_stream_closed(g, id, close, unknown)) {
        if (unknown) vclock_raise(&g->replication->stable.finished, replica, 1);
        return true;
    }
    if (unknown) members_add_unidentified(g, id, replica);
    return false;
}

static void member_look(struct gossip *g, struct member *m) {
    if (replica_is_retired(g->config.replicas, m->replica) && !member_may_write(m)) m->stream_closed = true;
    if (m->stream_closed || m->grace.runs) return;
    if (!member_may_write(m))
        m->stream_closed = is_stream_closed(g, m->id, true, true);
    else if (m->unidentified && is_stream_closed(g, m->id, false, true))
        m->gone = m->stream_closed = g->own.members_changed = true; /* other nodes gave the member up */
}

bool applied_is_durable(const struct gossip *g) { return !g->config.is_durable || g->config.is_durable(g->config.applied.self); }

/* Resets must be remembered for absent members, and for every process whose writes are here, even if this node never met it. More of
 * its writes may be read from the object store later, with increments that were reset meanwhile. */
bool members_need_resets(struct gossip *g) {
    struct vclock known = {0};
    g->replication->stable.needs_resets = duplicate_needs_resets(g);
    for (uint32_t i = 0; i < g->known_count; i++) {
        member_look(g, g->known[i]);
        if (!g->known[i]->present && member_needs_resets(g->known[i])) g->replication->stable.needs_resets = true;
    }
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        vclock_join(&known, &g->replication->shards[s].applied);
    }
    VCLOCK_EACH(e, &known)
    if (!stable_is_finished(g, e->replica)) g->replication->stable.needs_resets = true;
    vclock_fini(&known);
    g->replication->stable.others_need_resets = g->replication->stable.needs_resets;
    g->replication->stable.needs_resets |= !applied_is_durable(g);
    return g->replication->stable.needs_resets;
}

/* This node resyncs, so it must read the streams of all processes again. */
void stable_on_resync(struct gossip *g) {
    vclock_fini(&g->replication->stable.finished);
    for (uint32_t i = 0; i < g->known_count; i++) g->known[i]->stream_closed = false;
}

void stable_missed(struct gossip *g, struct member *m) {
    if (member_needs_resets(m)) g->replication->stable.needs_resets = true;
}

/* If more writes were stored, the next digest tells the peers. */
static void look_at_store(struct gossip *g, uint32_t shard) {
    struct shard_view *v = &g->replication->shards[shard];
    uint64_t waits = count_waiting(g, shard);
    if (waits < v->waits) v->changed = ++g->replication->digests.changes;
    v->waits = waits;
}

static void lower(struct vclock *v, uint32_t replica, uint64_t counter) {
    if (vclock_get(v, replica) <= counter) return;
    vclock_drop(v, replica);
    vclock_raise(v, replica, counter);
}

/* Finds the writes that every member has applied and that are in the object store. */
static void stable_vector(struct gossip *g, uint32_t s, struct vclock *out) {
    shard_view_look(g, s);
    vclock_copy(out, &g->replication->shards[s].applied);
    lower(out, g->config.self_index, vclock_get(out, g->config.self_index) - count_waiting(g, s));
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!member_needs_resets(m)) continue;
        accept_vector(g, m, s);
        vclock_meet(out, &m->replication->digests.accepted[s]);
        lower(out, m->replica, m->replication->digests.stored[s]);
    }
}

static bool remembers(struct gossip *g, uint32_t s) {
    struct shard *shard = g->config.shards[s];
    if (!shard_view_try_lock(g, s)) return false;
    bool any = shard_remembers(shard);
    shard_unlock(shard);
    return any;
}

/* ------------------------------------------------------------ memory pressure */

void gossip_press(struct gossip *g, unsigned press) {
    _Atomic unsigned *now = &g->replication->stable.press;
    if (atomic_load_explicit(now, memory_order_relaxed) != press && ~atomic_exchange(now, press) & press & PRESS_ASK) wake_sleeper(g);
}

enum resets_wait gossip_resets_wait(const struct gossip *g) {
    return atomic_load_explicit(&g->replication->stable.wait, memory_order_relaxed);
}

static bool misses_member(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_needs_resets(g->known[i]) && member_is_away(g, g->known[i])) return true;
    return false;
}

static bool uses_store(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_needs_resets(g->known[i]) && (g->known[i]->replication->digests.stores || g->known[i]->unidentified)) return true;
    return g->config.stored && g->config.stored(g->config.applied.self, 0) != UINT64_MAX;
}

/* True if the store has the awaited writes, or will get no later ones without them. */
static bool store_lets_forget(struct gossip *g, uint32_t s, const struct vclock *awaited, bool insists) {
    struct vclock unstored = {0};
    if (!g->replication->stable.stores) return true;
    VCLOCK_EACH(e, awaited) {
        const struct member *m = member_of_node(g, replicas_id(g->config.replicas, e->replica).node);
        uint64_t stored = m && m->present && m->replica == e->replica ? m->replication->digests.stored[s] : 0;
        if (e->replica == g->config.self_index) stored = g->config.stored ? g->config.stored(g->config.applied.self, s) : UINT64_MAX;
        if (e->counter > stored) vclock_raise(&unstored, e->replica, e->counter);
    }
    bool lets = !unstored.count || (g->config.may_forget ? g->config.may_forget(g->config.applied.self, s, &unstored, insists) : insists);
    vclock_fini(&unstored);
    return lets;
}

/* A returning member may have forgotten resets that the store lacks, and that this node never had. So the store is told. */
void stable_pulled(struct gossip *g, uint32_t shard, const struct member *from) {
    const struct member_digests *d = &from->replication->digests;
    bool is_back = g->now.mono_us - (d->away_us > from->found_us ? d->away_us : from->found_us) < RETURN_MS * MS;
    if (is_back && d->not_durable && g->config.may_forget) g->config.may_forget(g->config.applied.self, shard, NULL, true);
}

/* No member is durable while the store is down. Its applied writes still count, by the rule of accept_vector. */
static bool has_confirmed(struct gossip *g, struct member *m, uint32_t s, const struct vclock *awaited) {
    const struct member_digests *d = &m->replication->digests;
    accept_vector(g, m, s);
    bool has_arrived = vclock_get(&d->latest[s], m->replica) <= vclock_get(&g->replication->shards[s].applied, m->replica);
    return vclock_covers(has_arrived ? &d->latest[s] : &d->accepted[s], awaited);
}

static bool is_among_all(const struct gossip *g, const struct vclock *among) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_needs_resets(g->known[i]) && !vclock_get(among, g->known[i]->replica)) return false;
    return !g->replication->stable.others_need_resets;
}

/* The replicas whose resets may be forgotten; NULL: all. Resets are kept for a member that may yet bring its writes back (grace.h). */
static const struct vclock *all_but_graced(const struct gossip *g) {
    return grace_runs(g) && g->replication->grace.others.count ? &g->replication->grace.others : NULL;
}

static const struct vclock *among_or_all(const struct gossip *g, const struct vclock *among) {
    return g->replication->stable.stores && is_among_all(g, among) ? all_but_graced(g) : among;
}

static bool may_confirm(const struct gossip *g, const struct member *m) {
    return m->up && member_counts(m) && (!m->replication->digests.not_durable || g->replication->stable.stores);
}

static bool is_prompt(const struct gossip *g, const struct member *m) {
    return may_confirm(g, m) && g->now.mono_us >= m->replication->digests.lags_until_us;
}

static bool will_confirm(const struct gossip *g, const struct member *m) { return may_confirm(g, m) && !member_is_away(g, m); }

static bool lacks_reachable_member(const struct gossip *g, const struct vclock *among) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (will_confirm(g, g->members[i]) && !vclock_get(among, g->members[i]->replica)) return true;
    return false;
}

/* The shard is locked. `stable` is NULL while some member cannot confirm. */
static void forget_late(struct gossip *g, uint32_t s, const struct vclock *stable) {
    struct shard *shard = g->config.shards[s];
    const struct vclock *awaited = shard_late_resets_await(shard);
    struct vclock among = {0};
    if (!awaited) return;
    if (stable && vclock_covers(stable, awaited)) {
        shard_forget_late(shard, all_but_graced(g));
        return;
    }
    vclock_raise(&among, g->config.self_index, 1);
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (will_confirm(g, m) && has_confirmed(g, m, s, awaited)) vclock_raise(&among, m->replica, 1);
    }
    if (!lacks_reachable_member(g, &among)) shard_forget_late(shard, among_or_all(g, &among));
    vclock_fini(&among);
}

/* The shard is locked. A peer that gets a reset as a delta needs its floors, so own resets are remembered until they are sent. */
static void forget_early(struct gossip *g, uint32_t s, unsigned press) {
    struct shard_view *v = &g->replication->shards[s];
    struct shard *shard = g->config.shards[s];
    struct vclock among = {0};
    const struct vclock *awaited = shard_resets_await(shard);
    bool waits = awaited && vclock_get(awaited, g->config.self_index) > v->published;
    int64_t patience_us = (press & PRESS_AT_ONCE ? AT_ONCE_MS : PROMPT_MS) * MS;
    if (!v->resets_us) v->resets_us = g->now.mono_us;
    for (uint32_t i = 0; awaited && i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!is_prompt(g, m)) continue;
        if (has_confirmed(g, m, s, awaited))
            vclock_raise(&among, m->replica, 1);
        else if (g->now.mono_us - v->resets_us < patience_us + (press & PRESS_AT_ONCE ? 0 : 2 * round_trip_us(m)))
            waits = true;
        else
            m->replication->digests.lags_until_us = g->now.mono_us + LAGGING_TIMES * patience_us;
    }
    vclock_raise(&among, g->config.self_index, 1);
    if (awaited && !store_lets_forget(g, s, awaited, g->now.mono_us - v->resets_us >= STORE_TIMES * patience_us)) waits = true;
    if (!waits) v->resets_us = 0;
    if (awaited && !waits && lacks_reachable_member(g, &among))
        shard_forget_prompt(shard, &among);
    else if (awaited && !waits)
        shard_forget_among(shard, among_or_all(g, &among));
    vclock_fini(&among);
}

static uint64_t limit_of(const struct gossip *g) { return gossip_spill_memory(g) ? gossip_spill_memory(g) : own_maxmemory(g); }

/* After a partition, a full node deletes a counter for each one that it pulls. The resets stay until the member has pulled that shard too.
 * So a node that is beyond its limit does not run ahead of the member. Both may be beyond theirs, so neither stops altogether. */
bool stable_delays_pull(struct gossip *g, uint32_t shard, const struct member *m) {
    uint64_t most = limit_of(g);
    uint64_t used = g->config.memory ? atomic_load_explicit(&g->config.memory->bytes, memory_order_relaxed) : 0;
    if (!(atomic_load(&g->replication->stable.press) & PRESS_AT_ONCE) || used <= most || used - most <= most / 32 + OVER_BYTES)
        return false;
    if (g->replication->pulls.running >= PULLS_PRESSED) return true;
    uint64_t own = vclock_get(&g->replication->shards[shard].applied, g->config.self_index);
    if (vclock_get(&m->replication->digests.latest[shard], g->config.self_index) + WRITES_ON_THE_WAY >= own) return false;
    if (g->now.mono_us < g->replication->stable.pull_us) return true;
    g->replication->stable.pull_us = g->now.mono_us + PULL_MS * MS;
    return false;
}

/* A member with more room may have the only copies of values, and would lose them when it resyncs. */
static void give_up_members(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count && members_have_majority(g); i++) {
        struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified || member_status_of(g, m) != MEMBER_DOWN) continue;
        if (g->now.mono_us - m->heard_us < g->config.down_ms * MS || (!m->replaced && maxmemory_of(m) > own_maxmemory(g))) continue;
        gossip_note(g, "member %s is declared gone before gossip-gone-ms, since its bookkeeping takes too much memory",
                    member_name(m).text);
        g->stats.members_given_up++;
        members_give_up(g, m);
    }
}

#define PASSES_A_ROUND_TRIP 4

/* Lengthens a pause to a part of the quickest member's round trip, which grows when nodes are short of CPU time. More passes would find no
 * more confirmations, and each asks all members for digests. */
static int64_t paced_us(const struct gossip *g, int64_t pause_us) {
    int64_t least_us = INT64_MAX;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->up && member_counts(m) && m->ack_us < least_us) least_us = m->ack_us;
    }
    return least_us != INT64_MAX && least_us / PASSES_A_ROUND_TRIP > pause_us ? least_us / PASSES_A_ROUND_TRIP : pause_us;
}

/* The pause begins at the end of a pass. A slow one would otherwise be due again after each frame. */
static void end_pass(struct gossip *g) { g->replication->stable.last_us = g->config.clock.now(g->config.clock.self).mono_us; }

/* True if compaction freed memory recently. The pressure flags lag behind. */
static bool compact_resets(struct gossip *g) {
    const struct mem_total *memory = g->config.memory;
    uint64_t most = limit_of(g);
    uint64_t before = memory ? atomic_load(&memory->stuck_bytes) : 0;
    for (uint32_t s = 0; before && s < g->config.shard_count; s++) {
        if (!shard_view_try_lock(g, s)) continue;
        shard_compact_resets(g->config.shards[s], most / COMPACT_PART / g->config.shard_count);
        shard_unlock(g->config.shards[s]);
    }
    uint64_t after = before ? atomic_load(&memory->stuck_bytes) : 0;
    if (after < before && before - after > (before + atomic_load(&memory->ended_bytes)) / 8)
        g->replication->stable.compacted_until_us = g->now.mono_us + COMPACTED_MS * MS;
    return g->now.mono_us < g->replication->stable.compacted_until_us;
}

/* Digests have priority over the answers to pulls. Too many would starve the writes that they should confirm. */
static bool regions_catch_up(const struct gossip *g) {
    bool any = g->own.far_state.catches_up;
    for (uint32_t i = 0; i < g->member_count; i++) any |= g->members[i]->up && g->members[i]->far_state.catches_up;
    return any && g->relay.region_count;
}

static int64_t pause_us(const struct gossip *g, unsigned press) {
    int64_t us = paced_us(g, PRESSED_MS * MS * (g->member_count + 1));
    return press & PRESS_ASK && us < STABLE_MS * MS && !regions_catch_up(g) ? us : STABLE_MS * MS;
}

/* Writes of peers cannot wait, so their resets pile up on a node that lags. */
static bool is_far_over(const struct gossip *g) {
    uint64_t used = g->config.memory ? atomic_load_explicit(&g->config.memory->bytes, memory_order_relaxed) : 0, most = limit_of(g);
    return used > most && used - most > most / 16;
}

static void forget_in(struct gossip *g, uint32_t s, bool all_there, unsigned press) {
    bool early = press & PRESS_FORGET;
    struct vclock stable = {0};
    if (!early) g->replication->shards[s].resets_us = 0;
    if (!(all_there || early) || !remembers(g, s)) return;
    if (all_there)
        stable_vector(g, s, &stable);
    else
        shard_view_look(g, s);
    resync_note_stable(g, s, &stable);
    if (shard_view_try_lock(g, s)) {
        if (all_there && grace_stable(g, g->config.shards[s], &stable))
            g->replication->shards[s].resets_us = 0;
        else if (early)
            forget_early(g, s, press);
        if (early) forget_late(g, s, all_there ? &stable : NULL);
        if (press & PRESS_AT_ONCE && is_far_over(g)) shard_compact_late_resets(g->config.shards[s]);
        shard_unlock(g->config.shards[s]);
    }
    vclock_fini(&stable);
}

/* The first pass notes which resets there are, and the second one forgets them. */
void stable_forget_now(struct gossip *g) {
    for (uint32_t s = members_need_resets(g) ? UINT32_MAX : 0; s < 2 * g->config.shard_count; s++) forget_in(g, s / 2, true, 0);
}

void stable_note_resets(struct gossip *g, const struct shard *shard) {
    if (shard_has_many_resets(shard) && gossip_resets_wait(g) == RESETS_WAIT_NOT)
        g->replication->stable.many_until_us = g->now.mono_us + STABLE_MS * MS;
}

/* Paces sliced jobs by the slowest reachable peer. A key transfer reserves no key, but asks for acks while it waits. */
static void tell_taken(struct gossip *g) {
    const struct mem_total *m = g->config.memory;
    if (!m || !(atomic_load(&m->reserved) || atomic_load(&m->reclaims) || atomic_load(&g->replication->digests.ask_acks))) return;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        uint64_t least = UINT64_MAX;
        for (uint32_t i = 0; i < g->member_count && publish_has_peers(g); i++) {
            const struct member *peer = g->members[i];
            if (!peer->up || !peer->near || !member_counts(peer) || member_is_away(g, peer)) continue;
            uint64_t has = member_confirmed(g, peer, s, g->config.self_index);
            if (has < least) least = has;
        }
        shard_set_taken(g->config.shards[s], least);
    }
}

void stable_tick(struct gossip *g) {
    tell_taken(g);
    unsigned press = atomic_load_explicit(&g->replication->stable.press, memory_order_relaxed);
    if (g->now.mono_us < g->replication->stable.many_until_us) press |= PRESS_ASK; /* a shard forgets all that is stable under one lock */
    bool is_first = !g->replication->stable.next_us;
    g->replication->stable.next_us = g->replication->stable.last_us + pause_us(g, press);
    if (!is_first && g->now.mono_us < g->replication->stable.next_us) return;
    g->replication->stable.last_us = g->now.mono_us;
    g->replication->stable.next_us = g->now.mono_us + pause_us(g, press);
    g->replication->stable.stores = uses_store(g);
    atomic_store(&g->replication->stable.wait, misses_member(g) || grace_runs(g) ? RESETS_WAIT_OWN : RESETS_WAIT_NOT);
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_is_away(g, g->known[i])) g->known[i]->replication->digests.away_us = g->now.mono_us;
    if (press & PRESS_ASK && !atomic_load(&g->paused)) atomic_store(&g->replication->digests.ask_acks, true);
    if (press & PRESS_GIVE_UP && compact_resets(g)) press &= ~(unsigned)PRESS_GIVE_UP;
    if (press & PRESS_GIVE_UP && !atomic_load(&g->paused)) give_up_members(g);
    grace_tick(g, press);
    resync_tick(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) look_at_store(g, s);
    bool all_there = !members_need_resets(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) forget_in(g, s, all_there, press);
    end_pass(g);
}
