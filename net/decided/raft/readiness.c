/* Says whether a rolling restart may go on to the next voter: it may once this one counts for the majority again, and has applied its
 * log, so that it could lead.
 *
 * A node that is not ready gets no clients, not even for merged keys. So a node that reaches no majority is ready, since waiting would not
 * help it. A node that was ready once stays so while it only lags, as after a partition. */
#include "net/decided/raft/state.h"

#define LISTEN_MS 3000    /* the wait for the other voters' announcements */
#define MESH_MS 10000     /* the wait for the nodes of other groups */
#define ELECTION_MS 30000 /* the wait for a leader, while a majority is reachable */
#define ROUND_MS 2000     /* a voter has caught up when it lags the leader by at most this time */
#define ROUND_SYNCS 4     /* the time of this many disk syncs is added to ROUND_MS */

static const char LISTENS[] = "vote: the node has just started, and is looking for the leader of the voters";
static const char APPLIES[] = "vote: the node is still reading its decided keys from the Raft log";

static bool has_applied(const struct voter *v, uint64_t index) { return atomic_load(&v->readiness.applied) >= index; }

static size_t count_up(struct voter *v, const struct membership *membership) {
    struct voter_announcement b;
    size_t up = 0;
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++)
        up += m->votes && voter_table_member(v->config.voter_table, m, &b);
    return up;
}

static bool expects_leader(struct voter *v, const struct membership *known) {
    int64_t waited_ms = (v->now_us - v->readiness.since_us) / MS;
    if (!gossip_has_joined(v->config.gossip) && waited_ms < MESH_MS) v->readiness.met_us = v->now_us;
    if (v->now_us - v->readiness.met_us < LISTEN_MS * MS) return true;
    return waited_ms < ELECTION_MS && count_up(v, known) > membership_voters(known) / 2;
}

/* The leader's log keeps growing. So the voter catches up in rounds, until one is short. */
static bool has_caught_up(struct voter *v, const struct voter_announcement *leader) {
    if (v->readiness.term != leader->term) {
        v->readiness.term = leader->term;
        v->readiness.index = leader->last_index;
        v->readiness.round_us = v->now_us;
    }
    if (!raft_is_ready(v) || v->raft.leader_term != leader->term) return false;
    if (v->commit < v->readiness.index || v->disk.saved < v->readiness.index || !has_applied(v, v->readiness.index)) return false;
    v->readiness.term = 0;
    return v->now_us - v->readiness.round_us <=
           (ROUND_MS + v->trip_ms + ROUND_SYNCS * v->sync_ms) * MS + ROUND_SYNCS * storage_slowest_us(v);
}

static const char *why_not_with_leader(struct voter *v, const struct voter_announcement *leader) {
    const struct membership *membership = &leader->membership;
    const struct raft_member *own = membership_find(membership, v->raft_log.id);
    bool hangs = storage_busy_us(v) > 2 * VOTERS_SYNC_MS_MAX * MS && v->sync_ms < VOTERS_SYNC_MS_MAX;
    if (own && v->member.is_broken) return "vote: the node has stopped voting; its log file says why";
    if (own && (v->disk.has_failed || hangs)) return "vote: the node cannot write " RAFT_LOG_FILE "; check its disk";
    if (has_lost_vote(membership, v->node, v->raft_log.id))
        return "vote: the node has lost " RAFT_LOG_FILE ", and is getting its vote back; if that does not end, send ANNEAL VOTER ADD";
    if (v->readiness.was_ready) return NULL;
    /* A voter that has lost its whole disk has a new node id, and looks like any spare. */
    if ((!own || !own->votes) && count_up(v, membership) < membership_voters(membership))
        return "vote: the node has no vote, and a voter is down; start that voter, or send ANNEAL VOTER REPLACE";
    if (!own || (leader->is_committed && has_caught_up(v, leader))) return NULL;
    return has_applied(v, v->commit) ? "vote: the node is still getting the Raft log from the leader" : APPLIES;
}

static const char *why_not(struct voter *v) {
    struct voter_announcement leader;
    const char *unapplied = v->readiness.was_ready || has_applied(v, v->commit) ? NULL : APPLIES;
    if (v->leadership || v->raft_log.stage == RAFT_LOG_FOUNDING) return unapplied;
    if (voter_table_leader(v->config.voter_table, &(uint64_t){0}, &leader)) {
        v->readiness.since_us = v->now_us;
        return why_not_with_leader(v, &leader);
    }
    return !v->readiness.was_ready && expects_leader(v, &leader.membership) ? LISTENS : unapplied;
}

void readiness_tick(struct voter *v, bool has_joined) {
    if (!has_joined || !v->readiness.since_us) v->readiness.since_us = v->readiness.met_us = v->now_us;
    const char *why = why_not(v);
    atomic_store(&v->readiness.why_not, why);
    v->readiness.was_ready |= !why;
}

void readiness_begin(struct voter *v) { atomic_store(&v->readiness.why_not, LISTENS); }

void voter_tell_applied(struct voter *v, uint64_t index) { atomic_store(&v->readiness.applied, index); }

const char *voter_why_unready(struct voter *v) { return atomic_load(&v->readiness.why_not); }
