/* Runs the applications: sliding sessions, rate limiters, settings, and clients that wait for expiries.
 *
 * Each key has a story (story.h). A client visits a key on some node: the judge looks at what the node shows, and then the client does
 * something. When all faults are over, every key is judged on every node.
 *
 * The manual lets a write be lost with its node, and lets the others go on without a member that was declared gone. A story with such a
 * write is excused: its key may lack something, or end early. A rate limiter must keep its expiry even then. */
#include <stdio.h>

#include "gossip/replication/grace.h"
#include "sim/judges/story.h"

#define STORIES_MAX 1024u
#define OPEN_STORIES 3u /* of each application; few, so that clients meet */
#define TICK_US INT64_C(100000)

static const struct {
    const char *prefix;
    void (*judge)(const struct visit *v), (*acts)(const struct visit *v);
} APP_TABLE[APPS] = {[APP_SESSION] = {"sess", session_judge, session_acts}, [APP_LIMITER] = {"limit", limiter_judge, limiter_acts},
                     [APP_SETTING] = {"conf", setting_judge, setting_acts}, [APP_FIELD] = {"field", field_judge, field_acts},
                     [APP_LOGIN] = {"login", login_judge, login_acts},      [APP_SCORE] = {"best", score_judge, score_acts},
                     [APP_CLAIM] = {"claim", claim_judge, claim_acts}};

struct apps {
    struct story *stories[STORIES_MAX], *open[APPS][OPEN_STORIES];
    uint32_t count;
    struct visit flushing[STORIES_MAX];
    struct member {
        struct replica_id self;
        uint64_t given_up; /* how often */
        bool outcast;      /* it was declared gone or has left, and not all nodes have taken it back yet */
        bool returns;      /* it has started again since */
    } members[WORLD_NODES_MAX];
    int64_t next_tick_us;
    struct notices *notices;
};

void apps_open(struct run *r) {
    if (!r->swarm.apps) return;
    r->apps = mem_zero(1, sizeof *r->apps);
    r->apps->notices = notices_new();
}

void apps_close(struct run *r) {
    if (!r->apps) return;
    for (uint32_t i = 0; i < r->apps->count; i++) mem_free(r->apps->stories[i]);
    mem_free(r->apps->notices);
    mem_free(r->apps);
}

/* ----------------------------------------------------------------- excuses */

static void excuse_story(struct run *r, struct story *s, enum excuse why) {
    r->app_counts.excused += !s->excused;
    if (!s->excused) s->excused = why;
}

static bool holds(struct run *r, const struct story *s, const struct deed *d, uint32_t index) {
    return !r->apps->members[index].outcast && deed_is_at(r, s, d, index);
}

/* The node has started again, or the others have given it up. Its deeds are safe if it still has them, or if all others have. */
static void review(struct run *r, struct story *s, uint32_t index) {
    uint32_t nodes = world_node_count(r->world);
    for (uint32_t i = 0; i < s->count && !s->excused; i++) {
        struct deed *d = &s->deeds[i];
        uint32_t holders = 0;
        if ((d->node != index && !d->orphan) || holds(r, s, d, index)) continue;
        for (uint32_t other = 0; other < nodes; other++) holders += holds(r, s, d, other);
        if (!holders || (!d->orphan && holders < nodes - 1))
            excuse_story(r, s, r->apps->members[index].outcast ? EXCUSE_APP_WRITER_GONE : EXCUSE_APP_WRITE_LOST);
        d->orphan = true;
    }
}

static bool is_taken_back(struct run *r, uint32_t index) {
    struct member_info info[MEMBERS_MAX];
    for (uint32_t other = 0; other < world_node_count(r->world); other++) {
        size_t count = world_node(r->world, other) ? world_members(r->world, other, info, MEMBERS_MAX) : 0;
        bool is_up = other == index;
        for (size_t k = 0; k < count && k < MEMBERS_MAX; k++)
            is_up = is_up || (info[k].status == MEMBER_UP && replica_id_compare(info[k].id, r->apps->members[index].self) == 0);
        if (!is_up) return false;
    }
    return true;
}

