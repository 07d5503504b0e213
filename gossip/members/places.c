/* Finds diskless members that were killed and replaced. They will not come back, so the cluster need not wait a day for them. A member that
 * is only partitioned looks the same, and may have acknowledged writes. It is awaited unless a new node has taken its place.
 *
 * Member tables tell when each node id arrived, and when it was last seen. Both are ages, so no clocks must agree. A member that falls
 * silent or leaves opens a place in its region. A new node takes the open place with its address, or else the one that opened last:
 *
 *   a is partitioned  b is killed    c arrives    d is killed    e arrives         c replaces b, and e replaces d; a is still awaited
 *
 * If members fall silent together, any of them may be the dead one. So they are replaced only when all their places are taken. */
#include <stdlib.h>

#include "gossip/members/state.h"
#include "gossip/members/places.h"

#define AGE_MS_MAX (UINT64_C(1) << 42)
#define TOGETHER_BEATS 2

static bool is_on(const struct gossip *g) { return g->config.replaced_ms && g->config.has_disk; }

static int64_t last_heard_us(const struct member *m) {
    int64_t reported_us = m->place.is_reported && m->place.heartbeat >= m->heartbeat ? m->place.last_us : m->heard_us;
    return m->transfer.fresh_us && m->transfer.fresh_us > reported_us ? m->transfer.fresh_us : reported_us;
}

/* ------------------------------------------------------------------- messages */

static void arrived_by(struct coming *a, int64_t at_us) {
    if (!a->known || at_us < a->at_us) *a = (struct coming){true, at_us};
}

/* Returns true if this node was diskless, and now has a disk. */
static bool look_at_self(struct gossip *g) {
    struct member_place *own = &g->own.place;
    enum disk_use before = own->disk;
    if (g->own.begun && !g->own.previous_process.node) arrived_by(&own->arrival, g->own.since_us);
    if (before != DISK_KEPT) own->disk = g->config.has_disk(g->config.applied.self) ? DISK_KEPT : DISK_NONE;
    return before == DISK_NONE && own->disk == DISK_KEPT;
}

static uint64_t age_ms(const struct gossip *g, int64_t at_us) {
    return at_us < g->now.mono_us ? (uint64_t)(g->now.mono_us - at_us) / MS : 0;
}

static void write_place(const struct gossip *g, struct wire_writer *w, uint32_t replica, const struct member_place *p, uint64_t heartbeat,
                        int64_t last_us) {
    wire_dot(w, dot_make(replica, 0));
    wire_u64(w, p->disk);
    wire_u64(w, heartbeat);
    wire_u64(w, age_ms(g, last_us));
    wire_u64(w, p->arrival.known ? age_ms(g, p->arrival.at_us) + 1 : 0);
}

void places_write(struct gossip *g, struct wire_writer *w, enum named named) {
    uint64_t count = 1;
    if (!is_on(g)) return;
    if (!g->own.place.disk || !g->own.place.arrival.known) look_at_self(g);
    for (uint32_t i = 0; i < g->known_count; i++) count += member_is_named(g, i, named);
    wire_u64(w, SECTION_PLACES);
    wire_u64(w, count);
    write_place(g, w, g->config.self_index, &g->own.place, g->own.heartbeat, g->now.mono_us);
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (member_is_named(g, i, named)) write_place(g, w, m->replica, &m->place, m->heartbeat, last_heard_us(m));
    }
}

/* Each gossip hop makes a time seem later, so the earliest is kept. */
static void merge(struct gossip *g, struct member *m, const struct member_place *reported) {
    struct member_place *p = &m->place;
    if (reported->disk > p->disk) {
        p->disk = reported->disk;
        members_note_change(g, m);
    }
    if (p->is_reported && (reported->heartbeat < p->heartbeat || (reported->heartbeat == p->heartbeat && reported->last_us >= p->last_us)))
        return;
    p->is_reported = true;
    p->heartbeat = reported->heartbeat;
    p->last_us = reported->last_us;
}

static void read_place(struct gossip *g, struct wire_reader *r) {
    uint32_t replica = dot_replica(wire_read_dot(r));
    uint64_t disk = wire_read_u64(r), heartbeat = wire_read_u64(r), silent_ms = wire_read_u64(r), arrived = wire_read_u64(r);
    if (disk > DISK_KEPT || silent_ms > AGE_MS_MAX || arrived > AGE_MS_MAX) r->bad = true;
    if (r->bad) return;
    struct replica_id id = replicas_id(g->config.replicas, replica);
    struct member *m = member_of_node(g, id.node);
    struct member_place *p = m ? &m->place : id.node == g->config.self.node ? &g->own.place : NULL;
    if (p && arrived) arrived_by(&p->arrival, g->now.mono_us - (int64_t)(arrived - 1) * MS);
    if (m && m->replica == replica)
        merge(g, m,
              &(struct member_place){
                  .disk = (enum disk_use)disk, .heartbeat = heartbeat, .last_us = g->now.mono_us - (int64_t)silent_ms * MS});
}

