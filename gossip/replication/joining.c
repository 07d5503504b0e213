/* When a node that has just started has the data of the others. Until then its clients would miss keys that exist.
 *
 * It has joined when it has all that each node which it hears had at some time since it started (points.c). That is enough if one of these had joined
 * itself. If all of them have just started, another one may have the data. Then it also waits for the nodes that others know of, and for those at the
 * addresses of `join`:
 *
 * - A node that has loaded its own data waits for some seconds. Then it serves these data, as one side of a partition. So a cluster restarts
 *   although one member is lost. A node that takes a connection gets longer (one_way.c).
 * - A **new** node has nothing to serve, and silence does not say that there is no cluster. It waits until each of these nodes has answered, or its
 *   host has refused a connection. New nodes that hear it wait with it. It stays new over restarts, until it has joined.
 *
 * A node that has reached only itself has not joined, nor has one whose name in `join` has no address yet. It looks for others for new_cluster_ms. Then
 * it goes on alone, since the first pod of a service must become ready before the second one is started.
 *
 * A failed lookup does not say that a name has no address. So an empty node waits for the answer.
 * Else a rollout would replace all nodes with empty ones while DNS is down.
 *
 * In a group, it also waits until the mesh has joined, and for the members of its group that are up there (members/mesh.c).
 *
 * A node that has room also waits for the values that came as ghosts (fetch/fill.c). Else the next node could be stopped while it has
 * the only copies.
 *
 * After join_patience_ms without progress the node takes what it has, unless it is new or stranded (foreign.c). A time that the user has set counts
 * from the start, and also holds for a new node. */
#include "gossip/replication/joining.h"

#include <stdio.h>

#include "core/minmax.h"
#include "gossip/eviction/holdings.h"

#define ALONE_MS 3000
#define ALONE_TRIPS 6 /* two connections, a table and a digest */
#define PROBE_MS 2000 /* nodes that start together have answered by then */
#define STILL_MS 1000 /* a step that is so late shows that the process stood still */
#define NOTE_MS 5000
#define NOTE_SILENCE_MS 60000

static int64_t stalled_us(const struct gossip *g) { return g->now.mono_us - max_i64(g->own.since_us, g->replication->copying.progress_us); }

bool joining_is_overdue(const struct gossip *g) {
    return !g->config.join_follows_progress && g->now.mono_us - g->own.since_us >= g->config.join_patience_ms * MS;
}

/* A copy that could not begin has not stalled. */
static bool is_late(const struct gossip *g) {
    int64_t patience_us = g->config.join_patience_ms * MS;
    if (g->own.is_new) return joining_is_overdue(g);
    return joining_is_overdue(g) || (stalled_us(g) >= patience_us && g->now.mono_us - g->replication->copying.blocked_us >= patience_us);
}

/* --------------------------------------------------------------- a new node */

static bool sends_digests(const struct gossip *g, const struct member *m) { return m->beat_us && member_status_of(g, m) < MEMBER_DOWN; }

/* A member that had the data is awaited also while it restarts. */
static struct member *silent_member(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified || m->replaced || sends_digests(g, m)) continue;
        if (!m->is_vacant || g->replication->copying.has_met_joined) return m;
    }
    return NULL;
}

/* An address may lead to another group, so a node in a group leaves `join` to its mesh. */
static struct join *silent_join(const struct gossip *g) { return *g->config.group && !g->config.is_mesh ? NULL : joins_unanswered(g); }

bool joining_seeks(const struct gossip *g) { return g->own.is_new && (silent_member(g) || silent_join(g)); }

/* A member that cannot be dialled may be waiting for this node itself. */
static const struct member *seeking_member(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (member_counts(m) && m->up && sends_digests(g, m) && m->replication->report.seeks) return m;
    }
    return NULL;
}

static bool may_miss_cluster(const struct gossip *g) { return joining_seeks(g) || (g->own.is_new && seeking_member(g)); }

