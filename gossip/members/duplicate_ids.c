/* Resolves duplicate ids: two processes with one node id, as when a directory was copied. The one that has run longer stays. The other one
 * is **held**: it is not ready, and no node reads its tables. Running times are compared, not clocks.
 *
 * A restart looks like a copy, and must be quick. So a new process gets the record of a member at once, unless the old one is alive: it is
 * connected and sending. The old one may only be partitioned, though. It is waited for during replaced_ms, and then has a grace period
 * (replication/grace.c). In that time it gets its record back:
 *
 *   original                 third node                  copy
 *      | --- any frame -------> |                          |      The frame may be a late one of a process that has ended.
 *      | <-- RIVAL: copy ------ |                          |
 *      | --- table, rival: copy > | --- YIELD -----------> |      This one is new. The copy has a heartbeat to send its last writes.
 *
 * A held process asks again at each heartbeat. It goes on if it is not told to yield any more, since the other one may have been about to
 * stop. After down_ms it is held for good: otherwise it would take over while the original restarts. */
#include <stdio.h>

#include "gossip/members/state.h"

int64_t duplicate_started_us(const struct gossip *g) { return g->duplicate.lapsed_us ? g->duplicate.lapsed_us : g->own.since_us; }

static struct notice notice_of(bool yields, uint64_t to, uint64_t rival, const char *address) {
    struct notice notice = {.kind = yields ? NOTICE_YIELD : NOTICE_RIVAL, .to = to, .rival = rival};
    snprintf(notice.address, sizeof notice.address, "%s", address);
    return notice;
}

/* ----------------------------------------------------------------- this node */

static void hold(struct gossip *g, const char *address) {
    struct own_duplicate *t = &g->duplicate;
    t->last_us = g->now.mono_us;
    if (t->held) return;
    t->held = true;
    t->first_us = g->now.mono_us;
    g->stats.twins++;
    gossip_note(g,
                "this node is refused: the process at %s has the same node id, %016llx, and was there first. Was dir copied, or node-id "
                "given twice? "
                "Start this node with an empty dir and without node-id. Writes that it has not sent to other nodes are not in the cluster",
                address, (unsigned long long)g->config.self.node);
    foreign_look(g);
}

static void hear_of_rival(struct gossip *g, uint64_t rival, const char *address) {
    g->duplicate.rival = rival;
    g->stats.twins++;
    if (is_time_to_note(g, &g->duplicate.noted_us))
        gossip_note(
            g,
            "another process claims the node id %016llx, from %s: give one of them another node-id. The one that started later is refused",
            (unsigned long long)g->config.self.node, address);
}

static void tell_all(struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (g->known[i]->up) members_send(g, g->known[i], false);
}

static void read_notice(struct gossip *g, const struct notice *notice) {
    if (notice->to != g->config.self.incarnation) return;
    if (notice->kind == NOTICE_YIELD) {
        hold(g, notice->address);
        return;
    }
    hear_of_rival(g, notice->rival, notice->address);
    if (!g->duplicate.held) tell_all(g);
}

static void meet_own_duplicate(struct gossip *g, struct replica_id other, const struct sender_info *info) {
    const struct process *p = &info->process;
    if (p->home == g->config.home) return; /* a late frame of an earlier process */
    bool yields =
        !(p->flags & SENDER_HELD) &&
        (g->duplicate.held || process_is_senior(p->started_us, other.incarnation, duplicate_started_us(g), g->config.self.incarnation));
    if (yields)
        hold(g, info->address);
    else if (g->duplicate.held)
        return;
    else
        hear_of_rival(g, other.incarnation, info->address);
    struct notice notice = notice_of(!yields, other.incarnation, g->config.self.incarnation, g->config.address);
    calls_make(g, info->address, &notice);
}

/* Retiring this node's previous process needs this process's consent. If it happens without, another process had the node id. */
static void look_at_past(struct gossip *g) {
    struct own_duplicate *t = &g->duplicate;
    uint32_t index;
    if (t->saw_retirement || !g->own.previous_process.node ||
        replicas_intern(g->config.replicas, g->own.previous_process, &index) != STATUS_OK)
        return;
    struct dot heir = replicas_heir(g->config.replicas, index);
    t->saw_retirement = heir.v;
    if (dot_counter(heir) > t->plan && !g->stats.replicas_retired && !g->stats.resets && g->member_count)
        gossip_note(
            g,
            "the cluster has continued with another process of the node id %016llx since dir was written: it was copied, or is a backup. "
            "Writes in dir that had not reached another node by then are lost",
            (unsigned long long)g->config.self.node);
    t->plan = dot_counter(past_plan(g->config.replicas));
}

