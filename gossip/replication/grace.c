/* A member that is gone may only be partitioned, with writes that no other node has. During its **grace period** it can come back with its
 * data, which merge as after any partition. It needs no step of its own for that, so it may crash at any moment.
 *
 * The cluster no longer waits for the member, and keeps only what that merge needs:
 *
 *   its replicas and its stream     no replica is retired (retire.c), and its stream in the object store stays open (stable.c)
 *   resets of its increments        until memory is short (lattice/replication/resets.h)
 *   expired keys that it may have   within their budget, since it may have refreshed them (expired.c)
 *   revocations that have ended     since it may have written to their keys
 *
 * Replicas and revocations grow without bound. So a node with a majority ends the grace period when they are too many, or after a week. */
#include "gossip/replication/grace.h"

#include "gossip/replication/replication.h"
#include "lattice/replication/resets.h"

#define GRACE_MS (INT64_C(7) * 86400000)
#define STARTS_LEAST 32U /* restarts that a grace period tolerates, plus two per member for rolling restarts */
#define ENDED_BYTES_A_SHARD (UINT64_C(64) << 10)

static bool is_in_grace(const struct gossip *g, const struct member *m) { return m->grace.runs || duplicate_in_grace(g, m); }

static int64_t lasted_ms(const struct gossip *g, const struct member *m) {
    return (g->now.mono_us - (m->grace.runs ? m->grace.since_us : m->duplicate.former.until_us)) / MS;
}

static uint32_t count_in_grace(const struct gossip *g) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->known_count; i++) count += is_in_grace(g, g->known[i]);
    return count;
}

bool grace_runs(const struct gossip *g) { return count_in_grace(g); }

int64_t grace_since_ms(const struct gossip *g) {
    int64_t latest_ms = 0;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        int64_t since_ms = g->now.wall_ms - lasted_ms(g, m);
        if (is_in_grace(g, m) && since_ms > latest_ms) latest_ms = since_ms;
    }
    return latest_ms;
}

/* ------------------------------------------------------------------- ending */

static void end_grace(struct gossip *g, struct member *m, const char *why) {
    assert(is_in_grace(g, m));
    m->duplicate.former.until_us = 0;
    if (!m->grace.runs) {
        gossip_note(g, "the earlier process of member %s is not waited for any more: %s", member_name(m).text, why);
        return;
    }
    gossip_note(g, "member %s has no grace period any more, and must resync if it comes back: %s", member_name(m).text, why);
    members_declare_gone(g, m);
}

static uint32_t count_writers(const struct gossip *g) {
    struct vclock all = {0};
    for (uint32_t s = 0; s < g->config.shard_count; s++) vclock_join(&all, &g->replication->shards[s].applied);
    uint32_t count = all.count;
    vclock_fini(&all);
    return count;
}

/* True if ended revocations take too much memory. Resets are dropped first, which costs the member less. */
static bool revocations_press(const struct gossip *g, unsigned press) {
    const struct mem_total *memory = g->config.memory;
    uint64_t ended = memory ? atomic_load(&memory->ended_bytes) : 0, most = memory ? atomic_load(&memory->revoked_bytes_max) : 0;
    if (!ended) return false;
    if (ended > g->config.shard_count * ENDED_BYTES_A_SHARD || (most && ended > most / 2)) return true;
    return press & g->replication->grace.last_press & PRESS_GIVE_UP && ended > atomic_load(&memory->stuck_bytes);
}

/* Returns why the grace period ends, or NULL. Total starts are limited too, since with constant crashes some grace period would always
 * run. */
static const char *why_over(const struct gossip *g, struct member *m, uint32_t writers, unsigned press) {
    uint32_t *at_first = m->grace.runs ? &m->grace.writers : &m->duplicate.former.writers;
    uint32_t starts_max = STARTS_LEAST + 2 * g->member_count;
    if (!*at_first) *at_first = writers;
    if (m->grace.runs && member_has_ended(m)) return "it had no disk, and another node has its address";
    if (lasted_ms(g, m) >= GRACE_MS) return "a week has passed";
    if (count_in_grace(g) > 2 * starts_max && m->place.disk == DISK_NONE) return "too many members are gone";
    if (g->config.retire.after_ms && (writers > *at_first + starts_max || writers > 2 * starts_max + g->member_count))
        return "too many old replica ids wait to be freed";
    return revocations_press(g, press) ? "too many revocations are kept for it" : NULL;
}

