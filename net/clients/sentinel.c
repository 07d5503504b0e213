#include "net/clients/sentinel.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/big_endian.h"
#include "core/locks.h"
#include "core/log.h"
#include "net/clients/host.h"
#include "net/clients/pubsub.h"
#include "net/clients/ready.h"
#include "net/options/options.h"

#define MAPPED UINT64_C(0xffff) /* the bits in front of an IPv4 address in IPv6 */
#define VIEW_MS 3000            /* lifetime of a report */
#define VIEW_MS_A_MEMBER 60     /* extra lifetime per member, since large clusters poll less often */

/* --------------------------------------------------------------- addresses */

static bool read_ip(struct bytes word, uint64_t ip[2]) {
    char text[INET6_ADDRSTRLEN + 1];
    uint8_t bytes[16] = {[10] = 0xff, [11] = 0xff};
    snprintf(text, sizeof text, "%.*s", (int)word.len, word.len ? (const char *)word.data : "");
    if (inet_pton(AF_INET, text, bytes + 12) != 1 && inet_pton(AF_INET6, text, bytes) != 1) return false;
    ip[0] = take_big_endian(bytes, 8);
    ip[1] = take_big_endian(bytes + 8, 8);
    return true;
}

static bool is_four(const uint64_t ip[2]) { return !ip[0] && ip[1] >> 32 == MAPPED; }
static bool is_any(const uint64_t ip[2]) { return !ip[0] && (!ip[1] || ip[1] == MAPPED << 32); }
static bool is_loopback(const uint64_t ip[2]) { return is_four(ip) ? (uint8_t)(ip[1] >> 24) == 127 : !ip[0] && ip[1] == 1; }

/* Without replica-announce-ip, uses the first address of `bind` that other machines can reach. */
static void find_own_ip(const struct config *config, uint64_t ip[2]) {
    struct buf announced = {0}, bind = {0};
    config_string(config, OPTION_REPLICA_ANNOUNCE_IP, &announced);
    config_string(config, OPTION_BIND, &bind);
    bool found = announced.len && read_ip(buf_bytes(&announced), ip);
    if (announced.len && !found)
        log_line(LOG_WARNING, "replica-announce-ip has no effect, since it is not an IP address; put a host name into gossip-advertise");
    for (size_t i = 0; i < bind.len; i++) bind.data[i] = bind.data[i] == ',' ? ' ' : bind.data[i];
    for (struct bytes rest = buf_bytes(&bind), word; !found && (word = bytes_take_word(&rest)).len;)
        found = read_ip(word, ip) && !is_any(ip) && !is_loopback(ip);
    if (!found) ip[0] = ip[1] = 0;
    buf_fini(&announced);
    buf_fini(&bind);
}

/* A gossip address is host:port or [host]:port, optionally with an @ suffix. */
static void put_host(const struct beacon *b, const char *address, char out[GOSSIP_ADDRESS_MAX]) {
    uint8_t bytes[16];
    const char *host = address + (*address == '[');
    put_big_endian(bytes, b->ip[0], 8);
    put_big_endian(bytes + 8, b->ip[1], 8);
    if (is_any(b->ip))
        snprintf(out, GOSSIP_ADDRESS_MAX, "%.*s", (int)strcspn(host, *address == '[' ? "]" : ":"), host);
    else
        inet_ntop(is_four(b->ip) ? AF_INET : AF_INET6, is_four(b->ip) ? bytes + 12 : bytes, out, GOSSIP_ADDRESS_MAX);
}

void sentinel_init(struct host *h) {
    h->sentinel = mem_zero(1, sizeof *h->sentinel);
    lock_init(&h->sentinel->lock, LOCK_SENTINEL);
    find_own_ip(h->config, h->sentinel->ip);
}

void sentinel_fini(struct host *h) {
    pthread_mutex_destroy(&h->sentinel->lock);
    mem_free(h->sentinel);
}

static uint64_t announced_port(const struct config *config, int listening, int announced) {
    return (uint64_t)config_integer(config, config_integer(config, listening) && config_integer(config, announced) ? announced : listening);
}

