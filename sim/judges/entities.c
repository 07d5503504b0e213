/* The entities that clients keep in decided keys, and their commands. The promise: all clients together see one Redis. TRYAGAIN says that a
 * command has not run, and a closed connection says nothing.
 *
 * An entity is used for a short history, and then a new key takes its place. All keys are read again in the end. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/decided.h"

#define UNKNOWN_IN_USE 5 /* each one doubles the search */
#define LOCK_MS_MAX 3000
#define WORDS_MAX 12
#define SLACK_US 100000

#define COMPARE "if (redis.call('get', KEYS[1]) or '0') ~= ARGV[1] then return 0 end redis.call('set', KEYS[1], ARGV[2]) return 1"
#define RELEASE "if (redis.call('get', KEYS[1]) or '0') ~= ARGV[1] then return 0 end redis.call('del', KEYS[1]) return 1"
#define ADD "return redis.call('incrby', KEYS[1], ARGV[1])"
#define SWAP_BOTH "redis.call('hset', KEYS[2], 'f', ARGV[1]) return redis.call('getset', KEYS[1], ARGV[1])"

/* K and H are the keys of the entity, V is the value, E the expected one, and T a time to live. The result is the last number of the last
 * reply. The first form of a kind reads all of it.
 *
 *   EQUAL     all numbers of that reply must be equal
 *   ITEMS     they are a queue
 *   CLEARS    the value is 0
 *   IF_ABSENT the expected value is 0
 *   WATCHES   WATCHED follows */
enum { EQUAL = 1, ITEMS = 2, CLEARS = 4, IF_ABSENT = 8, WATCHES = 16 };
static const struct form {
    enum entity_kind kind;
    enum effect effect;
    unsigned flags;
    const char *words[WORDS_MAX];
} FORMS[] = {
    {ENTITY_REGISTER, EFFECT_READ, 0, {"GET", "K"}},
    {ENTITY_REGISTER, EFFECT_READ, 0, {"EVAL_RO", "return redis.call('get', KEYS[1])", "1", "K"}},
    {ENTITY_REGISTER, EFFECT_READ, WATCHES, {"WATCH", "K", ";", "GET", "K"}},
    {ENTITY_REGISTER, EFFECT_WRITE, 0, {"SET", "K", "V"}},
    {ENTITY_REGISTER, EFFECT_SWAP, 0, {"GETSET", "K", "V"}},
    {ENTITY_REGISTER, EFFECT_SWAP, CLEARS, {"GETDEL", "K"}},
    {ENTITY_REGISTER, EFFECT_COMPARE, 0, {"EVAL", COMPARE, "1", "K", "E", "V"}},
    {ENTITY_PAIR, EFFECT_READ, EQUAL, {"MULTI", ";", "GET", "K", ";", "HGET", "H", "f", ";", "EXEC"}},
    {ENTITY_PAIR, EFFECT_READ, 0, {"HGET", "H", "f"}},
    {ENTITY_PAIR, EFFECT_SWAP, 0, {"MULTI", ";", "HSET", "H", "f", "V", ";", "GETSET", "K", "V", ";", "EXEC"}},
    {ENTITY_PAIR, EFFECT_SWAP, 0, {"EVAL", SWAP_BOTH, "2", "K", "H", "V"}},
    {ENTITY_COUNTER, EFFECT_READ, 0, {"GET", "K"}},
    {ENTITY_COUNTER, EFFECT_ADD, 0, {"INCRBY", "K", "V"}},
    {ENTITY_COUNTER, EFFECT_ADD, 0, {"EVAL", ADD, "1", "K", "V"}},
    {ENTITY_LOCK, EFFECT_READ, 0, {"GET", "K"}},
    {ENTITY_LOCK, EFFECT_COMPARE, IF_ABSENT, {"SET", "K", "V", "NX", "PX", "T"}},
    {ENTITY_LOCK, EFFECT_COMPARE, IF_ABSENT, {"SET", "K", "V", "PX", "T", "NX"}},
    {ENTITY_LOCK, EFFECT_COMPARE, CLEARS, {"EVAL", RELEASE, "1", "K", "E"}},
    {ENTITY_QUEUE, EFFECT_READ, ITEMS, {"LRANGE", "K", "0", "-1"}},
    {ENTITY_QUEUE, EFFECT_PUSH, 0, {"RPUSH", "K", "V"}},
    {ENTITY_QUEUE, EFFECT_PUSH, 0, {"MULTI", ";", "RPUSH", "K", "V", ";", "EXEC"}},
    {ENTITY_QUEUE, EFFECT_POP, 0, {"LPOP", "K"}},
    {ENTITY_QUEUE, EFFECT_POP, 0, {"BLPOP", "K", "0.7"}},
    {ENTITY_QUEUE, EFFECT_LENGTH, 0, {"LLEN", "K"}},
};
static const struct form WATCHED = {ENTITY_REGISTER, EFFECT_COMPARE, 0, {"MULTI", ";", "SET", "K", "V", ";", "EXEC"}};