static void end_overdue(struct gossip *g, unsigned press) {
    uint32_t writers = count_writers(g);
    bool may_end = g->own.joined && !atomic_load(&g->paused) && members_have_majority(g);
    for (uint32_t i = 0; i < g->known_count && may_end; i++) {
        struct member *m = g->known[i];
        if (!is_in_grace(g, m) || (m->grace.runs && m->present)) continue;
        const char *why = why_over(g, m, writers, press);
        if (why) end_grace(g, m, why);
    }
    g->replication->grace.last_press = press;
}

bool gossip_end_grace(struct gossip *g, uint64_t node, const char *why) {
    bool has_ended = false;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->known_count; i++) {
        if (!is_in_grace(g, g->known[i]) || (node && g->known[i]->id.node != node)) continue;
        end_grace(g, g->known[i], why);
        has_ended = true;
    }
    members_save(g);
    pthread_mutex_unlock(&g->lock);
    return has_ended;
}

bool gossip_shut_out(struct gossip *g, uint64_t node, const char *why) {
    pthread_mutex_lock(&g->lock);
    struct member *m = member_of_node(g, node);
    if (m && is_in_grace(g, m)) {
        end_grace(g, m, why);
        members_save(g);
    }
    bool is_done = !m || member_may_write(m) || m->stream_closed;
    pthread_mutex_unlock(&g->lock);
    return is_done;
}

/* A process without any write has no stream to wait for. */
bool gossip_has_read_process(struct gossip *g, struct replica_id id) {
    uint32_t replica = 0;
    pthread_mutex_lock(&g->lock);
    for (uint32_t s = 0; s < g->config.shard_count && !replica; s++) {
        VCLOCK_EACH(e, &g->replication->shards[s].applied)
        if (replica_id_compare(replicas_id(g->config.replicas, e->replica), id) == 0) replica = e->replica;
    }
    bool has_read = !replica || stable_is_finished(g, replica);
    pthread_mutex_unlock(&g->lock);
    return has_read;
}

struct replica_id gossip_process_of(struct gossip *g, uint64_t node) {
    pthread_mutex_lock(&g->lock);
    const struct member *m = member_of_node(g, node);
    struct replica_id id = node == g->config.self.node ? g->config.self : m && member_counts(m) ? m->id : (struct replica_id){0};
    pthread_mutex_unlock(&g->lock);
    return id;
}

void gossip_forget_suspect(struct gossip *g, uint64_t node) {
    pthread_mutex_lock(&g->lock);
    struct member *m = member_of_node(g, node);
    if (m && member_status_of(g, m) != MEMBER_UP) members_give_up(g, m);
    members_save(g);
    pthread_mutex_unlock(&g->lock);
}

bool gossip_grace_runs(struct gossip *g) {
    pthread_mutex_lock(&g->lock);
    bool runs = grace_runs(g);
    pthread_mutex_unlock(&g->lock);
    return runs;
}

uint32_t gossip_count_in_grace(const struct gossip *g) { return atomic_load(&g->replication->grace.count); }

/* ---------------------------------------------------------------- forgetting */

static void list_others(struct gossip *g, struct vclock *out) {
    for (uint32_t i = 1, count = replicas_count(g->config.replicas); i < count; i++) {
        struct replica_id id = replicas_id(g->config.replicas, i);
        const struct member *m = member_of_node(g, id.node);
        if (!m || !(m->grace.runs || duplicate_awaited(g, m, id)) || replica_is_retired(g->config.replicas, i)) vclock_raise(out, i, 1);
    }
}

void grace_tick(struct gossip *g, unsigned press) {
    struct grace *grace = &g->replication->grace;
    vclock_fini(&grace->others);
    atomic_store(&grace->count, count_in_grace(g));
    if (!grace_runs(g)) {
        grace->last_press = 0;
        return;
    }
    if (g->now.mono_us >= grace->next_us) {
        grace->next_us = g->now.mono_us + g->config.heartbeat_ms * MS;
        end_overdue(g, press);
    }
    if (!(press & PRESS_GIVE_UP)) list_others(g, &grace->others);
}

bool grace_stable(struct gossip *g, struct shard *shard, const struct vclock *stable) {
    const struct vclock *others = &g->replication->grace.others;
    return grace_runs(g) ? shard_stable_among(shard, stable, others->count ? others : NULL) : shard_stable(shard, stable);
}
