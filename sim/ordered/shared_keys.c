/* Keys that clients of several nodes use with ordered commands. Each command becomes an operation in its key's history.
 *
 * A key is used for a short history, and then a new one takes its place. From time to time its users change, between one region and all
 * nodes, and so do the forms of their commands. So keys are delegated, and then recalled by each kind of command. */
#include <stdio.h>

#include "net/ordered/ordering.h"
#include "sim/ordered/episode.h"

#define OPS_IN_USE 36U
#define OPS_IN_LATE_USE 50U
#define OPEN_MAX 6U    /* operations without a reply double the search */
#define UNKNOWN_MAX 3U /* and so do those whose connection was closed */
#define PIPELINE_MAX 3U
#define OPS_PER_CHANGE 10
#define NO_VALUE 99U

/*   CLEARS     the value is 0
 *   IF_ABSENT  the expected value is 0
 *   IF_PRESENT the expected value is not 0
 *   BY_ONE     the value is 1
 *   WATCHES    WATCH and GET come first, in a pipeline of their own
 *   ACQUIRES   a client that gets the lock uses its data, and releases it */
enum { CLEARS = 1, IF_ABSENT = 2, IF_PRESENT = 4, BY_ONE = 8, WATCHES = 16, ACQUIRES = 32 };
static const struct form {
    enum shared_kind kind;
    enum effect effect;
    const char *words;
    unsigned flags;
    int64_t blocks_us;
} FORMS[] = {
    {SHARED_REGISTER, EFFECT_READ, "EVAL $get 1 K", 0, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "SET K V GET", 0, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "GETDEL K", CLEARS, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "MULTI; GETSET K V; EXEC", 0, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "MULTI; GET K; SET K V; EXEC", 0, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "EVAL $swap_second 2 X K V", 0, 0},
    {SHARED_REGISTER, EFFECT_SWAP, "EVAL $swap_undeclared 1 X K V", 0, 0},
    {SHARED_REGISTER, EFFECT_COMPARE, "SET K V NX", IF_ABSENT, 0},
    {SHARED_REGISTER, EFFECT_COMPARE, "SET K V IFEQ E", IF_PRESENT, 0},
    {SHARED_REGISTER, EFFECT_COMPARE, "EVAL $compare 1 K E V", 0, 0},
    {SHARED_REGISTER, EFFECT_COMPARE, "MULTI; SET K V; EXEC", WATCHES, 0},
    {SHARED_LOCK, EFFECT_COMPARE, "SET K V NX PX 1000000", IF_ABSENT | ACQUIRES, 0},
    {SHARED_LOCK, EFFECT_COMPARE, "SETNX K V", IF_ABSENT | ACQUIRES, 0},
    {SHARED_COUNTER, EFFECT_ADD, "EVAL $add 1 K V", 0, 0},
    {SHARED_TEXT, EFFECT_ADD, "APPEND K x", BY_ONE, 0},
    {SHARED_QUEUE, EFFECT_PUSH, "RPUSH K L", 0, 0},
    {SHARED_QUEUE, EFFECT_PUSH, "MULTI; RPUSH K V; EXEC", 0, 0},
    {SHARED_QUEUE, EFFECT_POP, "LPOP K", 0, 0},
    {SHARED_QUEUE, EFFECT_POP, "EVAL $pop_undeclared 1 X K", 0, 0},
    {SHARED_QUEUE, EFFECT_POP, "BLPOP K 0.3", 0, 300000},
    {SHARED_QUEUE, EFFECT_POP, "BLPOP X K 3", 0, 3 * SECOND_US},
};
#define FORM_COUNT (sizeof FORMS / sizeof *FORMS)
static const struct form RELEASE = {SHARED_LOCK, EFFECT_COMPARE, "EVAL $release 1 K E", CLEARS, 0};
static const struct form LOCAL_READ = {SHARED_REGISTER, EFFECT_READ, "GET K", 0, 0};

/* ------------------------------------------------------------- keys in use */

