#include "net/commands/admin/role.h"

#include "net/clients/session.h"
#include "net/commands/admin/shards.h"
#include "net/options/options.h"

struct role {
    struct shown_cluster cluster;       /* the caller frees it */
    const struct sentinel_node *master; /* NULL: this node is not a replica */
    const struct sentinel_node *replicas;
    size_t replica_count;
};

const char *role_mode(const struct session *s) { return s->cluster_port ? "cluster" : s->sentinel_port ? "sentinel" : "standalone"; }

int64_t role_offset(const struct node *node) { return (int64_t)(node_write_count(node) % INT64_MAX) + 1; }

static int64_t offset_for(const struct call *call) { return call->session->cluster_port ? role_offset(call->node) : 0; }

/* Returns false if the call is parked. */
static bool look(struct call *call, struct role *r) {
    *r = (struct role){0};
    if (!call->session->cluster_port) return true;
    if (!shards_look(call, &r->cluster)) return false;
    uint64_t self = gossip_self(call->node->gossip).node;
    for (size_t at = 0; at < r->cluster.shard_count; at++) {
        const struct shown_shard *s = &r->cluster.shards[at];
        for (size_t i = 1; i < s->count; i++)
            if (s->nodes[i].id == self) r->master = s->nodes;
        if (s->nodes[0].id != self) continue;
        r->replicas = s->nodes + 1;
        r->replica_count = s->count - 1;
    }
    return true;
}

bool role_is_replica(const struct call *call) {
    struct call at_once = *call;
    struct role r;
    at_once.in_transaction = true;
    if (call->in_transaction || !look(&at_once, &r)) return false;
    bool is_replica = r.master != NULL;
    shards_fini(&r.cluster);
    return is_replica;
}

bool role_for_info(struct call *call, struct port_view *out) {
    struct role r;
    if (!look(call, &r)) return false;
    long long offset = offset_for(call);
    *out = (struct port_view){role_mode(call->session), call->session->cluster_port, r.master != NULL, r.replica_count, offset, {0}};
    if (r.master)
        buf_printf(&out->lines,
                   "master_host:%s\r\nmaster_port:%u\r\nmaster_link_status:up\r\nslave_repl_offset:%lld\r\nslave_read_only:0\r\n",
                   r.master->host, r.master->port, offset);
    for (size_t i = 0; i < r.replica_count; i++)
        buf_printf(&out->lines, "slave%zu:ip=%s,port=%u,state=online,offset=%lld,lag=0\r\n", i, r.replicas[i].host, r.replicas[i].port,
                   offset);
    shards_fini(&r.cluster);
    return true;
}

static void reply_sentinel(struct call *call) {
    struct buf names = {0}, list = {0};
    size_t count = 0;
    config_string(call->session->host->config, OPTION_SENTINEL_NAMES, &names);
    for (struct bytes rest = buf_bytes(&names), name; (name = bytes_take_word(&rest)).len; count++) resp_bulk(&list, name);
    resp_array(call->out, 2);
    resp_bulk(call->out, bytes_str("sentinel"));
    resp_array(call->out, count);
    buf_pour(&list, call->out);
    buf_fini(&names);
}

static void reply_replica(struct buf *out, const struct sentinel_node *master, int64_t offset) {
    resp_array(out, 5);
    resp_bulk(out, bytes_str("slave"));
    resp_bulk(out, bytes_str(master->host));
    resp_integer(out, master->port);
    resp_bulk(out, bytes_str("connected"));
    resp_integer(out, offset);
}

static void reply_master(struct buf *out, const struct role *r, int64_t offset) {
    resp_array(out, 3);
    resp_bulk(out, bytes_str("master"));
    resp_integer(out, offset);
    resp_array(out, r->replica_count);
    for (size_t i = 0; i < r->replica_count; i++) {
        resp_array(out, 3);
        resp_bulk(out, bytes_str(r->replicas[i].host));
        resp_bulk_integer(out, r->replicas[i].port);
        resp_bulk_integer(out, offset);
    }
}

void cmd_role(struct call *call) {
    struct role r;
    if (!look(call, &r)) return;
    if (call->session->sentinel_port)
        reply_sentinel(call);
    else if (r.master)
        reply_replica(call->out, r.master, offset_for(call));
    else
        reply_master(call->out, &r, offset_for(call));
    shards_fini(&r.cluster);
}
