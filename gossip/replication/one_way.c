/* Finds nodes that reach their peers, but that their peers cannot dial: gossip-advertise is wrong, or a firewall is in the way.
 *
 * A connection carries frames in one direction, so no peer can tell such a node what is wrong. The node sees only that it has a connection,
 * and gets no digest from the other end. A connection needs a running process there, so a peer that is down never looks like this.
 *
 * Any node that starts waits down_ms for these digests, since the peer may only be far away. A new node is unfit from then on, because it
 * would serve without the data. A node that restarts with its data goes on, as in a partition. */
#include <stdio.h>

#include "gossip/replication/replication.h"

#define GAP_BEATS 2            /* heartbeats allowed between a join link and the link to the member found there */
#define VERDICT_MS_LEAST 10000 /* a lower bound: short heartbeats make no peer faster, and no round trip has been measured yet */
#define NOTE_BEATS 5
#define NOTE_AGAIN_MS 60000

/* ---------------------------------------------------------------- this node */

static uint32_t count_reachable(const struct gossip *g) {
    uint32_t reachable = 0;
    for (uint32_t i = 0; i < g->member_count; i++) reachable += g->members[i]->beat_us != 0;
    return reachable;
}

/* True if this node's peers cannot reach the member either. Another process may have its address by now. */
static bool is_down_for_all(const struct gossip *g, const struct member *m) {
    return member_status_of(g, m) == MEMBER_DOWN && count_reachable(g);
}

/* With groups, the node at an address of `join` may answer in only one of the two gossip instances. */
static const char *silent_address(const struct gossip *g) {
    bool joins_count = !g->config.is_mesh && !(*g->config.group && g->mismatch.accepted);
    for (int link = 0; link < GOSSIP_LINKS; link++) {
        const struct member *m = g->links.member[link];
        const struct join *j = g->links.join[link];
        if (m && m->up && member_counts(m) && !m->beat_us && !is_down_for_all(g, m)) return m->address;
        if (j && j->up && j->unanswered && joins_count) return j->address;
    }
    return NULL;
}

/* Members that have just started prove nothing: a whole new region may be behind one firewall. */
static bool reaches_joined_member(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->beat_us && g->members[i]->replication->report.joined) return true;
    return false;
}

static bool reaches_all(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (member_counts(g->known[i]) && !g->known[i]->beat_us) return false;
    return !members_are_joining(g);
}

static bool has_other_cause(const struct gossip *g) {
    return mismatch_explains_silence(g) || foreign_is_heard(g) || g->own.refused || g->groups.refused || g->groups.noted_us ||
           g->duplicate.rival;
}

static bool is_new(const struct gossip *g) { return !g->own.recovered || !g->known_count; }

bool one_way_awaits_answer(const struct gossip *g) {
    const struct one_way *w = &g->replication->one_way;
    return w->since_us && (is_new(g) || g->now.mono_us - w->since_us < g->config.down_ms * MS);
}

static void note_self(struct gossip *g, const char *silent) {
    char theirs[GOSSIP_ADDRESS_MAX], own[GOSSIP_ADDRESS_MAX];
    snprintf(g->replication->one_way.blamed, GOSSIP_ADDRESS_MAX, "%s", silent);
    address_show(silent, theirs);
    address_show(g->config.address, own);
    gossip_note(
        g,
        "this node reaches %s, but nothing comes back. Unless that node is loading or frozen, it cannot connect to this one at %s: correct "
        "gossip-advertise, or open that port in the firewall",
        theirs, own);
}

/* While more members keep answering, the silent one may just be slow. */
static bool reaches_more(struct gossip *g) {
    struct one_way *w = &g->replication->one_way;
    uint32_t reachable = count_reachable(g);
    if (reachable > w->heard) w->heard_us = g->now.mono_us;
    w->heard = reachable;
    return w->heard_us && g->now.mono_us - w->heard_us < VERDICT_MS_LEAST * MS;
}

/* True if the blamed peer answers: it was only loading. Dead members would keep reaches_all false. */
static bool reaches_blamed(const struct gossip *g) {
    for (uint32_t i = 0; g->mismatch.is_one_way && i < g->member_count; i++)
        if (g->members[i]->beat_us && address_is_same(g->members[i]->address, g->replication->one_way.blamed)) return true;
    return false;
}

/* An unfit node stays unfit while its peer restarts. */
static void judge_self(struct gossip *g) {
    struct one_way *w = &g->replication->one_way;
    w->is_over = w->is_over || g->own.has_writes || joining_is_overdue(g) || reaches_joined_member(g);
    bool is_cleared = w->is_over || has_other_cause(g) || reaches_all(g) || reaches_blamed(g);
    const char *silent = is_cleared ? NULL : silent_address(g);
    int64_t gap_ms = g->mismatch.is_one_way ? g->config.join_patience_ms : GAP_BEATS * g->config.heartbeat_ms;
    if (silent) {
        w->last_us = g->now.mono_us;
        if (!w->since_us) w->since_us = g->now.mono_us;
    } else if (is_cleared || g->now.mono_us - w->last_us >= gap_ms * MS) {
        w->since_us = 0;
    }
    int64_t silent_ms = (w->last_us - w->since_us) / MS;
    bool is_one_way = w->since_us && is_new(g) && silent_ms >= g->config.down_ms && silent_ms >= VERDICT_MS_LEAST;
    if (w->since_us && !g->mismatch.is_one_way && reaches_more(g)) return;
    if (is_one_way == g->mismatch.is_one_way) return;
    if (is_one_way && silent) note_self(g, silent);
    g->mismatch.is_one_way = is_one_way;
    mismatch_tick(g);
}

/* ------------------------------------------------------------------ members */

/* A link that is up may lead to another node. The member then goes on sending join messages, and no digests. */
static bool is_out_of_reach(const struct gossip *g, const struct member *m) {
    bool speaks = m->last_message_us && g->now.mono_us - m->last_message_us < g->config.suspect_ms * MS;
    bool beats = m->beat_us && g->now.mono_us - m->beat_us < g->config.down_ms * MS;
    return speaks && member_counts(m) && (!m->up || (!beats && !m->replication->report.joined));
}

static void judge_member(struct gossip *g, struct member *m) {
    int64_t *note_us = &m->replication->one_way_note_us;
    if (!is_out_of_reach(g, m)) {
        *note_us = 0;
    } else if (!*note_us) {
        *note_us = g->now.mono_us + NOTE_BEATS * g->config.heartbeat_ms * MS;
    } else if (g->now.mono_us >= *note_us) {
        *note_us = g->now.mono_us + NOTE_AGAIN_MS * MS;
        member_note(g, m,
                    "member %s reaches this node, but this node cannot connect to it: correct its gossip-advertise, or open that port in "
                    "the firewall",
                    member_name(m).text);
    }
}

void one_way_tick(struct gossip *g) {
    struct one_way *w = &g->replication->one_way;
    judge_self(g);
    if (w->heartbeat == g->own.heartbeat) return;
    w->heartbeat = g->own.heartbeat;
    for (uint32_t i = 0; i < g->member_count; i++) judge_member(g, g->members[i]);
}
