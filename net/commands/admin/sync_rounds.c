#include "net/commands/admin/sync_rounds.h"

#include "gossip/trips.h"

#define PASSES_MOST 10U
#define SHORT_PASS_US 2000000
#define PAUSE_MS_LEAST 500U
#define PATIENCE_US 5000000

static void set_poll(struct sync_rounds *r, uint64_t round, uint64_t pause_ms) {
    buf_fini(&r->poll.ranges);
    buf_fini(&r->catch_up.tokens);
    r->poll = (struct touched_poll){r->poll.backup, round, pause_ms, .skips_down = true};
    r->catch_up = (struct catch_up){.skips_down = true};
}

/* A write may be under way when a pause begins, so two passes in a row pause writes. The third does not. */
static void begin_round(const struct call *call, struct sync_rounds *r) {
    struct rng rng = call_rng(call);
    uint64_t passes = r->poll.round;
    bool pauses = passes && (passes - 1) % 3 && call->mono_us - r->read_us <= SHORT_PASS_US;
    if (!passes) r->poll.backup = rng_next(&rng);
    set_poll(r, passes + 1, pauses ? PAUSE_MS_LEAST + 2 * (uint64_t)(call->mono_us - r->began_us) / 1000 : 0);
    r->began_us = call->mono_us;
    r->stage = ROUND_POLLS;
}

static bool waits_for(const struct call *call, struct sync_rounds *r, uint64_t member) {
    if (!member || r->is_impatient) return false;
    r->is_impatient = call->mono_us >= r->began_us + PATIENCE_US + 8 * gossip_trip_us(call->node->gossip);
    if (r->is_impatient) r->doubt = "a member has not sent its writes in time";
    return !r->is_impatient;
}

static bool needs_pass(struct sync_rounds *r) {
    int64_t pass_us = r->began_us - r->read_us;
    bool is_vain = r->poll.round > 2 && pass_us > SHORT_PASS_US && pass_us > r->pass_us / 10 * 9;
    if (r->poll.members != r->members && !r->is_impatient) key_ranges_add_all(&r->poll.ranges); /* a departed node's keys are unknown */
    if (!r->poll.ranges.len) return false;
    r->pass_us = pass_us;
    if (r->poll.round <= PASSES_MOST && !is_vain) return true;
    r->doubt = "clients move data between keys faster than it follows";
    return false;
}

enum round_result sync_rounds_next(const struct call *call, struct sync_rounds *r) {
    struct gossip *g = call->node->gossip;
    if (r->stage == ROUND_IDLE) begin_round(call, r);
    if (r->stage == ROUND_POLLS) {
        if (waits_for(call, r, touched_poll(g, &r->poll, call->mono_us))) return ROUND_WAITS;
        touched_poll_stop(g, &r->poll);
        if (r->poll.round > 1 && !needs_pass(r)) return ROUND_DONE;
        r->members = r->poll.members;
        r->stage = ROUND_CATCHES_UP;
    }
    struct now now = {call->now_ms, call->mono_us};
    if (waits_for(call, r, gossip_catch_up(g, &r->catch_up, now, now.mono_us + PATIENCE_US))) return ROUND_WAITS;
    r->read_us = call->mono_us;
    r->stage = ROUND_IDLE;
    return ROUND_READS;
}

/* Awaits no answer, since key tracking and write pauses time out anyway. */
void sync_rounds_end(struct node *node, struct sync_rounds *r) {
    if (!r->poll.round) return;
    touched_poll_stop(node->gossip, &r->poll);
    set_poll(r, UINT64_MAX, 0);
    touched_poll(node->gossip, &r->poll, node_now(node).mono_us);
    touched_poll_stop(node->gossip, &r->poll);
    set_poll(r, 0, 0);
}
