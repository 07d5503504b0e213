/* Leaves follow the option `upstream`, spread over equally near members, and leave a far one. Their clients get no error from that. */
#include "sim/leaves/edge.h"

#define MOVE_US (150 * SECOND_US) /* the longest pause between two probes is 120 s */

static void set_upstream(struct sim_leaf *l, const char *list) {
    calm_expect(l->edge->trial, sim_leaf_ask(l, "CONFIG SET upstream %s", list), "+OK", "for a new upstream");
}

static bool has_between(const struct edge *e, int64_t least, int64_t most) {
    int64_t count = 0;
    SIM_LEAVES_EACH (l, e) count += l->upstream == 1;
    return least <= count && count <= most;
}

static void await_on_n1(struct edge *e, const char *list, int64_t least, int64_t most, const char *promise) {
    SIM_LEAVES_EACH (l, e) set_upstream(l, list);
    for (int64_t end_us = edge_now(e) + MOVE_US; !has_between(e, least, most) && edge_now(e) < end_us && !e->trial->has_failed;) {
        SIM_LEAVES_EACH (l, e) calm_expect(e->trial, sim_leaf_ask(l, "INCR item:%s", l->site.name), ":", "while a leaf moves");
        edge_pass(e, SECOND_US / 4);
    }
    if (!has_between(e, least, most)) trial_fail(e->trial, "leaves do not %s", promise);
    edge_await_leaves(e);
}

void edge_choice_pin(struct sim_leaf *l) {
    sim_leaf_ask(l, "CONFIG SET upstream n%u:6379", l->upstream);
    edge_pass(l->edge, SECOND_US / 5);
    edge_await_leaves(l->edge);
}

void edge_choice_make_way(struct edge *e) {
    SIM_LEAVES_EACH (l, e)
        if (l != e->leaves && e->trial->nodes >= 2) set_upstream(l, "n1:6379");
}

void edge_choice_check(struct edge *e) {
    int64_t all = e->swarm->leaf_nodes;
    if (e->trial->nodes < 2) return;
    await_on_n1(e, "n0:6379", 0, 0, "follow CONFIG SET upstream");
    await_on_n1(e, "n0:6379,n1:6379", (all + 1) / 3, all - (all + 1) / 3, "spread over two members");
    SIM_LEAVES_EACH (l, e) l->paths[0].detour_us = 30 * MS + e->swarm->leaf_us;
    await_on_n1(e, "n1:6379,n0:6379", all, all, "move to the nearer member");
    e->counts.choices++;
}
