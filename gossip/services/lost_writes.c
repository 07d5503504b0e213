/* Answers are computed ahead, since the caller may hold a shard's lock. A leaf can make up any number of processes, so those without a
 * replica index share their answers, and displace no others. */
#include "gossip/services/lost_writes.h"

#include "core/locks.h"
#include "core/sorted.h"
#include "gossip/services/services.h"

#define ASKED_MAX (2 * (size_t)MEMBERS_MAX)
#define CHECK_MS 100

struct silence {
    struct replica_id process; /* the node's latest process */
    int64_t us, earlier_us;    /* the silence of that process, and of the node's earlier ones */
};

struct lost_writes {
    pthread_mutex_t lock; /* guards the fields above `account` */
    struct asked {
        struct replica_id process;
        bool has_all;
    } * asked; /* a ring; NULL until the first query */
    size_t count;
    struct unknown {
        bool has_all;
        struct sorted except; /* ids of nodes */
    } unknown;
    struct sorted silences; /* by node */
    int64_t uptime_us;
    struct mem_account account;
    atomic_bool is_used, is_wanted, has_new;
    int64_t next_us;
};

void lost_writes_init(struct gossip *g) {
    g->services->lost_writes = mem_zero(1, sizeof *g->services->lost_writes);
    lock_init(&g->services->lost_writes->lock, LOCK_LOST_WRITES);
}

void lost_writes_free(struct gossip *g) {
    pthread_mutex_destroy(&g->services->lost_writes->lock);
    sorted_fini(&g->services->lost_writes->unknown.except, &g->services->lost_writes->account);
    sorted_fini(&g->services->lost_writes->silences, &g->services->lost_writes->account);
    mem_free(g->services->lost_writes->asked);
    mem_free(g->services->lost_writes);
}

static bool is_peer(const struct gossip *g, const struct member *m) {
    return member_counts(m) && !m->unidentified && !member_is_replaced(g, m);
}

/* Digests are incremental, so none may be missing. */
static bool has_digest_of(const struct gossip *g, const struct member *m) {
    if (!member_counts(m)) return true;
    if (!m->present || !member_is_reached(g, m)) return false;
    return m->replication->report.joined && m->replication->digests.later <= m->replication->digests.number;
}

/* A node in a majority waits only replaced_ms for an absent member, which seldom has writes that all others lack. A suspect member is
 * always awaited, since it still counts for that majority. */
static bool has_enough_digests(const struct gossip *g) {
    bool may_skip = g->config.replaced_ms && members_have_majority(g);
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        bool is_away = member_status_of(g, m) >= MEMBER_DOWN && member_silence_us(g, m, m->heard_us) / MS >= g->config.replaced_ms;
        if (!has_digest_of(g, m) && !(may_skip && is_away)) return false;
    }
    return true;
}

/* An address of `join` that has never answered is awaited as long as a member that is down. */
static bool awaits_join(const struct gossip *g) {
    int64_t wait_ms = g->known_count && g->config.replaced_ms ? g->config.replaced_ms : g->config.gone_ms;
    return joins_silent(g) && (g->now.mono_us - g->own.since_us) / MS < wait_ms;
}

/* An unknown node usually belongs to an earlier cluster, or was removed long ago. But a node that has just started may not have met it
 * yet. */
static bool knows_all_nodes(const struct gossip *g) {
    if (!g->own.joined || awaits_join(g)) return false;
    return members_have_majority(g) && g->now.mono_us - g->own.since_us >= 2 * g->config.heartbeat_ms * MS;
}

static bool may_arrive(struct gossip *g, struct replica_id process) {
    const struct member *m = member_known(g, process);
    return (m && member_may_write(m)) || tokens_may_arrive(g, process);
}

static bool has_all_of(struct gossip *g, struct replica_id process) {
    if (!g->own.joined || may_arrive(g, process)) return false;
    return process.node == g->config.self.node || member_of_node(g, process.node) ? has_enough_digests(g) : knows_all_nodes(g);
}

/* An unreachable node may have a new process, so it is listed in `except`. */
static void check_unknown(struct gossip *g) {
    struct lost_writes *l = g->services->lost_writes;
    struct unknown unknown = {knows_all_nodes(g), {.width = sizeof(uint64_t)}};
    bool has_enough = has_enough_digests(g);
    if (!has_enough && !member_of_node(g, g->config.self.node)) sorted_add(&unknown.except, &g->config.self.node, &l->account);
    for (uint32_t i = 0; i < g->known_count; i++)
        if (!has_enough || !has_digest_of(g, g->known[i])) sorted_add(&unknown.except, &g->known[i]->id.node, &l->account);
    pthread_mutex_lock(&l->lock);
    sorted_fini(&l->unknown.except, &l->account);
    l->unknown = unknown;
    pthread_mutex_unlock(&l->lock);
}

