/* The course of a run: clients amid faults, clients without faults, and the last checks. */
#include <stdarg.h>
#include <stdio.h>

#include "sim/leaves/edge.h"

#define FIRST_SESSION 1000 /* sim/connection has lower ids */

void edge_say(const struct edge *e, const char *format, ...) {
    va_list arguments;
    if (!e->trial->is_verbose) return;
    printf("%10lld ", (long long)edge_now(e));
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n");
}

void edge_pass(struct edge *e, int64_t for_us) {
    if (e->trial->has_failed) return;
    trial_run(e->trial, for_us);
    edge_judge_look(e);
}

static void run_clients(struct edge *e, int64_t ops) {
    e->has_clients = true;
    for (int64_t i = 0; i < ops && !e->trial->has_failed; i++) {
        int64_t pause_us = edge_draw(e, e->swarm->pause_us);
        if (!e->trial->is_calm) {
            operators_act(e->trial);
            edge_faults_act(e, pause_us);
        }
        e->wants_flush |= e->swarm->flushes && !edge_draw(e, ops);
        edge_pass(e, pause_us);
    }
    e->has_clients = false;
}

/* Until then, a leaf refuses keys whose writes such a member may have. */
static void forget_replaced(struct edge *e) {
    for (int i = 0; e->swarm->pods && i < 100; i++) {
        operators_forget_replaced(e->trial);
        edge_pass(e, 200 * e->swarm->heartbeat_ms);
    }
}

static void run_with_faults(struct edge *e) {
    struct trial *t = e->trial;
    edge_pass(e, 1000 * e->swarm->calm_ms);
    world_faults_begin(t->world);
    run_clients(e, e->swarm->ops);
    edge_faults_end(e);
    if (t->has_failed) return;
    forget_replaced(e);
    finals_settle(t);
    services_await_leader(t);
    edge_await_leaves(e);
    edge_finals_agree(e);
    if (t->has_failed) return;
    e->healed_us = edge_now(e);
    e->is_flushing = false;
    if (e->swarm->groups > 1 + e->swarm->voter_only && edge_draw(e, 2)) finals_begin_move(t, 0);
    run_clients(e, e->swarm->ops / 4);
    edge_await_leaves(e);
    edge_finals_agree(e);
    edge_subscribers_check(e);
    if (e->swarm->leaf_room || !edge_draw(e, 5))
        edge_finals_check(e);
    else if (!edge_draw(e, 5))
        edge_choice_check(e);
    else if (edge_has_right_clocks(e) && !edge_draw(e, 2))
        edge_sliding_check(e);
}

struct edge_result edge_run(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch) {
    struct edge *e = mem_zero(1, sizeof *e);
    e->swarm = swarm;
    e->sessions = FIRST_SESSION;
    e->healed_us = INT64_MAX;
    e->trial = trial_open(seed, swarm, is_verbose, watch);
    e->trial->clients = edge_members_open(e);
    e->leaves = mem_zero((size_t)swarm->leaf_nodes, sizeof *e->leaves);
    for (uint32_t i = 0; i < swarm->leaf_nodes; i++) sim_leaf_init(e, i);
    if (swarm->measures)
        edge_measure_crowd(e);
    else
        run_with_faults(e);
    SIM_LEAVES_EACH (l, e) sim_leaf_end(l, 0);
    struct group_result members = trial_close(e->trial);
    struct edge_result result = {members.has_failed, members.trace, e->counts};
    result.counts.moved = members.counts.moved;
    SIM_LEAVES_EACH (l, e) sim_leaf_fini(l);
    mem_free(e->leaves);
    mem_free(e->members);
    mem_free(e);
    return result;
}
