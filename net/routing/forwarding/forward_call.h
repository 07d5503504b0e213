/* Turns calls into forwarded requests (forward.h). */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_FORWARD_CALL_H
#define ANNEAL_NET_ROUTING_FORWARDING_FORWARD_CALL_H

#include "net/engine/command.h"
#include "net/routing/forwarding/forward.h"

/* A command with effects must not run twice. */
static inline bool command_has_effects(const struct command *c) {
    return c->flags & (COMMAND_WRITE | COMMAND_PUBLISHES) || (c->flags & (COMMAND_SCRIPT | COMMAND_READ)) == COMMAND_SCRIPT;
}
static inline bool call_is_exec(const struct call *call) {
    const struct transaction *t = call->session->transaction;
    return call->command->flags & COMMAND_EXECUTES && t && t->open && !t->refused;
}
static inline struct call call_of_queued(const struct call *exec, const struct queued *q) {
    return (struct call){.node = exec->node, .session = exec->session, .command = q->command, .argv = q->argv, .argc = q->argc};
}

/* Forwards the call, or the whole transaction of an EXEC, to kind.destination. `kind` adds to what the commands' flags say. If the request
 * is alone (forward.h), the client is parked. */
void forward_call(struct call *call, struct forward_options kind);
void forward_add_call(struct call *call, struct forward_options kind); /* like forward_call, but never parks */
void forward_put_command(struct session *s, const struct command *c, const struct bytes *argv, size_t argc); /* see forward_put */
/* Like forward_call, but a hot copy (hot_copies.h) may answer a single-key read at once. */
void forward_read(struct call *call, unsigned group, unsigned slot);
/* Forwards one part of a fan-out or multi-key command. Call forward_park after the last part. */
void forward_part(struct call *call, unsigned destination, const struct bytes *argv, size_t argc, bool is_part);
/* For a handler: the Raft leader runs the call instead, as a write. The client is parked. */
static inline void forward_to_leader(struct call *call) { forward_call(call, (struct forward_options){.writes = true, .is_alone = true}); }

#endif
