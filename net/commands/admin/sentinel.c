/* The client commands of Redis Sentinel. Each node is a sentinel, and names one ready node as the master (net/clients/sentinel.h). */
#include <stdio.h>

#include "net/clients/session.h"
#include "net/commands/admin/shards.h"
#include "net/options/options.h"

static bool is_known(const struct call *call, struct bytes wanted) {
    struct buf names = {0};
    bool is = false;
    config_string(call->session->host->config, OPTION_SENTINEL_NAMES, &names);
    for (struct bytes rest = buf_bytes(&names), name; (name = bytes_take_word(&rest)).len;) is |= bytes_equal(name, wanted);
    buf_fini(&names);
    return is;
}

/* Returns false if the call is parked, or an error was appended. */
static bool survey_named(struct call *call, struct survey *s) {
    if (is_known(call, call->argv[2])) return survey(call, s);
    return call_fail(call, "ERR No such master with that name; the option sentinel-names has those that this node answers for");
}

static void put_number(struct buf *out, const char *name, int64_t value) {
    resp_bulk(out, bytes_str(name));
    resp_bulk_integer(out, value);
}

/* The caller appends `more` further fields. */
static void put_node(struct buf *out, struct bytes name, const struct sentinel_node *node, const char *flags, size_t more) {
    char id[SURVEY_ID_BYTES];
    survey_id(node->id, id);
    resp_map(out, 5 + more);
    resp_field(out, "name", name.len ? name : bytes_str(id));
    resp_field_str(out, "ip", node->host);
    put_number(out, "port", node->port);
    resp_field_str(out, "runid", id);
    resp_field_str(out, "flags", flags);
}

static size_t count_near(const struct survey *s) {
    size_t count = 0;
    while (count < s->count && s->nodes[count].is_near) count++;
    return count;
}

/* The replicas follow the master in the survey. */
static size_t count_replicas(const struct call *call, const struct survey *s) {
    return count_near(s) && config_bool(call->session->host->config, OPTION_SENTINEL_REPLICAS) ? count_near(s) - 1 : 0;
}

static void put_master(const struct call *call, struct buf *out, struct bytes name, const struct survey *s) {
    put_node(out, name, &s->nodes[0], "master", 4);
    resp_field_str(out, "role-reported", "master");
    put_number(out, "num-slaves", (int64_t)count_replicas(call, s));
    put_number(out, "num-other-sentinels", count_near(s) ? (int64_t)count_near(s) - 1 : 0);
    put_number(out, "quorum", 1);
}

static void sentinel_address(struct call *call) {
    struct survey s = {0};
    if (is_known(call, call->argv[2]) && !survey(call, &s)) return;
    if (s.count) {
        resp_array(call->out, 2);
        resp_bulk(call->out, bytes_str(s.nodes[0].host));
        resp_bulk_integer(call->out, s.nodes[0].port);
    } else {
        resp_null_array(call->out);
    }
    buf_fini(&s.list);
}

static void sentinel_masters(struct call *call) {
    struct survey s;
    struct buf names = {0}, masters = {0};
    size_t count = 0;
    if (!survey(call, &s)) return;
    config_string(call->session->host->config, OPTION_SENTINEL_NAMES, &names);
    for (struct bytes rest = buf_bytes(&names), name; s.count && (name = bytes_take_word(&rest)).len; count++)
        put_master(call, &masters, name, &s);
    resp_array(call->out, count);
    buf_pour(&masters, call->out);
    buf_fini(&names);
    buf_fini(&s.list);
}

static void sentinel_master(struct call *call) {
    struct survey s;
    if (!survey_named(call, &s)) return;
    if (s.count)
        put_master(call, call->out, call->argv[2], &s);
    else
        resp_error(call->out, "LOADING no node is ready");
    buf_fini(&s.list);
}

/* Returns the node's port of the kind that this client is connected to. 0: the node has none. */
static uint16_t port_as_sentinel(const struct session *s, const struct sentinel_node *node) {
    if (!s->sentinel_port) return node->port;
    return s->sentinel_port == SENTINEL_PORT_TLS ? node->profile.sentinel_tls_port : node->profile.sentinel_port;
}

static void sentinel_sentinels(struct call *call) {
    struct survey s;
    uint64_t self = gossip_self(call->node->gossip).node;
    size_t others = 0;
    if (!survey_named(call, &s)) return;
    for (size_t i = 0, near = count_near(&s); i < near; i++) {
        s.nodes[i].port = port_as_sentinel(call->session, &s.nodes[i]);
        if (s.nodes[i].id != self && s.nodes[i].port) s.nodes[others++] = s.nodes[i];
    }
    resp_array(call->out, others);
    for (size_t i = 0; i < others; i++) put_node(call->out, (struct bytes){0}, &s.nodes[i], "sentinel", 0);
    buf_fini(&s.list);
}

static void put_replica(struct buf *out, const struct sentinel_node *node, const struct sentinel_node *master) {
    char name[sizeof node->host + sizeof ":65535"];
    snprintf(name, sizeof name, "%s:%u", node->host, node->port);
    put_node(out, bytes_str(name), node, "slave", 4);
    resp_field_str(out, "role-reported", "slave");
    resp_field_str(out, "master-link-status", "ok");
    resp_field_str(out, "master-host", master->host);
    put_number(out, "master-port", master->port);
}

static void sentinel_replicas(struct call *call) {
    struct survey s;
    if (!survey_named(call, &s)) return;
    size_t count = count_replicas(call, &s);
    resp_array(call->out, count);
    for (size_t i = 1; i <= count; i++) put_replica(call->out, &s.nodes[i], &s.nodes[0]);
    buf_fini(&s.list);
}

static void sentinel_myid(struct call *call) { survey_put_id(call->out, gossip_self(call->node->gossip).node); }

#define SENTINEL (COMMAND_CLIENT | COMMAND_LOADING | COMMAND_ALONE | COMMAND_NO_SCRIPT)
#define QUESTION(name, handler, arity, syntax, summary)                                                                                    \
    { "sentinel|" name, handler, arity, SENTINEL, NO_KEYS, "stale @connection", syntax, "2.8.4", "O(N) for N nodes", summary }

// clang-format off
static const struct command rows[] = {
    {"sentinel", NULL, -2, SENTINEL | COMMAND_FAMILY, NO_KEYS, "", "", "2.8.4", "Depends on subcommand.", "Find a node that is ready"},
    QUESTION("get-master-addr-by-name", sentinel_address, 3, "master-name", "Get host and port of the node that clients of this region should use"),
    QUESTION("master", sentinel_master, 3, "master-name", "Describe that node"),
    QUESTION("masters", sentinel_masters, 2, "", "Describe that node, once for each of sentinel-names"),
    QUESTION("myid", sentinel_myid, 2, "", "Get the id of this node"),
    QUESTION("replicas", sentinel_replicas, 3, "master-name", "With sentinel-replicas, list the ready nodes of this region but the master"),
    QUESTION("sentinels", sentinel_sentinels, 3, "master-name", "List the other nodes of this region that are ready"),
    QUESTION("slaves", sentinel_replicas, 3, "master-name", "The old name of REPLICAS"),
    COMMAND_HELP("sentinel", "stale @connection"),
};
// clang-format on
COMMAND_TABLE(sentinel_commands, "sentinel", rows);
