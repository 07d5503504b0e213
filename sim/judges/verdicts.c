/* Checks the promises of decided keys after the faults:
 *
 * - A majority serves, wherever the faults have stopped an election or a change of the voters. The first rule needs all members.
 * - Each client gets its reply, and each node serves again.
 * - Each node shows what the histories allow, so nothing that was acknowledged is lost.
 * - All voters hold the same keys.
 * - Without a majority, a command fails in time. After ANNEAL VOTER RECOVER, a voter that had all writes still has them.
 * - When all machines were lost (check_comes_back), the keys come back from the object store.
 * - FLUSHALL removes both kinds of keys. Without a majority it removes the merged ones, and says so. */
#include "sim/judges/decided.h"
#include "net/decided/destination.h"

#define LOOK_US 50000
#define PATIENCE_US INT64_C(60000000)

static int64_t deadline_us(const struct run *r) { return world_now_us(r->world) + PATIENCE_US; }

bool verdicts_wait(struct run *r, int64_t end_us) {
    if (r->failed || world_now_us(r->world) >= end_us) return false;
    world_run(r->world, world_now_us(r->world) + LOOK_US);
    return true;
}

/* ------------------------------------------------------------------ reading */

struct reading {
    struct run *run;
    uint32_t index;
    struct order orders[ENTITIES_MAX];
};

static void put_readings(struct connection *c, void *arg) {
    struct reading *g = arg;
    struct decided *d = g->run->decided;
    for (unsigned i = 0; i < d->entity_count; i++) g->orders[i] = order_reading(g->run, g->index, &d->entities[i], c);
}

/* Reads all entities in one pipeline. A read that fails leaves no trace, since histories have little room. */
static bool reads_all(struct run *r, uint32_t index, int64_t end_us) {
    struct decided *d = r->decided;
    struct connection *c = &d->nodes[index].own;
    struct reading g = {.run = r, .index = index};
    unsigned done = 0;
    if (!voters_send(r, index, put_readings, &g)) return false;
    do
        while (done < d->entity_count && g.orders[done].replies && order_hears(r, &g.orders[done], c) && !g.orders[done].was_refused)
            done++;
    while (done < d->entity_count && g.orders[done].replies && !connection_is_lost(c) && verdicts_wait(r, end_us));
    for (unsigned i = 0; i < d->entity_count && done < d->entity_count; i++) d->entities[i].history.count--;
    return done == d->entity_count;
}

static void check_serves(struct run *r, uint32_t index, const char *when) {
    for (int64_t end_us = deadline_us(r); !reads_all(r, index, end_us);) {
        if (verdicts_wait(r, end_us)) continue;
        run_fail(r, index, "does not serve decided keys %s", when);
        return;
    }
}

static void check_all_serve(struct run *r, const char *when) {
    for (uint32_t i = 0; i < world_node_count(r->world) && !r->failed; i++) check_serves(r, i, when);
    entities_check(r);
}

/* --------------------------------------------------------- after the faults */

static bool has_first_rule(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        const struct rule *rule = world_node(r->world, i) ? host_rule(&r->clients[i].host) : NULL;
        if (rule && !rule_is_assumed(rule) && strcmp(rule_progress(rule), "settled") == 0) return true;
    }
    return false;
}

void verdicts_calm(struct run *r) {
    struct decided *d = r->decided;
    if (!d || r->failed) return;
    d->is_calm = true;
    if (d->admin.least < 3 || !has_first_rule(r)) return;
    d->admin.is_whole = false; /* a node that starts now keeps its disk */
    uint32_t away = node_of_member(&d->admin.membership.at[rng_below(&d->rng, d->admin.membership.count)]);
    world_heal(r->world);
    limits_end(r); /* a full node refuses transactions, also those that only read */
    world_isolate(r->world, away);
    check_serves(r, (away + 1) % world_node_count(r->world), "while only one voter is away");
    if (r->failed) voter_changes_explain(r);
    r->counts.majorities++;
}

static bool voters_agree(struct run *r) {
    const struct decided *d = r->decided;
    const struct membership *membership = &d->admin.membership;
    uint64_t first = decider_digest(d->nodes[node_of_member(membership->at)].voting->decider);
    for (size_t i = 1; i < membership->count; i++)
        if (decider_digest(d->nodes[node_of_member(&membership->at[i])].voting->decider) != first) return false;
    return true;
}

static void check_voters_agree(struct run *r) {
    for (int64_t end_us = deadline_us(r); !r->failed && !voters_agree(r);)
        if (!verdicts_wait(r, end_us)) run_fail(r, 0, "the voters hold different decided keys");
}

/* The leader asks the operator to forget members that will not come back. */
static void await_first_rule(struct run *r) {
    for (int64_t end_us = deadline_us(r); !has_first_rule(r) && verdicts_wait(r, end_us);) forget_the_dead(r);
}

void verdicts_settled(struct run *r) {
    struct decided *d = r->decided;
    if (!d || r->failed) return;
    d->admin.is_whole = false;
    for (int64_t end_us = deadline_us(r); !(d->admin.is_whole && callers_are_idle(r)) && verdicts_wait(r, end_us);) voter_changes_acts(r);
    if (!callers_are_idle(r)) run_fail(r, 0, "a client of decided keys still waits, although all is well");
    if (!d->admin.is_whole) run_fail(r, 0, "the voters have no leader, or one of them gets no seat, although all is well");
    if (r->failed) voter_changes_explain(r);
    await_first_rule(r);
    check_all_serve(r, "after the faults");
    check_voters_agree(r);
}