static void follow_member(struct run *r, uint32_t index) {
    struct apps *a = r->apps;
    struct member *m = &a->members[index];
    const struct node *node = world_node(r->world, index);
    bool given_up = world_times_given_up(r->world, index) != m->given_up;
    bool is_new = node && replica_id_compare(self_of(node), m->self) != 0;
    m->given_up = world_times_given_up(r->world, index);
    m->outcast = m->outcast || given_up;
    if (is_new) m->self = self_of(node);
    for (uint32_t i = 0; i < a->count && (given_up || is_new); i++) review(r, a->stories[i], index);
    if (m->outcast && is_new) m->returns = true;
    if (given_up && !is_new) m->returns = false;
    if (m->outcast && m->returns && node && is_taken_back(r, index)) m->outcast = false;
}

/* A node that has heard no other goes by its own clock. If that is ahead, nothing is promised of the keys that it has. */
static void follow_clock(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    if (!node || gossip_time_from(node->gossip) != TIME_OWN || node_now(node).wall_ms <= world_time_ms(r->world) + CLOCKS_AGREE_MS) return;
    for (uint32_t i = 0; i < r->apps->count; i++) {
        struct story *s = r->apps->stories[i];
        if (!s->excused && visit_of(r, index, s).here) excuse_story(r, s, EXCUSE_TTL_OWN_CLOCK);
    }
}

/* False if a node with the key has never heard of this one, which then has the key from the object store alone. */
static bool is_known_to_holders(struct run *r, struct story *s, uint32_t index) {
    struct member_info info[MEMBERS_MAX];
    uint64_t node = self_of(world_node(r->world, index)).node;
    for (uint32_t other = 0; other < world_node_count(r->world); other++) {
        if (other == index || !world_node(r->world, other) || !visit_of(r, other, s).here) continue;
        size_t count = world_members(r->world, other, info, MEMBERS_MAX), k = 0;
        while (k < count && k < MEMBERS_MAX && info[k].id.node != node) k++;
        if (k == count) return false;
    }
    return true;
}

void apps_tick(struct run *r) {
    struct apps *a = r->apps;
    if (!a) return;
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        follow_member(r, i);
        follow_clock(r, i);
    }
    if (world_now_us(r->world) < a->next_tick_us) return;
    a->next_tick_us = world_now_us(r->world) + TICK_US;
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        if (!world_node(r->world, i) || world_stands_still(r->world, i)) continue;
        client_expires(r, i);
        notices_judge(r, a->notices, i);
    }
}

/* ----------------------------------------------------------------- clients */

/* Long enough for some visits, and short enough to pass during a fault. */
static int64_t any_life_ms(struct run *r) {
    int64_t between_visits_us = r->swarm.pause_us / 2 * 4 * OPEN_STORIES * 100 / r->swarm.apps;
    int64_t life_ms = 20 + between_visits_us * (2 + (int64_t)rng_below(world_rng(r->world), 12)) / 1000;
    return (life_ms < 10000 ? life_ms : 10000) + margin_ms(r);
}

static struct story *story_new(struct run *r, uint32_t index, enum app app) {
    struct story *s = mem_zero(1, sizeof *s);
    r->apps->stories[r->apps->count++] = s;
    s->app = app;
    (void)snprintf(s->key, sizeof s->key, "%s:%u", APP_TABLE[app].prefix, r->apps->count);
    s->shard = node_shard_of(world_node(r->world, index), bytes_str(s->key));
    s->shape = items_shape(r);
    unsigned long_percent = app == APP_LIMITER ? 30 : app >= APP_LOGIN ? 70 : 0;
    s->life_ms = long_percent && rng_percent(world_rng(r->world), long_percent) ? LONG_MS : any_life_ms(r);
    return s;
}