static unsigned pushes_of(const struct history *h) {
    unsigned pushes = 0;
    for (unsigned i = 0; i < h->count; i++) pushes += h->ops[i].effect == EFFECT_PUSH && h->ops[i].outcome != OUTCOME_NOT_RUN;
    return pushes;
}

/* Operations that are under way count as unknown. */
static bool is_used_up(const struct history *h) {
    return h->count >= OPS_IN_USE || pushes_of(h) + PIPELINE_MAX > ITEMS_MAX ||
           __builtin_popcountll(history_with(h, OUTCOME_UNKNOWN)) > UNKNOWN_IN_USE;
}

struct entity *entity_to_use(struct decided *d) {
    enum entity_kind kind = (enum entity_kind)rng_below(&d->rng, ENTITY_KINDS);
    if (d->in_use[kind] && !is_used_up(&d->in_use[kind]->history)) return d->in_use[kind];
    if (d->entity_count == ENTITIES_MAX) return NULL;
    struct entity *e = d->in_use[kind] = &d->entities[d->entity_count++];
    e->kind = kind;
    e->history.expires = kind == ENTITY_LOCK;
    return e;
}

/* ------------------------------------------------------------------ sending */

static const char *fill_in(const struct decided *d, const struct order *order, const char *word, char text[32]) {
    const struct operation *op = order->op;
    if (word[1] || !strchr("KHVET", word[0])) return word;
    if (word[0] == 'K' || word[0] == 'H')
        name_key(text, 32, word[0], (uint64_t)(order->entity - d->entities));
    else
        snprintf(text, 32, "%llu",
                 (unsigned long long)(word[0] == 'V'   ? op->value
                                      : word[0] == 'E' ? op->expected
                                                       : (uint64_t)op->life_us / 1000));
    return text;
}

static struct order begin(struct run *r, const struct form *form, struct entity *e, struct operation op, struct connection *c) {
    struct history *h = &e->history;
    char texts[WORDS_MAX][32];
    const char *argv[WORDS_MAX];
    op.name = form->words[0];
    op.effect = form->effect;
    op.value = form->flags & CLEARS ? 0 : h->count + 1;
    op.after = history_with(h, OUTCOME_DONE);
    op.begin_us = world_now_us(r->world);
    struct order order = {form, e, &h->ops[h->count++], 0, false};
    *order.op = op;
    for (size_t i = 0, argc = 0; i < WORDS_MAX && form->words[i]; i++) {
        if (form->words[i][0] == ';') continue;
        argv[argc++] = fill_in(r->decided, &order, form->words[i], texts[i]);
        if (i + 1 < WORDS_MAX && form->words[i + 1] && form->words[i + 1][0] != ';') continue;
        connection_put(c, argv, argc);
        order.replies++;
        argc = 0;
    }
    return order;
}

bool order_watches(const struct order *order) { return order->form->flags & WATCHES; }

struct order order_any(struct run *r, uint32_t index, struct entity *e, struct connection *c, bool is_last) {
    struct rng *rng = &r->decided->rng;
    const struct form *form;
    do form = &FORMS[rng_below(rng, sizeof FORMS / sizeof *FORMS)];
    while (form->kind != e->kind || (form->flags & WATCHES && !is_last));
    struct operation op = {.node = index, .expected = form->flags & IF_ABSENT ? 0 : e->seen};
    if (form->flags & IF_ABSENT) op.life_us = 1000 * (1 + (int64_t)rng_below(rng, rng_percent(rng, 50) ? LOCK_MS_MAX : LOCK_MS_MAX / 10));
    return begin(r, form, e, op, c);
}

struct order order_after_watch(struct run *r, const struct order *watch, struct connection *c) {
    return begin(r, &WATCHED, watch->entity, (struct operation){.node = watch->op->node, .expected = watch->op->result}, c);
}

