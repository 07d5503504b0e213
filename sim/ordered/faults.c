/* The fault of an episode, and the commands that it may disturb. Half of the faults hit a sequencer, and the others a delegate if there is one. */
#include <stdio.h>

#include "gossip/services/before_stop.h"
#include "net/clients/ready.h"
#include "net/node/mesh.h"
#include "net/ordered/ordering.h"
#include "net/routing/serving/serving.h"
#include "sim/ordered/episode.h"

#define TAKEOVER_US (3 * SECOND_US) /* the promise, without round trips */
#define RESUME_TRIPS 8              /* of the takeover, a recall, and a pipeline whose keys have several homes */
#define THREAD_HOPS 4               /* threads that wake each other on one way */
#define LOOK_US 5000
#define HAND_OVER_US (2 * SECOND_US)
#define RESTART_US (60 * SECOND_US)
#define DELEGATION_US (60 * SECOND_US)

const char *episode_fault_name(const struct episode *e) {
    static const char *const names[] = {
        [FAULT_NONE] = "no fault",         [FAULT_STOP] = "a stop",           [FAULT_ROLLING_RESTART] = "a rolling restart",
        [FAULT_CRASH] = "a crash",         [FAULT_FREEZE] = "a freeze",       [FAULT_BROKEN_LINK] = "a broken link",
        [FAULT_PARTITION] = "a partition", [FAULT_MIGRATION] = "a migration", [FAULT_IDLE] = "an idle minute"};
    return names[e->fault];
}

/* ------------------------------------------------------------- the promises */

int64_t episode_trip_us(const struct episode *e) {
    const struct swarm *s = e->swarm;
    int64_t queue_us = s->link_kbit ? 8000 * s->pad_bytes / s->link_kbit : 0;
    return 2 * ((s->regions > 1 ? s->far_us : 0) + queue_us + s->latency_us + THREAD_HOPS * s->wake_us + 5 * s->batch_us);
}

/* A route to another group first has to suspect its node. */
int64_t episode_resume_us(const struct episode *e) {
    int64_t route_us = episode_has_groups(e) ? 5000 * e->swarm->heartbeat_ms : 0;
    return TAKEOVER_US + RESUME_TRIPS * episode_trip_us(e) + route_us;
}

bool episode_is_down(const struct episode *e, uint32_t node, int64_t from_us, int64_t to_us) {
    return to_us >= e->nodes[node].down_us && from_us <= e->nodes[node].back_us + episode_resume_us(e);
}

static bool follows_soon(const struct episode *e, int64_t sent_us, int64_t event_us) {
    return episode_now(e) >= event_us && sent_us <= event_us + episode_resume_us(e);
}

bool episode_may_fail(const struct episode *e, uint32_t node, int64_t sent_us, enum outcome outcome) {
    if (episode_is_down(e, node, sent_us, episode_now(e))) return true;
    switch (e->fault) {
    case FAULT_CRASH:
    case FAULT_FREEZE:
        return follows_soon(e, sent_us, e->begin_us);
    case FAULT_BROKEN_LINK: /* a connection that has been silent may be dialled anew just after it works again */
        return follows_soon(e, sent_us, e->begin_us) || follows_soon(e, sent_us, e->end_us);
    case FAULT_PARTITION:
        if (follows_soon(e, sent_us, e->begin_us) || follows_soon(e, sent_us, e->end_us)) return true;
        return excuse(EXCUSE_GROUP_REFUSAL, episode_has_groups(e) && episode_now(e) >= e->begin_us); /* a side may lack a group */
    case FAULT_MIGRATION:
        return excuse(EXCUSE_GROUP_REFUSAL, outcome == OUTCOME_NOT_RUN && episode_now(e) >= e->begin_us);
    default:
        return false;
    }
}

bool episode_may_be_stale(const struct episode *e) {
    bool changes_routes = e->fault >= FAULT_STOP && e->fault <= FAULT_PARTITION;
    return excuse(EXCUSE_GROUP_STALE_AFTER_FAULT, episode_has_groups(e) && changes_routes && e->begin_us != NEVER_US);
}

/* -------------------------------------------------------------------- stops */

static bool is_sequencer(struct episode *e, uint32_t node) {
    return ordering_status(&e->trial->servers[node].host).sequencer == world_node_id(e->trial->world, node);
}

static void await_restart(struct episode *e, uint32_t node) {
    struct trial *t = e->trial;
    for (int64_t end_us = episode_now(e) + RESTART_US; !t->has_failed; episode_pass(e, LOOK_US)) {
        if (server_up(t, node) && !ready_why_not(&t->servers[node].host)) break;
        if (episode_now(e) > end_us) trial_fail(t, "n%u is not ready long after its restart", node);
    }
    e->nodes[node].back_us = episode_now(e);
}

