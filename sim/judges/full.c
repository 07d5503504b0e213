/* Clients of a full cache, and what they may expect of it.
 *
 *   page:7, cart:7, hits:7   a long string, a hash with a counter in it, and a counter; in database 0 and in another one. Their values tell
 *                            their names. A key is whole, or else absent because eviction or a flush has removed it. With --fresh, ever
 *                            new counters are made. Under a volatile policy, all but a few keys have an expiry.
 *   hot:0 ...                one of each kind, which only the clients of node 0 read, all the time. They stay, if the policy goes by use and
 *                            nothing goes wrong.
 *
 * A node that has keys which it may evict never answers OOM. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/connection/connection.h"
#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

#define OTHER_DATABASE 6U
#define PAGE_BYTES 600U
#define FEW_KEYS 3U
#define LASTING_EVERY 64U
#define LIFE_S "10000000" /* beyond any wrong clock */

enum shape { PAGE, CART, HITS, SHAPES };

struct cached {
    enum shape shape;
    unsigned number, database;
    char key[24], text[PAGE_BYTES + 1];
};

static void describe(struct cached *c, const char *prefix) {
    size_t len = 70 + c->number * 37 % (PAGE_BYTES - 70);
    snprintf(c->key, sizeof c->key, "%s:%u", prefix, c->number);
    memset(c->text, 'a' + (int)c->database, len);
    memcpy(c->text, c->key, strlen(c->key));
    c->text[len] = 0;
}

/* A cart gets its text when it is made, and later writes only count. */
static const char *const SCRIPTS[SHAPES] = {
    [CART] = "local is_new = redis.call('hlen', KEYS[1]) == 0 "
             "redis.call('hincrby', KEYS[1], 'count', 1) "
             "if is_new then redis.call('hset', KEYS[1], 'text', ARGV[1]) end "
             "if is_new and ARGV[2] then redis.call('expire', KEYS[1], ARGV[2]) end return 1",
    [HITS] = "if redis.call('incr', KEYS[1]) == 1 then redis.call('expire', KEYS[1], ARGV[2]) end return 1"};

static bool has_expiry(const struct run *r, const struct cached *c) { return swarm_is_volatile(&r->swarm) && c->number % LASTING_EVERY; }

/* A node that refuses writes is judged by clients that wait. */
static struct bytes write_one(struct run *r, uint32_t index, const struct cached *c) {
    bool expires = has_expiry(r, c);
    const char *set[] = {"SET", c->key, c->text, "EX", LIFE_S}, *eval[] = {"EVAL", SCRIPTS[c->shape], "1", c->key, c->text, LIFE_S};
    __typeof__(client_ask) *ask = r->swarm.caps ? client_await : client_may_await;
    if (c->shape == PAGE) return ask(r, index, expires ? 5 : 3, set);
    if (c->shape == HITS && !expires) return ask(r, index, 2, (const char *[]){"INCR", c->key});
    return ask(r, index, expires ? 6 : 5, eval);
}

/* Each increment counts once, unless it was removed. */
static void judge_hits(struct run *r, uint32_t index, const struct cached *c, long long shown) {
    uint32_t removed = key_removed(r, index, c->key);
    long long least = 0, most = 0;
    JOURNAL_EACH (m, key_of(r, index, c->key)) {
        most += m->cause == CAUSE_COMMAND && m->increments;
        least += m->cause == CAUSE_COMMAND && m->increments && m->number > removed && journal_is_applied(m, world_node(r->world, index));
    }
    if (has_expiry(r, c) && !journal_has_all(world_node(r->world, index), key_of(r, index, c->key)))
        least = 0; /* they wait for their expiry */
    if (shown < 1 || shown < least || shown > most)
        run_fail(r, index, "%s of database %u is %lld, and not %lld to %lld", c->key, c->database, shown, least, most);
}