static void check_silences(struct gossip *g) {
    struct lost_writes *l = g->services->lost_writes;
    struct sorted silences = {.width = sizeof(struct silence)};
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        struct silence one = {m->id, member_silence_us(g, m, m->heard_us), member_silence_us(g, m, m->found_us)};
        sorted_add(&silences, &one, &l->account);
    }
    pthread_mutex_lock(&l->lock);
    sorted_fini(&l->silences, &l->account);
    l->silences = silences;
    l->uptime_us = g->own.begun ? g->now.mono_us - g->own.since_us : 0;
    pthread_mutex_unlock(&l->lock);
}

static void check(struct gossip *g) {
    struct lost_writes *l = g->services->lost_writes;
    atomic_store(&l->has_new, false);
    l->next_us = g->now.mono_us + CHECK_MS * MS;
    check_unknown(g);
    check_silences(g);
    atomic_store(&l->is_wanted, false);
    pthread_mutex_lock(&l->lock);
    for (size_t i = 0; i < l->count && i < ASKED_MAX; i++) {
        struct asked one = l->asked[i];
        pthread_mutex_unlock(&l->lock);
        one.has_all = one.has_all ? !may_arrive(g, one.process) : has_all_of(g, one.process);
        pthread_mutex_lock(&l->lock);
        if (replica_id_compare(l->asked[i].process, one.process) == 0) l->asked[i] = one;
    }
    pthread_mutex_unlock(&l->lock);
}

void lost_writes_tick(struct gossip *g) {
    const struct lost_writes *l = g->services->lost_writes;
    if (atomic_load_explicit(&l->is_used, memory_order_relaxed) && g->now.mono_us >= l->next_us) check(g);
}

void gossip_check_ended(struct gossip *g) {
    if (!atomic_load(&g->services->lost_writes->has_new)) return;
    gossip_enter(g);
    check(g);
    pthread_mutex_unlock(&g->lock);
}

static bool ask(struct lost_writes *l, struct replica_id process) {
    for (size_t i = 0; i < l->count && i < ASKED_MAX; i++)
        if (replica_id_compare(l->asked[i].process, process) == 0) return l->asked[i].has_all;
    if (!l->asked) l->asked = mem_alloc(ASKED_MAX * sizeof *l->asked);
    l->asked[l->count++ % ASKED_MAX] = (struct asked){process, false};
    atomic_store(&l->has_new, true);
    return false;
}

bool gossip_has_all_of(struct gossip *g, struct replica_id process) {
    struct lost_writes *l = g->services->lost_writes;
    bool is_known = replicas_find(g->config.replicas, process);
    pthread_mutex_lock(&l->lock);
    bool has_all = is_known ? ask(l, process) : l->unknown.has_all && !sorted_has(&l->unknown.except, process.node);
    pthread_mutex_unlock(&l->lock);
    if (!atomic_exchange(&l->is_used, true)) atomic_store(&l->has_new, true);
    if (!atomic_exchange(&l->is_wanted, true)) wake_sleeper(g);
    return has_all;
}

int64_t gossip_silence_us(struct gossip *g, struct replica_id process) {
    struct lost_writes *l = g->services->lost_writes;
    pthread_mutex_lock(&l->lock);
    const struct silence *s = sorted_get(&l->silences, process.node);
    int64_t us = !s ? l->uptime_us : s->process.incarnation == process.incarnation ? s->us : s->earlier_us;
    pthread_mutex_unlock(&l->lock);
    return us;
}

struct gossip_reach gossip_reach(struct gossip *g) {
    struct gossip_reach reach = {1, 1};
    gossip_enter(g);
    for (uint32_t i = 0; i < g->known_count; i++) {
        if (!is_peer(g, g->known[i])) continue;
        reach.members++;
        reach.reached += member_status_of(g, g->known[i]) == MEMBER_UP;
    }
    pthread_mutex_unlock(&g->lock);
    return reach;
}

void gossip_copy_applied(struct gossip *g, struct vclock *applied) {
    gossip_enter(g);
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        shard_view_look(g, s);
        vclock_replace(&applied[s], &g->replication->shards[s].applied);
    }
    pthread_mutex_unlock(&g->lock);
}

bool gossip_members_have(struct gossip *g, const struct vclock *applied) {
    gossip_enter(g);
    bool all = members_have_majority(g);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!is_peer(g, m) || member_status_of(g, m) == MEMBER_DOWN) continue;
        for (uint32_t s = 0; s < g->config.shard_count && all; s++) all = vclock_covers(&m->replication->digests.latest[s], &applied[s]);
    }
    pthread_mutex_unlock(&g->lock);
    return all;
}
