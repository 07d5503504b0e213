/* Checks that a client on a node that stays up sees the cluster as one Redis, while keys move, or while the node that serves it changes:
 *
 * - It hears once of each key that expires.
 * - It hears of each key that another client writes, and of none again that it had heard of before the change.
 * - With NOLOOP, it gets no invalidation for its own write, and one for another client's.
 * - Its commands are counted once, on its own node. */
#include <stdio.h>

#include "net/routing/forwarding/route.h"
#include "sim/groups/trial.h"

#define TIMERS 48U
#define TIMERS_APART_MS 40
#define COPIES 4U
#define WRITES 24U
#define CUT_US (6 * SECOND_US)
#define ARRIVAL_US (20 * SECOND_US)

enum upset { UPSET_MOVE, UPSET_CANCEL, UPSET_ROUTE, UPSET_LEAVE, UPSET_ELECTION, UPSET_RULE, UPSETS };

static unsigned times_in(struct bytes text, const char *format, unsigned number) {
    char part[2 * NAME_BYTES];
    unsigned times = 0;
    snprintf(part, sizeof part, format, number);
    for (size_t at = 0; at < text.len; at++) times += reply_begins(bytes_of(text.data + at, text.len - at), part);
    return times;
}

static unsigned times_heard(const struct trial *t, uint32_t home, const char *format, unsigned number) {
    return times_in(buf_bytes(&t->servers[home].pushed), format, number);
}

static void connect_anew(struct trial *t, uint32_t index, unsigned database) {
    server_send(t, index, NULL);
    t->servers[index].pushed.len = 0;
    calm_ask(t, index, "HELLO 3");
    calm_ask(t, index, "SELECT %u", database);
}

/* Returns the time of the first expiry. All are far enough ahead for the writes to reach every node. */
static int64_t set_timers(struct trial *t, uint32_t home) {
    int64_t began_us = trial_now(t);
    for (unsigned i = 0; i < TIMERS; i++) calm_expect(t, calm_ask(t, home, "PSETEX timer:%u 900000 1", i), "+OK", "for PSETEX");
    int64_t first_us = trial_now(t) + 2 * (trial_now(t) - began_us) + 5 * SECOND_US;
    for (unsigned i = 0; i < TIMERS; i++)
        calm_ask(t, home, "PEXPIRE timer:%u %lld", i, (first_us - trial_now(t)) / 1000 + (long long)i * TIMERS_APART_MS);
    return first_us;
}

static void judge_counts(struct trial *t, uint32_t home) {
    for (uint32_t i = 0; i < t->nodes; i++) {
        struct bytes info = calm_ask(t, i, "INFO commandstats");
        if (i == home ? !times_in(info, "cmdstat_psetex:calls=%u,", TIMERS) : times_in(info, "cmdstat_psetex", 0))
            trial_fail(t, "n%u miscounts the commands of a client of n%u", i, home);
    }
}

/* A key that leaves memory is invalidated despite NOLOOP, like one that Redis evicts. */
static void write_and_cache(struct trial *t, uint32_t home) {
    world_pause_spills(t->world, true);
    calm_ask(t, home, "CLIENT TRACKING ON NOLOOP");
    for (unsigned i = 0; i < COPIES; i++) {
        calm_ask(t, home, "GET cached:%u", i);
        calm_expect(t, calm_ask(t, home, "SET cached:%u own", i), "+OK", "for SET");
        calm_ask(t, home, "GET cached:%u", i);
    }
    if (times_heard(t, home, "cached:", 0)) trial_fail(t, "a client of n%u with NOLOOP is told of its own write", home);
    world_pause_spills(t->world, false);
}

static void cut_off_server(struct trial *t, uint32_t home, enum upset upset) {
    struct host *h = &t->servers[home].host;
    struct holders holders = slot_map_holders(host_slot_map(h));
    unsigned to = upset == UPSET_ELECTION ? DESTINATION_LEADER : holders.groups[trial_draw(t, (int64_t)holders.count)];
    uint64_t node = to == GROUP_OWN ? 0 : route_look(destination_kind(to)->route(h, to)).node;
    for (uint32_t i = 0; i < t->nodes; i++)
        if (i != home && world_node_id(t->world, i) == node) world_isolate(t->world, i);
    trial_run(t, CUT_US);
    world_heal(t->world);
}

static void leave_servers(void *host) {
    struct holders holders = slot_map_holders(host_slot_map(host));
    for (size_t i = 0; i < holders.count; i++)
        if (holders.groups[i] != GROUP_OWN) route_leave(slots_destination.route(host, holders.groups[i]));
}

static void await_writes(struct trial *t, uint32_t home, unsigned count) {
    int64_t end_us = trial_now(t) + ARRIVAL_US;
    for (unsigned i = 0; i < count; i++)
        while (!times_heard(t, home, "written:%u\r", i) && !t->has_failed) {
            if (trial_now(t) > end_us) trial_fail(t, "the subscriber on n%u has not heard of the write to written:%u", home, i);
            trial_run(t, SECOND_US / 10);
        }
}

