/* Clients of decided keys. Each sends a pipeline of up to PIPELINE_MAX operations, waits for the replies, and pauses. Some hang up while they
 * wait. All use the same few entities, through all nodes. */
#include "sim/judges/decided.h"

#define HANG_UPS 1 /* percent of the pipelines */

static void pause_caller(struct run *r, struct caller *c) {
    struct rng *rng = &r->decided->rng;
    uint64_t most_us = (uint64_t)(r->swarm.pause_us * r->swarm.nodes * CALLERS * 2);
    c->count = c->answered = 0;
    c->next_us = world_now_us(r->world) + 1 + (int64_t)rng_below(rng, rng_percent(rng, 50) ? most_us : 1000);
}

static void hang_up(struct run *r, struct caller *c) {
    connection_close(&c->connection);
    pause_caller(r, c);
}

static void begin(struct run *r, uint32_t index, struct caller *c) {
    struct decided *d = r->decided;
    unsigned count = rng_percent(&d->rng, 70) ? 1 : 1 + (unsigned)rng_below(&d->rng, PIPELINE_MAX);
    struct entity *e = NULL;
    connection_open(&c->connection, &r->clients[index].worker, DECIDED_DATABASE);
    while (c->count < count) {
        if ((!e || rng_percent(&d->rng, 40)) && !(e = entity_to_use(d))) break;
        struct order *order = &c->orders[c->count];
        *order = order_any(r, index, e, &c->connection, c->count + 1 == count);
        for (const struct order *earlier = c->orders; earlier < order; earlier++)
            if (earlier->entity == e) order->op->after |= UINT64_C(1) << (earlier->op - e->history.ops);
        c->count++;
    }
    connection_serve(&c->connection);
    if (!c->count || rng_below(&d->rng, 100) < HANG_UPS) hang_up(r, c);
}

static void take_replies(struct run *r, struct caller *c) {
    connection_serve(&c->connection);
    while (c->answered < c->count && order_hears(r, &c->orders[c->answered], &c->connection)) c->answered++;
    struct order *last = &c->orders[c->count - 1];
    if (connection_is_lost(&c->connection)) {
        r->counts.decided_closed++;
        hang_up(r, c);
    } else if (c->answered == c->count && !order_watches(last)) {
        pause_caller(r, c);
    } else if (c->answered == c->count &&
               (last->was_refused || r->decided->is_calm || last->entity->history.count >= OPS_IN_USE + PIPELINE_MAX)) {
        hang_up(r, c); /* that ends its WATCH */
    } else if (c->answered == c->count) {
        *last = order_after_watch(r, last, &c->connection);
        c->answered--;
        take_replies(r, c);
    }
}

int64_t callers_step(struct run *r, uint32_t index) {
    struct decided *d = r->decided;
    int64_t next_us = INT64_MAX;
    for (struct caller *c = d->nodes[index].callers; c < d->nodes[index].callers + CALLERS; c++) {
        if (!c->count && !d->is_calm && world_now_us(r->world) >= c->next_us) begin(r, index, c);
        if (c->count) take_replies(r, c);
        if (!c->count && !d->is_calm && c->next_us < next_us) next_us = c->next_us;
    }
    return next_us;
}

bool callers_are_idle(const struct run *r) {
    for (uint32_t i = 0; i < r->swarm.nodes; i++)
        for (int k = 0; k < CALLERS; k++)
            if (r->decided->nodes[i].callers[k].count || r->decided->nodes[i].sundries.replies) return false;
    return true;
}
