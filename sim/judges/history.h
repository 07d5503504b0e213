/* The history of one entity, such as a register: the commands that clients sent, and the replies that they got.
 *
 * A history is **linearizable** if a single Redis could have given these replies, by running the commands in some order (Herlihy, Wing 1990).
 * In that order, a command that ended before another one began must come first. A command without a reply may have run at any time after it
 * was sent, or never. */
#ifndef ANNEAL_SIM_HISTORY_H
#define ANNEAL_SIM_HISTORY_H

#include <stdbool.h>
#include <stdint.h>

#define HISTORY_OPS 63U
#define ITEM_BITS 6U /* a queue is a number whose lowest bits are its first item */
#define ITEMS_MAX 10U

/* The state of an entity is a number, and 0 if its key is absent. Each effect has a result. */
enum effect {
    EFFECT_READ,    /* the state */
    EFFECT_WRITE,   /* 1 */
    EFFECT_SWAP,    /* the state before */
    EFFECT_COMPARE, /* 1 if the state was `expected`, and is `value` now */
    EFFECT_ADD,     /* the sum */
    EFFECT_PUSH,    /* the length */
    EFFECT_POP,     /* the item, or 0 */
    EFFECT_LENGTH,
};

enum outcome { OUTCOME_UNKNOWN, OUTCOME_DONE, OUTCOME_NOT_RUN };

struct operation {
    const char *name;
    uint32_t node;
    enum effect effect;
    uint64_t value, expected;
    int64_t life_us; /* of the value that it writes, which must be its own number from 1 on; 0: it does not expire */
    /* Without a reply, its write may also merge late: whatever its condition, it replaces a state up to this one. 0: it does not. */
    uint64_t replaces_up_to;
    uint64_t after; /* bits: operations that come before it, if they are done */
    enum outcome outcome;
    uint64_t result;
    int64_t begin_us, end_us;
};

struct history {
    struct operation ops[HISTORY_OPS];
    unsigned count;
    bool expires;
};

uint64_t history_with(const struct history *h, enum outcome outcome); /* bits */
/* A value expires within `slack_us` of its time. INT64_MAX: at any time, since clocks are wrong. It never comes back. */
bool history_is_linearizable(const struct history *h, int64_t slack_us);
void history_print(const struct history *h);

#endif
