/* ANNEAL LEAF and ANNEAL LEAVES. net/leaf/member does the work. */
#include "net/leaf/member/leaves.h"

#include "net/engine/command.h"
#include "net/leaf/member/roster.h"
#include "net/routing/routing.h"

/* A leaf of a newer release names its highest protocol version, and reads +OK as version 1. A leaf also names its user, since a connection
 * whose AUTH has failed may still be logged in as the default user. */
static const char *accept_leaf(struct call *call) {
    struct session *s = call->session;
    int64_t version;
    if (!bytes_to_i64(call->argv[2], &version) || version < LEAF_PROTOCOL) return "ERR the version of a leaf's protocol is 1 or higher";
    if (!link_is_name(call->argv[3])) return "ERR a leaf's name has 1 to 100 bytes, and no spaces or control characters";
    if (call->argc > 5) return ERROR_SYNTAX;
    if (!bytes_equal(s->login.account->name, call->argc > 4 ? call->argv[4] : bytes_str(USER_DEFAULT)))
        return "ERR this connection is not logged in as the leaf's user; check upstream-user";
    if (s->for_leaf || s->imports || !s->outbox || s->subscriber || s->tracking || s->monitors || s->transaction ||
        routing_has_pending(s) || routing_is_remote_session(s, NULL))
        return "ERR ANNEAL LEAF needs a new connection";
    return leaves_accept(s, call->argv[3]);
}

static void anneal_leaf(struct call *call) {
    const char *error = accept_leaf(call);
    if (error)
        resp_error(call->out, error);
    else
        resp_status(call->out, "OK");
}

static void put_leaf(struct buf *out, const struct leaf_info *leaf) {
    const char *const texts[] = {"name", leaf->name, "address", leaf->address, "user", leaf->user};
#define X(name) {#name, leaf->report.name},
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {{"id", leaf->id},
                   {"connected_ms", leaf->connected_ms},
                   {"received_bytes", leaf->received_bytes},
                   {"sent_bytes", leaf->sent_bytes},
                   {"buffer_bytes", leaf->buffer_bytes},
                   LEAF_REPORT(X)};
#undef X
    size_t text_count = sizeof texts / sizeof *texts, number_count = sizeof numbers / sizeof *numbers;
    resp_map(out, text_count / 2 + number_count);
    for (size_t i = 0; i < text_count; i++) resp_bulk(out, bytes_str(texts[i]));
    for (size_t i = 0; i < number_count; i++) {
        resp_field_integer(out, numbers[i].name, (int64_t)numbers[i].value);
    }
}

static void anneal_leaves(struct call *call) {
    struct leaf_info *list;
    size_t count = leaves_list(host_front(call->session->host)->leaves, &list);
    resp_array(call->out, count);
    for (size_t i = 0; i < count; i++) put_leaf(call->out, &list[i]);
    mem_free(list);
}

static const struct command rows[] = {
    {"anneal|leaf", anneal_leaf, -4, COMMAND_ADMIN | COMMAND_ALWAYS | COMMAND_ALONE | COMMAND_CLIENT | COMMAND_NO_SCRIPT | COMMAND_NO_MULTI,
     NO_KEYS, "", "version name [username]", "1.0.0", "O(1)", "Make this connection a leaf's; anneal-server --upstream sends it",
     .on_leaf = ON_LEAF_HERE, .on_http = ON_HTTP_REFUSED},
    {"anneal|leaves", anneal_leaves, 2, COMMAND_ADMIN | COMMAND_ALONE | COMMAND_CLIENT | COMMAND_NO_SCRIPT, NO_KEYS, "", "", "1.0.0",
     "O(N log N) for N leaves", "List the leaves of this member", .on_leaf = ON_LEAF_HERE},
};
COMMAND_TABLE(leaves_commands, "cluster", rows);