void places_read(struct gossip *g, struct wire_reader *r) {
    if (!members_section(r, SECTION_PLACES)) return;
    for (uint64_t count = wire_read_u64(r); count && !r->bad; count--) read_place(g, r);
}

/* ------------------------------------------------------------------ matching */

/* A node has arrived, or a place has opened. */
struct turn {
    const char *region, *address;
    int64_t at_us;
    uint64_t node;
    struct member *opens; /* the member whose place opened; NULL: an arrival */
    uint32_t group;       /* equal for places that opened together */
};

static int compare_turns(const void *left, const void *right) {
    const struct turn *a = left, *b = right;
    int by_region = strcmp(a->region, b->region);
    if (by_region) return by_region;
    if (a->at_us != b->at_us) return a->at_us < b->at_us ? -1 : 1;
    if (!a->opens != !b->opens) return a->opens ? 1 : -1;
    return a->node < b->node ? -1 : a->node > b->node;
}

static bool has_fallen_silent(const struct gossip *g, const struct member *m) {
    return !m->unidentified && (!member_counts(m) || g->now.mono_us - last_heard_us(m) >= g->config.suspect_ms * MS);
}

/* An arrival counts only after down_ms: by then the silence of the member that it replaces has been noticed. */
static bool has_arrived(const struct gossip *g, const struct coming *a) {
    return a->known && g->now.mono_us - a->at_us >= g->config.down_ms * MS;
}

static uint32_t list_turns(struct gossip *g, struct turn *out) {
    const struct coming *own = &g->own.place.arrival;
    uint32_t count = 0;
    if (has_arrived(g, own)) out[count++] = (struct turn){g->config.region, g->config.address, own->at_us, g->config.self.node, NULL, 0};
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        const struct coming *a = &m->place.arrival;
        int64_t last_us = last_heard_us(m);
        if (a->known && a->at_us > last_us) last_us = a->at_us;
        if (has_arrived(g, a)) out[count++] = (struct turn){m->region, m->address, a->at_us, m->id.node, NULL, 0};
        if (has_fallen_silent(g, m)) out[count++] = (struct turn){m->region, m->address, last_us, m->id.node, m, 0};
    }
    qsort(out, count, sizeof *out, compare_turns);
    return count;
}

/* A rolling update starts the new node before the old one leaves. So a leaver offers its place to nodes that arrived just before. */
static void put_leavers_first(const struct gossip *g, struct turn *turns, uint32_t count) {
    for (uint32_t i = 1; i < count; i++) {
        struct turn leaver = turns[i], *t = &turns[i];
        if (!leaver.opens || !leaver.opens->left) continue;
        for (; t > turns && strcmp(t[-1].region, leaver.region) == 0 && (!t[-1].opens || t[-1].opens->left); t--) {
            if ((leaver.at_us - t[-1].at_us) / MS >= g->config.replaced_ms) break;
            *t = t[-1];
        }
        *t = leaver;
    }
}

/* Assigns an open place to the arrival. */
static void take_place(const struct turn *arrival, struct turn **open, uint32_t count) {
    assert(count > 0);
    uint32_t at = count;
    while (at && !address_is_same(open[at - 1]->address, arrival->address)) at--;
    struct member_place *p = &open[(at ? at : count) - 1]->opens->place;
    p->state = at ? PLACE_TAKEN_AT_ADDRESS : PLACE_TAKEN;
    p->taken_us = arrival->at_us;
    if (at) memmove((void *)(open + at - 1), (void *)(open + at), (count - at) * sizeof(struct turn *));
}

static bool is_silence(const struct turn *t) { return t->opens && !t->opens->left; }

static void match(const struct gossip *g, struct turn *turns, uint32_t count) {
    struct turn **open = (struct turn **)mem_alloc(count * sizeof(struct turn *));
    uint32_t open_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct turn *t = &turns[i];
        bool follows = i && strcmp(t[-1].region, t->region) == 0;
        bool together =
            follows && is_silence(t) && is_silence(t - 1) && t->at_us - t[-1].at_us < TOGETHER_BEATS * g->config.heartbeat_ms * MS;
        t->group = together ? t[-1].group : i;
        if (!follows) open_count = 0;
        if (t->opens)
            open[open_count++] = t;
        else if (open_count)
            take_place(t, open, open_count--);
    }
    mem_free((void *)open);
}