/* No time passes during a visit, so its client first waits for room and for the value. False: the node has ended meanwhile. */
static bool await_key(struct run *r, uint32_t index, const struct story *s) {
    if (!r->swarm.patience) return true;
    if (swarm_limit(&r->swarm, index))
        full_judge_refusal(r, index, client_may_await(r, index, 4, (const char *[]){"SET", "nothing", "", "XX"}));
    if (world_node(r->world, index) && client_lacks(r, index, s->key)) client_may_await(r, index, 2, (const char *[]){"DUMP", s->key});
    if (world_node(r->world, index) && client_lacks(r, index, s->key)) /* only a write waits for an expired value */
        client_may_await(r, index, 4, (const char *[]){"EVAL", "return", "1", s->key});
    apps_tick(r);
    return world_node(r->world, index) && !world_stands_still(r->world, index);
}

static void visit(struct run *r, uint32_t index, struct story *s) {
    struct visit v;
    if (!await_key(r, index, s) || !visit_begin(r, index, s, &v)) return;
    APP_TABLE[s->app].judge(&v);
    if (r->failed || !world_node(r->world, index)) return;
    uint32_t before = s->count;
    APP_TABLE[s->app].acts(&v);
    if (s->count == before) return;
    if (r->apps->members[index].outcast || (r->swarm.stores && world_node(r->world, index) && !is_known_to_holders(r, s, index)))
        excuse_story(r, s, EXCUSE_APP_WRITER_GONE);
}

static bool is_open(const struct story *s) { return s && !s->closed && s->count < DEEDS_MAX - 5; }

/* Further clients come so soon that their writes meet also in a healthy network. */
static void race(struct run *r, struct story *s) {
    struct rng *rng = world_rng(r->world);
    while (rng_percent(rng, 60) && is_open(s) && !r->failed) {
        int64_t most_us = rng_percent(rng, 50) ? r->swarm.latency_us + r->swarm.batch_us : INT64_C(3000) * DEL_MARGIN_MS;
        world_run(r->world, world_now_us(r->world) + (int64_t)rng_below(rng, (uint64_t)most_us));
        apps_tick(r);
        uint32_t index = (uint32_t)rng_below(rng, world_node_count(r->world));
        if (!world_node(r->world, index) || world_stands_still(r->world, index)) continue;
        client_touches(r, index);
        if (world_node(r->world, index)) visit(r, index, s);
    }
}

void apps_act(struct run *r, uint32_t index) {
    static const enum app racing[] = {APP_LOGIN, APP_LOGIN, APP_LOGIN, APP_SCORE, APP_CLAIM};
    struct apps *a = r->apps;
    struct rng *rng = world_rng(r->world);
    if (!world_node(r->world, index)) return;
    bool races = r->swarm.races && rng_percent(rng, (unsigned)r->swarm.races);
    bool of_field = !races && r->swarm.fields && rng_percent(rng, (unsigned)r->swarm.fields);
    enum app app = races      ? racing[rng_below(rng, sizeof racing / sizeof *racing)]
                   : of_field ? APP_FIELD
                              : (enum app)rng_below(rng, APP_FIELD + 1);
    if (app == APP_FIELD && !of_field) {
        notices_act(r, a->notices, index, any_life_ms(r));
        return;
    }
    struct story **open = &a->open[app][rng_below(rng, OPEN_STORIES)];
    if (!is_open(*open)) *open = a->count < STORIES_MAX ? story_new(r, index, app) : NULL;
    if (*open) visit(r, index, *open);
    if (races) race(r, *open);
}

void apps_flush_begins(struct run *r, uint32_t index) {
    for (uint32_t i = 0; r->apps && i < r->apps->count; i++) r->apps->flushing[i] = visit_of(r, index, r->apps->stories[i]);
}

void apps_flush_ends(struct run *r) {
    if (!r->apps) return;
    notices_forget(r->apps->notices);
    for (uint32_t i = 0; i < r->apps->count; i++) {
        const struct visit *v = &r->apps->flushing[i];
        if (v->here) visit_wrote(v, DEED_DELETE, ABSENT);
    }
}

