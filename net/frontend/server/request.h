/* Runs the requests of a client, in any protocol. Sans-I/O: the server and the simulator run the same code.
 *
 * Clients take turns. A protocol parses the bytes that its client sent, and runs the requests of one turn:
 *
 *     turn_begin(&turn, session, out);
 *     while (turn_goes_on(&turn) && there is a whole request)
 *         request_run(&turn, &(struct call){.argv = ..., .argc = ...});
 *     turn_end(&turn);
 *
 * A turn ends
 * - when the client has had enough replies (session->turn_over),
 * - when it has taken TURN_US; session->yields is then true, and the other clients come first,
 * - when a command has to wait, as WAIT does: the session is then parked (clients/wait.h),
 * - when the connection is about to close.
 *
 * Call request_retry for a parked session at its wait.due_us, and whenever it may be able to go on. It returns true once the command has
 * replied. Meanwhile, the protocol looks at the requests behind it (clients/lookahead.h). */
#ifndef ANNEAL_NET_SERVER_REQUEST_H
#define ANNEAL_NET_SERVER_REQUEST_H

#include "net/clients/lookahead.h"
#include "net/engine/gate.h"

#define TURN_US 5000

struct turn {
    struct session *session;
    struct buf *out;
    struct now now; /* read only once for several commands, unless they are slow */
    int64_t end_us;
    uint64_t commands;
    size_t replies_at; /* in `out` */
};

void turn_begin(struct turn *turn, struct session *s, struct buf *out);
static inline bool turn_goes_on(const struct turn *turn) {
    const struct session *s = turn->session;
    return !s->closing && !s->wait.parked && !s->yields && !(s->turn_over && s->turn_over(s->turn_over_arg));
}
/* Appends the reply to out, or parks the session. The caller sets argv and argc, and may set first_ref and first_shard (pipeline.h).
 * Unless it sets the command, too, argv[0] names one of Redis. */
void request_run(struct turn *turn, struct call *call);
/* The protocol has appended a reply of its own at out[from]. It is held back until earlier commands on other nodes have replied. */
void turn_replied(struct turn *turn, size_t from);
/* For bytes that are no request: appends the error, and marks the session as closing. */
void request_refuse(struct turn *turn, const char *why);
void turn_end(struct turn *turn);

/* Runs the command of a parked session again. Returns true if it has replied. */
bool request_retry(struct session *s, struct buf *out);
/* Call it before a session is freed: it runs a command to its end that has done a part of its work (wait.h). */
void request_finish(struct session *s);

#endif
