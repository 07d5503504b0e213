/* The one way for a client to wait. Sans-I/O.
 *
 * A command that must wait does not block its thread. Its session is parked: it runs no other request, and the command is retried whenever
 * it may be able to go on (request_retry). Each feature that makes clients wait declares a reason in its own file:
 *
 *     struct save { uint64_t number; };
 *     static const struct wait_reason SAVE = {.name = "save", .state_bytes = sizeof(struct save), .in_handler = true};
 *
 *     struct save *kept = wait_state(s, &SAVE);                                  NULL in the first call
 *     if (it has happened || now >= deadline_us) append the reply
 *     else kept = call_park(call, &SAVE, deadline_us), and fill it in
 *
 * A command may wait for several reasons in turn: BLPOP for an evicted value, then for items, and meanwhile for a slow script. Each reason
 * keeps its state until the command has replied or the session is freed.
 *
 * A handler that waits gets a copy of its arguments. It must append exactly one reply, in the call that does not park. Its keys are locked
 * in every call. Only the session's thread calls these functions, except wait_unblock and wait_is_blocked. */
#ifndef ANNEAL_NET_CLIENTS_WAIT_H
#define ANNEAL_NET_CLIENTS_WAIT_H

#include <stdatomic.h>

#include "core/bytes.h"

/* The result of a step of the gate (engine/gate.h). */
enum verdict {
    GATE_RUN,
    GATE_WAIT,   /* the client is parked, and its command passes the gate again later */
    GATE_REFUSE, /* the reply was appended */
};

struct session;

struct wait_reason {
    const char *name;
    size_t state_bytes;
    /* The handler itself waits, so the command has begun: it is not admitted again, and CLIENT UNBLOCK can end it. Otherwise the command
     * waits before its handler. */
    bool in_handler;
    /* worker_add_ready signals when the command can continue. It is retried only then and at due_us, and is not polled. */
    bool is_woken;
    bool outlasts_input; /* with is_woken: a client that closes its side of the connection still gets the reply */
    /* The handler has done part of its work. So it cannot be unblocked, and completes even if its client leaves (request_finish). */
    bool must_end;
    /* The command waits on another node. CLIENT UNBLOCK only wakes the session, whose owner forwards it (wait_take_unblock). */
    bool is_elsewhere;
    bool is_for_nodes; /* the command waits for other nodes, so later requests start their fetches meanwhile (lookahead.h) */
    /* Both callbacks may be NULL, and run with no shard locked. */
    void (*wake)(struct session *s, void *state);   /* the command is about to be tried again */
    void (*cancel)(struct session *s, void *state); /* the wait is over, with or without a reply: releases the state */
};

struct wait {
    bool parked;
    bool begun;                       /* the handler has waited; reason and deadline_us then stay the handler's */
    bool is_early;                    /* the command waits in front of the gate, which has not counted it yet */
    bool is_routed;                   /* routing has counted the command's slots */
    bool is_audited;                  /* the log file has the command (engine/audit.h) */
    bool hurries;                     /* with must_end: the client is gone */
    uint8_t database;                 /* with must_end: the stored database at the start, despite any SWAPDB */
    const struct wait_reason *reason; /* NULL: the present command has not waited */
    int64_t deadline_us;              /* monotonic time; INT64_MAX: no deadline */
    int64_t due_us;                   /* when the command must be tried again at the latest; a reason may bring it forward */
    int64_t worked_us;                /* time that another thread or node has spent on the command */
    int64_t missed_us;                /* time that the command has waited for its keys */
    struct bytes *argv;               /* the copy of the arguments */
    size_t argc;
    struct kept_state *states;
    _Atomic int blocked; /* see wait_unblock */
    bool ready;          /* in its worker's list of ready sessions; guarded by ready_lock */
    struct session *next_ready;
};

/* Parks the session, and copies the arguments unless they are already the copy. Returns the reason's state, which starts zeroed. If the
 * command has begun, a reason without in_handler only sets the retry time. */
void *wait_park(struct session *s, const struct wait_reason *reason, int64_t deadline_us, const struct bytes *argv, size_t argc);
/* Returns a new state for a command that may park for this reason, but works first. */
void *wait_begin(struct session *s, const struct wait_reason *reason);
static inline bool wait_must_end(const struct wait *w) { return w->reason && w->reason->must_end; }
static inline void wait_note_miss(struct wait *w, int64_t waited_us) {
    if (!w->begun && waited_us > w->missed_us) w->missed_us = waited_us;
}
/* Returns a state that lasts as long as the wait, for a command that is about to park for another reason. */
void *wait_keep(struct session *s, const struct wait_reason *reason);
/* For a command that restarts, here or elsewhere: ends all its states except that of `kept` (may be NULL). No shard may be locked. */
void wait_restart(struct session *s, const struct wait_reason *kept);
/* Returns NULL if the present command has not waited for this reason. */
void *wait_state(const struct session *s, const struct wait_reason *reason);
/* Call this before the command is tried again. Returns false if CLIENT UNBLOCK wants an error in its place. */
bool wait_wake(struct session *s);
/* Ends the wait, when the command has replied or its client is gone. */
void wait_end(struct session *s);

/* For CLIENT UNBLOCK, from any thread: a blocked command times out, or gets an error. Returns false if none is blocked. The session must
 * not be freed meanwhile. */
bool wait_unblock(struct session *s, bool error);
/* For a wait that is_elsewhere: true once after wait_unblock. */
bool wait_take_unblock(struct session *s, bool *error);
void wait_is_back(struct session *s); /* the remote wait is over, so CLIENT UNBLOCK no longer applies */
bool wait_is_blocked(const struct session *s);

#endif
