/* The commands of Redis Cluster. On cluster-client-port they show the topology of shards.h. All nodes of a shard take writes.
 *
 * On other ports they fail as on a standalone Redis, since some clients detect the mode that way. */
#include "lattice/values/hash.h"
#include "net/clients/session.h"
#include "net/commands/admin/role.h"
#include "net/commands/admin/shards.h"
#include "net/groups/group.h"

/* Returns false after an error. */
static bool is_for_clusters(struct call *call) {
    if (!call->session->cluster_port) resp_error(call->out, "ERR This instance has cluster support disabled");
    return call->session->cluster_port;
}

static void refuse(struct call *call) {
    if (is_for_clusters(call))
        resp_error(call->out,
                   "ERR not supported: nodes find each other by the option 'join', and ANNEAL REBALANCE moves slots; see ANNEAL HELP");
}

/* READONLY, READWRITE and ASKING ask for what every node allows anyway. */
static void allow(struct call *call) {
    if (is_for_clusters(call)) resp_status(call->out, "OK");
}

static void cluster_keyslot(struct call *call) {
    if (is_for_clusters(call)) resp_integer(call->out, slot_of(call->argv[2]));
}

static void cluster_myid(struct call *call) {
    if (is_for_clusters(call)) survey_put_id(call->out, gossip_self(call->node->gossip).node);
}

static void cluster_myshardid(struct call *call) {
    const struct group_state *g = host_group(call->session->host);
    uint64_t group = g ? hash_content(bytes_str(g->slot_map->names[GROUP_OWN].text), 0) : 0;
    if (is_for_clusters(call)) survey_put_id(call->out, hash_content(bytes_str(call->node->cluster_name), group));
}

/* -------------------------------------------------------------------- nodes */

static bool look(struct call *call, struct shown_cluster *c) { return is_for_clusters(call) && shards_look(call, c); }

/* The last element of the reply lists the node's other names, besides its preferred endpoint. */
static void put_slots_node(struct buf *out, const struct sentinel_node *node, enum endpoint_type type) {
    bool adds_ip = type != ENDPOINT_IP, adds_hostname = type != ENDPOINT_HOSTNAME && *node->profile.hostname;
    resp_array(out, 4);
    if (type == ENDPOINT_UNKNOWN)
        resp_null(out);
    else
        resp_bulk(out, bytes_str(sentinel_endpoint(node, type)));
    resp_integer(out, node->port);
    survey_put_id(out, node->id);
    resp_map(out, (size_t)adds_ip + adds_hostname);
    if (adds_ip) resp_field_str(out, "ip", node->host);
    if (adds_hostname) resp_field_str(out, "hostname", node->profile.hostname);
}

static void cluster_slots(struct call *call) {
    struct shown_cluster c;
    if (!look(call, &c)) return;
    resp_array(call->out, c.range_count);
    for (const struct shown_range *r = c.ranges; r < c.ranges + c.range_count; r++) {
        resp_array(call->out, 2 + r->shard->count);
        resp_integer(call->out, r->first);
        resp_integer(call->out, r->last);
        for (const struct sentinel_node *node = r->shard->nodes; node < r->shard->nodes + r->shard->count; node++)
            put_slots_node(call->out, node, sentinel_endpoint_type(call->session->host));
    }
    shards_fini(&c);
}

static size_t count_ranges(const struct shown_cluster *c, const struct shown_shard *s) {
    size_t count = 0;
    for (size_t i = 0; i < c->range_count; i++) count += c->ranges[i].shard == s;
    return count;
}

static void put_shard(struct call *call, const struct shown_cluster *c, const struct shown_shard *s, int64_t offset) {
    struct buf *out = call->out;
    resp_map(out, 2);
    resp_bulk(out, bytes_str("slots"));
    resp_array(out, 2 * count_ranges(c, s));
    for (const struct shown_range *r = c->ranges; r < c->ranges + c->range_count; r++) {
        if (r->shard != s) continue;
        resp_integer(out, r->first);
        resp_integer(out, r->last);
    }
    resp_bulk(out, bytes_str("nodes"));
    resp_array(out, s->count);
    for (const struct sentinel_node *node = s->nodes; node < s->nodes + s->count; node++) {
        resp_map(out, *node->profile.hostname ? 8 : 7);
        resp_bulk(out, bytes_str("id"));
        survey_put_id(out, node->id);
        resp_field_integer(out, call->session->cluster_port == CLUSTER_PORT_TLS ? "tls-port" : "port", node->port);
        resp_field_str(out, "ip", node->host);
        resp_field_str(out, "endpoint", sentinel_endpoint(node, sentinel_endpoint_type(call->session->host)));
        if (*node->profile.hostname) resp_field_str(out, "hostname", node->profile.hostname);
        resp_field_str(out, "role", node == s->nodes ? "master" : "replica");
        resp_field_integer(out, "replication-offset", offset);
        resp_field_str(out, "health", "online");
    }
}

