/* --measures 1: what leaves cost their members. Memory is all that the members' processes have allocated. */
#include <stdio.h>

#include "sim/leaves/edge.h"

#define COPIES 100U
#define AWAY_US (1000 * SECOND_US)
#define LEFT_BYTES_MAX 300 /* for each leaf, since buffers of gossip vary */

static int64_t heap_bytes(const struct edge *e) {
    uint64_t sum = 0;
    for (uint32_t i = 0; i < e->trial->nodes; i++) sum += world_heap_bytes(e->trial->world, i);
    return (int64_t)sum;
}

static int64_t print_cost(const struct edge *e, int64_t base_bytes, const char *what) {
    int64_t bytes = (heap_bytes(e) - base_bytes) / e->swarm->leaf_nodes;
    printf("%s takes %lld bytes on its member\n", what, (long long)bytes);
    fflush(stdout);
    return bytes;
}

/* All leaves read at the same moment. */
static void read_everywhere(struct edge *e, unsigned keys, const char *wanted) {
    char words[32];
    SIM_LEAVES_EACH (l, e) {
        for (unsigned i = 0; i < keys; i++) {
            snprintf(words, sizeof words, "GET page:%u", i);
            sim_leaf_send(l, words);
        }
    }
    SIM_LEAVES_EACH (l, e)
        for (unsigned i = 0; i < keys; i++)
            if (!reply_begins(sim_leaf_reply(l, "GET"), wanted)) trial_fail(e->trial, "%s has a wrong page:%u", l->site.name, i);
}

static void change_page(struct edge *e) {
    calm_ask(e->trial, 0, "SET page:0 new");
    edge_pass(e, edge_trip_us(e));
    read_everywhere(e, 1, "$3\r\nnew");
    if (!e->trial->has_failed) printf("no leaf shows the old value %lld ms after a SET\n", (long long)edge_trip_us(e) / 1000);
}

/* Their machines vanish, so members must notice the silence. */
static void lose_leaves(struct edge *e) {
    SIM_LEAVES_EACH (l, e) {
        SOCKETS_EACH (s, l) s->is_dropped = true;
        sim_leaf_end(l, AWAY_US);
    }
    for (int64_t end_us = edge_now(e) + AWAY_US / 2; edge_members_sockets(e) && edge_now(e) < end_us;) edge_pass(e, SECOND_US);
    edge_pass(e, 5 * SECOND_US);
}

/* The first leaves make tables that stay. So only a second round shows a leak. */
static int64_t come_and_go(struct edge *e, int64_t base_bytes) {
    calm_ask(e->trial, 0, "SET page:0 old");
    SIM_LEAVES_EACH (l, e) sim_leaf_end(l, edge_draw(e, SECOND_US));
    edge_pass(e, SECOND_US);
    edge_await_leaves(e);
    print_cost(e, base_bytes, "a leaf without copies");
    read_everywhere(e, COPIES, "$3\r\nold");
    change_page(e);
    edge_pass(e, 2 * SECOND_US);
    print_cost(e, base_bytes, "an idle leaf with 100 copies");
    lose_leaves(e);
    return print_cost(e, base_bytes, "a leaf that has gone");
}

void edge_measure_crowd(struct edge *e) {
    SIM_LEAVES_EACH (l, e) sim_leaf_end(l, AWAY_US);
    edge_faults_end(e);
    calm_await(e->trial, "the start");
    for (unsigned i = 0; i < COPIES; i++) calm_ask(e->trial, 0, "SET page:%u old", i);
    edge_pass(e, 5 * SECOND_US);
    int64_t base_bytes = heap_bytes(e), first_bytes = come_and_go(e, base_bytes);
    if (come_and_go(e, base_bytes) > first_bytes + LEFT_BYTES_MAX || edge_members_sockets(e))
        trial_fail(e->trial, "members keep the memory of leaves that have gone");
}
