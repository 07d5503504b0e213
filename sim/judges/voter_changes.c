/* An operator who adds, removes and replaces voters while faults go on, and gives a voter that has lost its disk a new member.
 *
 * The promise holds while a majority of the voters' disks live. So a disk is lost only while there are three voters or more, and all have
 * their logs. To know that, the operator looks at each node's own announcement, which no network can delay. */
#include <stdio.h>

#include "sim/judges/decided.h"
#include "net/decided/destination.h"

#define LOOK_US 200000
#define PATIENCE_US 8000000
#define DOUBT_US ((STREAM_SILENCE_MS + 1000) * INT64_C(1000)) /* a leader notices so late that a client is gone */
#define MINUTE_US 60000000

struct change {
    const char *what; /* NULL: there is none */
    uint64_t nodes[2];
};

uint32_t node_of_member(const struct raft_member *member) { return (uint32_t)member->node - 1; }

static bool own_announcement(struct run *r, uint32_t index, struct voter_announcement *out) {
    return world_node(r->world, index) && r->decided->nodes[index].voting &&
           voter_table_get(host_consensus(&r->clients[index].host)->voter_table, world_node_id(r->world, index), out);
}

/* Finds the membership of the leader of the latest entry, unless it is changing them. *knows_all: each node with `voter yes` knows its lineage. */
static bool find_membership(struct run *r, struct membership *out, bool *knows_all) {
    struct voter_announcement b, leader = {0};
    uint64_t term = 0;
    *knows_all = true;
    for (uint32_t i = 0; may_vote(r, i); i++) {
        bool is_heard = own_announcement(r, i, &b);
        *knows_all = *knows_all && is_heard && voter_table_lineage(host_consensus(&r->clients[i].host)->voter_table).id &&
                     b.role != VOTER_FAILED && b.role != VOTER_FOUNDING;
        if (is_heard && b.last_term > term) term = b.last_term;
        if (is_heard && b.role == VOTER_LEADER && b.term > leader.term) leader = b;
    }
    *out = leader.membership;
    return leader.is_committed && leader.term == term;
}

static struct change repair_of(struct run *r, const struct membership *membership) {
    struct voter_announcement b;
    for (const struct raft_member *member = membership->at; member < membership->at + membership->count; member++) {
        uint64_t node = world_node_id(r->world, node_of_member(member));
        if (node != member->node) return (struct change){"REPLACE", {member->node, node}};
        if (!member->votes || (own_announcement(r, node_of_member(member), &b) && b.id != member->id))
            return (struct change){"ADD", {node}};
    }
    return (struct change){0};
}

static void hand_over(void *voter) { voter_hand_over(voter); }

static struct change any_change(struct run *r, const struct membership *membership) {
    struct rng *rng = &r->decided->rng;
    const struct raft_member *member = &membership->at[rng_below(rng, membership->count)];
    uint64_t other = world_node_id(r->world, (uint32_t)rng_below(rng, (uint64_t)(r->swarm.voters + r->swarm.spares)));
    struct voting *v = r->decided->nodes[node_of_member(member)].voting;
    bool is_member = false;
    for (size_t i = 0; i < membership->count; i++) is_member |= membership->at[i].node == other;
    if (!is_member) return rng_percent(rng, 50) ? (struct change){"ADD", {other}} : (struct change){"REPLACE", {member->node, other}};
    if (rng_percent(rng, 60)) return (struct change){"REMOVE", {member->node}};
    if (v && !world_stands_still(r->world, node_of_member(member))) world_enter(r->world, node_of_member(member), hand_over, v->voter);
    return (struct change){0};
}

static void put_change(struct connection *c, void *arg) {
    const struct change *change = arg;
    char ids[2][20];
    for (int i = 0; i < 2; i++) snprintf(ids[i], sizeof ids[i], "%016llx", (unsigned long long)change->nodes[i]);
    connection_put(c, (const char *[]){"ANNEAL", "VOTER", change->what, ids[0], ids[1]}, change->nodes[1] ? 5 : 4);
}

