#include "sim/groups/groups.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/log.h"
#include "lattice/values/hash.h"
#include "net/node/mesh.h"
#include "sim/groups/misses.h"
#include "sim/judges/key_text.h"
#include "sim/judges/retired.h"

#define IDLE_S 8

void trial_fail(struct trial *t, const char *format, ...) {
    va_list arguments;
    if (t->has_failed) return;
    t->has_failed = true;
    const char *kind = t->swarm->ordered ? "ordered commands" : t->swarm->leaf_nodes ? "leaves" : "groups";
    printf("seed %llu: with %s, at %lld us, ", (unsigned long long)t->seed, kind, (long long)trial_now(t));
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
}

void trial_run(struct trial *t, int64_t for_us) {
    world_run(t->world, trial_now(t) + for_us);
    losses_watch(t);
}

static const struct trial *speaker;

static void print_line(enum log_level level, const char *line) {
    (void)level;
    printf("%10lld n%u %s\n", (long long)trial_now(speaker), speaker->running, line);
}

static void on_restart(void *trial, uint32_t index, enum world_change change) {
    struct trial *t = trial;
    t->running = index;
    if (change == WORLD_UP && world_is_void(t->world, index)) losses_note_resync(t, index);
    if (change == WORLD_UP) return;
    losses_note_end(t, index, change == WORLD_DIED);
    server_lost(t, index, change == WORLD_DIED);
}

static void on_stopped(void *trial, uint32_t index, const char *why) {
    trial_fail(trial, "the archive of n%u has stopped: %s", index, why);
}

static void watch_key(struct trial *t, uint32_t index) {
    struct node *node = world_node(t->world, index);
    struct bytes key = bytes_str(t->watch);
    struct buf line = {0};
    for (unsigned database = 0; database < DATABASES_MAX; database++) {
        uint8_t stored[DATABASE_HEAD_BYTES + NAME_BYTES];
        struct key_ref ref;
        size_t start = line.len;
        uint32_t shard = node_locate(node, database ? database_store(database, key, stored) : key, &ref);
        buf_printf(&line, "; database %u, shard %u: ", database, shard);
        size_t head = line.len;
        key_text(node->shards[shard], ref, node_now(node).wall_ms, &line);
        if (line.len - head == strlen("none")) line.len = start;
    }
    uint64_t text = line.len ? hash_content(buf_bytes(&line), 0) : 0;
    if (!line.len) buf_put_str(&line, ": none");
    if (text != t->servers[index].watched)
        printf("%10lld n%u %s, slot %u%.*s\n", (long long)trial_now(t), index, t->watch, slot_of(key), (int)line.len, (char *)line.data);
    t->servers[index].watched = text;
    buf_fini(&line);
}

static void on_step(void *trial, uint32_t index, const struct gossip_event *event) {
    struct trial *t = trial;
    uint64_t *was = &t->servers[index].incarnation, is = gossip_self(world_node(t->world, index)->gossip).incarnation;
    (void)event;
    if (*was && *was != is) losses_note_resync(t, index);
    *was = is;
    ssds_look(t, index);
    losses_note_lacks(t);
    if (t->watch && *t->watch && strlen(t->watch) < NAME_BYTES) watch_key(t, index);
}

/* ---------------------------------------------------------------- measuring */

struct traffic {
    uint64_t frames, bytes;
};

static struct traffic received(struct trial *t) {
    struct traffic sum = {0};
    for (uint32_t i = 0; i < t->nodes; i++) {
        struct gossip_stats stats;
        node_gossip_stats(world_node(t->world, i), &stats);
        sum.frames += stats.frames_received;
        sum.bytes += stats.bytes_received;
    }
    return sum;
}

static void measure_idle(struct trial *t) {
    trial_run(t, IDLE_S * SECOND_US / 2);
    struct traffic before = received(t);
    trial_run(t, IDLE_S * SECOND_US);
    struct traffic after = received(t);
    printf("an idle node receives %llu frames and %llu bytes a second\n",
           (unsigned long long)(after.frames - before.frames) / IDLE_S / t->nodes,
           (unsigned long long)(after.bytes - before.bytes) / IDLE_S / t->nodes);
}

static void measure_plan(struct trial *t, const char *plan) {
    int64_t start_us = trial_now(t);
    calm_ask(t, 0, "ANNEAL %s", plan);
    calm_await(t, plan);
    printf("%s has ended on all nodes after %lld ms\n", plan, (long long)(trial_now(t) - start_us) / 1000);
    fflush(stdout);
}

/* Clients go on meanwhile. */
static void measure(struct trial *t) {
    t->is_calm = true;
    calm_await(t, "the start");
    if (t->has_failed) return;
    printf("all nodes are ready after %lld ms\n", (long long)trial_now(t) / 1000);
    measure_idle(t);
    t->is_calm = false;
    measure_plan(t, "DRAIN g0");
    measure_plan(t, "REBALANCE");
}

/* ------------------------------------------------------------------ running */

struct trial *trial_open(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch) {
    struct trial *t = mem_zero(1, sizeof *t);
    t->seed = seed;
    t->swarm = swarm;
    t->nodes = (uint32_t)swarm->nodes;
    t->is_verbose = is_verbose;
    t->watch = watch;
    for (uint32_t i = 0; i < t->nodes; i++) t->standings[i].is_behind = true;
    rng_seed(&t->rng, seed ^ 0x7e1a1);
    t->world =
        world_new(seed, swarm, &(struct world_ports){on_restart, .stopped = on_stopped, .step = on_step, .part = server_step, .arg = t});
    if (swarm->rooms || swarm->caps) misses_watch(t);
    if (swarm->caps) journal_open(t->world, NULL, NULL);
    world_verbose(t->world, is_verbose);
    speaker = t;
    if (is_verbose) log_to(print_line, LOG_NOTICE);
    return t;
}

struct group_result trial_close(struct trial *t) {
    world_clear_up(t->world);
    for (uint32_t i = 0; i < t->nodes; i++) server_lost(t, i, false);
    struct group_result result = {t->has_failed, world_trace_hash(t->world), t->counts};
    log_to(NULL, LOG_NOTICE);
    journal_close();
    misses_watch(NULL);
    retired_forget();
    world_free(t->world);
    mem_free(t);
    return result;
}

struct group_result groups_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch) {
    struct trial *t = trial_open(seed, swarm, is_verbose, watch);
    if (swarm->measures) measure(t);
    trial_run(t, 1000 * swarm->calm_ms);
    world_faults_begin(t->world);
    for (int64_t i = 0; i < swarm->ops && !t->has_failed; i++) {
        operators_act(t);
        rules_act(t, i);
        trial_run(t, trial_draw(t, swarm->pause_us));
    }
    t->is_calm = true;
    world_heal(t->world);
    if (is_verbose) printf("%10lld the faults end\n", (long long)trial_now(t));
    if (!t->has_failed) finals_check(t);
    return trial_close(t);
}