static void reopen_groups(const struct turn *turns, uint32_t count) {
    bool *short_of_nodes = mem_zero(count, sizeof *short_of_nodes);
    for (uint32_t i = 0; i < count; i++)
        if (turns[i].opens && turns[i].opens->place.state == PLACE_OPEN) short_of_nodes[turns[i].group] = true;
    for (uint32_t i = 0; i < count; i++)
        if (turns[i].opens && turns[i].opens->place.state == PLACE_TAKEN && short_of_nodes[turns[i].group])
            turns[i].opens->place.state = PLACE_OPEN;
    mem_free(short_of_nodes);
}

static void find_replaced(struct gossip *g) {
    bool any = false;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        m->place.state = PLACE_OPEN;
        any = any || ((member_counts(m) || m->grace.runs) && m->place.disk == DISK_NONE && has_fallen_silent(g, m));
    }
    if (!any) return;
    struct turn *turns = mem_alloc((2 * g->known_count + 1) * sizeof *turns);
    uint32_t count = list_turns(g, turns);
    put_leavers_first(g, turns, count);
    match(g, turns, count);
    reopen_groups(turns, count);
    mem_free(turns);
}

/* A new heartbeat proves that this node outlived the newcomer's arrival, so it is not replaced. */
void places_met(struct gossip *g) { g->own.heartbeat += is_on(g); }

void places_tick(struct gossip *g) {
    if (!is_on(g)) return;
    bool got_disk = look_at_self(g);
    for (uint32_t i = 0; i < g->member_count && got_disk; i++)
        members_note_change(g, g->members[i]); /* triggers sending tables for a while */
    for (uint32_t i = g->known_count; i > 0; i--)
        if (member_is_history(g, g->known[i - 1])) known_drop(g, g->known[i - 1]);
    find_replaced(g);
}

/* ------------------------------------------------------------------ verdicts */

static bool has_lost_address(const struct member *m) { return m->replaced || m->place.state == PLACE_TAKEN_AT_ADDRESS; }

bool member_has_ended(const struct member *m) { return m->place.disk == DISK_NONE && has_lost_address(m); }

bool member_is_replaced(const struct gossip *g, const struct member *m) {
    return is_on(g) && m->place.disk == DISK_NONE && member_status_of(g, m) == MEMBER_DOWN &&
           (has_lost_address(m) || m->place.state == PLACE_TAKEN);
}

bool member_is_replaced_for_good(const struct gossip *g, const struct member *m) {
    return member_is_replaced(g, m) && (has_lost_address(m) || (g->now.mono_us - m->place.taken_us) / MS >= g->config.replaced_ms);
}

bool member_is_expelled(const struct gossip *g, const struct member *m) {
    bool has_lost_place = m->place.state == PLACE_TAKEN && (g->now.mono_us - m->place.taken_us) / MS >= g->config.replaced_ms;
    if (!m->grace.runs || (m->place.disk == DISK_NONE && has_lost_place)) return false;
    return member_silence_us(g, m, m->heard_us) / MS < g->config.gone_ms;
}

/* Without the member's record, an unretired replica would seem to belong to an unknown node, which may be partitioned. */
static bool has_only_retired_replicas(const struct replicas *replicas, uint64_t node) {
    for (uint32_t i = replicas_count(replicas); i > 1; i--)
        if (replicas_id(replicas, i - 1).node == node && !replica_is_retired(replicas, i - 1)) return false;
    return true;
}

/* A member with a disk may come back as another replica, with old data. Only its record tells that it must resync then. */
bool member_is_history(const struct gossip *g, const struct member *m) {
    return m->place.disk == DISK_NONE && !member_is_heard(g, m) && (!m->present || !member_may_write(m)) &&
           replica_is_retired(g->config.replicas, m->replica) && has_only_retired_replicas(g->config.replicas, m->id.node);
}

bool gossip_peer_may_have_disk(struct gossip *g) {
    bool may = false;
    pthread_mutex_lock(&g->lock);
    for (uint32_t i = 0; i < g->member_count; i++) may |= g->members[i]->place.disk != DISK_NONE;
    pthread_mutex_unlock(&g->lock);
    return may;
}