static void send_change(struct run *r, struct change change) {
    struct decided *d = r->decided;
    uint32_t at = (uint32_t)rng_below(&d->rng, world_node_count(r->world));
    d->admin.is_whole = false;
    d->admin.least -= d->admin.least && !strcmp(change.what, "REMOVE");
    if (!world_node(r->world, at) || world_stands_still(r->world, at)) return;
    if (r->verbose)
        printf("%10lld n%u operator %s %llx %llx\n", (long long)world_now_us(r->world), at, change.what,
               (unsigned long long)change.nodes[0], (unsigned long long)change.nodes[1]);
    d->admin.at = at;
    d->admin.waits = true;
    d->admin.give_up_us = world_now_us(r->world) + PATIENCE_US + 8000 * r->swarm.election_ms;
    voters_send(r, at, put_change, &change);
}

static void take_reply(struct run *r) {
    struct decided *d = r->decided;
    struct connection *c = &d->nodes[d->admin.at].own;
    struct bytes reply = bytes_str("no reply\r\n");
    int64_t now_us = world_now_us(r->world);
    bool is_there = world_node(r->world, d->admin.at), has_reply = is_there && connection_reply(c, &reply);
    if (!has_reply && is_there && !connection_is_lost(c) && (now_us < d->admin.give_up_us || world_stands_still(r->world, d->admin.at)))
        return;
    if (r->verbose)
        printf("%10lld n%u operator hears %.*s\n", (long long)now_us, d->admin.at, (int)reply.len - 2, (const char *)reply.data);
    r->counts.reseated += reply.data[0] == '+';
    d->admin.waits = false;
    d->admin.doubt_us = now_us + (has_reply ? VOTER_ANNOUNCE_EVERY_MS * 1000 : DOUBT_US);
    if (!has_reply) voters_hang_up(r, d->admin.at);
}

void voter_changes_acts(struct run *r) {
    struct decided *d = r->decided;
    struct membership membership;
    bool knows_all;
    int64_t now_us = world_now_us(r->world);
    if (d && d->admin.waits) take_reply(r);
    if (!d || d->admin.waits || now_us < d->admin.look_us) return;
    d->admin.look_us = now_us + LOOK_US;
    if (!find_membership(r, &membership, &knows_all)) return;
    struct change change = repair_of(r, &membership);
    if (!change.what && !d->is_calm && r->swarm.reseats && now_us >= d->admin.change_us) {
        d->admin.change_us = now_us + (int64_t)rng_below(&d->rng, (uint64_t)(2 * MINUTE_US / r->swarm.reseats));
        change = any_change(r, &membership);
    }
    if (change.what) {
        send_change(r, change);
    } else if (knows_all && now_us >= d->admin.doubt_us) {
        d->admin.is_whole = true;
        d->admin.membership = membership;
        d->admin.least = membership.count;
    }
}

bool voter_changes_allows_loss(struct run *r, uint32_t index) {
    struct decided *d = r->decided;
    if (!may_vote(r, index)) return true;
    if (!d->admin.is_whole || d->admin.membership.count < 3) return false;
    d->admin.is_whole = false;
    d->admin.least = 0;
    r->counts.voters_lost++;
    return true;
}

void voter_changes_explain(struct run *r) {
    static const char *const roles[VOTER_ROLES] = {"witness", "spare", "pledged", "follower", "leader", "failed"};
    struct voter_announcement b;
    for (uint32_t i = 0; may_vote(r, i); i++) {
        if (!own_announcement(r, i, &b)) continue;
        printf("  n%u %s, id %04x, lineage %04x, term %llu, last entry %llu of term %llu, committed %llu, seats%s:", i, roles[b.role],
               (uint16_t)b.id, (uint16_t)b.lineage.id, (unsigned long long)b.term, (unsigned long long)b.last_index,
               (unsigned long long)b.last_term, (unsigned long long)voter_look(r->decided->nodes[i].voting->voter).commit,
               b.is_committed ? " (settled)" : "");
        for (const struct raft_member *member = b.membership.at; member < b.membership.at + b.membership.count; member++)
            printf(" n%u/%04x%s", node_of_member(member), (uint16_t)member->id, member->votes ? "" : " (no vote)");
        printf("\n");
    }
}
