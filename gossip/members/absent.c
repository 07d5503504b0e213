/* Members that were not heard for a while.
 *
 * If nodes are often replaced, such as pods without a volume, a cluster soon knows more dead members than living ones. So only members
 * that are heard are **present**: they have a link, queues, and vectors of what they have applied. The others are **absent**, and take
 * one small record each.
 *
 *   present --- silent for down_ms ---> absent --- heard again, by this node or by others ---> present
 *
 * An absent member may come back with its data, and may have missed any reset. So all resets are remembered until it is declared gone, or
 * has left.
 *
 * Members may also be absent because the network was cut in two. To find them again, one absent member is dialled at each heartbeat,
 * those that were dialled least often first. One connection between the two halves is enough: by it, the tables of members tell all
 * others who lives. Members that have left, or whose grace period is over, are not dialled. They become present when they send something. */

#include "gossip/members/state.h"

/* ------------------------------------------------------------ by node id */

/* Returns the index of a node in g->known, or the index at which it would be inserted. */
static uint32_t place_of(const struct gossip *g, uint64_t node) {
    uint32_t lo = 0, hi = g->known_count;
    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;
        if (g->known[mid]->id.node < node) lo = mid + 1;
        else hi = mid;
    }
    return lo;
}

struct member *member_of_node(struct gossip *g, uint64_t node) {
    uint32_t at = place_of(g, node);
    return at < g->known_count && g->known[at]->id.node == node ? g->known[at] : NULL;
}

struct member *member_known(struct gossip *g, struct replica_id id) {
    struct member *m = member_of_node(g, id.node);
    return m && replica_id_compare(m->id, id) == 0 ? m : NULL;
}

/* Members with the greatest number are forgotten first:
 *   3   it has left or is gone, and none of its writes can turn up any more
 *   2   it has left or is gone
 *   1   it is absent, and may come back
 *   0   it is present, and must not be forgotten */
static int forget_priority(const struct member *m) {
    if (m->present) return 0;
    return member_needs_resets(m) || m->grace.runs ? 1 + !member_counts(m) : 3;
}

void known_drop(struct gossip *g, struct member *m) {
    uint32_t at = place_of(g, m->id.node);
    member_make_absent(g, m);
    member_cut_off(g, m);
    mem_free(m);
    memmove(g->known + at, g->known + at + 1, (--g->known_count - at) * sizeof *g->known);
    g->own.members_changed = true;
}

static bool forget_one(struct gossip *g) {
    struct member *least = NULL;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        int more = forget_priority(m) - (least ? forget_priority(least) : 0);
        if (more > 0 || (more == 0 && least && m->heard_us < least->heard_us)) least = m;
    }
    if (!least) return false;
    if (member_counts(least))
        gossip_note(g, "there are more than %u members, so member %s, which is down, was forgotten. Use ANNEAL FORGET for nodes that will not come back",
                    KNOWN_MAX, member_name(least).text);
    known_drop(g, least);
    return true;
}

struct member *known_add(struct gossip *g, uint64_t node, bool lives) {
    if (g->known_count == KNOWN_MAX && (!lives || !forget_one(g))) return NULL;
    uint32_t at = place_of(g, node);
    struct member *m = mem_zero(1, g->member_bytes);
    *m = (struct member){.id.node = node, .link = -1};
    memmove(g->known + at + 1, g->known + at, (g->known_count++ - at) * sizeof *g->known);
    g->known[at] = m;
    return m;
}

/* ----------------------------------------------------------------- places */

/* Makes a member absent that is silent, or that this node has never heard and cannot reach. Returns false if there is none. */
static bool make_place(struct gossip *g) {
    struct member *silent = NULL;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        bool idle = member_status_of(g, m) >= MEMBER_SUSPECT || (!m->last_message_us && !m->up);
        if (idle && (!silent || m->heard_us < silent->heard_us)) silent = m;
    }
    if (silent) member_make_absent(g, silent);
    return silent;
}

bool member_make_present(struct gossip *g, struct member *m) {
    if (m->present) return true;
    if (g->member_count == MEMBERS_MAX && !make_place(g)) return false;
    if (!m->up || m->near) member_hangup(g, m); /* a new link dials at once, also for broadcasts */
    m->present = true;
    m->refused = false;
    g->members[g->member_count++] = m;
    members_tell(g, MEMBER_COMES, m);
    return true;
}

void member_make_absent(struct gossip *g, struct member *m) {
    if (!m->present) return;
    uint32_t at = 0;
    while (g->members[at] != m) at++;
    g->members[at] = g->members[--g->member_count];
    member_cut_off(g, m);
    buf_fini(&m->unreached);
    m->present = false;
    m->absence = (struct absence){.dial_us = g->now.mono_us};
    m->beat_us = m->unlinked_us = 0;
    m->logged_indirect = false;
    members_tell(g, MEMBER_GOES, m);
    members_tell(g, MEMBER_MISSED, m);
}

/* ---------------------------------------------------------------- dialling */

/* All in heartbeats. */
#define PROBE_BEATS 2       /* how long to wait for a connection, */
#define PROBE_BEATS_UP 10   /* and then for a message */
#define WAIT_BEATS_LEAST 4u /* the longest wait between two attempts is twice the number of absent members, and at least this */

/* Ends an attempt to reach an absent member. The wait until the next one doubles each time. If all members have reached the longest
 * wait, one of them is dialled at every second heartbeat. */
static void give_up(struct gossip *g, struct member *m) {
    uint32_t absent = g->known_count - g->member_count, most = 2 * absent > WAIT_BEATS_LEAST ? 2 * absent : WAIT_BEATS_LEAST;
    uint32_t beats = m->absence.dials < 16 && 1u << m->absence.dials < most ? 1u << m->absence.dials : most;
    int64_t wait_us = beats * g->config.heartbeat_ms * MS;
    member_hangup(g, m);
    transfer_forget(g, m);
    m->absence.dials++;
    m->absence.dial_us = g->now.mono_us + wait_us * 3 / 4 + (int64_t)rng_below(&g->rng, (uint64_t)wait_us / 2 + 1);
}

static bool is_due(const struct gossip *g, const struct member *m) {
    return m->refused || ((member_counts(m) || m->grace.runs) && !m->replaced && *m->address && m->absence.dial_us <= g->now.mono_us);
}

static bool is_before(const struct member *a, const struct member *b) {
    if (a->refused != b->refused) return a->refused;
    return a->absence.dials != b->absence.dials ? a->absence.dials < b->absence.dials : a->absence.dial_us < b->absence.dial_us;
}

void absent_tick(struct gossip *g) {
    struct member *next = NULL;
    uint32_t probes = 0;
    for (uint32_t i = 0; i < g->known_count; i++) {
        struct member *m = g->known[i];
        if (m->present) continue;
        bool is_patient = !m->near && m->absence.dials % 4 == 3; /* the handshake may stand in a long queue */
        int64_t most_us = (m->up || is_patient ? PROBE_BEATS_UP : PROBE_BEATS) * g->config.heartbeat_ms * MS;
        if (m->link >= 0 && (!is_due(g, m) || g->now.mono_us - m->dialled_us >= most_us)) give_up(g, m);
        if (m->link >= 0) probes++;
        else if (is_due(g, m) && (!next || is_before(m, next))) next = m;
    }
    if (next && probes < PROBES_MAX) member_dial(g, next);
}
