/* Says which calls are ordered. An ordered call runs on one node, the home of its keys (net/ordered), since its result depends on the
 * writes before it: SET NX, LPOP, a script. Reads and commutative writes run on the client's node.
 *
 * A command's row has the answer, or a function that reads it from the arguments (enum command_order). Two options take keys out:
 *
 *   local-keys   a call is local if all its keys match. A script without keys may use any, so it is local only under "match *"
 *   cache-keys   SET NX and scripts are local if all their keys match, since a fill must be cheap and a miss is always right
 *
 * EXEC is ordered if its queue
 *
 *   - has an ordered command,
 *   - replaces a collection (DEL k, HSET k ...): two such transactions would merge into the union of both, or
 *   - reads a key and then removes from it or overwrites it (GET k, DEL k): two clients would both take the value.
 *
 * The watches of a transaction are not looked at. WATCH itself is ordered like a write of its keys. An import is never ordered, since
 * its source has ordered it. */
#ifndef ANNEAL_NET_ENGINE_ORDERED_H
#define ANNEAL_NET_ENGINE_ORDERED_H

#include "net/engine/command.h"

/* True for the frequent calls that are local by their shape, such as SET k v, and SET k v EX 60. */
static inline bool call_is_plainly_local(const struct call *call) {
    enum command_order order = call->command->order;
    if (order == ORDER_BY_SET_OPTIONS) {
        const struct bytes *option = &call->argv[3];
        if (call->argc != 5) return call->argc == 3;
        return option->len == 2 && (option->data[1] | 0x20) == 'x' && ((option->data[0] | 0x20) == 'e' || (option->data[0] | 0x20) == 'p');
    }
    return !order || (order == ORDER_BY_OPTIONS && call->argc == (size_t)-call->command->arity);
}

bool call_is_ordered_by_rules(struct call *call); /* the slow part of call_is_ordered */

/* The call has a session, and the right arity. Nothing is locked. call->description may be NULL, and is left as it is. */
static inline bool call_is_ordered(struct call *call) { return !call_is_plainly_local(call) && call_is_ordered_by_rules(call); }

#endif