static void change_use(struct episode *e, struct shared_key *k) {
    uint32_t region = swarm_region(e->swarm, episode_draw(e, e->trial->nodes)), regional = 0;
    for (uint32_t i = 0; i < e->trial->nodes; i++) regional |= (uint32_t)(swarm_region(e->swarm, i) == region) << i;
    k->users = regional & k->allowed && episode_draw(e, 3) ? regional & k->allowed : k->allowed;
    k->forms = episode_draw(e, INT64_C(1) << FORM_COUNT);
}

static unsigned count_of(const struct history *h, enum effect effect) {
    unsigned count = 0;
    for (unsigned i = 0; i < h->count; i++) count += h->ops[i].effect == effect;
    return count;
}

static bool is_used_up(const struct shared_key *k, unsigned most_ops) {
    unsigned unknown = (unsigned)__builtin_popcountll(history_with(&k->history, OUTCOME_UNKNOWN)) - k->open;
    return k->history.count >= most_ops || unknown > UNKNOWN_MAX || count_of(&k->history, EFFECT_PUSH) == ITEMS_MAX;
}

static struct shared_key *new_key(struct episode *e) {
    static const enum shared_kind kinds[] = {SHARED_REGISTER, SHARED_REGISTER, SHARED_REGISTER, SHARED_LOCK,    SHARED_LOCK,
                                             SHARED_QUEUE,    SHARED_QUEUE,    SHARED_QUEUE,    SHARED_COUNTER, SHARED_TEXT};
    if (e->key_count == SHARED_KEYS_MAX) return NULL;
    struct shared_key *k = &e->keys[e->key_count++];
    *k = (struct shared_key){.number = ++e->key_numbers, .allowed = episode_all_nodes(e)};
    k->kind = kinds[episode_draw(e, sizeof kinds / sizeof *kinds)];
    if (e->side && episode_draw(e, 2)) k->allowed = episode_draw(e, 2) ? e->side : k->allowed & ~e->side;
    change_use(e, k);
    return k;
}

void shared_keys_replace(struct episode *e) { memset(e->in_use, 0, sizeof e->in_use); }

/* A node's last key may have been replaced long ago. After a freeze, the node may still take itself for its home. */
static struct shared_key *draw_key(struct episode *e, const struct episode_client *c) {
    struct shared_key *last = e->nodes[c->node].last_key;
    unsigned percent = episode_is_down(e, c->node, episode_now(e), episode_now(e)) ? 70 : 10;
    if (last && episode_draw(e, 100) < percent && !is_used_up(last, OPS_IN_LATE_USE) && last->open < OPEN_MAX) return last;
    struct shared_key **k = &e->in_use[episode_draw(e, KEYS_IN_USE)];
    if (!*k || is_used_up(*k, OPS_IN_USE)) *k = new_key(e);
    return *k && (*k)->users >> c->node & 1 && (*k)->open < OPEN_MAX ? *k : NULL;
}

static const struct form *draw_form(struct episode *e, const struct shared_key *k) {
    for (unsigned misses = 0;;) {
        unsigned i = episode_draw(e, FORM_COUNT);
        if (FORMS[i].kind == k->kind && (k->forms >> i & 1 || ++misses == 20)) return &FORMS[i];
    }
}

/* --------------------------------------------------------------- operations */

static uint64_t bit_of(const struct shared_key *k, const struct operation *op) { return UINT64_C(1) << (op - k->history.ops); }
static bool has_room(const struct shared_key *k) { return k->history.count < HISTORY_OPS - 1; } /* the last read follows */

static void on_end(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply);

static struct operation *begin(struct episode *e, struct episode_client *c, struct shared_key *k, const struct form *form,
                               uint64_t expected) {
    struct history *h = &k->history;
    struct operation op = {.name = form->words, .node = c->node, .effect = form->effect, .begin_us = episode_now(e)};
    op.value = form->flags & CLEARS ? 0 : form->flags & BY_ONE ? 1 : h->count + 1;
    op.expected = form->flags & IF_ABSENT ? 0 : form->flags & IF_PRESENT && !expected ? NO_VALUE : expected;
    op.after = history_with(h, OUTCOME_DONE);
    for (const struct question *q = c->questions; q < c->questions + c->count; q++)
        if (q->key == k && q->op) op.after |= bit_of(k, q->op);
    struct operation *added = &h->ops[h->count++];
    *added = op;
    k->open++;
    if (form->blocks_us) k->blocking |= bit_of(k, added);
    episode_ask(e, c,
                (struct question){.on_end = on_end,
                                  .words = form->words,
                                  .form = form,
                                  .key = k,
                                  .key_number = k->number,
                                  .value = op.value,
                                  .expected = op.expected,
                                  .op = added,
                                  .blocks_us = form->blocks_us});
    return added;
}