struct order order_reading(struct run *r, uint32_t index, struct entity *e, struct connection *c) {
    const struct form *form = FORMS;
    while (form->kind != e->kind) form++;
    return begin(r, form, e, (struct operation){.node = index}, c);
}

/* ------------------------------------------------------------------ replies */

/* Stores the numbers of a reply, where a null is 0 and OK is 1. Returns how many there are. */
static unsigned numbers_of(struct bytes reply, uint64_t out[HISTORY_OPS]) {
    unsigned count = 0;
    for (const char *line = (const char *)reply.data, *end = line + reply.len; line < end && count < HISTORY_OPS;) {
        if (line[1] == '-' || *line == '+') out[count++] = *line == '+';
        if (*line >= '0' && *line <= ':') out[count++] = strtoull(line + (*line == ':'), NULL, 10);
        line = (const char *)memchr(line, '\n', (size_t)(end - line)) + 1;
    }
    return count;
}

static void take_result(struct run *r, const struct order *order, struct bytes reply) {
    struct operation *op = order->op;
    uint64_t numbers[HISTORY_OPS];
    unsigned count = numbers_of(reply, numbers);
    op->result = count ? numbers[count - 1] : 0;
    for (unsigned i = count; order->form->flags & ITEMS && i > 1; i--) op->result = op->result << ITEM_BITS | numbers[i - 2];
    if (order->form->flags & EQUAL && (count != 2 || numbers[0] != numbers[1]))
        run_fail(r, op->node, "shows a part of a transaction on decided keys:\n%.*s", (int)reply.len, (const char *)reply.data);
    op->outcome = order->form == &WATCHED && !op->result ? OUTCOME_NOT_RUN : OUTCOME_DONE;
    if (op->effect == EFFECT_READ) order->entity->seen = op->result;
    if (op->effect == EFFECT_WRITE || op->effect == EFFECT_SWAP || (op->effect == EFFECT_COMPARE && op->result))
        order->entity->seen = op->value;
    r->counts.decided_done++;
}

/* A node whose own log cannot be written refuses all writes. */
static bool says_not_run(struct bytes reply) {
    return reply_begins(reply, "-TRYAGAIN") || reply_begins(reply, "-MISCONF") || reply_begins(reply, "-EXECABORT");
}

/* The client's node or the leader may be full of keys that it cannot evict. */
static bool may_be_full(const struct run *r, uint32_t index) {
    if (r->swarm.caps && r->decided->most_bytes > (uint64_t)r->swarm.caps * 3 / 4) return true;
    return swarm_limit(&r->swarm, index) && (r->swarm.rooms || swarm_is_volatile(&r->swarm));
}

bool order_hears(struct run *r, struct order *order, struct connection *c) {
    struct bytes reply = {0};
    while (order->replies && connection_reply(c, &reply)) {
        order->replies--;
        order->was_refused |= reply.data[0] == '-';
        world_trace_add(r->world, reply);
        if (reply.data[0] == '-' && !says_not_run(reply) && !(reply_begins(reply, "-OOM") && may_be_full(r, order->op->node)))
            run_fail(r, order->op->node, "answers %s on a decided key with %.*s", order->op->name, (int)reply.len - 2,
                     (const char *)reply.data);
    }
    if (order->replies) return false;
    order->op->end_us = world_now_us(r->world);
    order->op->outcome = OUTCOME_NOT_RUN;
    r->counts.decided_refused += order->was_refused;
    if (!order->was_refused) take_result(r, order, reply);
    return true;
}

static bool is_allowed(const struct run *r, const struct history *h) {
    bool has_wrong_clocks = r->swarm.skew_ms || r->swarm.drift;
    return history_is_linearizable(h, 0) || excuse(EXCUSE_CLOCK_TOLERANCE, history_is_linearizable(h, SLACK_US)) ||
           excuse(EXCUSE_LOCK_WRONG_CLOCK, has_wrong_clocks && history_is_linearizable(h, INT64_MAX));
}

void entities_check(struct run *r) {
    const struct decided *d = r->decided;
    for (unsigned i = 0; i < d->entity_count && !r->failed; i++) {
        r->counts.histories++;
        if (is_allowed(r, &d->entities[i].history)) continue;
        run_fail(r, 0, "the history of the decided key K%u is not linearizable", i);
        history_print(&d->entities[i].history);
    }
}
