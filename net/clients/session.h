/* One client, in any protocol: its name and address, whether it gave the password, and the command that it waits for. Commands see
 * their client through this struct. server/request.h runs the requests. Sans-I/O.
 *
 * Parking. Some commands must wait: WAIT, DEBUG SLEEP, and all commands during CLIENT PAUSE. They do not block their thread. Instead the
 * session is parked: it runs no other request, and the handler of the command is called again whenever it may be able to go on. The
 * handler of a command that can wait looks like this:
 *
 *     if (!session->waits) {
 *         check the arguments, and note in the session what to wait for        (only in the first call)
 *     }
 *     if (it has happened || now >= session->deadline_us) append the reply
 *     else call_park(call, deadline_us)
 *
 * The handler gets a copy of its arguments. It must append exactly one reply, in the call that does not park. Its keys are locked in every
 * call. CLIENT PAUSE does not delay a command that has begun. A parked session may be freed, with everything that its command noted in it. */
#ifndef ANNEAL_NET_CLIENTS_SESSION_H
#define ANNEAL_NET_CLIENTS_SESSION_H

#include "net/clients/names.h"
#include "net/clients/pubsub.h"
#include "net/clients/transaction.h"
#include "net/clients/worker.h"

/* Whether the client waits in a command such as BLPOP or WAIT, and whether CLIENT UNBLOCK has ended that. Another thread may change BLOCKED into
 * one of the last two. Then the command is called again, as if its time were over, or is replaced by an error. */
enum blocked { BLOCKED_NOT, BLOCKED, UNBLOCKED_BY_TIMEOUT, UNBLOCKED_BY_ERROR };
enum reply_mode { REPLY_ON, REPLY_OFF, REPLY_SKIP_NEXT, REPLY_SKIPPING };