/* Writes of different nodes arrive in any order, and one that is concurrent with a flush stays. */
static void judge_part(struct run *r, uint32_t index, const struct cached *c) {
    uint64_t key = key_of(r, index, c->key);
    if (!journal_has_all(world_node(r->world, index), key) || journal_flushed(key, c->database)) return;
    run_fail(r, index, "%s of database %u is not whole", c->key, c->database);
}

static void read_one(struct run *r, uint32_t index, const struct cached *c) {
    char text[PAGE_BYTES + 2];
    unsigned parts = 0;
    struct bytes reply = client_may_await(r, index, 2, (const char *[]){c->shape == CART ? "HVALS" : "GET", c->key});
    if (reply.data[0] == '-') return;
    for (; next_text(&reply, text, sizeof text); parts++) {
        bool is_count = c->shape != PAGE && text[0] >= '1' && text[0] <= '9';
        if (c->shape == HITS) judge_hits(r, index, c, strtoll(text, NULL, 10));
        if (!is_count && strcmp(text, c->text) != 0) run_fail(r, index, "%s of database %u shows %.40s", c->key, c->database, text);
    }
    r->counts.cached += parts > 0;
    if (c->shape == CART && parts == 1) judge_part(r, index, c);
}

/* -1: the node has not answered. */
static int exists(struct run *r, uint32_t index, const struct cached *c) {
    struct bytes reply = client_ask(r, index, 2, (const char *[]){"EXISTS", c->key});
    return reply.data[0] == ':' ? reply.data[1] == '1' : -1;
}

/* As in Redis, keys without an expiry may fill a node with a volatile policy. A node that has not joined answers LOADING in a server. */
void full_judge_refusal(struct run *r, uint32_t index, struct bytes reply) {
    const struct node *node = world_node(r->world, index);
    uint64_t keys = 0;
    if (!node || !reply_begins(reply, "-OOM command") || node->room.policy <= ROOM_VOLATILE_TTL || !gossip_has_joined(node->gossip)) return;
    for (unsigned database = 0; database < DATABASES_MAX; database++) keys += node_database_counts(node, database).keys;
    if (keys) run_fail(r, index, "answers OOM, and has %llu keys that it may evict", (unsigned long long)keys);
}

/* A write under an expiry is hidden until that expiry has arrived. */
static void judge_kept(struct run *r, uint32_t index, const struct cached *c) {
    if (exists(r, index, c)) return;
    const struct node *node = world_node(r->world, index);
    bool has_any = false, has_all = journal_has_all(node, key_of(r, index, c->key));
    JOURNAL_EACH (m, key_of(r, index, c->key)) has_any |= m->cause == CAUSE_COMMAND && journal_is_applied(m, node);
    if (!has_any || (has_expiry(r, c) && !has_all) || key_may_be_absent(r, index, c->key) || far_value_was_lost(r, index, c->key)) return;
    run_fail(r, index, "%s of database %u is gone, and was neither evicted nor flushed", c->key, c->database);
}

/* Counters get no ghosts, so they are never deleted because their value is lost. */
static void judge_policy(struct run *r, uint32_t index, const struct cached *c) {
    if (!swarm_is_volatile(&r->swarm) || has_expiry(r, c) || c->shape != HITS || !world_node(r->world, index)) return;
    if (key_evicted(r, index, c->key))
        run_fail(r, index, "%s of database %u has no expiry, and a volatile policy has evicted it", c->key, c->database);
}

static bool is_calm(const struct swarm *s) {
    return !(s->cuts || s->crashes || s->crashes_all || s->stops || s->slows || s->leaves || s->forgets || s->ooms || s->loss ||
             s->corrupts || s->flushes || s->databases || s->late || s->regions || s->disks || s->big || s->terms || s->dead ||
             s->blackouts) &&
           s->latency_us < s->pause_us;
}

struct cold {
    struct shard *shard;
    unsigned keys;
};

static void count_cold(struct key *key, void *arg) {
    struct cold *cold = arg;
    cold->keys += shard_key_uses(cold->shard, key) < (int)ROOM_WARM_USES;
}