/* ----------------------------------------------------------------- the end */

bool hears_all_members(struct run *r, uint32_t index) {
    struct member_info info[MEMBERS_MAX];
    size_t count = world_members(r->world, index, info, MEMBERS_MAX);
    for (size_t k = 1; k < count && k < MEMBERS_MAX; k++)
        if (info[k].status != MEMBER_UP && info[k].status != MEMBER_LEFT && info[k].status != MEMBER_GONE) return false;
    return !gossip_count_in_grace(world_node(r->world, index)->gossip);
}

/* An expired key must give its memory back within this time: some seconds, and some messages there and back. */
static int64_t sweep_ms(const struct run *r) {
    return 10000 + 16 * (r->swarm.latency_us + (r->swarm.regions ? r->swarm.far_us : 0)) / 1000;
}

static bool field_is_overdue(const struct shard *shard, const struct key *key, int64_t before_ms) {
    const struct field *field = key_has_field_expiries(key) ? key_field(shard, key, KEY_HASH, bytes_str(STORY_FIELD)) : NULL;
    return field && field_expiry(shard, key, field) < before_ms;
}

/* Reads the shard as of long ago, which also shows the keys that have expired since. */
static void check_swept(struct run *r, uint32_t index, uint32_t s) {
    struct shard *shard = world_node(r->world, index)->shards[s];
    int64_t before_ms = world_time_ms(r->world) - sweep_ms(r);
    struct keys_at at = {0};
    shard_lock(shard);
    for (const struct key *key; (key = shard_key_next(shard, &at, -1));)
        if (key_expiry(key) < before_ms || field_is_overdue(shard, key, before_ms))
            run_fail(r, index, "%.*s has expired, and still takes memory after all members were reachable for %d s", (int)key_name(key).len,
                     key_name(key).data, (int)(sweep_ms(r) / 1000));
    shard_unlock(shard);
}

/* A forgotten member counts until its stream in the store is closed, and streams are closed one by one. */
static bool closes_streams(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world) && r->swarm.stores && r->swarm.dead; i++) {
        enum expired_wait wait = gossip_expired_wait(world_node(r->world, i)->gossip);
        if (wait != EXPIRED_WAIT_BRIEFLY && wait != EXPIRED_WAIT_FOR_NOBODY) return true;
    }
    return false;
}

static bool all_hear_all(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (!hears_all_members(r, i)) return false;
    return !waits_for_the_dead(r);
}

/* A member that is down may have extended any key, so the operator first forgets those that will not come back. */
static void await_members(struct run *r) {
    for (int seconds = 0; (!all_hear_all(r) || closes_streams(r)) && !r->failed; seconds++) {
        if (seconds == 60 + r->swarm.dead) run_fail(r, 0, "some member is neither reachable nor forgotten, although all is well");
        if (seconds % 5 == 0 && !all_hear_all(r)) forget_the_dead(r);
        world_run(r->world, world_now_us(r->world) + 1000000);
    }
}

void apps_settle(struct run *r) {
    await_members(r);
    world_end_slow_slices(r->world);
    for (int64_t us = 0; us < sweep_ms(r) * 1000 && !r->failed; us += TICK_US) {
        apps_tick(r);
        world_run(r->world, world_now_us(r->world) + TICK_US);
    }
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        for (uint32_t s = 0; s < r->swarm.shards && world_node(r->world, i) && !r->failed; s++) check_swept(r, i, s);
    if (!r->failed) r->app_counts.swept += world_node_count(r->world);
}

void apps_judge(struct run *r) {
    for (uint32_t index = 0; index < world_node_count(r->world); index++) follow_member(r, index);
    for (uint32_t index = 0; index < world_node_count(r->world); index++)
        for (uint32_t i = 0; i < r->apps->count && !r->failed; i++) {
            struct visit v;
            if (!visit_begin(r, index, r->apps->stories[i], &v)) continue;
            v.healed = true;
            APP_TABLE[v.story->app].judge(&v);
        }
}