struct beacon sentinel_beacon(const struct host *h) {
    const struct sentinel *s = h->sentinel;
    uint64_t port = (uint64_t)config_integer(h->config, OPTION_REPLICA_ANNOUNCE_PORT);
    bool is_ready = atomic_load(&s->is_ready) && !atomic_load(&s->stops);
    return (struct beacon){is_ready ? (uint64_t)h->started.wall_ms : 0,
                           port ? port : atomic_load(&h->port),
                           {s->ip[0], s->ip[1]},
                           announced_port(h->config, OPTION_CLUSTER_CLIENT_PORT, OPTION_CLUSTER_ANNOUNCE_PORT),
                           announced_port(h->config, OPTION_CLUSTER_CLIENT_TLS_PORT, OPTION_CLUSTER_ANNOUNCE_TLS_PORT)};
}

_Static_assert(SENTINEL_PROFILE_AT + PROFILE_PACKED_MAX / 8 + 2 < GOSSIP_REPORT_MAX, "a report has room for a profile");

size_t sentinel_report(const struct host *h, uint64_t numbers[GOSSIP_REPORT_MAX]) {
    struct beacon beacon = sentinel_beacon(h);
    struct profile profile;
    struct buf packed = {0};
    size_t count = SENTINEL_PROFILE_AT;
    memcpy(numbers + SENTINEL_REPORT_AT, &beacon, sizeof beacon);
    profile_of(h, &profile);
    profile_pack(&profile, &packed);
    pack_number(&packed, (uint64_t)room_intact_ms(h->node));
    while (packed.len % 8) buf_put_byte(&packed, 0);
    for (size_t at = 0; at < packed.len; at += 8) numbers[count++] = take_big_endian(packed.data + at, 8);
    buf_fini(&packed);
    return count;
}

/* Returns the number that follows the profile in the report. */
static int64_t read_profile(const struct gossip_view *view, struct profile *out) {
    uint8_t packed[8 * GOSSIP_REPORT_MAX] = {0};
    size_t len = 0;
    for (size_t i = SENTINEL_PROFILE_AT; i < view->report_count; i++, len += 8) put_big_endian(packed + len, view->report[i], 8);
    struct unpacker u = {bytes_of(packed, len), false};
    profile_unpack(&u, out);
    return (int64_t)unpack_at_most(&u, INT64_MAX);
}

int64_t sentinel_read_intact_ms(const struct gossip_view *view) { return read_profile(view, &(struct profile){0}); }

/* ---------------------------------------------------------------- choosing */

struct census_of_nodes {
    struct member_info *members; /* this node first */
    size_t count, reporting;
    struct buf *nodes;
};

static bool is_reached(const struct member_info *m) { return m->status == MEMBER_UP && m->connected; }

struct sentinel_node sentinel_node_of(uint64_t id, const char *address, bool is_near, const struct beacon *b) {
    struct sentinel_node node = {.id = id, .since_ms = b->ready_since_ms, .port = (uint16_t)b->port, .is_near = is_near};
    node.cluster_port = (uint16_t)b->cluster_port;
    node.cluster_tls_port = (uint16_t)b->cluster_tls_port;
    put_host(b, address, node.host);
    return node;
}

static void add_node(struct census_of_nodes *c, const struct member_info *m, const struct beacon *b, const struct profile *profile) {
    struct sentinel_node node = sentinel_node_of(m->id.node, m->address, strcmp(m->region, c->members[0].region) == 0, b);
    node.profile = *profile;
    if (node.since_ms && node.port) buf_put(c->nodes, &node, sizeof node);
}

static void add_view(void *census, const struct gossip_view *view) {
    struct census_of_nodes *c = census;
    struct beacon b = {0};
    if (view->report_count < SENTINEL_PROFILE_AT) return;
    memcpy(&b, view->report + SENTINEL_REPORT_AT, sizeof b);
    for (size_t i = 1; i < c->count; i++) {
        if (c->members[i].id.node != view->node || !is_reached(&c->members[i])) continue;
        if (view->age_ms > VIEW_MS + VIEW_MS_A_MEMBER * (int64_t)c->count) continue;
        struct profile profile = {0};
        read_profile(view, &profile);
        add_node(c, &c->members[i], &b, &profile);
        c->reporting++;
    }
}

int sentinel_master_first(const void *a, const void *b) {
    const struct sentinel_node *x = a, *y = b;
    if (x->is_near != y->is_near) return y->is_near - x->is_near;
    if (x->since_ms != y->since_ms) return x->since_ms < y->since_ms ? -1 : 1;
    return (x->id > y->id) - (x->id < y->id);
}