void duplicate_tick(struct gossip *g) {
    struct own_duplicate *t = &g->duplicate;
    int64_t noticed_us = t->last_us - t->first_us;
    look_at_past(g);
    if (!t->held || noticed_us >= g->config.down_ms * MS) return;
    if (g->now.mono_us - t->last_us >= g->config.suspect_ms * MS + noticed_us) {
        t->held = false;
        t->lapsed_us = g->now.mono_us;
        gossip_note(g, "the other process with the node id %016llx is no longer reachable, so this one takes its place",
                    (unsigned long long)g->config.self.node);
        foreign_look(g);
    } else if (g->now.mono_us < t->knock_us) {
        return;
    }
    t->knock_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    tell_all(g);
}

/* --------------------------------------------------------------- other nodes */

/* A connection that is newer than the member's last message may lead to its next process. */
static bool is_alive(const struct gossip *g, const struct member *m) {
    return member_counts(m) && member_is_heard(g, m) && m->up && g->links.up_us[m->link] <= m->transfer.fresh_us &&
           !(m->process.flags & SENDER_HELD);
}

static void tell_member(struct gossip *g, struct member *m, bool yields, struct replica_id other, const char *address) {
    assert(m->up);
    struct notice notice = notice_of(yields, m->id.incarnation, other.incarnation, address);
    sender_info_send(g, m->link, &notice);
    if (is_time_to_note(g, &m->duplicate.noted_us))
        member_note(
            g, m,
            "two processes have the node id %016llx, at %s and at %s. The one at %s started later, and is refused: give it an empty dir",
            (unsigned long long)m->id.node, m->address, address, yields ? m->address : address);
}

static void call(struct gossip *g, const struct member *m, bool yields, struct replica_id other, const char *address) {
    struct notice notice = notice_of(yields, other.incarnation, m->id.incarnation, m->address);
    calls_make(g, address, &notice);
}

static bool is_former(const struct member *m, struct replica_id id) {
    return m->duplicate.former.incarnation && m->duplicate.former.incarnation == id.incarnation;
}

/* True if `other` has run longer than the member's process. A delayed frame makes its sender seem younger. A quick restart loses ties,
 * since it need not win them. */
static bool was_there_first(const struct gossip *g, const struct member *m, struct replica_id other, const struct process *p) {
    const struct process *before = &m->duplicate.former.process;
    int64_t started_us = is_former(m, other) && before->is_known && before->started_us < p->started_us && !(before->flags & SENDER_HELD)
                             ? before->started_us
                             : p->started_us;
    if (p->flags & SENDER_HELD) return false;
    if (!m->process.is_known) return is_former(m, other);
    return process_is_senior(started_us, is_alive(g, m) ? other.incarnation : UINT64_MAX, m->process.started_us, m->id.incarnation);
}

static bool admit_senior(struct gossip *g, struct member *m, struct replica_id other, const struct sender_info *info) {
    if (info->rival == m->id.incarnation) {
        bool alive = is_alive(g, m);
        if (alive) tell_member(g, m, true, other, info->address);
        if (m->duplicate.senior != other.incarnation) m->duplicate.senior_us = g->now.mono_us + g->config.heartbeat_ms * MS;
        if (!alive) m->duplicate.senior_us = 0;
        m->duplicate.senior = other.incarnation;
        if (duplicate_takes_over(g, m, other)) return true;
    }
    call(g, m, false, other, info->address);
    return false;
}

bool duplicate_admit(struct gossip *g, struct replica_id sender, const struct sender_info *info) {
    const struct process *p = &info->process;
    struct member *m = member_of_node(g, sender.node);
    if (info->notice.kind) {
        read_notice(g, &info->notice);
        return false;
    }
    if (!*info->address) return true;
    if (sender.node == g->config.self.node) {
        meet_own_duplicate(g, sender, info);
        return false;
    }
    if (m && m->id.incarnation == sender.incarnation) return true;
    if (m && m->process.flags & SENDER_HELD && !(p->flags & SENDER_HELD)) {
        m->duplicate.senior = sender.incarnation;
        m->duplicate.senior_us = 0;
        return true;
    }
    bool shares_address = m && address_is_same(m->address, info->address);
    bool is_restart = m && (m->process.is_known ? p->home == m->process.home : shares_address);
    if (m && !is_restart && was_there_first(g, m, sender, p)) return admit_senior(g, m, sender, info);
    if (!m || is_restart || !is_alive(g, m)) return !(p->flags & SENDER_HELD);
    tell_member(g, m, false, sender, info->address);
    /* A call to a shared address would reach only the process that listens there. */
    if (!shares_address) call(g, m, true, sender, info->address);
    return false;
}