/* ------------------------------------------------------- without a majority */

static void put_words(struct connection *c, void *arg) {
    const char *const *words = arg;
    size_t count = 0;
    while (words[count]) count++;
    connection_put(c, words, count);
}

struct bytes verdicts_ask(struct run *r, uint32_t index, const char **words, int64_t within_us) {
    struct connection *c = &r->decided->nodes[index].own;
    struct bytes reply = {0};
    voters_send(r, index, put_words, words);
    for (int64_t end_us = world_now_us(r->world) + within_us; !connection_reply(c, &reply) && !connection_is_lost(c) && !r->failed;)
        if (!verdicts_wait(r, end_us)) run_fail(r, index, "does not answer %s within %lld us", words[0], (long long)within_us);
    return reply;
}

static bool all_follow(struct run *r, uint32_t index) {
    struct voter_announcement announcement;
    uint64_t leader;
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (!world_node(r->world, i) || !voter_table_leader(host_consensus(&r->clients[i].host)->voter_table, &leader, &announcement) ||
            leader != world_node_id(r->world, index))
            return false;
    return true;
}

/* The old majority decides on until it hears of the recovery, as the command's warning says. */
static void check_all_follow(struct run *r, uint32_t index) {
    excuse(EXCUSE_RECOVERY_TWO_LEADERS, !r->failed && !all_follow(r, index));
    for (int64_t end_us = deadline_us(r); !r->failed && !all_follow(r, index);)
        if (!verdicts_wait(r, end_us)) run_fail(r, index, "does not lead all nodes after ANNEAL VOTER RECOVER");
}

static void check_flush_alone(struct run *r, uint32_t index) {
    if (!reply_begins(verdicts_ask(r, index, (const char *[]){"FLUSHALL", NULL}, PATIENCE_US), "-TRYAGAIN"))
        run_fail(r, index, "does not say that FLUSHALL has left the decided keys");
    if (!reply_begins(client_ask(r, index, 2, (const char *[]){"KEYS", "*"}), "*0"))
        run_fail(r, index, "has merged keys after FLUSHALL without a majority");
}

static void check_recovery(struct run *r) {
    const struct membership *membership = &r->decided->admin.membership;
    uint32_t left = node_of_member(&membership->at[rng_below(&r->decided->rng, membership->count)]);
    world_isolate(r->world, left);
    /* A leader goes on until it notices, which takes up to two elections' time. */
    int64_t within_us = 1000 * (decided_timeout_ms(r) + 2 * r->swarm.election_ms + 500);
    struct bytes reply = verdicts_ask(r, left, (const char *[]){"GET", "other", NULL}, within_us);
    if (!reply_begins(reply, "-TRYAGAIN")) run_fail(r, left, "does not refuse a read without a majority");
    if (r->swarm.flushes && !r->failed) check_flush_alone(r, left);
    reply = bytes_str(""); /* the next request has freed it */
    for (int64_t end_us = deadline_us(r); !reply_begins(reply, "+OK") && !r->failed;) {
        if (!verdicts_wait(r, end_us)) run_fail(r, left, "does not recover: %.*s", (int)reply.len, (const char *)reply.data);
        reply = verdicts_ask(r, left, (const char *[]){"ANNEAL", "VOTER", "RECOVER", "FORCE", NULL}, PATIENCE_US);
    }
    if (!r->failed) check_serves(r, left, "after ANNEAL VOTER RECOVER");
    world_heal(r->world);
    check_all_follow(r, left);
    check_all_serve(r, "when the other voters are back after ANNEAL VOTER RECOVER");
    r->counts.recoveries++;
}

/* In a run without entities, check_serves has nothing to read, and so waits for no election. */
static void await_leader(struct run *r, uint32_t index) {
    int64_t end_us = deadline_us(r);
    while (!r->failed && reply_begins(verdicts_ask(r, index, (const char *[]){"EXISTS", "other", NULL}, PATIENCE_US), "-"))
        if (!verdicts_wait(r, end_us)) run_fail(r, index, "does not serve decided keys, although all is well");
}

static void check_flush(struct run *r) {
    uint32_t nodes = world_node_count(r->world), at = (uint32_t)rng_below(&r->decided->rng, nodes);
    for (uint32_t i = 0; i < nodes && !r->decided->entity_count; i++) await_leader(r, i);
    if (!reply_begins(verdicts_ask(r, at, (const char *[]){"FLUSHALL", NULL}, PATIENCE_US), "+OK")) run_fail(r, at, "refuses FLUSHALL");
    if (!reply_begins(client_ask(r, at, 2, (const char *[]){"KEYS", "*"}), "*0")) run_fail(r, at, "has merged keys after FLUSHALL");
    for (uint32_t i = 0; i < nodes && !r->failed; i++)
        if (!reply_begins(verdicts_ask(r, i, (const char *[]){"DBSIZE", NULL}, PATIENCE_US), ":0"))
            run_fail(r, i, "has decided keys after FLUSHALL");
}

void verdicts_last(struct run *r) {
    if (!r->decided || r->failed) return;
    if (r->swarm.stores) check_all_serve(r, "after all machines were lost");
    if (!r->swarm.stores) voter_operation_check(r);
    if (!r->swarm.stores && !r->failed && r->decided->admin.membership.count > 1) check_recovery(r);
    if (r->swarm.flushes && !r->failed) check_flush(r);
    r->counts.decided_wiped += r->swarm.stores != 0;
}
