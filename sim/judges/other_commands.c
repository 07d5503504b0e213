/* One more client on each node sends commands of all types to two further decided databases. Their replies are not checked. But each must
 * get one, the followers must be able to apply what the leader has made of it, and all voters must hold the same in the end. */
#include "sim/judges/decided.h"

#define WHOLE 3 /* percent of the commands that use a whole database */

static void put_any(struct run *r, struct connection *c) {
    static const char *const whole[][4] = {{"FLUSHDB"},   {"SWAPDB", "8", "9"}, {"MOVE", "u1", "9"},
                                           {"KEYS", "*"}, {"DBSIZE"},           {"SCAN", "0"}};
    struct rng *rng = &r->decided->rng;
    char texts[7][32];
    const char *argv[7];
    if (!rng_percent(rng, WHOLE)) {
        connection_put(c, argv, (size_t)words_of_any_command(rng, texts, argv));
        return;
    }
    const char *const *words = whole[rng_below(rng, sizeof whole / sizeof *whole)];
    connection_put(c, words, words[2] ? 3 : words[1] ? 2 : 1);
}

int64_t other_commands_step(struct run *r, uint32_t index) {
    struct decided *d = r->decided;
    struct sundries *s = &d->nodes[index].sundries;
    int64_t now_us = world_now_us(r->world);
    if (!r->swarm.sundries) return INT64_MAX;
    if (!s->replies && !d->is_calm && now_us >= s->next_us) {
        connection_open(&s->connection, &r->clients[index].worker, DECIDED_DATABASE + 1);
        s->replies = 1 + (unsigned)rng_below(&d->rng, (uint64_t)r->swarm.sundries);
        s->next_us = now_us + 1 + (int64_t)rng_below(&d->rng, (uint64_t)(r->swarm.pause_us * r->swarm.nodes * 2));
        for (unsigned i = 0; i < s->replies; i++) put_any(r, &s->connection);
    }
    connection_serve(&s->connection);
    for (struct bytes reply; connection_reply(&s->connection, &reply); s->replies--) {
        world_trace_add(r->world, reply);
        r->counts.decided_other_commands += reply.data[0] != '-';
    }
    if (connection_is_lost(&s->connection)) {
        connection_close(&s->connection);
        s->replies = 0;
    }
    return s->replies || d->is_calm ? INT64_MAX : s->next_us;
}
