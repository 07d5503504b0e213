/* A session that a leaf has extended lasts that long on the members, also if the link fails. A logout or a shorter TTL still ends it. */
#include <stdlib.h>

#include "sim/leaves/edge.h"

#define KEY "page:sliding" /* its copy outlasts a stall */
#define TTL_MS 600000
#define SHORT_MS 200000
#define CLOCKS_MS 500

static int64_t expiry_on_members(struct edge *e) {
    calm_await(e->trial, "a deferred refresh");
    struct bytes reply = calm_ask(e->trial, 0, "PEXPIRETIME " KEY);
    return reply_begins(reply, ":") ? strtoll((const char *)reply.data + 1, NULL, 10) : 0;
}

/* Returns when the session should end. */
static int64_t visit(struct edge *e, struct sim_leaf *l) {
    int64_t until_ms = world_time_ms(e->trial->world) + TTL_MS;
    calm_expect(e->trial, sim_leaf_ask(l, "GET " KEY), "$", "for a sliding session");
    calm_expect(e->trial, sim_leaf_ask(l, "PEXPIRE " KEY " %d", TTL_MS), ":1", "for a sliding session");
    return until_ms;
}

void edge_sliding_check(struct edge *e) {
    enum { LASTS, LOGS_OUT, IS_SHORTENED, ENDINGS } ending = (unsigned)edge_draw(e, ENDINGS);
    struct sim_leaf *l = e->leaves;
    sim_leaf_ask(l, "CONFIG SET leaf-defer-refresh " KEY);
    calm_expect(e->trial, sim_leaf_ask(l, "SET " KEY " user PX %d", TTL_MS), "+OK", "for a login");
    for (int i = 0; i < 5; i++) {
        visit(e, l);
        edge_pass(e, edge_draw(e, SECOND_US));
    }
    edge_pass(e, 3 * SECOND_US);
    sim_leaf_ask(l, "GET " KEY);
    calm_ask(e->trial, l->upstream, "SELECT 0");
    edge_faults_stall(l, edge_now(e) + 3 * SECOND_US);
    if (ending == IS_SHORTENED || edge_draw(e, 2)) edge_faults_reset(l);
    int64_t began_us = edge_now(e), until_ms = visit(e, l);
    if (edge_now(e) != began_us) trial_fail(e->trial, "%s waits for its upstream to extend a session", l->site.name);
    if (ending == LOGS_OUT) calm_expect(e->trial, calm_ask(e->trial, l->upstream, "DEL " KEY), ":1", "for a logout");
    if (ending == IS_SHORTENED)
        calm_expect(e->trial, calm_ask(e->trial, l->upstream, "PEXPIRE " KEY " %d", SHORT_MS), ":1", "for a shorter TTL");
    edge_await_leaves(e);
    edge_pass(e, 3 * SECOND_US);
    int64_t got_ms = expiry_on_members(e), wanted_ms = ending == LOGS_OUT ? -2 : ending == LASTS ? until_ms : until_ms - TTL_MS + SHORT_MS;
    if (llabs(got_ms - wanted_ms) > (ending == LOGS_OUT ? 0 : CLOCKS_MS))
        trial_fail(e->trial, "a sliding session ends at %lld, and should at %lld", (long long)got_ms, (long long)wanted_ms);
    e->counts.sliding++;
}