static void prepare_stop(void *server) { ordering_prepare_stop(&((struct server *)server)->host); }
static void hand_over(void *server) { ordering_hand_over(&((struct server *)server)->host); }
static void stop_serving_groups(void *server) { grouped_stop(host_group(&((struct server *)server)->host)); }
static void close_routes(void *server) {
    struct server *s = server;
    s->has_closed_routes = grouped_close_routes(host_group(&s->host));
}
static void leave(void *server) { node_leave(((struct server *)server)->host.node); }

struct confirmation {
    struct node *node;
    bool is_complete;
};

static void ask_for_confirmation(void *arg) {
    struct confirmation *c = arg;
    struct before_stop *before_stop = before_stop_new(c->node->gossip);
    struct before_stop_news news = before_stop_look(before_stop);
    before_stop_free(before_stop);
    c->is_complete = !news.lagging && !(news.unconfirmed && news.may_come);
    gossip_request_acks(c->node->gossip);
}

static void await_hand_over(struct episode *e, uint32_t node, void (*begin)(void *server)) {
    struct trial *t = e->trial;
    struct server *s = &t->servers[node];
    world_enter(t->world, node, begin, s);
    for (int64_t end_us = episode_now(e) + episode_resume_us(e); !t->has_failed && !ordering_has_handed_over(&s->host);) {
        if (episode_now(e) > end_us) trial_fail(t, "n%u stops, and does not hand over", node);
        episode_pass(e, LOOK_US);
    }
}

static void await_other_groups(struct episode *e, uint32_t node) {
    struct server *s = &e->trial->servers[node];
    world_enter(e->trial->world, node, stop_serving_groups, s);
    for (int64_t waited_us = 0; waited_us < HAND_OVER_US && (!waited_us || !serving_is_drained(s->serving)); waited_us += LOOK_US)
        episode_pass(e, LOOK_US);
    for (int64_t waited_us = 0; waited_us < HAND_OVER_US && !s->has_closed_routes; waited_us += LOOK_US) {
        world_enter(e->trial->world, node, close_routes, s);
        episode_pass(e, LOOK_US);
    }
}

/* As after SIGTERM. The node's clients go on until they are disconnected. */
static void restart_gracefully(struct episode *e, uint32_t node) {
    struct trial *t = e->trial;
    struct confirmation confirmation = {.node = world_node(t->world, node)};
    if (t->has_failed) return;
    episode_say(e, "n%u stops", node);
    e->counts.stops += is_sequencer(e, node);
    e->nodes[node].down_us = episode_now(e);
    await_hand_over(e, node, prepare_stop);
    if (episode_has_groups(e)) await_other_groups(e, node);
    await_hand_over(e, node, hand_over);
    episode_disconnect_clients(e, node);
    for (int64_t end_us = episode_now(e) + 10 * SECOND_US; !t->has_failed && !confirmation.is_complete && episode_now(e) < end_us;) {
        world_enter(t->world, node, ask_for_confirmation, &confirmation);
        episode_pass(e, confirmation.is_complete ? 0 : 10 * LOOK_US);
    }
    if (!e->swarm->disks) world_enter(t->world, node, leave, &t->servers[node]);
    episode_pass(e, 4 * LOOK_US);
    world_stop(t->world, node, 1000 + episode_draw(e, SECOND_US));
    await_restart(e, node);
}

static void restart_all(struct episode *e) {
    for (uint32_t i = 0; i < e->trial->nodes; i++) {
        restart_gracefully(e, (e->victim + i) % e->trial->nodes);
        episode_pass(e, episode_draw(e, SECOND_US / 2));
    }
}

/* ----------------------------------------------------------------- failures */

/* Some faults end before the timeout, some near it, and half of them last until service has resumed. */
static int64_t draw_duration(struct episode *e) {
    if (episode_draw(e, 2)) return episode_resume_us(e) + SECOND_US + episode_draw(e, SECOND_US);
    return episode_draw(e, 2) ? ORDERING_TIMEOUT_US * 3 / 4 + episode_draw(e, SECOND_US) : 1000 + episode_draw(e, ORDERING_TIMEOUT_US);
}

static void cut_off(struct episode *e, uint32_t side, bool breaks) {
    for (uint32_t a = 0; a < e->trial->nodes; a++)
        for (uint32_t b = 0; b < e->trial->nodes; b++)
            if ((side >> a & 1) != (side >> b & 1)) world_cut(e->trial->world, a, b, breaks);
}

/* A machine that fails loses the frames that it has not sent yet, and closes no connection. */
static void crash(struct episode *e) {
    struct world *w = e->trial->world;
    int64_t down_us = draw_duration(e);
    e->nodes[e->victim].down_us = episode_now(e);
    if (episode_draw(e, 2)) {
        cut_off(e, 1U << e->victim, false);
        world_freeze(w, e->victim, down_us + 1);
        episode_pass(e, down_us);
        down_us = episode_trip_us(e);
    }
    world_crash(w, e->victim, down_us);
    episode_pass(e, down_us);
    world_mend(w);
    await_restart(e, e->victim);
}

