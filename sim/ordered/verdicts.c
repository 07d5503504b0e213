/* Judges a shared key when all nodes agree. The promise: its clients cannot tell the cluster from one Redis.
 *
 * A history that is not linearizable gets a second chance for what the promise leaves out:
 *
 * - A node that crashes or freezes takes its last writes along. Their commands were answered to its own clients, to those of another
 *   group, or to none. They are lost, or merge when the node is back. They must not replace the write of a command that began after the
 *   fault.
 * - Both sides of a partition serve. No job is lost by that. */
#include <stdio.h>

#include "core/minmax.h"
#include "sim/ordered/episode.h"

#define FAIRNESS_TRIPS 3

static void fail(struct episode *e, const struct shared_key *k, const char *what) {
    trial_fail(e->trial, "with %s, K{%u} %s", episode_fault_name(e), k->number, what);
    if (e->begin_us != NEVER_US)
        printf("  the fault hit n%u from %lld to %lld us\n", e->victim, (long long)e->begin_us, (long long)e->end_us);
    history_print(&k->history);
}

/* ----------------------------------------------------------- a failed node */

static bool may_be_undone(const struct episode *e, const struct operation *op) {
    if ((e->fault != FAULT_CRASH && e->fault != FAULT_FREEZE) || op->outcome == OUTCOME_NOT_RUN) return false;
    bool is_recent = op->begin_us <= e->begin_us && op->end_us >= e->begin_us - episode_trip_us(e);
    bool has_no_copy = op->node == e->victim || !trial_is_in(e->trial, op->node, swarm_group(e->swarm, e->victim));
    return is_recent && (op->outcome == OUTCOME_UNKNOWN || has_no_copy);
}

static uint64_t undoable_ops(const struct episode *e, const struct history *h) {
    uint64_t bits = 0;
    for (unsigned i = 0; i < h->count; i++) bits |= (uint64_t)may_be_undone(e, &h->ops[i]) << i;
    return bits;
}

static bool is_linearizable_without(const struct episode *e, const struct history *h, uint64_t undoable) {
    struct history rest = *h;
    uint64_t last_early_value = 0;
    while (last_early_value < h->count && h->ops[last_early_value].begin_us <= e->begin_us) last_early_value++;
    for (unsigned i = 0; i < h->count; i++) {
        struct operation *op = &rest.ops[i];
        if (!(undoable >> i & 1)) continue;
        bool wrote_nothing = op->effect == EFFECT_READ || (op->effect == EFFECT_COMPARE && op->outcome == OUTCOME_DONE && !op->result);
        op->outcome = wrote_nothing ? OUTCOME_NOT_RUN : OUTCOME_UNKNOWN;
        if (op->effect != EFFECT_ADD) op->replaces_up_to = last_early_value;
    }
    return history_is_linearizable(&rest, 0);
}

/* -------------------------------------------------------------- a partition */

static bool spans_partition(const struct episode *e, const struct history *h) {
    int64_t from_us = e->begin_us - episode_trip_us(e), resumed_us = e->begin_us + episode_resume_us(e);
    uint32_t nodes = 0;
    bool is_during = false;
    for (const struct operation *op = h->ops; e->side && op < h->ops + h->count - 1; op++) {
        nodes |= 1U << op->node;
        if (op->end_us < from_us) continue;
        if (op->begin_us <= resumed_us) return true;
        is_during |= op->begin_us <= e->end_us + episode_resume_us(e);
    }
    /* The only members of a group may be on the other side. */
    return is_during && ((nodes & e->side && nodes & ~e->side) || episode_has_groups(e));
}

/* ------------------------------------------------------------------- queues */

