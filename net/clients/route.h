/* The way of this node's errands (errand.h) to one **place**, and of their replies back. A place is the leader of the voters, or a group.
 *
 * An errand runs once at most, although leaders change. The reply to a write is in the log with the write. So the next leader sends the replies
 * that the last one has owed, and all other errands are sent again. Clients notice only a pause. If no leader was heard for
 * decided-timeout-ms, all errands fail, and new ones do so at once.
 *
 * A route to a group keeps to one node, so that clients read their own writes. A node that stops says which errands have not run. If it dies,
 * reads are sent again, and clients whose writes may have run lose their connections.
 *
 * While the line is full, errands stay with their clients, which take turns. So they count in maxmemory-clients, and go with a client that leaves.
 *
 * Threads: any. The route's lock is taken after that of gossip, and guards the fields of `struct customer` that say so. */
#ifndef ANNEAL_NET_CLIENTS_ROUTE_H
#define ANNEAL_NET_CLIENTS_ROUTE_H

#include "core/metric.h"
#include "net/clients/errand.h"

/* REFUSED: it has changed nothing. UNKNOWN: it may have run. */
enum errand_state { ERRAND_WAITS, ERRAND_SENT, ERRAND_REPLIED, ERRAND_REFUSED, ERRAND_UNKNOWN };

#define PLACE_LEADER 0U /* other places are the numbers of groups (net/groups/atlas.h) */

struct command;
struct errand {
    struct errand *next, *later;   /* of its client; of these, to its place */
    struct customer *customer;     /* NULL: it has run on this node, and only waits for its turn to reply */
    const struct command *command; /* for statistics */
    uint64_t number;
    _Atomic enum errand_state state; /* from ERRAND_REPLIED on, the errand belongs to its client again */
    atomic_bool is_paused;           /* it waits for route_resume */
    enum unblock unblock;            /* guarded */
    bool writes, blocks, tracks;
    bool is_logged;   /* it writes, or a later one of its pipeline does */
    struct buf bytes; /* the errand, and then the reply */
    size_t counted;   /* of a long reply, in the quota of clients (quota.h) */
    struct brought brought;
    uint64_t ticket;   /* for a hot copy of the reply (copies.h); 0: none */
    unsigned database; /* that the client has selected after it */
    unsigned flags;    /* enum reply_flag */
    uint64_t lasts_ms;
};
static inline bool errand_has_ended(const struct errand *e) {
    return atomic_load_explicit(&e->state, memory_order_acquire) >= ERRAND_REPLIED;
}

/* A client that has sent errands to a place. */
struct session;
struct worker;
struct customer {
    struct session *session;
    struct worker *worker; /* is told by worker_add_ready when errands have ended */
    struct route *route;
    unsigned place;
    uint64_t number;
    struct errand *open; /* the first one that has not ended. It, `wrote_on` and the bytes of all open errands are guarded */
    uint64_t wrote_on;   /* the line that has taken its last write; 0: it has not written */
    struct errand *unsent, *last_unsent;
    bool is_queued; /* its open errands wait for room on the line. It and `behind` are guarded */
    struct customer *behind;
};

#define ROUTE_COUNTS(X)                                                                                                                    \
    X(commands, COUNTER, COUNT, "commands and transactions that clients of this node have sent to the leader")                             \
    X(commands_refused, COUNTER, COUNT, "those that got TRYAGAIN, since no leader was heard")                                              \
    X(commands_unknown, COUNTER, COUNT, "those whose connection was closed, since nobody could tell whether they had run")                 \
    X(leader_changes, COUNTER, COUNT, "times that this node has heard of a new leader")                                                    \
    X(available, GAUGE, YES, "whether a leader answers this node")
struct route_counts {
    ROUTE_COUNTS(METRIC_FIELD)
};

struct host;
struct route *route_new(struct host *host, unsigned place);
void route_free(struct route *r);           /* free the sessions first */
void route_aim(void *route, uint64_t node); /* 0: the group has no node that serves, so errands fail at once */
void route_tick(struct route *r);           /* about every 100 ms */
void route_counts(struct route *r, struct route_counts *out);

/* A route to a group rings the mover when it has lost its line, and waits to be aimed again. */
struct route_view {
    uint64_t node;
    bool has_line, is_welcome;
    int64_t aimed_us;
};
struct route_view route_look(struct route *r);
void route_leave(struct route *r); /* ends the line in good order, so that no errand fails */

void route_add_customer(struct route *r, struct customer *c);
void route_drop_customer(struct route *r, struct customer *c); /* its errands may be freed then */
/* Takes the unsent errands of a customer that has no open one. Needs gossip_lines_flush. */
void route_send(struct route *r, struct customer *c);
/* Passes CLIENT UNBLOCK on for an errand that blocks, also each time that it is sent again. */
void route_unblock(struct route *r, struct errand *e, bool error);
void route_resume(struct route *r, struct errand *paused);
/* Whether the customer has written, and whether the node that serves it now is the one that took the writes. `forgets` ends LOST. */
enum writes_there { WROTE_NOTHING, WROTE_THERE, WROTE_ON_LOST_NODE };
enum writes_there route_writes_of(struct route *r, struct customer *c, bool forgets);

#endif
