/* The course of a run with ordered commands. */
#include <stdarg.h>
#include <stdio.h>

#include "net/ordered/ordering.h"
#include "sim/ordered/episode.h"

#define OPS_PER_EPISODE 500
#define FIRST_SESSION 1000 /* sim/connection has lower ids */
#define HOT_COPY_US (2 * SECOND_US)

void episode_say(const struct episode *e, const char *format, ...) {
    va_list arguments;
    if (!e->trial->is_verbose) return;
    printf("%10lld ", (long long)episode_now(e));
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
}

void episode_pass(struct episode *e, int64_t for_us) {
    if (!e->trial->has_failed) world_run(e->trial->world, episode_now(e) + for_us);
}

static void begin(struct episode *e) {
    e->begin_us = e->end_us = NEVER_US;
    e->key_count = e->side = 0;
    for (uint32_t i = 0; i < e->trial->nodes; i++) {
        e->nodes[i].down_us = e->nodes[i].back_us = NEVER_US;
        e->nodes[i].last_key = NULL;
    }
    shared_keys_replace(e);
    episode_draw_fault(e);
}

static void run_clients(struct episode *e) {
    e->has_clients = true;
    episode_pass(e, SECOND_US + episode_draw(e, SECOND_US));
    episode_cause_fault(e);
    episode_pass(e, SECOND_US + episode_draw(e, 2 * SECOND_US));
    e->has_clients = false;
    episode_await_clients(e);
}

static void judge_keys(struct episode *e) {
    calm_await(e->trial, episode_fault_name(e));
    if (episode_has_groups(e)) episode_pass(e, HOT_COPY_US);
    for (struct shared_key *k = e->keys; k < e->keys + e->key_count && !e->trial->has_failed; k++) {
        shared_keys_read_last(e, k);
        if (!e->trial->has_failed) episode_judge(e, k);
    }
}

static void check_one_sequencer(struct episode *e) {
    struct trial *t = e->trial;
    for (uint32_t i = 1; i < t->nodes && !t->has_failed; i++) {
        if (!trial_is_in(t, i - 1, swarm_group(e->swarm, i))) continue;
        if (ordering_status(&t->servers[i].host).sequencer != ordering_status(&t->servers[i - 1].host).sequencer)
            trial_fail(t, "long after %s, n%u and n%u follow different sequencers", episode_fault_name(e), i - 1, i);
    }
}

struct episodes_result episodes_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch) {
    struct episode e = {.swarm = swarm, .sessions = FIRST_SESSION, .trial = trial_open(seed, swarm, is_verbose, watch)};
    struct trial *t = e.trial;
    e.nodes = mem_zero(t->nodes, sizeof *e.nodes);
    e.keys = mem_zero(SHARED_KEYS_MAX, sizeof *e.keys);
    t->clients = episode_clients(&e);
    t->is_calm = true; /* so calm_await waits until the nodes agree */
    calm_await(t, "the start");
    e.settled_us = episode_now(&e) + SECOND_US + episode_trip_us(&e);
    world_faults_begin(t->world); /* the delays of frames and threads */
    for (int64_t ops = 0; ops < swarm->ops && !t->has_failed; ops += OPS_PER_EPISODE) {
        begin(&e);
        run_clients(&e);
        judge_keys(&e);
        check_one_sequencer(&e);
    }
    e.counts.far_values = t->lacked_us != 0;
    struct group_result members = trial_close(t);
    mem_free(e.keys);
    mem_free(e.nodes);
    return (struct episodes_result){members.has_failed, members.trace, e.counts};
}