/* A route leaves its node in this way when a better one is back. */
static void write_beside_leaves(struct trial *t, uint32_t home, uint32_t writer) {
    for (unsigned i = 0; i < WRITES; i++) {
        if (i == WRITES / 3) await_writes(t, home, i);
        if (i >= WRITES / 3 && !trial_draw(t, 3)) world_enter(t->world, home, leave_servers, &t->servers[home].host);
        calm_expect(t, calm_ask(t, writer, "SADD written:%u 1", i), ":1", "for SADD");
    }
    await_writes(t, home, WRITES);
    for (unsigned i = 0; i < WRITES; i++) {
        if (i < WRITES / 3 && times_heard(t, home, "written:%u\r", i) > 1) trial_fail(t, "n%u repeats the event of written:%u", home, i);
        calm_ask(t, writer, "DEL written:%u", i);
    }
}

static void change_rule(struct trial *t) {
    t->decides_families = !t->decides_families;
    rules_await(t);
}

static void cause_upset(struct trial *t, enum upset upset, uint32_t home, uint32_t writer) {
    if (upset == UPSET_MOVE || upset == UPSET_CANCEL) finals_begin_move(t, writer);
    if (upset == UPSET_CANCEL) trial_run(t, trial_draw(t, SECOND_US / 2));
    if (upset == UPSET_CANCEL) plans_cancel(t, writer);
    if (upset == UPSET_ROUTE || upset == UPSET_ELECTION) cut_off_server(t, home, upset);
    if (upset == UPSET_LEAVE) write_beside_leaves(t, home, writer);
    if (upset == UPSET_RULE) change_rule(t);
}

static void judge_timers(struct trial *t, uint32_t home) {
    for (int64_t end_us = trial_now(t) + ARRIVAL_US; times_heard(t, home, "timer:", 0) < TIMERS && trial_now(t) < end_us;)
        trial_run(t, SECOND_US / 2);
    for (unsigned i = 0; i < TIMERS; i++) {
        unsigned times = times_heard(t, home, "timer:%u\r", i);
        if (times != 1) trial_fail(t, "the subscriber on n%u has heard %u times that timer:%u has expired", home, times, i);
    }
}

static void judge_copies(struct trial *t, uint32_t home, uint32_t writer) {
    for (unsigned i = 0; i < COPIES; i++) calm_expect(t, calm_ask(t, writer, "DEL cached:%u", i), ":1", "for DEL");
    int64_t end_us = trial_now(t) + ARRIVAL_US;
    for (unsigned i = 0; i < COPIES; i++)
        while (!times_heard(t, home, "cached:%u", i) && !times_heard(t, home, "invalidate\r\n_", 0) && !t->has_failed) {
            if (trial_now(t) > end_us) trial_fail(t, "cached:%u has changed, and its client on n%u was not told", i, home);
            trial_run(t, SECOND_US / 10);
        }
}

void watchers_check(struct trial *t) {
    enum upset upset = (enum upset)trial_draw(t, t->swarm->voters ? UPSETS : UPSET_ELECTION);
    unsigned database = upset == UPSET_ELECTION ? DATABASES : upset == UPSET_RULE ? RULE_DATABASE : trial_draw(t, DATABASES);
    uint32_t home = trial_draw(t, t->nodes), writer = (home + 1) % t->nodes;
    if (t->has_failed) return;
    services_await_leader(t);
    for (uint32_t i = 0; i < t->nodes; i++) server_set_events(t, i, "Exs");
    if (upset == UPSET_RULE && trial_draw(t, 2)) change_rule(t);
    connect_anew(t, writer, database);
    connect_anew(t, home, database);
    calm_ask(t, home, "SUBSCRIBE __keyevent@%u__:expired", database);
    calm_ask(t, home, "SUBSCRIBE __keyevent@%u__:sadd", database);
    write_and_cache(t, home);
    int64_t first_us = set_timers(t, home);
    judge_counts(t, home);
    calm_expect(t, calm_ask(t, home, "SCRIPT KILL"), "-NOTBUSY", "for SCRIPT KILL");
    while (trial_now(t) < first_us && !t->has_failed) trial_run(t, SECOND_US / 4);
    cause_upset(t, upset, home, writer);
    calm_await(t, "an upset beside a subscriber");
    judge_timers(t, home);
    services_await_leader(t);
    connect_anew(t, writer, database);
    judge_copies(t, home, writer);
    if (t->decides_families) change_rule(t);
    for (uint32_t i = 0; i < t->nodes; i++) {
        server_send(t, i, NULL);
        server_set_events(t, i, "\"\"");
    }
    calm_await(t, "some deletes");
    t->counts.services++;
}