static void freeze(struct episode *e) {
    int64_t for_us = draw_duration(e);
    e->nodes[e->victim].down_us = episode_now(e);
    e->nodes[e->victim].back_us = episode_now(e) + for_us;
    world_freeze(e->trial->world, e->victim, for_us);
    episode_pass(e, for_us);
}

static uint32_t draw_peer(struct episode *e, uint32_t node) {
    for (;;) {
        uint32_t peer = episode_draw(e, e->trial->nodes);
        if (peer != node && trial_is_in(e->trial, peer, swarm_group(e->swarm, node))) return peer;
    }
}

static void break_link(struct episode *e) {
    uint32_t peer = draw_peer(e, e->victim);
    bool breaks = episode_draw(e, 2);
    episode_say(e, "n%u and n%u do not reach each other", e->victim, peer);
    world_cut(e->trial->world, e->victim, peer, breaks);
    world_cut(e->trial->world, peer, e->victim, breaks);
    episode_pass(e, draw_duration(e));
    world_mend(e->trial->world);
}

/* Once both sides serve, some new keys are used on one side only. */
static void partition(struct episode *e) {
    e->side = 1 + episode_draw(e, episode_all_nodes(e) - 1);
    episode_say(e, "the nodes %#x are cut off", e->side);
    cut_off(e, e->side, episode_draw(e, 2));
    episode_pass(e, episode_resume_us(e) + 1);
    shared_keys_replace(e);
    episode_pass(e, SECOND_US + episode_draw(e, SECOND_US));
    world_mend(e->trial->world);
}

static void migrate(struct episode *e) {
    calm_run(e->trial, e->victim, e->is_drained ? "ANNEAL REBALANCE" : "ANNEAL DRAIN g0");
    e->is_drained = !e->is_drained;
    episode_pass(e, 2 * SECOND_US + 20 * episode_trip_us(e));
}

static void idle(struct episode *e) {
    e->has_clients = false;
    episode_pass(e, DELEGATION_US - 3 * SECOND_US + episode_draw(e, 6 * SECOND_US));
    e->has_clients = true;
}

/* -------------------------------------------------------------------- draws */

/* A link between the only two members of a group is a partition. */
static bool is_possible(const struct episode *e, enum episode_fault fault) {
    int64_t least_members = e->swarm->nodes / e->swarm->groups;
    if (fault == FAULT_NONE || fault == FAULT_IDLE) return true;
    if (fault == FAULT_MIGRATION) return episode_has_groups(e);
    return least_members >= (fault == FAULT_BROKEN_LINK ? 3 : 2);
}

void episode_draw_fault(struct episode *e) {
    do {
        e->fault = (enum episode_fault)(FAULT_NONE + episode_draw(e, FAULT_IDLE));
    } while (!is_possible(e, e->fault) || (e->fault == FAULT_IDLE && episode_draw(e, 4)));
    if (e->swarm->ordered_fault) e->fault = (enum episode_fault)e->swarm->ordered_fault;
    if (!is_possible(e, e->fault)) e->fault = FAULT_NONE;
}

static bool is_delegate_of_last_key(struct episode *e, uint32_t node) {
    char name[NAME_BYTES];
    if (!e->nodes[node].last_key || is_sequencer(e, node)) return false;
    snprintf(name, sizeof name, "K{%u}", e->nodes[node].last_key->number);
    return ordering_home(&e->trial->servers[node].host, 0, bytes_str(name)) == world_node_id(e->trial->world, node);
}

static uint32_t draw_victim(struct episode *e) {
    uint32_t first = episode_draw(e, e->trial->nodes);
    bool (*is_wanted)(struct episode *, uint32_t) = episode_draw(e, 2) ? is_sequencer : is_delegate_of_last_key;
    for (uint32_t i = 0; i < e->trial->nodes; i++)
        if (is_wanted(e, (first + i) % e->trial->nodes)) return (first + i) % e->trial->nodes;
    return first;
}

void episode_cause_fault(struct episode *e) {
    static void (*const causes[])(struct episode *) = {
        [FAULT_ROLLING_RESTART] = restart_all, [FAULT_CRASH] = crash,       [FAULT_FREEZE] = freeze, [FAULT_BROKEN_LINK] = break_link,
        [FAULT_PARTITION] = partition,         [FAULT_MIGRATION] = migrate, [FAULT_IDLE] = idle};
    if (e->fault == FAULT_NONE || e->trial->has_failed) return;
    e->victim = draw_victim(e);
    e->begin_us = episode_now(e);
    e->counts.failures += e->fault >= FAULT_CRASH && e->fault <= FAULT_BROKEN_LINK && is_sequencer(e, e->victim);
    episode_say(e, "%s begins at n%u", episode_fault_name(e), e->victim);
    if (e->fault == FAULT_STOP)
        restart_gracefully(e, e->victim);
    else
        causes[e->fault](e);
    e->end_us = episode_now(e);
    episode_say(e, "%s ends", episode_fault_name(e));
}
