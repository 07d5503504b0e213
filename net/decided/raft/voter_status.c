#include "net/decided/raft/voter_status.h"

const struct voter_status_line *voter_status_find(const struct voter_status *status, uint64_t node) {
    for (size_t i = 0; i < status->count; i++)
        if (status->lines[i].node == node) return &status->lines[i];
    return NULL;
}

static void add_member(struct voter_table *voter_table, struct voter_status *status, const struct raft_member *member, uint64_t lag) {
    struct voter_announcement b;
    bool is_up = voter_table_member(voter_table, member, &b), is_full = is_up && b.capacity.limit <= b.summary.bytes;
    const char *role = !member->votes ? "catching-up" : is_up && member->node == status->leader ? "leader" : "follower";
    status->lines[status->count++] =
        (struct voter_status_line){member->node, role, member->votes, is_up, lag, is_up ? b.sync_ms : 0, is_full};
    status->voters += member->votes;
    status->voters_up += member->votes && is_up;
    status->voters_full += member->votes && is_full;
    if (member->votes && is_up && b.sync_ms > status->sync_ms) status->sync_ms = b.sync_ms;
    status->options_differ |= is_up && b.options != voter_table_options(voter_table);
    if (member->votes && is_up && lag > status->lag) status->lag = lag;
}

void voter_status_read(struct voter_table *voter_table, struct voter_status *out) {
    uint64_t leader, nodes[GOSSIP_LINKS];
    struct voter_announcement known, b;
    voter_table_leader(voter_table, &leader, &known);
    *out = (struct voter_status){leader, known.term, known.last_index, .summary = known.summary};
    for (size_t i = 0; i < known.membership.count; i++) add_member(voter_table, out, &known.membership.at[i], known.lags[i]);
    for (size_t i = 0, count = voter_table_nodes(voter_table, nodes); i < count && out->count < VOTER_STATUS_LINES_MAX; i++) {
        if (!voter_table_get(voter_table, nodes[i], &b) || membership_find(&known.membership, b.id)) continue;
        out->lines[out->count++] =
            (struct voter_status_line){nodes[i], b.role == VOTER_FOUNDING ? "founding" : "spare", .is_up = b.role != VOTER_FAILED};
    }
}