/* True if keys that are in use fill the node. Some of its shards may be locked already. */
static bool is_crowded(const struct node *node) {
    struct cold cold = {0};
    if (node_mem_about(node) < node->room.most / 2) return false;
    for (uint32_t s = 0; s < node->shard_count; s++) {
        bool was_free = shard_try_lock(cold.shard = node->shards[s]);
        shard_key_scan(cold.shard, 0, 0, FULL_KEYS, node_now(node).wall_ms, count_cold, &cold);
        shard_key_scan(cold.shard, OTHER_DATABASE, 0, FULL_KEYS, node_now(node).wall_ms, count_cold, &cold);
        if (was_free) shard_unlock(cold.shard);
    }
    return cold.keys <= FEW_KEYS;
}

static struct cached hot_key(unsigned number) {
    struct cached c = {.shape = (enum shape)number, .number = number, .database = number % 2 ? OTHER_DATABASE : 0};
    describe(&c, "hot");
    return c;
}

void full_note_eviction(struct run *r, const struct node *node, uint64_t key) {
    for (unsigned i = 0; i < SHAPES && r->full.has_hot[i]; i++) {
        struct cached c = hot_key(i);
        if (journal_key(node, c.database, c.key) == key) r->full.was_crowded |= is_crowded(node);
    }
}

static void use_hot(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (world_node(r->world, i)) client_expires(r, i); /* the server's tick */
    if (!world_node(r->world, 0)) return;                  /* it still reads the store */
    for (unsigned i = 0; i < SHAPES && !r->failed && !r->full.has_lost_hot; i++) {
        struct cached c = hot_key(i);
        if (!select_database(r, 0, c.database)) return;
        if (!r->full.has_hot[i]) {
            r->full.has_hot[i] = write_one(r, 0, &c).data[0] != '-';
            for (unsigned use = 0; use < HEAT_COUNT_HOT; use++) read_one(r, 0, &c); /* a node may be full before the next round */
        } else if (!exists(r, 0, &c)) {
            r->full.has_lost_hot = excuse(EXCUSE_HOT_KEYS_FILL_NODE, r->full.was_crowded);
            if (r->full.has_lost_hot) break;
            run_fail(r, 0, "%s is gone, although it is read all the time", c.key);
        }
        read_one(r, 0, &c);
        r->counts.hot_keys++;
    }
    select_database(r, 0, 0);
}

void full_acts(struct run *r, uint32_t index) {
    static const char *const prefixes[SHAPES] = {"page", "cart", "hits"};
    struct rng *rng = world_rng(r->world);
    /* An SSD has so few keys here that the policy may come round twice between two uses of one. */
    if (r->swarm.caps && client_goes_by_use(r) && !excuse(EXCUSE_HOT_KEYS_WITH_FAULTS, !is_calm(&r->swarm)) &&
        !excuse(EXCUSE_HOT_KEYS_SSD, r->swarm.ssds))
        use_hot(r);
    struct cached c = {.shape = (enum shape)rng_below(rng, SHAPES + 1), .database = rng_percent(rng, 30) ? OTHER_DATABASE : 0};
    if (c.shape == SHAPES) c.shape = HITS;
    c.number = (unsigned)rng_below(rng, r->swarm.caps ? FULL_KEYS : FULL_KEYS / 50);
    if (c.shape == HITS && r->swarm.fresh && rng_percent(rng, (unsigned)r->swarm.fresh)) c.number = FULL_KEYS + r->full.fresh_names++;
    describe(&c, prefixes[c.shape]);
    if (!select_database(r, index, c.database)) return;
    if (rng_percent(rng, 70))
        full_judge_refusal(r, index, write_one(r, index, &c));
    else
        read_one(r, index, &c);
    if (client_database(r, index) != c.database) return; /* the node has restarted meanwhile */
    judge_kept(r, index, &c);
    judge_policy(r, index, &c);
    if (world_node(r->world, index)) select_database(r, index, 0);
}
