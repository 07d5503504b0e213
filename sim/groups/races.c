/* Promise: commands that conflict in a short partition merge as in one cluster without groups, also if one side is a leaf, and if the keys
 * migrate at once. The node that has deleted a session never shows it again, even though it asks its peers. */
#include <stdio.h>

#include "sim/groups/trial.h"

#define K " item:{race}"
#define TTL " EX 90000"
#define APART_US 100000 /* between the two sides, so that clocks order them */
#define LOOKS 40U

/* Commands are separated by semicolons. All nodes have `shared`. One node then runs `first`, and a partitioned one runs `second`. */
static const struct story {
    const char *shared, *first, *second, *read, *reply;
} stories[] = {
    {"SET" K "a 1" TTL, "DEL" K "a", "SET" K "a 2" TTL, "EXISTS" K "a", ":0"},
    {"SET" K "b 1" TTL, "APPEND" K "b 2", "DEL" K "b", "EXISTS" K "b", ":0"},
    {"HSET" K "c user 1;EXPIRE" K "c 90000", "DEL" K "c", "HSET" K "c pen 1;HSET" K "c user 2", "HKEYS" K "c", "*1 $3 pen"},
    {"", "SET" K "d 1", "DEL" K "d", "EXISTS" K "d", ":0"},
    {"SET" K "e 1" TTL, "DEL" K "e", "DEL" K "e;SET" K "e 22" TTL, "STRLEN" K "e", ":2"},
    {"ZADD" K "f 5 m", "ZADD" K "f GT 20 m", "ZADD" K "f GT 10 m", "ZSCORE" K "f m", "$2 20"},
    {"", "SET" K "g 1 NX", "SET" K "g 22 NX", "STRLEN" K "g", ":1"},
};
#define STORIES_EACH for (const struct story *s = stories; s < stories + sizeof stories / sizeof *stories; s++)

static void run_on_leaf(struct trial *t, const struct race_leaf *leaf, const char *commands) {
    for (size_t len; (len = strcspn(commands, ";")); commands += len + (commands[len] == ';')) {
        struct bytes reply = leaf->ask(leaf->arg, bytes_of(commands, len));
        if (reply_begins(reply, "-")) calm_expect(t, reply, "+", commands);
    }
}

static void watch_logout(struct trial *t, uint32_t home) {
    calm_expect(t, calm_ask(t, home, "CONFIG SET ask-peers" K "a"), "+OK", "for ask-peers");
    for (unsigned i = 0; i < LOOKS; i++) {
        calm_expect(t, calm_ask(t, home, "GET" K "a"), "$-1", "for a session that it has deleted");
        calm_expect(t, calm_ask(t, home, "HEXISTS" K "c user"), ":0", "for a field that it has deleted");
        trial_run(t, trial_draw(t, 50000));
    }
}

/* A write to a value that is not in memory is no update. */
static bool is_promised(const struct trial *t) {
    const struct swarm *s = t->swarm;
    return !s->skew_ms && !s->drift && !s->ssds;
}

static bool has_keys(struct trial *t, uint32_t index) {
    return t->swarm->groups == 1 || slot_map_shows(host_slot_map(&t->servers[index].host), bytes_str(K));
}

void races_check(struct trial *t, const struct race_leaf *leaf) {
    uint32_t home = 0, far = leaf ? leaf->upstream : t->nodes - 1;
    calm_await(t, "the other checks");
    while (!t->has_failed && !leaf && far && !has_keys(t, far)) far--;
    while (!t->has_failed && home < t->nodes && (home == far || !has_keys(t, home))) home++;
    if (t->has_failed || home == t->nodes || !is_promised(t)) return;
    for (uint32_t i = 0; i < t->nodes; i++) server_send(t, i, NULL);
    STORIES_EACH calm_run(t, home, s->shared);
    calm_await(t, "some writes");
    world_isolate(t->world, far);
    STORIES_EACH calm_run(t, home, s->first);
    trial_run(t, APART_US);
    STORIES_EACH leaf ? run_on_leaf(t, leaf, s->second) : calm_run(t, far, s->second);
    world_mend(t->world);
    if (t->swarm->groups > 1 && trial_draw(t, 2))
        finals_begin_move(t, home);
    else
        watch_logout(t, home);
    trial_run(t, SECOND_US);
    calm_await(t, "a partition");
    trial_run(t, 2 * SECOND_US);
    STORIES_EACH {
        calm_expect_words(t, calm_ask(t, trial_draw(t, t->nodes), "%s", s->read), s->reply, s->read);
        if (leaf) calm_expect_words(t, leaf->ask(leaf->arg, bytes_str(s->read)), s->reply, s->read);
    }
    t->counts.races++;
}
