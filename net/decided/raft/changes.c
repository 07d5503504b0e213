/* Membership changes (ANNEAL VOTER), and the return of a lost vote. Raft changes one member at a time. Each call takes the next step from the
 * current membership, so a new leader can continue a change. */
#include "core/log.h"
#include "net/decided/raft/state.h"

#define VOTERS_MAX 9U
#define CAUGHT_UP_ENTRIES 64U
#define ENTRY_US 50 /* the least time between two entries; those of one round trip are always in flight */
#define CAUGHT_UP_BYTES (1U << 20)
#define QUORUM_CHECK_ELECTIONS 10 /* voters have so many election timeouts to answer */

static enum change_status refuse(struct buf *why, const char *text, uint64_t node) {
    buf_printf(why, "node %016llx %s", (unsigned long long)node, text);
    return CHANGE_REFUSED;
}

static enum change_status propose(struct voter *v, const struct membership *membership) {
    consensus_submit_membership(v, membership); /* if it is refused, the next call tries again */
    return CHANGE_PENDING;
}

uint64_t member_match(struct voter *v, uint64_t id) {
    raft_index index = 0;
    return raft_match_index(&v->raft.raft, id, &index) == 0 ? index : 0;
}

/* Commits may wait for a new voter, so its lag must be small. It also needs the entry that added it, or it could not vote. */
bool member_has_caught_up(struct voter *v, uint64_t node, uint64_t id) {
    uint64_t most = CAUGHT_UP_ENTRIES + (uint64_t)peer_of(v, node)->trip_us / ENTRY_US;
    uint64_t match = member_match(v, id), bytes = 0;
    if (match < v->raft.raft.configuration_committed_index || match < v->raft_log.before || match + most < v->commit) return false;
    while (match < v->commit) bytes += blob_bytes(raft_log_at(&v->raft_log, ++match)->data).len;
    return bytes <= CAUGHT_UP_BYTES;
}

static bool is_reachable(struct voter *v, const struct raft_member *member) {
    struct voter_announcement b;
    if (member->id == v->raft_log.id) return true;
    return voter_table_member(v->config.voter_table, member, &b);
}

static bool has_majority(struct voter *v, const struct membership *membership) {
    size_t reachable = 0;
    for (size_t i = 0; i < membership->count; i++) reachable += membership->at[i].votes && is_reachable(v, &membership->at[i]);
    return reachable > membership_voters(membership) / 2;
}

/* A dead voter looks reachable for some seconds, and an answer may be old. Only storing a new entry proves that a voter is alive. */
static bool has_answered(struct voter *v, const struct membership *membership, struct quorum_check *check) {
    size_t answers = 0;
    if (check->leadership != v->leadership)
        *check = (struct quorum_check){v->leadership, 0, v->now_us + (election_us(v) + v->sync_ms * MS) * QUORUM_CHECK_ELECTIONS};
    if (!check->index) {
        struct buf nothing = {0};
        buf_put_byte(&nothing, 0); /* the library needs a non-empty entry */
        check->index = consensus_submit(v, RAFT_BARRIER, &nothing);
    }
    for (const struct raft_member *member = membership->at; member < membership->at + membership->count; member++)
        answers += member->votes && (member->id == v->raft_log.id || member_match(v, member->id) >= check->index);
    return check->index && answers > membership_voters(membership) / 2;
}

/* Returns the member under which the node votes, if that has another Raft id. */
static const struct raft_member *former_vote(const struct membership *membership, uint64_t node, uint64_t id) {
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++)
        if (m->votes && m->node == node && m->id != id) return m;
    return NULL;
}