static bool is_vacant(const struct gossip *g, const char *address) { return !g->config.is_vacant || g->config.is_vacant(g->config.arg, address); }

/* One silent address is enough to wait, so the next is probed only after that one. */
static void probe_silent(struct gossip *g) {
    if (!g->own.is_new || g->now.mono_us - g->own.since_us < PROBE_MS * MS) return;
    for (struct member *m; (m = silent_member(g)); m->is_vacant = true)
        if (m->is_vacant || m->up || !is_vacant(g, m->address)) return;
    for (struct join *j; (j = silent_join(g)); j->is_vacant = true)
        if (j->up || !is_vacant(g, j->address)) return;
}

/* ------------------------------------------------------------------- writes */

/* A member tells no point until its digests have had all that it has. */
static bool has_what_it_had(struct gossip *g, const struct member *m) {
    if (points_reached_first(g, m)) return true;
    if (m->replication->digests.later > m->replication->digests.number) return false; /* it has told only its latest news */
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        if (!vclock_covers(&g->replication->shards[s].applied, &m->replication->digests.latest[s])) return false;
    }
    return !m->replication->report.point;
}

static bool is_searching(const struct gossip *g, int64_t waited_us) {
    enum joins_reach reach = joins_reach(g);
    return reach == JOINS_ASKED || (reach == JOINS_SEARCHING && (waited_us < ALONE_MS * MS || waited_us < g->config.new_cluster_ms * MS));
}

/* The writes of this process are only its settings. The mesh holds no keys, so it goes by the disk. */
static bool is_empty(struct gossip *g) {
    if (g->config.is_mesh) return !g->own.recovered;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        VCLOCK_EACH(e, &g->replication->shards[s].applied) {
            if (e->replica != g->config.self_index && e->counter) return false;
        }
    }
    return true;
}

/* A mesh that has joined other nodes knows where the group's members are. */
static bool awaits_lookup(struct gossip *g) {
    bool mesh_knows = g->groups.mesh.has_joined && joins_reach(g) == JOINS_OTHER_NODE;
    return joins_unresolved(g) && !mesh_knows && is_empty(g);
}

static bool is_blocked(struct gossip *g) {
    if (g->foreign.stranded || one_way_awaits_answer(g)) return true;
    return !g->own.has_writes && joins_reach(g) != JOINS_OTHER_NODE && awaits_lookup(g);
}

/* True if the nodes that have sent no digest are taken for absent. A member of another region gets until it is down. The distance to an
 * address of `join` is unknown, and may be long if there are regions. An address gets its time from when a lookup has brought it. */
static bool has_waited_for_silent(const struct gossip *g) {
    int64_t waited_us = g->now.mono_us - max_i64(g->own.since_us, joins_added_us(g));
    int64_t wait_us = max_i64(ALONE_MS, *g->config.region ? g->config.new_cluster_ms : 0) * MS, trip_us = 0;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!m->near && !m->beat_us && member_may_hold(m) && member_status_of(g, m) != MEMBER_DOWN) return false;
        trip_us = max_i64(trip_us, round_trip_us(m));
    }
    return waited_us >= wait_us + ALONE_TRIPS * trip_us && !one_way_awaits_answer(g);
}

static bool has_stood_still(const struct gossip *g) {
    return g->now.mono_us - g->replication->copying.stepped_us > (g->config.heartbeat_ms + STILL_MS) * MS;
}

/* A process that stood still has heard nobody, however long its peers seem to have been silent. */
static bool has_just_resumed(const struct gossip *g) {
    const struct copying *c = &g->replication->copying;
    return has_stood_still(g) || (c->resumed_us && g->now.mono_us - c->resumed_us < ALONE_MS * MS);
}

