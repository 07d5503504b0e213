/* The engine that serves forwarded commands: for other groups, at the Raft leader, and for leaves. Sans-I/O.
 *
 * Each client of another node or of a leaf has a **remote session**. It wraps an ordinary session, so transactions, scripts and blocking
 * commands need no special code. A **runner** gives turns to the remote sessions of one thread. A **decoder** knows one wire format: it
 * turns requests into calls, and packs their replies. Nodes have node_session.h, and leaves net/leaf/member/leaf_session.h.
 *
 * Flow control delays requests, since replies may be far longer. A session that waits holds up no other:
 *
 *     parked     its command waits (clients/wait.h)
 *     paused     its own replies are unread or unsent
 *     stalled    its connection, which it shares with other sessions, is full
 *     aside      its slow script keeps the thread, and a new thread steps the runner meanwhile
 *
 * Threads: the runner's, except for runner_wake. While a session is aside, other threads must not use its `client` and `out`. */
#ifndef ANNEAL_NET_ROUTING_SERVING_RUNNER_H
#define ANNEAL_NET_ROUTING_SERVING_RUNNER_H

#include "net/clients/thread_port.h"
#include "net/routing/forwarding/forward.h"
#include "net/frontend/server/deadlines.h"
#include "net/frontend/server/request.h"

/* Starts as {0}, with the first two fields set where they apply. Its user ends it with worker_fini. */
struct runner {
    struct thread_port thread;
    void (*catch_up)(struct runner *r); /* takes new input before a woken session runs: a client that has left must not pop an item */
    struct worker worker;
    atomic_bool is_woken;
    bool is_halted; /* no command runs any more */
    struct fifo runnable, aside;
    struct deadlines deadlines; /* of parked sessions */
    uint64_t steps;
    bool owes_commit;    /* for a session that is not in the worker's list */
    enum status failure; /* of a commit since the last runner_commit */
};

/* A request that has not begun. It is the first field of the decoder's own struct. */
struct remote_task {
    struct remote_task *next;
};

enum pause_reason { PAUSE_UNREAD = 1, PAUSE_UNSENT = 2 };

/* The first field of the decoder's own struct. */
struct remote_session {
    struct deadline due; /* must be first: it is cast to its session */
    struct runner *runner;
    const struct decoder *decoder;
    struct session *client;
    struct turn turn;
    struct buf out;                            /* replies, until the decoder takes them */
    struct remote_task *first, *unseen, **end; /* unseen: the first one that look_ahead has not got */
    struct fifo *queue;                        /* of runnable, stalled or aside sessions; may be NULL */
    struct fifo_link link;
    unsigned pauses;     /* enum pause_reason */
    size_t unread_bytes; /* of replies since the batch began or was resumed; the decoder adds to it */
    enum unblock unblock;
    int64_t parked_us;
    uint64_t step;    /* of its last turn */
    bool has_written; /* the reply of the last run or retry depends on runner_commit */
    bool owes_commit, is_stopped;
};

struct decoder {
    bool (*has_room)(struct remote_session *s);                     /* false: it has stalled or paused the session, unless that ends */
    void (*begin)(struct remote_session *s, struct remote_task *t); /* takes the task, and calls remote_session_run */
    void (*retry)(struct remote_session *s);                        /* calls remote_session_retry */
    void (*look_ahead)(struct remote_session *s, const struct remote_task *t); /* see clients/lookahead.h */
    void (*end_turn)(struct remote_session *s);                                /* may free the session */
};

void runner_init_worker(struct runner *r, struct host *h); /* for a runner on a client thread */
void runner_wake(struct runner *r);                        /* any thread, with any locks held */
bool runner_take_wake(struct runner *r);                   /* true once after runner_wake */
void runner_step(struct runner *r, int64_t now_us);        /* gives each session that can go on at most one turn */
int64_t runner_due_us(const struct runner *r, int64_t now_us);
enum status runner_commit(struct runner *r);                 /* of the write-ahead log; call it before replies leave */
void runner_unstall(struct runner *r, struct fifo *stalled); /* their connection has room again */

struct session *session_new_unlisted(struct worker *w, const char *peer); /* CLIENT LIST does not show it, and it has no outbox */
void remote_session_init(struct remote_session *s, struct runner *r, const struct decoder *decoder, const char *peer);
void remote_session_stop(struct remote_session *s); /* it gets no more turns */
void remote_session_fini(struct remote_session *s); /* not while it is aside. The decoder frees the tasks */
static inline bool remote_session_is_aside(const struct remote_session *s) { return s->queue == &s->runner->aside; }

void remote_session_begin_batch(struct remote_session *s); /* the client has taken all earlier replies */
void remote_session_add(struct remote_session *s, struct remote_task *t);
struct remote_task *remote_session_take(struct remote_session *s); /* removes the first task; NULL: there is none */
void remote_session_wake(struct remote_session *s);
void remote_session_pause(struct remote_session *s, enum pause_reason reason, bool is_paused);
void remote_session_resume(struct remote_session *s); /* the client has read its replies */
void remote_session_stall(struct remote_session *s, struct fifo *stalled);
void remote_session_unblock(struct remote_session *s, bool with_error); /* CLIENT UNBLOCK, for the batch's next command that blocks */

/* The runner may have had other steps when these two return, if the session was aside. */
void remote_session_run(struct remote_session *s, struct call *call);
bool remote_session_retry(struct remote_session *s); /* true: the parked command has replied */
/* While no task waits, a decoder may begin requests straight from its input, which saves their copies. It then ends the turn itself. */
bool remote_session_may_begin(struct remote_session *s);
void remote_session_end_turn(struct remote_session *s);

/* The client has already got QUEUED for a command that is refused here, so only EXEC can report the error. */
void remote_put_exec_abort(struct buf *out, struct bytes error);

#endif