static enum change_status add(struct voter *v, struct membership membership, uint64_t node, uint64_t *id, bool replaces, struct buf *why) {
    struct voter_announcement b;
    if (!voter_table_get(v->config.voter_table, node, &b)) return refuse(why, "is unreachable, or was started without voter yes", node);
    const struct raft_member *member = membership_find(&membership, *id = b.id);
    if (member && member->votes) return CHANGE_DONE;
    if (membership_voters(&membership) >= VOTERS_MAX + replaces || (!member && membership.count == RAFT_MEMBERS_MAX))
        return refuse(why, "would be one voter too many; remove another one first", node);
    if (b.role != VOTER_SPARE && b.last_index && !lineage_is_same(b.lineage, v->raft_log.lineage) &&
        !voter_replaces(&(struct voter_announcement){.lineage = v->raft_log.lineage, .membership = membership}, b.lineage))
        return refuse(why, "belongs to other voters; to drop its decided keys, start it without " RAFT_LOG_FILE, node);
    if (!member && b.role != VOTER_SPARE) return CHANGE_PENDING; /* the node is about to drop its former Raft id */
    if (!member) {
        membership.at[membership.count++] = (struct raft_member){b.id, node, false};
        return propose(v, &membership);
    }
    /* The former id loses its vote first. A node with two votes of four would take the majority away if it failed again. */
    const struct raft_member *former = former_vote(&membership, node, b.id);
    membership.at[(former ? former : member) - membership.at].votes = !former;
    return member_has_caught_up(v, node, b.id) ? propose(v, &membership) : CHANGE_PENDING;
}

/* Removes all Raft ids of a node from the membership, except `kept`. */
static enum change_status remove_members(struct voter *v, struct membership membership, uint64_t node, uint64_t kept,
                                         struct quorum_check *check, struct buf *why) {
    size_t at = 0;
    while (at < membership.count && (membership.at[at].node != node || membership.at[at].id == kept)) at++;
    if (at == membership.count) return CHANGE_DONE;
    bool is_own = membership.at[at].id == v->raft_log.id;
    memmove(&membership.at[at], &membership.at[at + 1], (--membership.count - at) * sizeof *membership.at);
    if (!membership_voters(&membership)) return refuse(why, "is the last voter", node);
    bool is_possible = has_majority(v, &membership), is_safe = is_possible && has_answered(v, &membership, check);
    if (is_possible && !is_safe && v->now_us < check->end_us) return CHANGE_PENDING;
    if (!is_safe) return refuse(why, "is needed for a majority; first remove or replace the voters that are down", node);
    if (!is_own) return propose(v, &membership);
    succession_hand_over(v, &membership);
    return CHANGE_PENDING;
}

/* A node that has lost its disk is added under a new Raft id, and its former id is removed. */
static enum change_status change(struct voter *v, uint64_t added, uint64_t removed, struct quorum_check *check, struct buf *why) {
    struct membership membership;
    uint64_t id = 0;
    if (!v->leadership || v->raft.raft.configuration_uncommitted_index || raft_log_term_at(&v->raft_log, v->commit) != v->raft_log.term)
        return CHANGE_PENDING;
    membership_now(v, &membership);
    enum change_status status = added ? add(v, membership, added, &id, removed, why) : CHANGE_DONE;
    if (status == CHANGE_DONE && added) status = remove_members(v, membership, added, id, check, why);
    return status == CHANGE_DONE && removed ? remove_members(v, membership, removed, id, check, why) : status;
}

/* During one step of `add`, neither of the node's ids votes. A new leader recognises that step by the two ids. */
bool has_lost_vote(const struct membership *membership, uint64_t node, uint64_t id) {
    size_t ids = 0;
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++) ids += m->node == node;
    return ids > 1 || former_vote(membership, node, id);
}

/* Returns a voter that runs under a new Raft id, or 0. */
static uint64_t node_without_log(struct voter *v) {
    struct membership membership;
    struct voter_announcement b;
    membership_now(v, &membership);
    for (const struct raft_member *m = membership.at; m < membership.at + membership.count; m++) {
        if (!voter_table_get(v->config.voter_table, m->node, &b) || b.role == VOTER_FAILED) continue;
        if (has_lost_vote(&membership, m->node, b.id)) return m->node;
    }
    return 0;
}

