/* Where a command of a leaf's client runs, if its row does not say so. */
#ifndef ANNEAL_NET_ENGINE_ON_LEAF_H
#define ANNEAL_NET_ENGINE_ON_LEAF_H

#include "net/engine/command.h"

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

/* SUBSCRIBE and its variants run on the leaf, and the member only checks them (net/leaf/messages.h). */
static inline bool command_subscribes(const struct command *c) { return c->flags & (COMMAND_HEARS | COMMAND_HEARS_PATTERNS); }

/* In a transaction, SELECT runs on both the leaf and its member. */
static inline bool command_is_queued_upstream(const struct command *c) { return command_may_go_upstream(c) || c->flags & COMMAND_SELECTS; }

/* On a leaf, handlers run on copies (net/leaf/copies). A copy has the member's value, but neither its dots nor its idle time. */

struct call;

/* The key of the handler that this thread runs. */
extern _Thread_local struct copied_key {
    uint64_t version; /* memcached's cas */
    bool is_copy, is_stale, is_leased, needs_member;
    uint32_t lease_ms; /* with needs_member: the length of the lease that the handler wants */
} copied_key;

/* Set while this thread runs EXEC on copies. The gate calls it with the shards locked. If it returns false, EXEC neither runs nor
 * replies. */
extern _Thread_local struct copied_exec {
    bool (*may_run)(void *arg, const struct call *calls, size_t count);
    void *arg;
} copied_exec;

/* True on a copy. The handler must then neither write nor wait. Its reply is dropped, and the command is forwarded. */
static inline bool copy_leaves_to_member(void) { return copied_key.needs_member = copied_key.is_copy; }

#endif
