/* The servers of a run of pages, and the promise that delay is never taken for a wrong clock, a dead peer or a lost reply. No process ends
 * in these runs, so their code is called without world_enter. */
#include <assert.h>
#include <stdlib.h>

#include "net/options/options.h"
#include "sim/far/scenario.h"

#define TICK_US 100000
#define ROUNDING_MS 1
#define MEMBERS_MAX 16
#define PATIENCE_MS "3000"

static void set_option(struct site *site, const char *name, const char *value) {
    size_t failed;
    struct buf why = {0};
    enum status status = config_set(site->config, &(struct config_pair){bytes_str(name), bytes_str(value)}, 1, &failed, &why);
    assert(status == STATUS_OK);
}

static void open_site(struct scenario *s, uint32_t index) {
    struct site *site = &s->sites[index];
    char limit[24];
    site->started_us = s->now_us;
    site->config = config_new(option_table, OPTION_COUNT);
    set_option(site, "evicted-reads-ms", "0"); /* the judge's reads must not fetch what the node would have left out */
    set_option(site, "ask-peers", "");
    if (site_is_small(s, index)) {
        snprintf(limit, sizeof limit, "%lld", (long long)s->swarm->small_bytes);
        set_option(site, "maxmemory", limit);
        set_option(site, "maxmemory-policy", "allkeys-lru");
    }
    host_init(&site->host, world_node(s->world, index), site->config, NULL);
    worker_init(&site->worker, &site->host);
    connection_open(&site->prompt, &site->worker, 0);
    connection_open(&site->patient, &site->worker, 0);
}

void sites_close(struct scenario *s) {
    for (struct site *site = s->sites; site < s->sites + s->nodes; site++) {
        if (!site->config) continue;
        connection_close(&site->prompt);
        connection_close(&site->patient);
        worker_fini(&site->worker);
        host_fini(&site->host);
        config_free(site->config);
    }
}

static bool serve(struct site *site, struct connection *c, const char *const *argv, struct bytes *reply) {
    size_t argc = 0;
    while (argv && argv[argc]) argc++;
    if (argc) connection_put(c, argv, argc);
    connection_serve(c);
    worker_flush(&site->worker);
    return connection_reply(c, reply);
}

struct bytes site_ask(struct scenario *s, uint32_t index, const char *const *argv) {
    struct site *site = &s->sites[index];
    struct bytes reply = bytes_str("-no reply\r\n");
    if (!serve(site, &site->prompt, argv, &reply) || reply_begins(reply, "-"))
        scenario_fail(s, PROMISE_ANSWER, "n%u answers %s %s with %.*s", index, argv[0], argv[1], (int)reply.len - 2, reply.data);
    return reply;
}

bool site_await(struct scenario *s, uint32_t index, const char *const *argv, struct bytes *reply) {
    struct site *site = &s->sites[index];
    set_option(site, "evicted-reads-ms", PATIENCE_MS);
    bool is_answered = serve(site, &site->patient, argv, reply);
    set_option(site, "evicted-reads-ms", "0");
    return is_answered;
}

static void check_health(struct scenario *s, uint32_t index) {
    struct site *site = &s->sites[index];
    struct node *node = site->host.node;
    struct member_line members[MEMBERS_MAX];
    struct gossip_stats stats;
    long long off_ms = node_now(node).wall_ms - world_time_ms(s->world);
    if (llabs(off_ms) > ROUNDING_MS)
        scenario_fail(s, PROMISE_TIME, "the time of n%u is off by %lld ms, and all clocks are right", index, off_ms);
    gossip_stats(node->gossip, &stats);
    bool has_given_up = stats.pulls_failed != site->pulls_failed;
    site->pulls_failed = stats.pulls_failed;
    if (s->swarm->cut_ms && s->now_us < scenario_recovered_us(s)) return;
    if (has_given_up) scenario_fail(s, PROMISE_PULLS, "n%u gives up a pull, and no frame was lost", index);
    size_t count = gossip_roll(node->gossip, members, MEMBERS_MAX);
    for (size_t i = 1; i < count && i < MEMBERS_MAX; i++)
        if (members[i].status != MEMBER_UP)
            scenario_fail(s, PROMISE_ALIVE, "n%u calls %s %s, and no frame was lost", index, members[i].address,
                          member_status_text(members[i].status));
}

void sites_step(struct scenario *s) {
    for (uint32_t i = 0; i < s->nodes; i++) {
        struct site *site = &s->sites[i];
        if (!world_node(s->world, i)) continue;
        if (!site->config) open_site(s, i);
        if (s->now_us % TICK_US) continue;
        if (!site_is_ready(s, i) && gossip_has_joined(site->host.node->gossip)) site->ready_us = s->now_us;
        worker_expire(&site->worker);
        worker_tick(&site->worker);
        worker_flush(&site->worker);
        check_health(s, i);
    }
}
