/* The election timeout follows the round trip to the other voters, unless the user has set it.
 *
 * Voters may have different timeouts. There are no leases, so safety does not depend on them. Heartbeats keep the pace of the shortest
 * timeout, so a leader with a long one loses no follower.
 *
 * Heartbeats need no disk, so slow syncs leave that timeout as it is. An election does need syncs: the candidate's, and then those of its
 * voters. So the timer stands still while these may be in progress. A pre-vote needs no sync, and tells the others in time to wait. */
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define TRIPS_AN_ELECTION 4
#define SYNCS_A_VOTE 2 /* the sync in progress, and the one that stores the vote */
#define SYNCS_A_TRANSFER 4
#define LOST_TRIP_MS_MAX 250 /* caps the round trip of a disconnected voter, whose last measurement may include a queue */

static int64_t longest_trip_us(struct voter *v) {
    struct membership membership;
    int64_t longest_us = 0;
    membership_now(v, &membership);
    for (struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++) {
        int64_t trip_us = gossip_stream_trip_us(v->config.gossip, c->stream_out);
        if (trip_us || c->trip_us > LOST_TRIP_MS_MAX * MS) c->trip_us = trip_us ? trip_us : LOST_TRIP_MS_MAX * MS;
        for (const struct raft_member *member = membership.at; member < membership.at + membership.count; member++)
            if (member->votes && member->node == c->node && c->trip_us > longest_us) longest_us = c->trip_us;
    }
    return longest_us;
}

void timeouts_tick(struct voter *v) {
    if (!v->raft.runs) return;
    v->sync_ms = (unsigned)min_i64(voter_table_sync_ms(v->config.voter_table), VOTERS_SYNC_MS_MAX);
    int64_t trip_ms = longest_trip_us(v) / MS;
    v->trip_ms = trip_ms < VOTERS_TRIP_MS_MAX ? (unsigned)trip_ms : VOTERS_TRIP_MS_MAX;
    unsigned least_ms = v->config.election_ms, was_ms = v->raft.raft.election_timeout, ms = TRIPS_AN_ELECTION * v->trip_ms;
    if (ms < least_ms || v->config.is_election_set) ms = least_ms;
    /* The library randomises the timeout again at each change. Frequent changes would let all voters time out early, and together. */
    if (ms > was_ms + was_ms / 8 || ms < was_ms - was_ms / 4 || (ms < was_ms && ms == least_ms))
        raft_set_election_timeout(&v->raft.raft, ms);
}

/* ---------------------------------------------------------------- elections */

static void forget_pre_votes(struct voter *v) {
    for (struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++) c->has_pre_vote = false;
}

static void await_result(struct voter *v) {
    v->election.voted_us = v->now_us;
    if (v->raft.runs && v->raft.raft.state != RAFT_LEADER) v->raft.raft.election_timer_start = (raft_time)(v->now_us / MS);
}

void timeouts_note_vote(struct voter *v) {
    forget_pre_votes(v);
    await_result(v);
}

/* Waits only once for each candidate. Otherwise a candidate that cannot win would keep all others from trying. */
void timeouts_note_pre_vote(struct voter *v, uint64_t node) {
    struct raft_peer *c = peer_of(v, node);
    if (!c->has_pre_vote) await_result(v);
    c->has_pre_vote = true;
}

void timeouts_note_leader(struct voter *v) {
    if (v->election.voted_us) forget_pre_votes(v);
    v->election.voted_us = 0;
}

static bool is_within_syncs(const struct voter *v, int64_t since_us, unsigned syncs) {
    return since_us && v->now_us < since_us + syncs * v->sync_ms * MS;
}

void timeouts_hold(struct voter *v) {
    struct raft *r = &v->raft.raft;
    raft_time now = (raft_time)(v->now_us / MS);
    if (r->state == RAFT_LEADER) {
        if (raft_transferee(r) && is_within_syncs(v, v->election.transfer_us, SYNCS_A_TRANSFER)) r->leader_state.transfer_start = now;
    } else if (v->disk.owes_vote || !raft_is_ready(v) || raft_defers_mail(v) || is_within_syncs(v, v->election.voted_us, SYNCS_A_VOTE)) {
        r->election_timer_start = now;
    } else if (r->state == RAFT_CANDIDATE && now >= raft_timeout(r)) {
        /* The library would begin a term without a pre-vote. Other candidates would do the same during the sync, and split the vote each
         * time. */
        r->candidate_state.in_pre_vote = true;
        r->candidate_state.disrupt_leader = false;
    }
}
