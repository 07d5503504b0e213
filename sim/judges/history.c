/* Searches the order depth first, and remembers where it has been (Wing, Gong 1993; Lowe 2017). Histories are short, so that this stays fast. */
#include "sim/judges/history.h"

#include <stdio.h>

#include "core/mem.h"
#include "core/rng.h"

/* The operations that are in the order so far, and the state after them. */
struct point {
    uint64_t taken, state;
};

struct search {
    const struct history *history;
    uint64_t done, unknown;
    int64_t slack_us;
    struct point *visited; /* a hash table; a free slot has taken nothing */
    size_t count, cap;
};

static uint64_t bit(unsigned number) { return UINT64_C(1) << number; }

uint64_t history_with(const struct history *h, enum outcome outcome) {
    uint64_t bits = 0;
    for (unsigned i = 0; i < h->count; i++) bits |= h->ops[i].outcome == outcome ? bit(i) : 0;
    return bits;
}

/* ---------------------------------------------------------------- one Redis */

static unsigned length_of(uint64_t queue) { return queue ? 1 + length_of(queue >> ITEM_BITS) : 0; }

static uint64_t apply(const struct operation *op, uint64_t *state) {
    uint64_t before = *state;
    switch (op->effect) {
    case EFFECT_READ:
        break;
    case EFFECT_WRITE:
    case EFFECT_SWAP:
        *state = op->value;
        return op->effect == EFFECT_WRITE ? 1 : before;
    case EFFECT_COMPARE:
        *state = before == op->expected ? op->value : before;
        return before == op->expected;
    case EFFECT_ADD:
        return *state += op->value;
    case EFFECT_PUSH:
        *state |= op->value << ITEM_BITS * length_of(before);
        return length_of(*state);
    case EFFECT_POP:
        *state >>= ITEM_BITS;
        return before % bit(ITEM_BITS);
    case EFFECT_LENGTH:
        return length_of(before);
    }
    return before;
}

static bool may_be_gone(const struct search *s, uint64_t state, const struct operation *op) {
    if (!s->history->expires || !state) return false;
    const struct operation *writer = &s->history->ops[state - 1];
    return op->outcome == OUTCOME_UNKNOWN || writer->begin_us + writer->life_us - op->end_us <= s->slack_us;
}

static bool may_be_there(const struct search *s, uint64_t state, const struct operation *op) {
    if (!s->history->expires || !state) return true;
    const struct operation *writer = &s->history->ops[state - 1];
    return writer->outcome == OUTCOME_UNKNOWN || op->begin_us - writer->end_us - writer->life_us <= s->slack_us;
}

/* --------------------------------------------------------------- the search */

static struct point *slot_of(const struct search *s, struct point p) {
    uint64_t mixed = p.taken * UINT64_C(0x9e3779b97f4a7c15) + p.state;
    for (uint64_t at = rng_mix(&mixed);; at++) {
        struct point *slot = &s->visited[at % s->cap];
        if (!slot->taken || (slot->taken == p.taken && slot->state == p.state)) return slot;
    }
}

static void grow(struct search *s) {
    struct search old = *s;
    s->cap = old.cap ? 4 * old.cap : 256;
    s->visited = mem_zero(s->cap, sizeof *s->visited);
    for (size_t i = 0; i < old.cap; i++)
        if (old.visited[i].taken) *slot_of(s, old.visited[i]) = old.visited[i];
    mem_free(old.visited);
}

static bool is_new(struct search *s, struct point p) {
    if (2 * s->count >= s->cap) grow(s);
    struct point *slot = slot_of(s, p);
    if (slot->taken) return false;
    *slot = p;
    s->count++;
    return true;
}

static bool goes_on(struct search *s, struct point p);

/* An operation without a reply that changes nothing can as well be left out. */
static bool goes_on_with(struct search *s, struct point p, unsigned number) {
    const struct operation *op = &s->history->ops[number];
    struct point next = {p.taken | bit(number), p.state};
    uint64_t result = apply(op, &next.state);
    return (op->outcome == OUTCOME_DONE ? result == op->result : next.state != p.state) && is_new(s, next) && goes_on(s, next);
}

static bool goes_on_with_merge(struct search *s, struct point p, unsigned number) {
    const struct operation *op = &s->history->ops[number];
    struct point next = {p.taken | bit(number), op->value};
    return op->replaces_up_to && p.state <= op->replaces_up_to && next.state != p.state && is_new(s, next) && goes_on(s, next);
}

static bool goes_on_with_any(struct search *s, struct point p, uint64_t bits) {
    for (unsigned i = 0; i < s->history->count; i++) {
        const struct operation *op = &s->history->ops[i];
        if (!(bits & ~p.taken & bit(i)) || op->after & s->done & ~p.taken) continue;
        if (may_be_there(s, p.state, op) && goes_on_with(s, p, i)) return true;
        if (may_be_gone(s, p.state, op) && goes_on_with(s, (struct point){p.taken, 0}, i)) return true;
        if (goes_on_with_merge(s, p, i)) return true;
    }
    return false;
}

static bool goes_on(struct search *s, struct point p) {
    return !(s->done & ~p.taken) || goes_on_with_any(s, p, s->done) || goes_on_with_any(s, p, s->unknown);
}

bool history_is_linearizable(const struct history *h, int64_t slack_us) {
    struct search s = {h, history_with(h, OUTCOME_DONE), history_with(h, OUTCOME_UNKNOWN), .slack_us = slack_us};
    bool is = goes_on(&s, (struct point){0});
    mem_free(s.visited);
    return is;
}

void history_print(const struct history *h) {
    for (const struct operation *op = h->ops; op < h->ops + h->count; op++) {
        printf("  %10lld to %10lld n%u %-8s value %llu, expects %llu, lives %lld us: ", (long long)op->begin_us, (long long)op->end_us,
               op->node, op->name, (unsigned long long)op->value, (unsigned long long)op->expected, (long long)op->life_us);
        if (op->outcome == OUTCOME_DONE)
            printf("%llu\n", (unsigned long long)op->result);
        else
            printf("%s\n", op->outcome == OUTCOME_UNKNOWN ? "no reply" : "not run");
    }
}
