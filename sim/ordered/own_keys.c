/* One client uses a new key with local and ordered commands, in one pipeline or one by one.
 *
 * The promise: it reads its own writes in both directions, during all faults. So each reply is known beforehand. */
#include "sim/ordered/episode.h"

#define OWN_VALUE 9U /* of V and L */

struct own_step {
    const char *words;
    uint64_t reply; /* see episode_number */
};

static const struct own_step STORIES[][QUESTIONS_MAX + 1] = {
    {{"SET K 5", 1}, {"SET K 6 NX", 0}, {"DEL K", 1}, {"SET K 7 NX", 1}, {"GET K", 7}},
    {{"SET K 5", 1}, {"GETDEL K", 5}, {"GET K", 0}, {"SET K 6", 1}, {"GETSET K 7", 6}, {"GET K", 7}},
    {{"SET K L", 1}, {"GETDEL K", OWN_VALUE}, {"SET K L NX", 1}, {"GET K", OWN_VALUE}},
    {{"SADD K 5", 1}, {"SPOP K", 5}, {"SCARD K", 0}, {"SADD K 6", 1}, {"SPOP K", 6}},
    {{"ZADD K 1 5", 1}, {"ZADD K NX 2 5", 0}, {"ZPOPMIN K", 5}, {"ZCARD K", 0}},
    {{"RPUSH K 5", 1}, {"EXPIRE K 1000", 1}, {"LLEN K", 1}, {"PERSIST K", 1}, {"DEL K", 1}, {"LPOP K", 0}},
    {{"INCRBY K 5", 5}, {"EVAL $add 1 K 2", 7}, {"INCRBY K 1", 8}, {"EVAL $add 1 K 2", 10}, {"GET K", 10}},
    {{"APPEND K 5", 1}, {"APPEND K 6", 2}, {"GET K", 56}, {"RENAME K X", 1}, {"GET X", 56}},
    {{"XADD K 5-1 f v; XLEN K", 1}, {"EXPIRE K 1000", 1}, {"DEL K", 1}, {"XADD K 6-1 f v; XLEN K", 1}},
    {{"SET K 5", 1}, {"WATCH K; MULTI; INCR K; EXEC", 6}, {"GET K", 6}},
};

static void ask_next(struct episode *e, struct episode_client *c);

static void on_end(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply) {
    const struct own_step *step = q->form;
    c->own.is_given_up |= outcome != OUTCOME_DONE;
    /* A new sequencer cannot know that a watched key has not changed. */
    c->own.is_given_up |= reply_begins(reply, "*-1") && (e->begin_us != NEVER_US || q->sent_us < e->settled_us);
    if (c->own.is_given_up) return;
    if (episode_number(reply) == step->reply) {
        e->counts.own_writes++;
        if (c->own.next->words) c->go_on = ask_next;
        return;
    }
    c->own.is_given_up = true;
    if (episode_may_be_stale(e)) return;
    trial_fail(e->trial, "with %s, a client of n%u misses its own write of K{%u}: %s answers %llu, not %llu", episode_fault_name(e),
               c->node, q->key_number, q->words, (unsigned long long)episode_number(reply), (unsigned long long)step->reply);
}

static void ask_next(struct episode *e, struct episode_client *c) {
    do {
        const struct own_step *step = c->own.next++;
        episode_ask(
            e, c,
            (struct question){.on_end = on_end, .words = step->words, .form = step, .value = OWN_VALUE, .key_number = c->own.key_number});
    } while (c->own.is_pipelined && c->own.next->words);
}

void own_keys_use(struct episode *e, struct episode_client *c) {
    c->own.next = STORIES[episode_draw(e, sizeof STORIES / sizeof *STORIES)];
    c->own.key_number = ++e->key_numbers;
    c->own.is_pipelined = episode_draw(e, 2);
    c->own.is_given_up = false;
    ask_next(e, c);
}
