/* A cluster in the simulated world, with one client on each node. */
#ifndef ANNEAL_TEST_SIM_CLUSTER_H
#define ANNEAL_TEST_SIM_CLUSTER_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "net/options/options.h"
#include "sim/connection/connection.h"
#include "sim/world/world.h"

enum { NODES_MAX = 6, WORDS_MAX = 8 };
#define SECOND INT64_C(1000000)

static struct world *world;
static struct server {
    struct host host;
    struct worker worker;
    struct connection client;
} servers[NODES_MAX];
static unsigned nodes, selected;

static inline void pass(int64_t us) { world_run(world, world_now_us(world) + us); }
static inline unsigned draw(unsigned below) { return (unsigned)rng_below(world_rng(world), below); }

#define ASK(index, ...) ask(index, (const char *[WORDS_MAX]){__VA_ARGS__})
static inline const char *ask(unsigned index, const char *const *argv) {
    static char text[2048];
    struct server *s = &servers[index];
    struct bytes reply;
    size_t argc = 0;
    while (argv[argc]) argc++;
    connection_put(&s->client, argv, argc);
    for (connection_serve(&s->client); !connection_reply(&s->client, &reply); connection_serve(&s->client)) pass(1000);
    worker_flush(&s->worker);
    assert_false(reply_begins(reply, "-"));
    snprintf(text, sizeof text, "%.*s", (int)reply.len, (const char *)reply.data);
    return text;
}

static inline void open_world(uint64_t seed, struct swarm *swarm, const struct world_ports *ports) {
    selected = (unsigned)(seed % 3);
    nodes = (unsigned)swarm->nodes;
    swarm->writers = 1;
    if (!swarm->shards) swarm->shards = 1;
    swarm->log_bytes = swarm->waiting_bytes = swarm->piece_bytes = 1 << 20;
    swarm->heartbeat_ms = swarm->batch_us = swarm->latency_us = 1000;
    swarm->gone_ms = 86400000;
    world = world_new(seed, swarm, ports);
    pass(10 * SECOND);
}

static inline void open_cluster(uint64_t seed, struct swarm *swarm) {
    open_world(seed, swarm, &(struct world_ports){0});
    for (unsigned i = 0; i < nodes; i++) {
        host_init(&servers[i].host, world_node(world, i), options_new(), NULL);
        worker_init(&servers[i].worker, &servers[i].host);
        connection_open(&servers[i].client, &servers[i].worker, selected);
    }
}

static inline void close_server(struct server *s) {
    connection_close(&s->client);
    worker_fini(&s->worker);
    host_fini(&s->host);
    config_free(s->host.config);
    s->host.config = NULL;
}

static inline void close_cluster(void) {
    for (struct server *s = servers; s < servers + nodes; s++) close_server(s);
    world_free(world);
}

#endif
