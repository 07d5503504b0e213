/* ANNEAL VOTERS and ANNEAL VOTER: list and change the voters of the decided keys. */
#include <stdio.h>
#include <stdlib.h>

#include "net/engine/audit.h"
#include "net/decided/destination.h"
#include "net/decided/raft/voter_status.h"
#include "net/routing/forwarding/forward_call.h"

#define LOOK_US 20000

static void anneal_voters(struct call *call) {
    struct voter_status *raft_status = mem_alloc(sizeof *raft_status);
    voter_status_read(host_consensus(call->session->host)->voter_table, raft_status);
    resp_array(call->out, raft_status->count);
    for (const struct voter_status_line *line = raft_status->lines; line < raft_status->lines + raft_status->count; line++) {
        char id[20];
        snprintf(id, sizeof id, "%016llx", (unsigned long long)line->node);
        resp_map(call->out, 4);
        resp_field_str(call->out, "node", id);
        resp_field_str(call->out, "role", line->role);
        resp_field_str(call->out, "state", line->is_up ? "up" : "down");
        resp_field_integer(call->out, "lag", (int64_t)line->lag);
    }
    mem_free(raft_status);
}

/* ------------------------------------------------------------------ changes */

static const struct wait_reason CHANGE = {.name = "voters", .state_bytes = sizeof(struct quorum_check), .in_handler = true};

/* Frees *why. */
static void reply_news(struct call *call, enum change_status news, struct buf *why) {
    buf_put_byte(why, 0);
    if (news == CHANGE_PENDING) call_park(call, &CHANGE, call->mono_us + LOOK_US);
    if (news == CHANGE_DONE) resp_status(call->out, "OK");
    if (news == CHANGE_REFUSED) resp_error(call->out, (const char *)why->data);
    buf_fini(why);
}

static void recover(struct call *call) {
    struct voter *voter = atomic_load(&host_consensus(call->session->host)->voter);
    struct buf why = {0};
    bool has_begun = wait_state(call->session, &CHANGE);
    buf_put_str(&why, voter ? "ERR " : "ERR this node was started without voter yes; send the command to a voter that is left");
    reply_news(call, voter ? voter_recover(voter, call->argc == 4, &has_begun, &why) : CHANGE_REFUSED, &why);
}

static bool read_node(struct call *call, struct bytes text, uint64_t *out) {
    char digits[17] = {0};
    if (text.len == 16) memcpy(digits, text.data, 16);
    *out = strspn(digits, "0123456789abcdefABCDEF") == 16 ? strtoull(digits, NULL, 16) : 0;
    if (!*out) resp_error(call->out, "ERR a node is named by its id of 16 hex digits, as ANNEAL NODES and ANNEAL VOTERS list them");
    return *out;
}

/* The leader cannot tell a wrong id from one that its predecessor has just removed. */
static bool is_member(struct call *call, uint64_t node) {
    struct voter_announcement b;
    uint64_t leader;
    voter_table_leader(host_consensus(call->session->host)->voter_table, &leader, &b);
    for (size_t i = 0; i < b.membership.count; i++)
        if (b.membership.at[i].node == node) return true;
    return call_fail(call, "ERR that node is no voter; ANNEAL VOTERS lists them");
}

static void change(struct call *call, bool adds, bool removes) {
    const struct host *h = call->session->host;
    uint64_t added = 0, removed = 0;
    struct buf why = {0};
    if ((removes && !read_node(call, call->argv[3], &removed)) || (adds && !read_node(call, call->argv[call->argc - 1], &added))) return;
    if (!h->front) {
        if (!removes || is_member(call, removed)) forward_to_leader(call);
        return;
    }
    buf_put_str(&why, "ERR ");
    struct quorum_check *kept = wait_state(call->session, &CHANGE), quorum_check = kept ? *kept : (struct quorum_check){0};
    reply_news(call, voter_change(atomic_load(&host_consensus(h->front)->voter), added, removed, &quorum_check, &why), &why);
    if ((kept = wait_state(call->session, &CHANGE))) *kept = quorum_check;
}

static void anneal_voter(struct call *call) {
    struct bytes what = call->argv[2];
    if (bytes_is(what, "add") && call->argc == 4)
        change(call, true, false);
    else if (bytes_is(what, "remove") && call->argc == 4)
        change(call, false, true);
    else if (bytes_is(what, "replace") && call->argc == 5)
        change(call, true, true);
    else if (bytes_is(what, "recover") && (call->argc == 3 || (call->argc == 4 && bytes_is(call->argv[3], "force"))))
        recover(call);
    else
        reply_syntax(call);
}

#define VOTERS (COMMAND_READ | COMMAND_ALONE | COMMAND_LOADING | COMMAND_CLIENT)

static const struct command rows[] = {
    {"anneal|voter", anneal_voter, -3, VOTERS | COMMAND_NO_MULTI, NO_KEYS, "-readonly @admin @dangerous",
     "(RECOVER [FORCE] | ADD added | REMOVE removed | REPLACE old new)", "1.0.0", "O(N) for N decided keys",
     "Change the voters of the decided keys, or go on after their majority is lost", .on_leaf = ON_LEAF_REFUSED, .audit = secret_hidden},
    {"anneal|voters", anneal_voters, 2, VOTERS, NO_KEYS, "", "", "1.0.0", "O(N) for N voters",
     "List the voters of the decided keys, and the nodes that can become voters", .on_leaf = ON_LEAF_REFUSED},
};
COMMAND_TABLE(voter_commands, "cluster", rows);