/* Restores lost votes automatically: the same nodes vote before and after, so no operator has to decide. */
void changes_tick(struct voter *v) {
    struct buf why = {0};
    uint64_t node = v->leadership ? node_without_log(v) : 0;
    if (node && node != v->repair.node)
        log_line(LOG_WARNING, "voter: node %016llx has lost its Raft log, and gets its vote back once it has caught up",
                 (unsigned long long)node);
    if (node != v->repair.node || (node && change(v, node, node, &v->repair.check, &why) != CHANGE_PENDING))
        v->repair.check = (struct quorum_check){0};
    v->repair.node = node;
    buf_fini(&why);
}

static enum change_status finish(struct voter *v, enum change_status status) {
    pthread_mutex_unlock(&v->lock);
    waker_ring(&v->config.own);
    return status;
}

enum change_status voter_change(struct voter *v, uint64_t added, uint64_t removed, struct quorum_check *check, struct buf *why) {
    voter_lock(v);
    return finish(v, change(v, added, removed, check, why));
}

enum change_status voter_hand_over(struct voter *v) {
    struct membership membership;
    voter_lock(v);
    membership_now(v, &membership);
    bool leads = v->raft.runs && raft_state(&v->raft.raft) == RAFT_LEADER;
    return finish(v, leads && (!v->leadership || succession_hand_over(v, &membership)) ? CHANGE_PENDING : CHANGE_DONE);
}

/* ----------------------------------------------------------------- recovery */

/* Returns the reachable voter whose Raft log is the most up to date, or 0 if that is this one. */
static uint64_t better_voter(struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    uint64_t nodes[GOSSIP_LINKS], last = raft_log_last(l), term = raft_log_term_at(l, last), best = 0;
    struct lineage lineage = last ? l->lineage : (struct lineage){0};
    struct voter_announcement b;
    for (size_t i = 0, count = voter_table_nodes(v->config.voter_table, nodes); i < count; i++) {
        if (nodes[i] == v->node || !voter_table_get(v->config.voter_table, nodes[i], &b) || !b.last_index) continue;
        bool has_more = b.last_term != term ? b.last_term > term : b.last_index > last;
        if (!(lineage_is_same(b.lineage, lineage) ? has_more : !last || voter_replaces(&b, lineage))) continue;
        lineage = b.lineage;
        last = b.last_index;
        term = b.last_term;
        best = nodes[i];
    }
    return best;
}

static enum change_status begin_recovery(struct voter *v, bool is_forced, struct buf *why) {
    uint64_t leader, better = better_voter(v);
    struct voter_announcement b;
    bool ends_rival = v->leadership && v->rival.node;
    if (ends_rival && !is_forced)
        return refuse(why, "leads other voters. ANNEAL VOTER RECOVER FORCE drops their decided keys, and makes this node the only voter",
                      v->rival.node);
    if (!ends_rival && voter_table_leader(v->config.voter_table, &leader, &b))
        return refuse(why, "leads, so a majority is there; use ADD, REPLACE or REMOVE", leader);
    if (better) return refuse(why, "has a longer log, so less is lost if it recovers; send the command there", better);
    if (!is_forced) {
        buf_printf(why,
                   "this makes this node the only voter, with %s. Acknowledged writes that only other voters have are lost, so a lock may "
                   "get two holders and a job may run twice. If the others still run behind a partition, both sides take writes until it "
                   "heals, and theirs are dropped. Make sure that they are gone for good, then send ANNEAL VOTER RECOVER FORCE",
                   raft_log_last(&v->raft_log) ? "the decided keys of its log" : "the decided keys of the object store, or with none");
        return CHANGE_REFUSED;
    }
    v->member.recovers = true;
    return CHANGE_PENDING;
}

enum change_status voter_recover(struct voter *v, bool is_forced, bool *begun, struct buf *why) {
    voter_lock(v);
    if (v->member.is_broken || v->disk.has_failed) return finish(v, refuse(why, "cannot vote; its log says why", v->node));
    if (*begun) return finish(v, v->leadership && !v->member.recovers ? CHANGE_DONE : CHANGE_PENDING);
    *begun = true;
    return finish(v, begin_recovery(v, is_forced, why));
}