static bool has_joined(struct gossip *g) {
    int64_t waited_us = g->now.mono_us - g->own.since_us;
    bool heard = false, settled = !members_are_joining(g) && !one_way_awaits_answer(g), lacks = false, sure = false;
    if (g->foreign.stranded) return false;
    if (is_late(g)) return true;
    if (clocks_are_awaited(g)) return false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified || member_status_of(g, m) == MEMBER_DOWN) continue;
        if (!m->present || !m->beat_us) {
            settled = false;
            continue;
        }
        heard = true;
        settled = settled && !m->replication->report.seeks; /* its digest may come before the link to it is up */
        sure = sure || m->replication->report.joined;
        lacks = lacks || !has_what_it_had(g, m);
    }
    g->replication->copying.has_met_joined |= sure;
    if (!sure && (may_miss_cluster(g) || has_just_resumed(g))) return false;
    if (!heard && is_searching(g, waited_us)) return false;
    if (!sure && awaits_lookup(g)) return false;
    return !lacks && ((heard && sure) || (!groups_await_mesh(g) && (settled || has_waited_for_silent(g))));
}

void joining_begin(struct gossip *g) {
    struct copying *c = &g->replication->copying;
    if (!g->own.begun) {
        g->own.since_us = g->now.mono_us;
        g->own.members_changed |= members_save_as_new(g);
    } else if (has_stood_still(g)) {
        c->resumed_us = g->now.mono_us;
    }
    c->stepped_us = g->now.mono_us;
    g->own.begun = true;
}

/* ------------------------------------------------------------------- values */

/* A node without an SSD is a cache of any larger member, and does not replace it. */
static bool expects_all_values(const struct gossip *g) {
    if (own_maxmemory(g) == UINT64_MAX) return true;
    for (uint32_t i = 0; i < g->member_count && !gossip_spill_memory(g); i++) {
        const struct member *m = g->members[i];
        if (member_may_hold(m) && m->replication->room.known && maxmemory_of(m) > own_maxmemory(g)) return false;
    }
    return !atomic_load(&g->replication->elsewhere.is_full);
}

static uint64_t values_left(const struct gossip *g) {
    return g->config.memory && expects_all_values(g) ? atomic_load(&g->config.memory->ghosts) : 0;
}

/* A neighbour that has joined, and has no limit, has asked the other regions itself. */
static bool has_asked_full_neighbour(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->near && maxmemory_of(m) == UINT64_MAX && m->replication->report.joined && m->replication->room.asked_in) return true;
    }
    return false;
}

/* The members that a pass has yet to ask. Those that are down are not waited for. */
enum unasked { UNASKED_NONE, UNASKED_OUT_OF_REACH, UNASKED_IN_THIS_PASS };

static enum unasked find_unasked(const struct gossip *g) {
    enum unasked found = UNASKED_NONE;
    bool only_near = has_asked_full_neighbour(g);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->replication->room.asked_in || (only_near && !m->near) || !member_may_hold(m) || member_status_of(g, m) == MEMBER_DOWN) continue;
        if (m->replication->room.being_asked) return UNASKED_IN_THIS_PASS;
        found = UNASKED_OUT_OF_REACH;
    }
    return found;
}

/* Passes begin only when this node has the writes. Later ghosts are not waited for, since a full link brings new ones without end. */
static bool has_values(const struct gossip *g) {
    return !values_left(g) || (g->replication->elsewhere.pass && find_unasked(g) == UNASKED_NONE);
}

/* ----------------------------------------------------------------- progress */

/* Returns the time of the latest progress, or 0. New writes are no progress, or a busy cluster would hide a stall.
 * So only as many answers count as there are shards. */
static int64_t progress_of_writes(struct gossip *g) {
    struct copying *c = &g->replication->copying;
    uint64_t answers = g->stats.answers_received, lacks = 0;
    uint64_t arrived = g->stats.pieces_received + (answers < g->config.shard_count ? answers : g->config.shard_count);
    for (uint32_t i = 0; i < g->member_count; i++)
        if (!points_reached_first(g, g->members[i])) lacks += g->members[i]->replication->report.lack_count;
    int64_t at_us = arrived != c->arrived || lacks != c->lacks ? g->now.mono_us : 0;
    c->arrived = arrived;
    c->lacks = lacks;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        const struct pull *p = &g->replication->shards[s].pull;
        const struct member *m = p->token ? member_find(g, p->peer) : NULL;
        if (m && !points_reached_first(g, m)) at_us = max_i64(at_us, m->transfer.progress_us);
    }
    return at_us;
}