/* The rules of duplicate_admit, for a member known only through other nodes. */
static bool has_former_yielded(const struct member *m, const struct sender_info *info) {
    const struct process *former = &m->duplicate.former.process;
    if (!former->is_known || m->process.flags & SENDER_HELD) return false;
    return former->flags & SENDER_HELD || (info->rival == m->duplicate.former.incarnation &&
                                           process_is_senior(m->process.started_us, m->id.incarnation, former->started_us, info->rival));
}

void duplicate_note_table(struct member *m, const struct sender_info *info) {
    int64_t started_us = m->process.started_us;
    bool is_late =
        m->process.is_known && started_us < info->process.started_us && !((m->process.flags | info->process.flags) & SENDER_HELD);
    m->process = info->process;
    if (is_late) m->process.started_us = started_us;
    if (m->duplicate.former.process.home == m->process.home) m->duplicate.former.incarnation = 0; /* the directory's lock was free */
    if (has_former_yielded(m, info)) m->duplicate.former.until_us = 0;
}

void duplicate_stranger(struct gossip *g, struct replica_id sender) {
    const struct member *m = member_of_node(g, sender.node);
    if (m && is_former(m, sender) && m->duplicate.former.until_us) call(g, m, false, sender, m->duplicate.former.address);
}

static bool is_at(const struct member *m, struct bytes address) { return bytes_equal(bytes_str(m->address), address); }

bool duplicate_shield(const struct gossip *g, const struct member *m, struct bytes address) { return is_alive(g, m) && !is_at(m, address); }

bool duplicate_takes_over(const struct gossip *g, const struct member *m, struct replica_id id) {
    return m->duplicate.senior && m->duplicate.senior == id.incarnation && g->now.mono_us >= m->duplicate.senior_us;
}

/* A restart in the same directory clears `former` with the new process's first table. */
bool duplicate_in_grace(const struct gossip *g, const struct member *m) {
    if (!m->duplicate.former.incarnation || !m->duplicate.former.until_us || g->now.mono_us < m->duplicate.former.until_us) return false;
    return m->duplicate.former.process.is_known && m->process.is_known && !g->config.is_mesh;
}

bool duplicate_awaited(const struct gossip *g, const struct member *m, struct replica_id id) {
    return is_former(m, id) && (g->now.mono_us < m->duplicate.former.until_us || duplicate_in_grace(g, m));
}

/* A process in its grace period may only be partitioned. But an older process that it displaced stays the awaited one. */
static bool may_live(const struct gossip *g, const struct member *m) {
    struct replica_id former = {m->id.node, m->duplicate.former.incarnation};
    return member_counts(m) || (m->grace.runs && !m->replaced && !duplicate_awaited(g, m, former));
}

/* A process that has yielded is not awaited, since it had time to send its writes. */
struct member_duplicate duplicate_displace(const struct gossip *g, const struct member *m, struct bytes address) {
    struct member_duplicate duplicate = {.former = m->duplicate.former, .noted_us = m->duplicate.noted_us};
    if (m->unidentified || !may_live(g, m) || is_at(m, address)) return duplicate;
    duplicate.former.incarnation = m->id.incarnation;
    duplicate.former.process = m->process;
    duplicate.former.writers = 0;
    duplicate.former.until_us = m->duplicate.senior ? 0 : g->now.mono_us + g->config.replaced_ms * MS;
    memcpy(duplicate.former.address, m->address, sizeof m->address);
    return duplicate;
}

bool duplicate_needs_resets(const struct gossip *g) {
    for (uint32_t i = 0; i < g->known_count; i++)
        if (g->known[i]->duplicate.former.incarnation && g->now.mono_us < g->known[i]->duplicate.former.until_us) return true;
    return g->duplicate.held;
}