/* A local read may be stale, but shows at least what its client's last ordered command has left. */
static void read_locally(struct episode *e, struct episode_client *c) {
    struct shared_key *k = c->shared.key;
    if (has_room(k)) begin(e, c, k, &LOCAL_READ, 0)->after = c->shared.op->after | bit_of(k, c->shared.op);
}

/* -------------------------------------------------------------------- locks */

static void on_data_written(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome,
                            struct bytes reply) {
    (void)e;
    (void)c;
    (void)reply;
    q->key->data.is_unsure |= outcome != OUTCOME_DONE;
}

static void write_data_and_release(struct episode *e, struct episode_client *c) {
    struct shared_key *k = c->shared.key;
    if (!has_room(k)) return;
    k->data.value = c->shared.op->value;
    k->data.writer = c->node;
    episode_ask(
        e, c, (struct question){.on_end = on_data_written, .words = "SET D L", .key = k, .key_number = k->number, .value = k->data.value});
    begin(e, c, k, &RELEASE, k->data.value);
}

static void on_data_read(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply) {
    struct shared_key *k = q->key;
    c->go_on = write_data_and_release;
    if (outcome != OUTCOME_DONE || k->data.is_unsure) return;
    e->counts.guarded += k->data.value && k->data.writer != c->node;
    if (episode_number(reply) != k->data.value && !k->data.stale_us) k->data.stale_us = episode_now(e);
}

static void read_data(struct episode *e, struct episode_client *c) {
    episode_ask(e, c,
                (struct question){.on_end = on_data_read, .words = "GET D", .key = c->shared.key, .key_number = c->shared.key->number});
}

/* -------------------------------------------------------------------- WATCH */

static void commit(struct episode *e, struct episode_client *c) {
    const struct form *form = FORMS;
    while (!(form->flags & WATCHES)) form++;
    c->reconnects = !has_room(c->shared.key);
    if (!c->reconnects) begin(e, c, c->shared.key, form, c->shared.value);
}

static void on_watched(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply) {
    (void)e;
    c->reconnects = outcome != OUTCOME_DONE;
    c->go_on = commit;
    c->shared.key = q->key;
    c->shared.value = episode_number(reply);
    c->shared.watched_us = q->sent_us;
}

static void check_abort(struct episode *e, const struct episode_client *c, const struct question *q) {
    const struct history *h = &q->key->history;
    for (const struct operation *op = h->ops; op < h->ops + h->count; op++)
        if (op != q->op && op->effect != EFFECT_READ && (op->outcome == OUTCOME_UNKNOWN || op->end_us >= c->shared.watched_us)) return;
    if (e->begin_us == NEVER_US && c->shared.watched_us >= e->settled_us)
        trial_fail(e->trial, "n%u aborts a transaction, although no client wrote K{%u}", c->node, q->key_number);
}

/* ------------------------------------------------------------------ replies */

static void check_blocked_pop(struct episode *e, const struct episode_client *c, const struct question *q) {
    const struct operation *op = q->op;
    const struct history *h = &q->key->history;
    e->counts.woken += op->result && op->result <= h->count && h->ops[op->result - 1].begin_us > op->begin_us + episode_trip_us(e);
    bool is_early = !op->result && op->end_us - op->begin_us < q->blocks_us - 10000;
    if (is_early && !episode_may_fail(e, c->node, q->sent_us, OUTCOME_UNKNOWN))
        trial_fail(e->trial, "with %s, n%u ends %s with K{%u} before its timeout", episode_fault_name(e), c->node, q->words, q->key_number);
}

