/* For tests of sessions: a node with its clients, without sockets, and with a clock that stands still until told. */
#ifndef ANNEAL_TEST_NET_PLACE_H
#define ANNEAL_TEST_NET_PLACE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "net/clients/accounts.h"
#include "net/options/options.h"
#include "net/frontend/resp/client.h"

static _Atomic int64_t mono_us; /* some tests have threads */
static int64_t look_us;         /* every look at the clock takes so long */
static inline struct now now(void *self) {
    (void)self;
    mono_us += look_us;
    return (struct now){mono_us / 1000, mono_us};
}
static inline uint64_t entropy(void *self) {
    (void)self;
    return 1;
}

/* A node with its host, and notes of the calls that the host made. */
struct place_to_be {
    struct node *node;
    struct config *config;
    struct host host;
    struct worker worker;
    uint64_t killed, rejected;
    int wakes, shutdowns;
};

static inline bool on_kill(void *arg, uint64_t id) {
    ((struct place_to_be *)arg)->killed = id;
    return true;
}
static inline struct process_usage on_usage(void *arg) {
    return (struct process_usage){.os = "none", .connections_rejected = ((struct place_to_be *)arg)->rejected};
}
static inline void on_shutdown(void *arg) { ((struct place_to_be *)arg)->shutdowns++; }
static inline void on_wake(void *arg) { ((struct place_to_be *)arg)->wakes++; }

static inline void set(struct place_to_be *p, const char *name, const char *value) {
    struct config_pair pair = {bytes_str(name), bytes_str(value)};
    struct buf error = {0};
    size_t failed;
    assert_int_equal(config_set(p->config, &pair, 1, &failed, &error), STATUS_OK);
    buf_fini(&error);
    if (p->host.accounts && !strcmp(name, "requirepass")) accounts_follow_password(&p->host, NULL);
}

static uint64_t place_number = 1; /* of the next node */
static const char *joins = ""; /* addresses of other nodes; nobody answers there */
static void (*before_place_opens)(struct node_config *node, struct config *options); /* may be NULL */

static inline struct place_to_be *open_place(const char *password) {
    struct place_to_be *p = mem_zero(1, sizeof *p);
    struct node_config config = {.clock = {.now = now, .entropy = entropy}, .shards = 16, .cluster_name = "c", .node_id = place_number,
                                 .log_bytes_max = 1 << 20, .gossip = {GOSSIP_CONFIG_DEFAULT}};
    struct host_ports ports = {.kill = on_kill, .shutdown = on_shutdown, .wake = on_wake, .usage = on_usage, .arg = p};
    config.gossip.join = joins;
    mono_us = 1000000;
    p->config = config_new(option_table, OPTION_COUNT);
    config_set_default(p->config, OPTION_APPENDONLY, "no"); /* it has no disk */
    if (before_place_opens) before_place_opens(&config, p->config);
    p->node = node_new(&config);
    set(p, "requirepass", password);
    host_init(&p->host, p->node, p->config, &ports);
    worker_init(&p->worker, &p->host);
    return p;
}

/* A node serves leaves, and is ready, only after gossip has begun. */
static inline void step_gossip(struct place_to_be *p) { gossip_step(p->node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(p->node)); }

static inline void close_place(struct place_to_be *p) {
    assert_int_equal(p->host.session_count, 0);
    worker_fini(&p->worker);
    host_fini(&p->host);
    node_free(p->node);
    config_free(p->config);
    mem_free(p);
}

struct client {
    struct session *session;
    struct resp_client *resp;
    struct buf query, out;
};

static inline struct client connect_from(struct place_to_be *p, uint64_t id, const char *peer, bool local) {
    struct client c = {0};
    c.session = session_new(&p->worker, id, peer, "127.0.0.1:6379", local, &c.out);
    c.resp = resp_client_new(c.session);
    return c;
}
static inline struct client connect(struct place_to_be *p) { return connect_from(p, 1, "127.0.0.1:4000", true); }

static inline void hang_up(struct client *c) {
    resp_client_free(c->resp);
    session_free(c->session);
    buf_fini(&c->query);
    buf_fini(&c->out);
}

static inline void hears(struct client *c, const char *want) {
    buf_put_byte(&c->out, 0);
    assert_string_equal((char *)c->out.data, want);
    c->out.len = 0;
}

/* Sends lines. Returns false if the connection closes. */
static inline bool send(struct client *c, const char *lines) {
    buf_put_str(&c->query, lines);
    struct bytes left = buf_bytes(&c->query);
    bool stays = resp_client_data(c->resp, &left, &c->out);
    buf_drop_front(&c->query, c->query.len - left.len);
    return stays;
}

static inline void says(struct client *c, const char *lines, const char *want) {
    assert_true(send(c, lines));
    hears(c, want);
}

#endif