/* Counts the jobs of a queue whose order is not judged. `repeaters` are the pops whose job may be delivered again. NULL: all is well. */
static const char *why_jobs_differ(const struct history *h, uint64_t undoable, uint64_t repeaters) {
    unsigned deliveries[HISTORY_OPS + 1] = {0}, blind_pops = 0, missing = 0;
    uint64_t seen = 0;
    for (unsigned i = 0; i < h->count; i++) {
        const struct operation *op = &h->ops[i];
        blind_pops += op->effect == EFFECT_POP && op->outcome == OUTCOME_UNKNOWN;
        if (op->effect == EFFECT_PUSH || op->outcome != OUTCOME_DONE) continue;
        for (uint64_t jobs = op->result; jobs; jobs >>= ITEM_BITS) {
            uint64_t job = jobs % (1U << ITEM_BITS);
            seen |= UINT64_C(1) << job;
            deliveries[job] += !(repeaters >> i & 1);
        }
    }
    for (unsigned i = 0; i < h->count; i++) {
        const struct operation *op = &h->ops[i];
        bool is_seen = seen >> (i + 1) & 1;
        if (is_seen && (op->effect != EFFECT_PUSH || op->outcome == OUTCOME_NOT_RUN)) return "has a job that was not pushed";
        if (deliveries[i + 1] > 1) return "delivers a job twice";
        missing += op->effect == EFFECT_PUSH && op->outcome == OUTCOME_DONE && !is_seen && !(undoable >> i & 1);
    }
    return missing > blind_pops ? "loses a job" : NULL;
}

/* A blocked pop is served before the blocking pops that began clearly later. */
static bool serves_in_order(const struct episode *e, const struct shared_key *k) {
    const struct history *h = &k->history;
    int64_t slack_us = FAIRNESS_TRIPS * episode_trip_us(e);
    for (const struct operation *first = h->ops; first < h->ops + h->count; first++) {
        if (!(k->blocking >> (first - h->ops) & 1) || first->begin_us < e->settled_us || first->end_us >= e->begin_us) continue;
        int64_t until_us = first->result ? min_i64(first->end_us, h->ops[first->result - 1].begin_us) : first->end_us; /* its job came */
        for (const struct operation *later = first + 1; later < h->ops + h->count; later++) {
            bool has_job = k->blocking >> (later - h->ops) & 1 && later->outcome == OUTCOME_DONE && later->result;
            if (has_job && later->begin_us > first->begin_us + slack_us && later->end_us + slack_us < until_us) return false;
        }
    }
    return true;
}

/* -------------------------------------------------------------- the verdict */

static const char *why_unexcused(const struct episode *e, const struct shared_key *k, const char *wrong) {
    const struct history *h = &k->history;
    uint64_t undoable = undoable_ops(e, h);
    if (spans_partition(e, h)) {
        const char *why = k->kind == SHARED_QUEUE ? why_jobs_differ(h, 0, UINT64_MAX) : NULL;
        return excuse(EXCUSE_ORDERED_PARTITION, !why) ? NULL : why;
    }
    if (!undoable) return wrong;
    if (k->kind == SHARED_QUEUE)
        wrong = why_jobs_differ(h, undoable, undoable);
    else if (is_linearizable_without(e, h, undoable))
        wrong = NULL;
    return excuse(EXCUSE_ORDERED_UNDONE, !wrong) ? NULL : wrong;
}

static bool may_show_stale_data(const struct episode *e, const struct shared_key *k) {
    if (k->data.stale_us < e->begin_us) return false;
    return excuse(EXCUSE_ORDERED_PARTITION, spans_partition(e, &k->history)) ||
           excuse(EXCUSE_ORDERED_UNDONE, undoable_ops(e, &k->history) != 0) || episode_may_be_stale(e);
}

void episode_judge(struct episode *e, const struct shared_key *k) {
    const char *wrong = NULL;
    if (history_is_linearizable(&k->history, 0))
        e->counts.linearized += (uint64_t)__builtin_popcountll(history_with(&k->history, OUTCOME_DONE));
    else
        wrong = why_unexcused(e, k, "is not linearizable");
    if (!wrong && !serves_in_order(e, k)) wrong = "serves a pop before one that was blocked earlier";
    if (!wrong && k->data.stale_us && !may_show_stale_data(e, k)) wrong = "is a lock whose holder misses the write of the holder before";
    if (wrong) fail(e, k, wrong);
}