struct command;
struct session {
    struct host *host;
    struct worker *worker; /* of the thread that runs its requests */
    struct outbox *outbox; /* messages that other threads send to this client */
    void *owner;           /* for the code that owns the connection */
    uint64_t id;
    char peer[64], at[64]; /* addresses of the client, and of the server as the client sees it */
    int fd;     /* of its connection; 0: unknown */
    bool local; /* the client is on this machine */
    atomic_bool no_evict; /* CLIENT NO-EVICT ON: its connection is not closed to save memory */
    bool authenticated;
    atomic_bool resp3; /* after HELLO 3; CLIENT LIST shows it */
    bool closing; /* the connection closes once the replies are sent */
    /* Returns true when this client has had enough replies for one turn. NULL: there is no limit. */
    bool (*turn_over)(const void *arg);
    const void *turn_over_arg;
    /* Called when the present request turns out to take long: another thread serves the other clients until it is done. May be NULL. */
    void (*takes_long)(void *owner);
    bool yields; /* its turn has taken its time: other clients come first, and requests may be left */
    bool background; /* it belongs to a job (job.h), which may wait */
    bool slow;   /* its last turn took that long with few commands */
    bool refused; /* the present command was refused before it ran, and its error is not counted yet */
    bool erred;   /* a command has replied with an error since the protocol cleared this */
    /* Turns the error that begins at out[at], which is in RESP, into one of the client's protocol. NULL: the client speaks RESP. */
    void (*reword_error)(struct buf *out, size_t at);
    struct counts *counts; /* of the worker's thread */
    bool times_all; /* SLOWLOG wants to know how long each command took */
    bool is_seen; /* clients that run MONITOR are told of each command */
    bool follows_all; /* one of these two, so the clock is read before and after each command */
    int64_t timed_us; /* when it was read last for that */
    enum reply_mode reply_mode;
    struct buf name;
    int64_t since_us;
    _Atomic int64_t active_us;
    _Atomic(const struct command *) last;
    _Atomic unsigned database; /* the number that it has selected */
    struct names names;
    struct buf seen;    /* tokens of other nodes, whose data the client has seen here, and which this one may not have reached yet */
    int64_t vouched_us; /* the node can still tell what this client has written and read since then (ANNEAL TOKEN) */
    /* One bit for each shard that this client has written to. WAIT waits for these. NULL: none yet. */
    uint64_t *wrote;
    /* Replies to writes that are not in the disk log yet. `unsettled` has their places in `replies`, as pairs (from, to). */
    struct buf unsettled, *replies;
    struct session *next_unsettled; /* in its worker's list, while `listed` */
    bool listed;
    bool writes; /* the current command has written */
    struct transaction *transaction; /* after MULTI or WATCH; else NULL */
    struct tracking *tracking; /* after CLIENT TRACKING; else NULL */
    struct subscriber *subscriber; /* after SUBSCRIBE; else NULL */
    /* Other threads read these: how many commands wait for EXEC, or -1; how many keys are watched; the memory for both. */
    _Atomic int64_t queued;
    _Atomic uint64_t watching, queued_bytes;
    _Atomic uint64_t subscribed[SUBJECTS]; /* how many channels, patterns and shard channels */
    _Atomic int64_t redirect; /* the client that gets its messages of CLIENT TRACKING; 0: itself; -1: it tracks no keys */
    struct {
        _Atomic uint64_t requests, requests_free, replies, memory;
    } bytes; /* that wait in the buffers of its connection */
    /* The rest is for a parked session: its command, with a copy of the arguments. */
    bool parked;
    _Atomic int blocked; /* enum blocked */
    bool waits;          /* the handler has been called at least once */
    int64_t deadline_us; /* of the monotonic clock; INT64_MAX for none */
    int64_t fetch_until_us; /* its keys are evicted, and their values may come until then; 0: they are not (commands/evicted.c) */
    struct buf waiting;
    struct bytes *waiting_argv;
    size_t waiting_argc;
    struct job *job;           /* for EVAL and its kin: the script that runs in a thread of its own; else NULL */
    uint64_t save_number;      /* for SAVE: the checkpoint that it waits for */
    struct gossip_mark *marks; /* for WAIT: the writes that peers must have */
    size_t mark_count;
    struct question *question; /* for reads that ask other nodes (commands/ask.c), */
    int64_t ask_until_us;      /* and until when they do */
    struct matcher *final_keys, *asked_keys; /* its references to the rules of final-deletes and ask-peers (config_matcher) */
    struct census *census;     /* for PUBSUB NUMSUB: the question to other nodes */
    struct waiter **waiters; /* for BLPOP and its kin: its places in the queues of keys (waiters.h) */
    size_t waiter_count;
    unsigned waits_in;     /* the stored database of these keys */
    int64_t retry_us; /* when its command must be called again at the latest */
    bool ready; /* in its worker's list of sessions that may find an item; guarded by ready_lock */
    struct session *next_ready;
    struct session *next, *prev; /* in the host's list */
    atomic_bool monitors; /* after MONITOR */
    struct session *next_monitor;
};

/* If protected mode refuses the client, appends an error to out and sets session->closing. */
struct session *session_new(struct worker *worker, uint64_t id, const char *peer, const char *at, bool local, struct buf *out);
/* Must not be called between a write of this client and worker_commit. */
void session_free(struct session *s);

/* The stored database that the client uses now. */
static inline unsigned session_database(const struct session *s) {
    return databases_stored(&s->host->node->databases, atomic_load_explicit(&s->database, memory_order_relaxed));
}

/* Copies the arguments of a command that must wait, since their buffer will be reused. Does nothing if they are the copy already. */
void session_wait_with(struct session *s, const struct bytes *argv, size_t argc);
/* Frees the copy: the command has replied. */
void session_unpark(struct session *s);

/* Notes that the client has written to a shard. */
void session_wrote(struct session *s, uint32_t shard);
/* Called after each command, whose reply is out[from, to). If the command wrote, notes that its reply depends on the disk log. */
void session_unsettled(struct session *s, struct buf *out, size_t from, size_t to);
/* The writes of this client are in the disk log. If that failed, the replies to them become errors. */
void session_settled(struct session *s, enum status failure);
/* Appends the error -MISCONF: the disk log has failed, so writes are refused. */
void session_reply_misconf(struct buf *out, enum status failure);

#endif