static bool is_faster_than_sequencer(struct episode *e, const struct operation *op) {
    uint64_t sequencer = ordering_status(&e->trial->servers[op->node].host).sequencer;
    if (episode_has_groups(e) || !sequencer || e->begin_us != NEVER_US) return false;
    return op->end_us - op->begin_us < 2 * swarm_far_us(e->swarm, op->node, (uint32_t)sequencer - 1);
}

static void plan_next(struct episode *e, struct episode_client *c, const struct question *q) {
    const struct form *form = q->form;
    if (form->flags & ACQUIRES && q->op->result)
        c->go_on = read_data;
    else if (form->kind == SHARED_REGISTER && !c->go_on && c->answered == c->count && !episode_has_groups(e) && !episode_draw(e, 4))
        c->go_on = read_locally;
    else
        return;
    c->shared.key = q->key;
    c->shared.op = q->op;
}

static void on_end(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply) {
    const struct form *form = q->form;
    struct operation *op = q->op;
    bool is_aborted = form->flags & WATCHES && reply_begins(reply, "*-1");
    q->key->open--;
    op->outcome = is_aborted ? OUTCOME_NOT_RUN : outcome;
    op->result = episode_number(reply);
    op->end_us = episode_now(e);
    if (is_aborted) check_abort(e, c, q);
    if (op->outcome != OUTCOME_DONE || form == &LOCAL_READ) return;
    if (op->effect == EFFECT_SWAP || (op->effect == EFFECT_COMPARE && op->result)) q->key->last_value = op->value;
    if (form->blocks_us) check_blocked_pop(e, c, q);
    e->counts.watched += (form->flags & WATCHES) != 0;
    e->counts.near += is_faster_than_sequencer(e, op);
    plan_next(e, c, q);
}

/* A command that blocks, or whose reply the client needs, is alone in its pipeline. */
void shared_keys_use(struct episode *e, struct episode_client *c) {
    unsigned wanted = episode_draw(e, 3) ? 1 : PIPELINE_MAX;
    for (unsigned tries = 0; tries < 2 * KEYS_IN_USE && c->count < wanted; tries++) {
        struct shared_key *k = draw_key(e, c);
        if (!k) continue;
        e->nodes[c->node].last_key = k;
        const struct form *form = draw_form(e, k);
        bool is_alone = form->blocks_us || form->flags & (WATCHES | ACQUIRES);
        if (is_alone && c->count) return;
        if (form->flags & WATCHES)
            episode_ask(e, c, (struct question){.on_end = on_watched, .words = "WATCH K; GET K", .key = k, .key_number = k->number});
        else
            begin(e, c, k, form, k->last_value);
        if (!episode_draw(e, OPS_PER_CHANGE)) change_use(e, k);
        if (is_alone) return;
    }
}

/* ---------------------------------------------------------------- in the end */

static uint64_t read_state(struct episode *e, const struct shared_key *k, uint32_t node) {
    uint64_t numbers[ITEMS_MAX], state = 0;
    if (k->kind != SHARED_QUEUE)
        return episode_number(calm_ask(e->trial, node, "%s K{%u}", k->kind == SHARED_TEXT ? "STRLEN" : "GET", k->number));
    unsigned count = episode_numbers(calm_ask(e->trial, node, "LRANGE K{%u} 0 -1", k->number), numbers);
    while (count) state = state << ITEM_BITS | numbers[--count];
    return state;
}

/* With groups, most reads take a round trip, and the nodes of each group are known to agree. So one node is asked. */
void shared_keys_read_last(struct episode *e, struct shared_key *k) {
    struct history *h = &k->history;
    struct operation read = {.name = "the last read", .node = episode_draw(e, e->trial->nodes), .outcome = OUTCOME_DONE};
    read.after = history_with(h, OUTCOME_DONE);
    read.begin_us = read.end_us = episode_now(e);
    read.result = read_state(e, k, read.node);
    h->ops[h->count++] = read;
    for (uint32_t node = 0; node < e->trial->nodes && !episode_has_groups(e); node++)
        if (read_state(e, k, node) != read.result)
            trial_fail(e->trial, "after %s, n%u and n%u differ in K{%u}", episode_fault_name(e), node, read.node, k->number);
}
