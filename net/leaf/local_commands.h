/* The seam by which services answer commands on the leaf itself. destination.c names the services.
 *
 * A client's batch (net/routing/forwarding/forward.h) has forwarded requests and **held reads**. A held read begins its fetches at once, and runs when
 * all earlier replies are appended. So a pipeline of misses takes one round trip, and reads keep their order. Ahead of a request, only a
 * hit stays held, and only if no later request uses its keys. The EXEC of a transaction that only reads counts as one read.
 *
 * The client's thread calls all functions, for admitted calls, with no lock held. `state` is the service's (upstream.h). */
#ifndef ANNEAL_NET_LEAF_LOCAL_COMMANDS_H
#define ANNEAL_NET_LEAF_LOCAL_COMMANDS_H

#include "net/clients/transaction.h"
#include "net/engine/command.h"

/* LOCAL_LEASES: forward the read, for a lease. Later reads of its key need not go with it. */
enum local_outcome { LOCAL_ANSWERED, LOCAL_WAITS, LOCAL_FORWARD, LOCAL_LEASES };

/* Each function may be NULL. */
struct local_commands {
    /* Tries to answer the call of a client with nothing pending. Returns true if it has appended the reply, or parked the client
     * (clients/wait.h), whose call then comes here again. LEAF_COPIES gets the calls with ON_LEAF_COPY, except after WATCH; false leads to
     * `hold`. LEAF_MESSAGES gets the calls with ON_LEAF_HERE, even if they join a batch; false leads to gate_run. */
    bool (*answer)(void *state, struct call *call);

    /* Only for LEAF_COPIES. Starts any fetches that the call needs, and returns a handle. NULL: forward the call. is_behind: the batch has
     * forwarded requests. is_written: those requests may write a key of the call. */
    void *(*hold)(void *state, struct call *call, bool is_behind, bool is_written);
    bool (*stays)(void *state, void *handle, struct call *call); /* later requests are about to leave. False: forward the call, too */
    /* The held read's turn has come. It must not park, so the call has in_transaction. After LOCAL_WAITS, any thread calls worker_add_ready
     * for the session to have it resumed again. LOCAL_FORWARD gives TRYAGAIN if the leaf is offline. */
    enum local_outcome (*resume)(void *state, void *handle, struct call *call);
    void (*release)(void *state, void *handle); /* called once, even without `resume`. The session must not be woken afterwards */
    bool (*prefetch)(void *state, const struct call *call, const struct key_use *use); /* see routing_prefetch */

    /* Called before any command is forwarded, including those of a transaction. call->database is the selected database. */
    void (*forwards)(void *state, struct call *call);
    void (*refuses)(void *state, struct call *call); /* in place of `forwards`, while the leaf is offline */
};

/* Walks over the commands that an EXEC runs, or else over the call itself. */
struct call_walk {
    struct call call;
    const struct queued *next;
    bool is_single;
};
struct call_walk call_walk(const struct call *call);
bool call_walk_next(struct call_walk *w); /* skips queued commands for the leaf itself */

#endif