static void cluster_shards(struct call *call) {
    struct shown_cluster c;
    if (!look(call, &c)) return;
    int64_t offset = role_offset(call->node); /* nodes do not exchange their offsets */
    resp_array(call->out, c.shard_count);
    for (size_t i = 0; i < c.shard_count; i++) put_shard(call, &c, &c.shards[i], offset);
    shards_fini(&c);
}

/* Appends a line of CLUSTER NODES, without the newline. There is no cluster bus, so its port is 0 unless one is announced. */
static void put_line(const struct call *call, const struct shown_cluster *c, const struct shown_shard *s, size_t i, struct buf *out) {
    const struct sentinel_node *node = &s->nodes[i];
    char id[SURVEY_ID_BYTES], master[SURVEY_ID_BYTES];
    survey_id(node->id, id);
    survey_id(s->nodes[0].id, master);
    buf_printf(out, "%s %s:%u@%u%s%s %s%s %s 0 0 %llu connected", id, node->host, node->port, node->profile.bus_port,
               *node->profile.hostname ? "," : "", node->profile.hostname,
               node->id == gossip_self(call->node->gossip).node ? "myself," : "", i ? "slave" : "master", i ? master : "-",
               (unsigned long long)c->epoch);
    for (const struct shown_range *r = c->ranges; !i && r < c->ranges + c->range_count; r++) {
        if (r->shard == s) buf_printf(out, " %u", r->first);
        if (r->shard == s && r->last != r->first) buf_printf(out, "-%u", r->last);
    }
}

static void reply_text(struct call *call, struct buf *text, struct shown_cluster *c) {
    resp_text(call->out, buf_bytes(text));
    buf_fini(text);
    shards_fini(c);
}

static void cluster_nodes(struct call *call) {
    struct shown_cluster c;
    struct buf text = {0};
    if (!look(call, &c)) return;
    for (const struct shown_shard *s = c.shards; s < c.shards + c.shard_count; s++) {
        for (size_t i = 0; i < s->count; i++) {
            put_line(call, &c, s, i, &text);
            buf_put_byte(&text, '\n');
        }
    }
    reply_text(call, &text, &c);
}

static void cluster_replicas(struct call *call) {
    struct shown_cluster c;
    const struct shown_shard *found = NULL;
    struct buf line = {0};
    char master[SURVEY_ID_BYTES];
    if (!look(call, &c)) return;
    for (size_t i = 0; i < c.shard_count; i++) {
        survey_id(c.shards[i].nodes[0].id, master);
        if (bytes_is(call->argv[2], master)) found = &c.shards[i];
    }
    if (found)
        resp_array(call->out, found->count - 1);
    else
        resp_error(call->out, "ERR The specified node is not a master");
    for (size_t i = 1; found && i < found->count; i++, line.len = 0) {
        put_line(call, &c, found, i, &line);
        resp_bulk(call->out, buf_bytes(&line));
    }
    buf_fini(&line);
    shards_fini(&c);
}

static void cluster_info(struct call *call) {
    struct shown_cluster c;
    struct buf text = {0};
    size_t size = 0;
    if (!look(call, &c)) return;
    unsigned slots = c.range_count ? SLOTS : 0;
    for (size_t i = 0; i < c.shard_count; i++) size += count_ranges(&c, &c.shards[i]) > 0;
    buf_printf(&text,
               "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
               "cluster_known_nodes:%zu\r\ncluster_size:%zu\r\ncluster_current_epoch:%llu\r\ncluster_my_epoch:%llu\r\n",
               slots ? "ok" : "fail", slots, slots, c.node_count, size, (unsigned long long)c.epoch, (unsigned long long)c.epoch);
    reply_text(call, &text, &c);
}

static void cluster_help(struct call *call) {
    if (is_for_clusters(call)) command_help(call);
}

#define ASKS (COMMAND_CLIENT | COMMAND_LOADING)
#define LOOKS (ASKS | COMMAND_ALONE)
#define CHANGES "admin stale no_async_loading -loading"
#define TELLS_STATE "stale -loading nondeterministic_output"
#define TELLS_SLOTS "stale nondeterministic_output"
#define ADMIN_STATE "admin stale -loading nondeterministic_output"
#define REFUSAL "Always an error: the commands of ANNEAL manage the cluster"
#define REFUSED(name, arity, syntax, since, traits)                                                                                        \
    { "cluster|" name, refuse, arity, ASKS, NO_KEYS, traits, syntax, since, "O(1)", REFUSAL }
#define ON_PORT "On cluster-client-port: "
#define ALLOWED(name, traits)                                                                                                              \
    { name, allow, 1, ASKS, NO_KEYS, traits, "", "3.0.0", "O(1)", ON_PORT "OK, since every node serves all keys of its group" }

