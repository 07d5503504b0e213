/* After the faults: waits until all is well, and asks nodes. */
#include <stdarg.h>
#include <stdio.h>

#include "core/minmax.h"
#include "lattice/transfer/tombstones/tombstones.h"
#include "net/clients/ready.h"
#include "net/routing/forwarding/route.h"
#include "net/groups/overview.h"
#include "sim/groups/trial.h"
#include "net/groups/group.h"

#define SETTLE_US (120 * SECOND_US)
#define ANSWER_US (20 * SECOND_US)
#define LOOK_US 100000

bool calm_is_frozen(struct trial *t, uint32_t index) {
    if (!server_up(t, index)) return false;
    RANGES_EACH (range, &host_group(&t->servers[index].host)->map.claims)
        if (range->claim.is_frozen) return true;
    return false;
}

static uint64_t hash_of(const struct map *map) {
    struct buf packed = {0};
    map_pack(map, &packed);
    uint64_t hash = hash_content(buf_bytes(&packed), 0);
    buf_fini(&packed);
    return hash;
}

static bool holds_foreign_keys(const struct trial *t, const struct server *s) {
    const struct node *node = s->host.node;
    bool holds = false;
    for (uint32_t i = 0; i < node->shard_count && !holds; i++) {
        struct keys_at at = {0};
        shard_lock(node->shards[i]);
        holds = tombstones_have_removals(node->shards[i]);
        for (const struct key *key; !holds && (key = shard_key_next(node->shards[i], &at, world_time_ms(t->world)));)
            holds = database_of(key_name(key)) < DATABASES_MAX && !slot_map_shows(host_slot_map(&s->host), key_name(key));
        shard_unlock(node->shards[i]);
    }
    return holds;
}

static bool hears_all(const struct trial *t, const struct server *s) {
    struct roster_nodes all = {0};
    size_t ready = 0;
    roster_look(host_group(&s->host)->roster, &all);
    ROSTER_EACH (f, &all) ready += roster_node_has(f, ANNOUNCEMENT_READY);
    bool hears = ready == t->nodes && all.count == t->nodes;
    roster_nodes_fini(&all);
    return hears;
}

static const char *lack_of_map(struct trial *t, const struct server *s) {
    const struct map *map = &host_group(&s->host)->map;
    if (!hears_all(t, s)) return "does not find all nodes ready";
    if (hash_of(map) != hash_of(&host_group(&t->servers[0].host)->map)) return "has another map than n0";
    return plan_is_reached(map) ? NULL : "has a plan that is not reached";
}

/* Returns NULL if all is well with the node. */
static const char *lack_of(struct trial *t, uint32_t index) {
    struct server *s = server_up(t, index);
    if (!s || !server_up(t, 0)) return "or n0 is not up";
    if (ready_why_not(&s->host)) return ready_why_not(&s->host);
    const char *lack = t->swarm->ungrouped ? NULL : lack_of_map(t, s);
    if (lack) return lack;
    if (t->is_calm && t->groups[swarm_group(t->swarm, index)].agreed_us != trial_now(t)) return "is in a group whose nodes differ";
    for (const struct visit_of_client *v = s->visits; t->is_calm && v < s->visits + SERVING; v++)
        if (v->answered < v->count) return "has a client that waits";
    if (t->has_lifted_limits && atomic_load(&s->host.node->memory.ghosts)) return "has no limit, and lacks values";
    return !t->swarm->ungrouped && holds_foreign_keys(t, s) ? "holds keys of another group" : NULL;
}

static void explain(struct trial *t, uint32_t index) {
    struct overview o;
    if (!server_up(t, index) || t->swarm->ungrouped) return;
    overview_take(host_group(&t->servers[index].host), &o);
    for (const struct group_line *l = o.lines; l < o.lines + o.count; l++)
        if (*l->obstacle)
            printf("  %s is %s, with %zu of %zu nodes. %s\n", l->name.text, l->state, (size_t)l->nodes_up, (size_t)l->nodes, l->obstacle);
    overview_fini(&o);
}

void calm_await(struct trial *t, const char *after) {
    for (int64_t start_us = trial_now(t), end_us = start_us + SETTLE_US; !t->has_failed;) {
        uint32_t index = 0;
        operators_forget_replaced(t);
        trial_run(t, LOOK_US);
        while (index < t->nodes && !lack_of(t, index)) index++;
        if (index == t->nodes) return;
        if (trial_now(t) > start_us + SETTLE_US / 2) operators_end_grace(t, index);
        if (trial_now(t) < end_us) continue;
        trial_fail(t, "long after %s, n%u %s", after, index, lack_of(t, index));
        explain(t, index);
    }
}

void calm_expect(struct trial *t, struct bytes reply, const char *wanted, const char *what) {
    if (!reply_begins(reply, wanted)) trial_fail(t, "%s, n%u answers %.*s", what, t->running, (int)reply.len, reply.data);
}

void calm_expect_words(struct trial *t, struct bytes reply, const char *words, const char *what) {
    char wanted[128];
    size_t len = 0;
    for (const char *c = words; *c; c++) {
        if (*c == ' ') wanted[len++] = '\r';
        wanted[len++] = (char)(*c == ' ' ? '\n' : *c);
    }
    memcpy(wanted + len, "\r", 2);
    calm_expect(t, reply, wanted, what);
}

void calm_run(struct trial *t, uint32_t index, const char *commands) {
    for (size_t len; (len = strcspn(commands, ";")); commands += len + (commands[len] == ';')) {
        struct bytes reply = calm_ask(t, index, "%.*s", (int)len, commands);
        if (reply_begins(reply, "-")) calm_expect(t, reply, "+", commands);
    }
}

struct bytes calm_ask(struct trial *t, uint32_t index, const char *format, ...) {
    char words[500];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(words, sizeof words, format, arguments);
    va_end(arguments);
    if (!t->has_failed) server_send(t, index, words);
    return calm_reply(t, index, words);
}

struct bytes calm_reply(struct trial *t, uint32_t index, const char *words) {
    struct bytes reply;
    for (int64_t start_us = trial_now(t); !t->has_failed;) {
        t->running = index;
        if (connection_reply(&t->servers[index].own, &reply)) return reply;
        if (trial_now(t) > start_us + ANSWER_US) trial_fail(t, "n%u does not answer %s", index, words);
        world_run(t->world, trial_now(t) + 300 + (trial_now(t) - start_us) / 4);
    }
    return bytes_str("");
}
