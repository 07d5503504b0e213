/* Where a command of a leaf's client runs, if its row does not say so. */
#ifndef ANNEAL_NET_COMMANDS_ON_LEAF_H
#define ANNEAL_NET_COMMANDS_ON_LEAF_H

#include "net/commands/engine/command.h"

static inline enum on_leaf command_on_leaf(const struct command *c) {
    if (c->on_leaf) return c->on_leaf;
    bool only_reads = (c->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT | COMMAND_WAITS)) == COMMAND_READ;
    if (command_specs(c)->any) return only_reads ? ON_LEAF_COPY : ON_LEAF_UPSTREAM;
    return c->fan_out || c->flags & (COMMAND_WRITE | COMMAND_PUBLISHES | COMMAND_EVERY_SHARD) ? ON_LEAF_UPSTREAM : ON_LEAF_HERE;
}

static inline bool command_may_go_upstream(const struct command *c) {
    enum on_leaf where = command_on_leaf(c);
    return where == ON_LEAF_COPY || where == ON_LEAF_UPSTREAM || where == ON_LEAF_BOTH;
}

/* SUBSCRIBE and its variants run on the leaf, and the member only checks them (net/leaf/subscribing.h). */
static inline bool command_subscribes(const struct command *c) { return c->flags & (COMMAND_HEARS | COMMAND_HEARS_PATTERNS); }

/* In a transaction, SELECT runs on both the leaf and its member. */
static inline bool command_is_queued_upstream(const struct command *c) { return command_may_go_upstream(c) || c->flags & COMMAND_SELECTS; }

#endif
