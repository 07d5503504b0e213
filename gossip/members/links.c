/* Checks the direct link to a member, and redials it.
 *
 * A member is up while any node reaches it (members.c). It can answer this node only if the connections of both directions work. The
 * transport replaces a connection that TCP finds dead. Between regions, echoes find that sooner, and also behind a proxy. */
#include "core/minmax.h"
#include "gossip/members/flow.h"

#define REDIAL_BEATS 2
#define VAIN_DIALS_MAX 4
#define ECHO_MS_LEAST 4000 /* a lower bound, since short heartbeats make no link faster */

static bool is_echo_overdue(const struct gossip *g, const struct member *m) {
    return flow_lacks_echo(g, m, max_i64(g->config.suspect_ms, ECHO_MS_LEAST) * MS);
}

/* Each member answers the greeting on a new connection, and a near one sends its heartbeats directly. */
static bool answers(const struct gossip *g, const struct member *m) {
    if (!m->up) return false;
    assert(m->link >= 0);
    if (!m->near && m->last_message_us) return !is_echo_overdue(g, m);
    return member_silence_us(g, m, max_i64(m->last_message_us, g->links.up_us[m->link])) < g->config.suspect_ms * MS;
}

bool member_is_reached(const struct gossip *g, const struct member *m) { return member_status_of(g, m) == MEMBER_UP && answers(g, m); }
bool member_has_link(const struct gossip *g, const struct member *m) { return member_status_of(g, m) == MEMBER_UP ? answers(g, m) : m->up; }

/* True if a member lives, but the link to it has no connection. The transport waits longer after each failure, so a new link is faster.
 * But the handshake with another region may stand in a long queue, so each further try there gets twice the time. */
static bool is_dialled_in_vain(const struct gossip *g, const struct member *m) {
    return !m->up && m->heard_us - m->dialled_us >= (REDIAL_BEATS * g->config.heartbeat_ms * MS) << m->vain_dials;
}

/* After a partition, TCP may wait as long again before it retransmits. A new connection works at once. If that gets no echo
 * either, the other direction is at fault. */
static bool is_partitioned(struct gossip *g, const struct member *m) {
    if (m->near || !m->last_message_us) return false;
    if (m->up && member_counts(m) && flow_has_had_echo(m) && is_echo_overdue(g, m)) return true;
    if (member_is_heard(g, m) || !relay_pings(g, m)) return false; /* other members fall silent when their relay changes */
    return m->up ? g->links.up_us[m->link] <= m->transfer.fresh_us
                 : g->now.mono_us - m->dialled_us >= REDIAL_BEATS * g->config.heartbeat_ms * MS;
}

static void hang_up_silent(struct gossip *g, struct member *m) {
    if (m->up) members_link(g, m->link, false);
    member_hangup(g, m);
}

/* Logs when a member becomes reachable only through others. It waits suspect_ms, since a dead member's last heartbeats still spread. */
static void note_link(struct gossip *g, struct member *m) {
    if (answers(g, m))
        m->unlinked_us = 0;
    else if (!m->unlinked_us)
        m->unlinked_us = g->now.mono_us;
    bool is_indirect = m->unlinked_us && m->heard_us - m->unlinked_us >= g->config.suspect_ms * MS;
    if (is_indirect == m->logged_indirect || !member_counts(m)) return;
    m->logged_indirect = is_indirect;
    member_note(g, m, "member %s %s", member_name(m).text,
                is_indirect ? "is alive, but has no direct link with this node: check the route and the firewall in both directions"
                            : "has a direct link with this node again");
}

void link_judge(struct gossip *g, struct member *m) {
    assert(m->present);
    bool is_vain = m->link >= 0 && is_dialled_in_vain(g, m);
    m->vain_dials = m->up || m->near ? 0 : (m->vain_dials + is_vain) % VAIN_DIALS_MAX;
    if (m->link >= 0 && (m->left || is_vain)) member_hangup(g, m);
    if (m->link >= 0 && is_partitioned(g, m)) hang_up_silent(g, m);
    if (!m->left) member_dial(g, m);
    note_link(g, m);
}