// clang-format off
static const struct command rows[] = {
    ALLOWED("readonly", "stale fast @connection"),
    ALLOWED("readwrite", "stale fast @connection"),
    ALLOWED("asking", "fast -loading @connection"),
    {"cluster", NULL, -2, ASKS | COMMAND_FAMILY, NO_KEYS, "", "", "3.0.0", "Depends on subcommand.", "Commands of Redis Cluster, for clients of cluster-client-port"},
    REFUSED("addslots", -3, "slot [slot ...]", "3.0.0", CHANGES),
    REFUSED("addslotsrange", -4, "start-slot end-slot [start-slot end-slot ...]", "7.0.0", CHANGES),
    REFUSED("bumpepoch", 2, "", "3.0.0", "admin stale no_async_loading -loading nondeterministic_output"),
    REFUSED("count-failure-reports", 3, "node-id", "3.0.0", ADMIN_STATE),
    REFUSED("countkeysinslot", 3, "slot", "3.0.0", "stale -loading"),
    REFUSED("delslots", -3, "slot [slot ...]", "3.0.0", CHANGES),
    REFUSED("delslotsrange", -4, "start-slot end-slot [start-slot end-slot ...]", "7.0.0", CHANGES),
    REFUSED("failover", -2, "[FORCE | TAKEOVER]", "3.0.0", CHANGES),
    REFUSED("flushslots", 2, "", "3.0.0", CHANGES),
    REFUSED("forget", 3, "node-id", "3.0.0", CHANGES),
    REFUSED("getkeysinslot", 4, "slot count", "3.0.0", TELLS_STATE),
    {"cluster|info", cluster_info, 2, LOOKS, NO_KEYS, TELLS_STATE, "", "3.0.0", "O(N) for N nodes", ON_PORT "tell whether a node is ready"},
    {"cluster|keyslot", cluster_keyslot, 3, ASKS, NO_KEYS, "stale -loading", "key", "3.0.0", "O(N) for N bytes", ON_PORT "get the slot of a key"},
    REFUSED("links", 2, "", "7.0.0", TELLS_STATE),
    REFUSED("meet", -4, "ip port [cluster-bus-port]", "3.0.0", CHANGES),
    {"cluster|myid", cluster_myid, 2, LOOKS, NO_KEYS, "stale -loading", "", "3.0.0", "O(1)", ON_PORT "get the id of this node"},
    {"cluster|nodes", cluster_nodes, 2, LOOKS, NO_KEYS, TELLS_STATE, "", "3.0.0", "O(N) for N nodes", ON_PORT "list the ready nodes of this region"},
    {"cluster|myshardid", cluster_myshardid, 2, ASKS, NO_KEYS, "stale nondeterministic_output", "", "7.2.0", "O(1)", ON_PORT "get an id that all nodes of this group share"},
    {"cluster|replicas", cluster_replicas, 3, LOOKS, NO_KEYS, ADMIN_STATE, "node-id", "5.0.0", "O(N) for N nodes", ON_PORT "list them without the master"},
    REFUSED("replicate", 3, "node-id", "3.0.0", CHANGES),
    {"cluster|reset", refuse, -2, ASKS | COMMAND_NO_SCRIPT, NO_KEYS, "admin stale -loading", "[HARD | SOFT]", "3.0.0", "O(1)", REFUSAL},
    REFUSED("saveconfig", 2, "", "3.0.0", CHANGES),
    REFUSED("set-config-epoch", 3, "config-epoch", "3.0.0", CHANGES),
    REFUSED("setslot", -4, "slot (STABLE | IMPORTING node-id | MIGRATING node-id | NODE node-id)", "3.0.0", CHANGES),
    {"cluster|shards", cluster_shards, 2, LOOKS, NO_KEYS, TELLS_SLOTS, "", "7.0.0", "O(N) for N nodes", ON_PORT "describe them, with a shard for each group"},
    {"cluster|slaves", cluster_replicas, 3, LOOKS, NO_KEYS, ADMIN_STATE, "node-id", "3.0.0", "O(N) for N nodes", "The old name of REPLICAS",
     .outdated = {"5.0.0", "CLUSTER REPLICAS"}},
    {"cluster|slots", cluster_slots, 2, LOOKS, NO_KEYS, TELLS_SLOTS, "", "3.0.0", "O(N) for N nodes", ON_PORT "list them with their slots",
     .outdated = {"7.0.0", "CLUSTER SHARDS"}},
    {"cluster|help", cluster_help, 2, ASKS, NO_KEYS, "stale", "", "5.0.0", "O(1)", ON_PORT "list these subcommands"},
};
// clang-format on
COMMAND_TABLE(redis_cluster_commands, "cluster", rows);
