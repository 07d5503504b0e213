/* An operator decides a database of the families amid the faults, and takes that back after them. Clients keep writing, and the families'
 * own judge demands that no write is lost and no removal undone. */
#include <assert.h>
#include <stdio.h>

#include "net/decided/destination.h"
#include "net/routing/routing.h"
#include "sim/groups/trial.h"

#define CHANGE_US (150 * SECOND_US) /* a failed attempt is repeated within a minute */

void rules_follow(struct trial *t, struct server *s) {
    char text[48];
    struct buf why = {0};
    if (s->decides_families == t->decides_families) return;
    s->decides_families = t->decides_families;
    snprintf(text, sizeof text, t->decides_families ? "%u %u" : "%u", DATABASES, RULE_DATABASE);
    struct config_pair pair = {bytes_str("decided-databases"), bytes_str(text)};
    enum status status = config_set(s->config, &pair, 1, &(size_t){0}, &why);
    assert(status == STATUS_OK);
    routing_follow_options(&s->host);
}

void rules_act(struct trial *t, int64_t op) {
    const struct swarm *s = t->swarm;
    t->decides_families |= s->voters && op == s->ops * (int64_t)(t->seed % 6) / 4;
}

static bool has_settled(struct trial *t, uint32_t index) {
    const struct server *s = server_up(t, index);
    const struct rule *rule = s ? host_rule(&s->host) : NULL;
    return rule && rule_phase(rule) == RULE_SETTLED &&
           (rule_stored_kind(rule, RULE_DATABASE, bytes_str("")) == KEYS_DECIDED) == t->decides_families;
}

void rules_await(struct trial *t) {
    int64_t end_us = trial_now(t) + CHANGE_US;
    services_await_leader(t);
    for (uint32_t index = 0; index < t->nodes && !t->has_failed;) {
        index = has_settled(t, index) ? index + 1 : 0;
        if (index) continue;
        if (trial_now(t) > end_us) trial_fail(t, "the rule for decided keys does not change");
        operators_forget_replaced(t);
        trial_run(t, SECOND_US / 10);
    }
}

static bool is_copying(struct trial *t) { return server_up(t, 0) && rule_phase(host_rule(&t->servers[0].host)) == RULE_COPYING; }

static void judge_watch(struct trial *t) {
    calm_ask(t, 0, "MULTI");
    calm_ask(t, 0, "EXISTS watched");
    calm_expect(t, calm_ask(t, 0, "EXEC"), "*-1", "for a watched key that has left the voters");
    server_send(t, 0, NULL);
}

static bool begin_watch(struct trial *t) {
    calm_ask(t, 0, "SELECT %u", RULE_DATABASE);
    if (reply_begins(calm_ask(t, 0, "WATCH watched"), "+OK")) return true;
    server_send(t, 0, NULL);
    return false;
}

void rules_take_back(struct trial *t) {
    bool crashes = t->swarm->disks && trial_draw(t, 2);
    bool watches = !crashes && !t->swarm->pods && begin_watch(t); /* with pods, the operator uses the same connection */
    t->decides_families = false;
    t->is_calm = crashes;
    for (int64_t end_us = trial_now(t) + 2 * SECOND_US; !is_copying(t) && trial_now(t) < end_us;) world_run(t->world, trial_now(t) + 1000);
    trial_run(t, trial_draw(t, 10 * (t->swarm->latency_us + 1000)));
    if (crashes) world_crash(t->world, trial_draw(t, t->nodes), SECOND_US);
    trial_run(t, SECOND_US);
    t->is_calm = true;
    world_heal(t->world);
    calm_await(t, "a change of the rule");
    rules_await(t);
    if (watches) judge_watch(t);
}