/* In a new region, the first node by id fetches the values, and passes them on (fetch/fill.c). */
static bool neighbour_copies(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->near && m->id.node < g->config.self.node && member_is_heard(g, m) && !m->replication->report.joined) return true;
    }
    return false;
}

/* Returns the time of the latest progress, or 0. A pass that asks only members which were asked before brings the end no nearer. */
static int64_t progress_of_values(struct gossip *g) {
    struct copying *c = &g->replication->copying;
    uint64_t left = values_left(g);
    bool has_fewer = !c->ghosts_least || left < c->ghosts_least, has_fetched = g->stats.fetches_answered != c->arrived;
    int64_t at_us = 0;
    c->arrived = g->stats.fetches_answered;
    if (has_fewer) c->ghosts_least = left;
    if (has_fewer) return g->now.mono_us;
    if (g->replication->elsewhere.pass && find_unasked(g) != UNASKED_IN_THIS_PASS && !neighbour_copies(g)) return 0;
    for (uint32_t i = 0; i < g->member_count; i++) at_us = max_i64(at_us, g->members[i]->transfer.progress_us);
    return has_fetched ? g->now.mono_us : at_us;
}

static uint32_t shards_left(const struct gossip *g) {
    uint32_t most = 0;
    for (uint32_t i = 0; i < g->member_count && !g->own.has_writes; i++)
        if (g->members[i]->replication->report.lack_count > most) most = g->members[i]->replication->report.lack_count;
    return most;
}

#define GIVE_UP "or restart with join-patience-ms 0 to serve without its data"

/* Returns false if this node waits for no silent node. */
static bool describe_silence(const struct gossip *g, char text[FIRST_COPY_TEXT_MAX]) {
    if (!g->own.is_new || g->now.mono_us - g->own.since_us < ALONE_MS * MS) return false;
    const struct member *silent = silent_member(g), *seeker = seeking_member(g);
    const struct join *j = joins_unanswered(g);
    if (silent)
        snprintf(text, FIRST_COPY_TEXT_MAX, "waiting for member %.150s, which does not answer. Start it, send ANNEAL FORGET if it is lost, " GIVE_UP,
                 member_name(silent).text);
    else if (j)
        snprintf(text, FIRST_COPY_TEXT_MAX, "waiting for %.150s of join, which does not answer. Check that node and the network, remove it from join, " GIVE_UP,
                 j->address);
    else if (seeker)
        snprintf(text, FIRST_COPY_TEXT_MAX, "waiting with member %.150s for a node that does not answer; its log file says which", member_name(seeker).text);
    return silent || j || seeker;
}

static struct first_copy describe(const struct gossip *g) {
    struct first_copy c = {.word = "done", .values_left = values_left(g)};
    double megabytes = (double)g->stats.bytes_received / 1e6;
    uint32_t left = shards_left(g), all = g->config.shard_count;
    const char *unresolved = joins_unresolved(g);
    if (g->own.has_values) return c;
    c.stalled_ms = stalled_us(g) / MS;
    c.word = g->own.has_writes ? "values" : left ? "writes" : "peers";
    if (g->own.has_writes)
        snprintf(c.text, sizeof c.text, "%llu values left to fetch, %.1f MB received", (unsigned long long)c.values_left, megabytes);
    else if (left)
        snprintf(c.text, sizeof c.text, "%u of %u shards copied, %.1f MB received", all - left, all, megabytes);
    else if (unresolved)
        snprintf(c.text, sizeof c.text, "waiting for DNS to resolve %.68s", unresolved);
    else if (!describe_silence(g, c.text))
        snprintf(c.text, sizeof c.text, "waiting for peers, %.1f MB received", megabytes);
    return c;
}

