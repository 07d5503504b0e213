/* Operators, who send their commands to any node, on any side of a cut, and do not wait for each other. */
#include <stdio.h>

#include "net/leaf/member/leaves.h"
#include "net/node/mesh.h"
#include "net/groups/serving.h"
#include "sim/groups/trial.h"
#include "net/groups/group.h"

#define HAND_OVER_US (2 * SECOND_US)
#define LEAVING_US 200000

static void tell(struct trial *t, uint32_t index, const char *words) {
    server_send(t, index, NULL);
    server_send(t, index, words);
}

static void plan(struct trial *t) {
    char words[64];
    /* In bytes a second. A plan must be able to end before calm_await gives up, also with padded values. */
    const char *limit = trial_draw(t, 4) ? "" : t->swarm->pads ? " LIMIT 30000" : " LIMIT 2000";
    const char *force = trial_draw(t, 2) ? "" : " FORCE";
    if (!trial_draw(t, 5))
        snprintf(words, sizeof words, "ANNEAL REBALANCE CANCEL%s", limit);
    else if (trial_draw(t, 2))
        snprintf(words, sizeof words, "ANNEAL REBALANCE%s%s", limit, force);
    else
        snprintf(words, sizeof words, "ANNEAL DRAIN g%u%s%s", trial_draw(t, t->swarm->groups), limit, force);
    tell(t, trial_draw(t, t->nodes), words);
}

/* A new node that waits for a lost member asks for this. */
static void forget(struct trial *t, uint32_t index, uint64_t id) {
    char words[48];
    struct bytes reply;
    snprintf(words, sizeof words, "ANNEAL FORGET %016llx", (unsigned long long)id);
    server_send_while_loading(t, index, NULL);
    server_send_while_loading(t, index, words);
    if (!server_runs(t, index) || !connection_reply(&t->servers[index].own, &reply) || !reply_begins(reply, "+")) return;
    world_gives_up(t->world, (uint32_t)id - 1);
}

static void forget_replaced_in(struct trial *t, uint32_t index, bool is_wide) {
    struct member_line members[WORLD_NODES_MAX];
    const struct node *node = world_node(t->world, index);
    size_t count = gossip_roll(is_wide ? node_wide(node) : node->gossip, members, WORLD_NODES_MAX);
    for (const struct member_line *m = members; m < members + count && m < members + WORLD_NODES_MAX; m++)
        if (m->status == MEMBER_DOWN && m->id.node != world_node_id(t->world, (uint32_t)m->id.node - 1)) forget(t, index, m->id.node);
}

void operators_forget_replaced(struct trial *t) {
    uint32_t index = trial_draw(t, t->nodes);
    if (t->swarm->pods && server_runs(t, index)) forget_replaced_in(t, index, trial_draw(t, 2));
}

void operators_end_grace(struct trial *t, uint32_t index) {
    struct member_line members[4 * WORLD_NODES_MAX];
    size_t most = sizeof members / sizeof *members;
    if (!t->swarm->pods || !server_up(t, index) || !world_node(t->world, index)->memory.ghosts) return;
    size_t count = gossip_roll(world_node(t->world, index)->gossip, members, most);
    for (const struct member_line *m = members; m < members + count && m < members + most; m++) {
        char words[48];
        snprintf(words, sizeof words, "ANNEAL FORGET %016llx FINAL", (unsigned long long)m->id.node);
        if (m->status == MEMBER_GONE && m->id.node != world_node_id(t->world, (uint32_t)m->id.node - 1)) tell(t, index, words);
    }
}

/* -------------------------------------------------------------------- stops */

static void hand_over(void *server) {
    struct host *h = &((struct server *)server)->host;
    leaves_say_goodbye(h->leaves);
    if (host_group(h)) grouped_stop(host_group(h));
}

static void leave(void *server) { node_leave(((struct server *)server)->host.node); }

/* As after SIGTERM: the node ends its part in the groups, and leaves if it has no disk. */
static void stop(struct trial *t, uint32_t index) {
    struct server *s = server_up(t, index);
    if (!s || world_stands_still(t->world, index)) return;
    s->stop_us = trial_now(t) + HAND_OVER_US;
    if (!world_enter(t->world, index, hand_over, s)) return;
    do trial_run(t, LEAVING_US);
    while (s->stop_us && trial_now(t) < s->stop_us && server_up(t, index) && s->serving && !serving_is_drained(s->serving));
    if (!s->stop_us || !server_up(t, index)) return;
    if (!t->swarm->disks) world_gives_up(t->world, index);
    if (!t->swarm->disks && !world_enter(t->world, index, leave, s)) return;
    world_stop(t->world, index, 1000 + trial_draw(t, 3 * SECOND_US));
}

static void take_out(struct trial *t, uint32_t index) {
    if (!server_up(t, index) || world_stands_still(t->world, index)) return;
    world_gives_up(t->world, index);
    tell(t, index, "ANNEAL LEAVE");
    trial_run(t, trial_draw(t, LEAVING_US));
    world_stop(t->world, index, 1000 + trial_draw(t, 5 * SECOND_US));
}

static bool is_due(struct trial *t, int64_t *at_us, int64_t a_minute) {
    if (!a_minute || trial_now(t) < *at_us) return false;
    bool has_waited = *at_us;
    *at_us = trial_now(t) + 1 + trial_draw(t, 120 * SECOND_US / a_minute);
    return has_waited;
}

void operators_act(struct trial *t) {
    const struct swarm *s = t->swarm;
    if (is_due(t, &t->plan_us, s->plans)) {
        do plan(t);
        while (!trial_draw(t, 4));
        if (!trial_draw(t, 3)) world_mend(t->world);
        operators_forget_replaced(t);
    }
    uint32_t index = trial_draw(t, t->nodes);
    if (trial_draw(t, 1000) < s->terms) stop(t, index);
    if (!is_due(t, &t->operator_us, s->leaves + s->forgets)) return;
    if (trial_draw(t, s->leaves + s->forgets) < s->leaves)
        take_out(t, index);
    else
        forget(t, index, world_node_id(t->world, trial_draw(t, t->nodes)));
}
