/* The sessions of one downstream (downstream.h) that one runner serves, and their replies. The Raft leader has one served_sessions for
 * each downstream, and a node in a group has one for each client thread. The owner collects the replies from `out`.
 *
 * Threads: the runner's. */
#ifndef ANNEAL_NET_ROUTING_SERVING_SERVED_SESSIONS_H
#define ANNEAL_NET_ROUTING_SERVING_SERVED_SESSIONS_H

#include "core/table.h"
#include "net/routing/forwarding/pieces.h"
#include "net/routing/serving/downstream.h"
#include "net/routing/serving/runner.h"

struct forwarded_id {
    uint64_t origin, session, number;
};

/* The owner sets the first two fields and the rest to zero, and adds the struct to its runner's list. */
struct served_sessions {
    struct node_runner *runner;
    struct downstream *whole;
    struct fifo_link link;
    struct table sessions;
    struct mem_account account;
    struct buf out, stale;
    atomic_bool is_tracking;    /* set before a request reads keys that the downstream tracks. Any thread */
    bool drops_requests;        /* the downstream has answered them with BUSY */
    struct forwarded_id killed; /* by the last WAS_KILLED */

    /* From the newest session_items. */
    uint64_t message;
    enum downstream_stage stage;
    unsigned wants;
    struct session *listener;

    struct {
        struct fifo stalled;
        struct long_replies long_replies;
        size_t backlog;     /* bytes on the stream, with the owner and in other runners */
        int64_t counted;    /* these sessions' part of whole->unsent */
        size_t counted_out; /* out.len at that time */
    } flow;
};

/* A runner for the sessions of other nodes. */
struct node_runner {
    struct runner base; /* must be first */
    /* Called for each reply. `outcome` is empty unless the request is logged. At the leader, it is the origin and the packed reply. */
    void (*note_reply)(struct served_sessions *served, const struct session *s, struct bytes outcome);
    void (*note_message)(struct served_sessions *served);     /* a request publishes one; may be NULL */
    void (*note_busy)(struct node_runner *r, enum busy busy); /* a slow script begins or ceases to hold the thread; may be NULL */
    struct fifo served_list;
    /* The last request whose script timed out after writing. It gets an error if it is resent. The runner halts at that timeout, and the
     * leader must drop all writes since the last Raft batch. */
    struct forwarded_id stopped;
    uint64_t held_bytes, counted; /* of waiting requests and long replies; see queues_count */
    struct buf packed;            /* scratch */
};

int64_t node_runner_step(struct node_runner *r, int64_t now_us); /* also sends long replies; returns when it is due again */
void node_runner_charge(struct node_runner *r, int64_t bytes);   /* changes held_bytes */
void node_runner_fini(struct node_runner *r);                    /* its sessions have ended */

/* Runs the requests that need not wait. Their session must not be aside. False: the items are malformed. */
bool served_take(struct served_sessions *served, const struct session_items *items);
bool served_has_aside(const struct served_sessions *served, const uint64_t *session); /* NULL stands for any session */
bool served_is_idle(const struct served_sessions *served);                            /* no unanswered request has changed anything */
void served_withdraw(struct served_sessions *served);     /* routing_withdraw for each session, while the downstream leaves */
void served_count_unsent(struct served_sessions *served); /* after the owner has taken `out` */
void served_drop_long_requests(struct served_sessions *served);
void served_end_sessions(struct served_sessions *served); /* except those that are aside */
void served_fini(struct served_sessions *served);

/* For node_session.c. */
struct node_session;
static inline size_t served_waiting_bytes(const struct served_sessions *served) { return served->out.len + served->flow.backlog; }
bool served_has_room(struct remote_session *s);
void served_send_in_pieces(struct node_session *v); /* takes the reply from the session's `out` */
void served_end_session(struct node_session *v);

#endif