/* A copy that takes less than NOTE_MS leaves no line. */
static void note_progress(struct gossip *g) {
    struct copying *c = &g->replication->copying;
    int64_t every_ms = g->own.is_new && c->noted_us > c->progress_us ? NOTE_SILENCE_MS : NOTE_MS;
    if ((!c->progress_us && !g->own.is_new) || g->own.joined || g->foreign.stranded) return;
    if (is_late(g)) {
        if (!c->progress_us && !c->noted_us) return;
        gossip_note(g, "the initial sync %s (join-patience-ms), so this node serves with what it has: %s",
                    joining_is_overdue(g) ? "takes too long" : "has stalled", describe(g).text);
    } else if (g->now.mono_us - max_i64(c->noted_us, g->own.since_us) >= every_ms * MS) {
        c->noted_us = g->now.mono_us;
        gossip_note(g, "initial sync: %s", describe(g).text);
    }
}

/* ------------------------------------------------------------------ the end */

bool joining_has_writes(const struct gossip *g) { return g->own.has_writes; }

bool joining_is_over(struct gossip *g) {
    struct copying *c = &g->replication->copying;
    if (g->own.has_values) return true;
    if (!g->own.begun) return false; /* the time of a load is no wait for peers */
    c->progress_us = max_i64(c->progress_us, g->own.has_writes ? progress_of_values(g) : progress_of_writes(g));
    if (is_blocked(g)) c->blocked_us = g->now.mono_us;
    note_progress(g);
    g->own.has_writes = g->own.has_writes || has_joined(g);
    if (g->own.has_writes && g->own.is_new) {
        g->own.members_changed |= members_save_as_new(g);
        g->own.is_new = false;
    }
    g->own.has_values = g->own.has_writes && has_values(g);
    if (g->own.has_values && c->noted_us && !is_late(g))
        gossip_note(g, "the initial sync has ended after %lld s", (long long)((g->now.mono_us - g->own.since_us) / MS / 1000));
    bool joined = g->own.joined || g->own.has_values || (g->own.has_writes && is_late(g));
    if (joined == g->own.joined) return joined;
    g->own.joined = true;
    atomic_store(&g->groups.has_news, true);
    elsewhere_joined(g);
    return true;
}

bool gossip_awaits_cluster(const struct gossip *g) { return atomic_load(&g->own.awaits_cluster); }

static int64_t cluster_wait_ms(const struct gossip *g) {
    if (g->own.recovered) return 0;
    if (joins_silent(g)) return max_i64(g->config.new_cluster_ms, PROBE_MS);
    return joins_reach(g) == JOINS_OTHER_NODE ? 0 : g->config.new_cluster_ms;
}

void joining_tick(struct gossip *g) {
    if (gossip_awaits_cluster(g) && g->now.mono_us - g->own.since_us >= cluster_wait_ms(g) * MS)
        atomic_store(&g->own.awaits_cluster, false);
    probe_silent(g);
    joining_is_over(g);
}

bool gossip_has_writes(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool has = g->own.has_writes;
    pthread_mutex_unlock(&g->lock);
    return has;
}

bool gossip_has_synced(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool has = (g->own.recovered || g->replication->points.reached.count) && !g->replication->resync.then;
    pthread_mutex_unlock(&g->lock);
    return has;
}

bool gossip_has_values(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool has = g->own.has_values && !g->own.lacks_persistent;
    pthread_mutex_unlock(&g->lock);
    return has;
}

bool gossip_has_joined(struct gossip *g) {
    gossip_enter(g);
    bool over = joining_is_over(g);
    pthread_mutex_unlock(&g->lock);
    return over;
}

uint32_t gossip_joining_left(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    uint32_t left = shards_left(g);
    pthread_mutex_unlock(&g->lock);
    return left;
}

struct first_copy gossip_first_copy(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    struct first_copy copy = describe(g);
    pthread_mutex_unlock(&g->lock);
    return copy;
}
