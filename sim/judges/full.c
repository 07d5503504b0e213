/* Clients of a full cache, and what they may expect of it.
 *
 *   page:7, cart:7, hits:7   a long string, a hash with a counter in it, and a counter; in database 0 and in another one. Their values tell
 *                            their names. A read shows the right value or none. While a node without a limit is there, a key that a node has
 *                            shown stays.
 *   hot:0 ...                one of each kind, which only the clients of node 0 read, all the time. They stay, if the policy goes by use and
 *                            nothing goes wrong.
 *
 * Where all nodes have a limit, a client that tries again for some seconds gets its write through. */
#include <stdio.h>
#include <string.h>

#include "sim/judges/run.h"

#define OTHER_DATABASE 6U
#define PAGE_BYTES 600U
#define REFUSED_US_MAX 10000000
#define REFUSED_TIMES_MAX 10U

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

static struct bytes write_one(struct run *r, uint32_t index, const struct cached *c) {
    if (c->shape == PAGE) return client_ask(r, index, 3, (const char *[]){"SET", c->key, c->text});
    if (c->shape == HITS) return client_ask(r, index, 2, (const char *[]){"INCR", c->key});
    struct bytes reply = client_ask(r, index, 4, (const char *[]){"HSET", c->key, "text", c->text});
    return reply.data[0] == '-' ? reply : client_ask(r, index, 4, (const char *[]){"HINCRBY", c->key, "count", "1"});
}

static void read_one(struct run *r, uint32_t index, const struct cached *c) {
    char text[PAGE_BYTES + 2];
    struct bytes reply = c->shape == CART ? client_ask(r, index, 3, (const char *[]){"HGET", c->key, "text"})
                                          : client_ask(r, index, 2, (const char *[]){"GET", c->key});
    excuse(EXCUSE_FULL_PARTIAL_KEY, reply.data[0] == '$' && c->shape != PAGE);
    if (reply.data[0] != '$' || !next_text(&reply, text, sizeof text)) return;
    r->counts.cached++;
    bool is_right = c->shape == HITS ? text[0] >= '1' && text[0] <= '9' : strcmp(text, c->text) == 0;
    if (!is_right) run_fail(r, index, "%s of database %u shows %.40s", c->key, c->database, text);
}

/* -1: the node has not answered. */
static int exists(struct run *r, uint32_t index, const struct cached *c) {
    struct bytes reply = client_ask(r, index, 2, (const char *[]){"EXISTS", c->key});
    return reply.data[0] == ':' ? reply.data[1] == '1' : -1;
}

static void judge_refusal(struct run *r, uint32_t index, struct bytes reply) {
    struct refusals *f = &r->full.refusals[index];
    const struct node *node = world_node(r->world, index);
    int64_t now_us = world_now_us(r->world);
    bool keeps_resets = r->swarm.store_fails || r->swarm.store_outs; /* they wait for the store, and may fill the node */
    if (!node || reply.data[0] != '-' || reply.data[1] != 'O' || excuse(EXCUSE_OOM_BESIDE_LARGE_NODE, !r->swarm.caps) ||
        excuse(EXCUSE_OOM_WITH_STORE_FAULTS, keeps_resets)) {
        if (reply.data[0] != '-') *f = (struct refusals){0};
        return;
    }
    if (f->incarnation != self_of(node).incarnation || !gossip_has_joined(node->gossip)) /* until then, the server answers LOADING */
        *f = (struct refusals){.incarnation = self_of(node).incarnation, .since_us = now_us};
    if (!excuse(EXCUSE_OOM_BRIEF, ++f->times <= REFUSED_TIMES_MAX || now_us - f->since_us <= REFUSED_US_MAX))
        run_fail(r, index, "has answered OOM to %u writes in a row, for %lld s", f->times, (long long)(now_us - f->since_us) / 1000000);
}

/* An overwritten page may be missing for a moment (test/hunt/excuses.md), so only keys with counters are judged. */
static void judge_kept(struct run *r, uint32_t index, const struct cached *c) {
    bool *shown = &r->full.shown[index][c->database != 0][c->shape][c->number];
    bool is_judged = r->swarm.rooms && !excuse(EXCUSE_RUN_WITH_FLUSH, r->swarm.flushes) && !excuse(EXCUSE_PAGE_UNJUDGED, c->shape == PAGE);
    int is_there = is_judged ? exists(r, index, c) : -1;
    if (*shown && !is_there) run_fail(r, index, "%s of database %u is gone, and a node without a limit is there", c->key, c->database);
    *shown = *shown || is_there > 0;
}

static bool is_calm(const struct swarm *s) {
    return !(s->cuts || s->crashes || s->crashes_all || s->stops || s->slows || s->leaves || s->forgets || s->ooms || s->loss ||
             s->corrupts || s->flushes || s->databases || s->late || s->upgrade || s->regions || s->disks || s->big) &&
           s->latency_us < s->pause_us;
}

static void use_hot(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++) client_expires(r, i); /* the server's tick */
    for (unsigned i = 0; i < SHAPES && !r->failed; i++) {
        struct cached c = {.shape = (enum shape)i, .number = i, .database = i % 2 ? OTHER_DATABASE : 0};
        describe(&c, "hot");
        if (!select_database(r, 0, c.database)) return;
        if (!r->full.has_hot[i]) {
            r->full.has_hot[i] = write_one(r, 0, &c).data[0] != '-';
        } else if (!exists(r, 0, &c)) {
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
        !excuse(EXCUSE_HOT_KEYS_SSD_OR_STORE, r->swarm.ssds || r->swarm.stores))
        use_hot(r);
    struct cached c = {.shape = (enum shape)rng_below(rng, SHAPES + 1), .database = rng_percent(rng, 30) ? OTHER_DATABASE : 0};
    if (c.shape == SHAPES) c.shape = HITS;
    c.number = (unsigned)rng_below(rng, r->swarm.caps ? FULL_KEYS : FULL_KEYS / 50);
    describe(&c, prefixes[c.shape]);
    if (!select_database(r, index, c.database)) return;
    if (rng_percent(rng, 70))
        judge_refusal(r, index, write_one(r, index, &c));
    else
        read_one(r, index, &c);
    judge_kept(r, index, &c);
    if (world_node(r->world, index)) select_database(r, index, 0);
}
