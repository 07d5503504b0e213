#include "net/commands/admin/shards.h"

#include <stdio.h>

#include "gossip/services/trips.h"
#include "net/clients/session.h"
#include "net/groups/group.h"

static void add_shard(struct shown_cluster *c, const struct group_id *group, size_t from) {
    size_t count = c->nodes.len / sizeof(struct sentinel_node) - from;
    if (count) c->shards[c->shard_count++] = (struct shown_shard){*group, NULL, count};
    c->node_count += count;
}

static void add_range(struct shown_cluster *c, unsigned first, unsigned last, const struct group_id *group) {
    const struct shown_shard *shard = c->shards;
    for (size_t i = 0; i < c->shard_count; i++)
        if (group_is(&c->shards[i].group, group)) shard = &c->shards[i];
    if (c->range_count && c->ranges[c->range_count - 1].shard == shard)
        c->ranges[c->range_count - 1].last = last;
    else if (c->shard_count)
        c->ranges[c->range_count++] = (struct shown_range){first, last, shard};
}

static void look_at_groups(struct host *h, bool is_tls, struct shown_cluster *c) {
    struct group_id names[GROUPS_MAX];
    struct roster_nodes nodes = {0};
    struct map map = {0};
    roster_look(host_group(h)->roster, &nodes);
    grouped_copy_map(host_group(h), &map);
    size_t count = roster_nodes_groups(&nodes, names);
    c->shards = mem_alloc((count + 1) * sizeof *c->shards);
    c->ranges = mem_alloc((map.claims.count + 1) * sizeof *c->ranges);
    c->epoch = map_epoch(&map);
    for (size_t i = 0; i < count; i++) {
        grouped_list_nodes(&nodes, &names[i], is_tls, &c->nodes);
        add_shard(c, &names[i], c->node_count);
    }
    RANGES_EACH (range, &map.claims) add_range(c, range->first, range->last, &range->claim.owner);
    roster_nodes_fini(&nodes);
    map_fini(&map);
}

bool shards_look(struct call *call, struct shown_cluster *c) {
    struct host *h = call->session->host;
    bool is_tls = call->session->cluster_port == CLUSTER_PORT_TLS;
    struct survey s;
    *c = (struct shown_cluster){.epoch = 1};
    if (host_group(h)) {
        look_at_groups(h, is_tls, c);
    } else if (survey(call, &s)) {
        c->nodes = s.list;
        c->shards = mem_alloc(sizeof *c->shards);
        c->ranges = mem_alloc(sizeof *c->ranges);
        sentinel_keep_for_clusters(&c->nodes, 0, is_tls);
        add_shard(c, &(struct group_id){0}, 0);
        add_range(c, 0, SLOTS - 1, &(struct group_id){0});
    } else {
        return false;
    }
    for (size_t i = 0, at = 0; i < c->shard_count; at += c->shards[i++].count)
        c->shards[i].nodes = (const struct sentinel_node *)(const void *)c->nodes.data + at;
    return true;
}

void shards_fini(struct shown_cluster *c) {
    buf_fini(&c->nodes);
    mem_free(c->shards);
    mem_free(c->ranges);
}

#define REPORTS_US 1500000 /* how long the first query waits for other nodes */
#define AGAIN_US 20000

static const struct wait_reason REPORTS = {.name = "sentinel"};

/* A leaf has no gossip address, so it reports the address that the client connected to. */
static void name_own_host(const struct session *client, struct sentinel_node *node) {
    const char *host = client->at + (*client->at == '[');
    snprintf(node->host, sizeof node->host, "%.*s", (int)strcspn(host, *client->at == '[' ? "]" : ":"), host);
}

bool survey(struct call *call, struct survey *s) {
    struct session *client = call->session;
    int64_t deadline_us =
        wait_state(client, &REPORTS) ? client->wait.deadline_us : call->mono_us + REPORTS_US + 2 * gossip_trip_us(node_wide(call->node));
    *s = (struct survey){0};
    if (!sentinel_look(client->host, &s->list) && !call->in_transaction && call->mono_us < deadline_us) {
        buf_fini(&s->list);
        call_park(call, &REPORTS, deadline_us);
        client->wait.due_us = call->mono_us + AGAIN_US;
        return false;
    }
    s->nodes = (struct sentinel_node *)(void *)s->list.data;
    s->count = s->list.len / sizeof *s->nodes;
    if (s->count && !*s->nodes->host) name_own_host(client, s->nodes);
    return true;
}

void survey_id(uint64_t node, char out[SURVEY_ID_BYTES]) { snprintf(out, SURVEY_ID_BYTES, "%040llx", (unsigned long long)node); }

void survey_put_id(struct buf *out, uint64_t node) {
    char id[SURVEY_ID_BYTES];
    survey_id(node, id);
    resp_bulk(out, bytes_str(id));
}