static void announce(struct host *h, const struct sentinel_node *old, const struct sentinel_node *master) {
    struct buf names = {0}, text = {0};
    config_string(h->config, OPTION_SENTINEL_NAMES, &names);
    for (struct bytes rest = buf_bytes(&names), name; (name = bytes_take_word(&rest)).len; text.len = 0) {
        buf_printf(&text, "%.*s %s %u %s %u", (int)name.len, (const char *)name.data, old->host, old->port, master->host, master->port);
        pubsub_tell(h->channels, &(struct post){false, bytes_str(SENTINEL_CHANNEL), buf_bytes(&text)});
    }
    log_line(LOG_NOTICE, "SENTINEL now reports %s:%u as the master", master->host, master->port);
    buf_fini(&names);
    buf_fini(&text);
}

/* The first master is chosen only when all reports are in. Otherwise a switch could follow at once. */
static void name_master(struct host *h, const struct sentinel_node *master, bool is_complete) {
    struct sentinel_node *named = &h->sentinel->named;
    if (!named->port && !is_complete) return;
    if (named->port && (named->port != master->port || strcmp(named->host, master->host) != 0)) announce(h, named, master);
    *named = *master;
}

static void look_at_self(struct host *h) { atomic_store(&h->sentinel->is_ready, !ready_why_not(h)); }

bool sentinel_look(struct host *h, struct buf *nodes) {
    struct gossip *g = h->node->gossip;
    size_t reached = 0;
    struct census_of_nodes c = {.nodes = nodes};
    atomic_store(&h->sentinel->was_asked, true);
    gossip_look(g);
    look_at_self(h);
    pthread_mutex_lock(&h->sentinel->lock); /* keeps an older result from being announced after a newer one */
    c.count = node_list_members(h->node, &c.members);
    struct beacon own = sentinel_beacon(h);
    struct profile profile;
    profile_of(h, &profile);
    add_node(&c, &c.members[0], &own, &profile);
    gossip_views(g, add_view, &c);
    for (size_t i = 1; i < c.count; i++) reached += is_reached(&c.members[i]);
    if (nodes->len) {
        qsort(nodes->data, nodes->len / sizeof(struct sentinel_node), sizeof(struct sentinel_node), sentinel_master_first);
        name_master(h, (const struct sentinel_node *)(void *)nodes->data, c.reporting >= reached);
    }
    pthread_mutex_unlock(&h->sentinel->lock);
    mem_free(c.members);
    return c.reporting >= reached;
}

bool sentinel_tick(struct host *h) {
    struct buf nodes = {0};
    bool is_wanted = atomic_load(&h->sentinel->was_asked) || pubsub_subscribers(h->channels, SUBJECT_CHANNEL, bytes_str(SENTINEL_CHANNEL));
    if (is_wanted)
        sentinel_look(h, &nodes);
    else
        look_at_self(h);
    buf_fini(&nodes);
    return is_wanted;
}

void sentinel_stop(struct host *h) {
    atomic_store(&h->sentinel->stops, true);
    sentinel_tick(h);
}

/* ------------------------------------------------- clients of Redis Cluster */

void sentinel_keep_for_clusters(struct buf *nodes, size_t from, bool is_tls) {
    struct sentinel_node *all = (struct sentinel_node *)(void *)nodes->data;
    size_t kept = from;
    for (size_t i = from; i < nodes->len / sizeof *all; i++) {
        struct sentinel_node node = all[i];
        node.port = is_tls ? node.cluster_tls_port : node.cluster_port;
        if (*node.profile.ip) memcpy(node.host, node.profile.ip, sizeof node.profile.ip);
        if (node.port && (kept == from || node.is_near == all[from].is_near)) all[kept++] = node;
    }
    nodes->len = kept * sizeof *all;
}

enum endpoint_type sentinel_endpoint_type(const struct host *h) {
    return (enum endpoint_type)config_integer(h->config, OPTION_CLUSTER_PREFERRED_ENDPOINT_TYPE);
}

/* As in Redis, "?" marks a node without a host name. */
const char *sentinel_endpoint(const struct sentinel_node *node, enum endpoint_type type) {
    if (type == ENDPOINT_UNKNOWN) return "";
    if (type == ENDPOINT_IP) return node->host;
    return *node->profile.hostname ? node->profile.hostname : "?";
}
