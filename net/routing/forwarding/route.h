/* Carries this node's forwarded requests (protocol.h) to one destination, and their replies back.
 *
 * While the stream is full, requests stay with their clients, which take turns. So they count in maxmemory-clients, and end with the
 * client.
 *
 * Threads: any. The route's lock guards the fields marked "guarded". */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_ROUTE_H
#define ANNEAL_NET_ROUTING_FORWARDING_ROUTE_H

#include "core/fifo.h"
#include "net/routing/destination.h"
#include "net/routing/forwarding/protocol.h"

/* REFUSED: the request has changed nothing. UNKNOWN: it may have run. */
enum forwarded_state { FORWARDED_WAITS, FORWARDED_SENT, FORWARDED_REPLIED, FORWARDED_REFUSED, FORWARDED_UNKNOWN };

struct command;
/* Appends the reply of a deferred command (forward.h). It must take the replies of its `parts` requests. */
typedef void deferred_finish(struct session *s, const struct command *command, struct bytes state, size_t parts, struct buf *out);

/* The thread that reads the reply is not the client's. So the fields that it uses come first, and few cache lines move. */
struct forwarded {
    struct forwarded *later; /* the client's next request to this destination */
    uint64_t number;
    struct buf bytes;                   /* the request, and then the reply */
    _Atomic enum forwarded_state state; /* from FORWARDED_REPLIED on, the client owns the request again */
    unsigned database;                  /* selected after the request has run */
    unsigned flags;                     /* enum reply_flag */
    bool writes, blocks;
    uint8_t short_report_len, short_report[9]; /* in place of `report`, if that fits */
    uint64_t lasts_ms;
    struct forwarded *next;        /* the client's next request */
    struct sender *sender;         /* NULL: the command ran here, and its reply waits for its turn */
    const struct command *command; /* for statistics */
    enum unblock unblock;          /* guarded */
    atomic_bool is_paused;         /* waits for `resume` of its carrier */
    bool tracks;
    bool is_logged;      /* this request or a later one of its batch writes */
    bool is_muted;       /* the client wants no reply */
    bool is_reported;    /* the request is a whole command, which its report counts */
    bool was_killed;     /* guarded */
    bool is_withdrawn;   /* guarded; see route_withdraw */
    bool holds_posts;    /* its messages wait in `posts` for the earlier replies of other destinations */
    bool keeps_database; /* its reply does not change the client's database */
    size_t counted;      /* bytes of a long reply charged to the quota (quota.h) */
    struct attached attached;
    uint64_t fill_id;                   /* for a hot copy of the reply (hot_copies.h); 0: none */
    uint64_t request_tag, reply_number; /* the session's, when the command was read */
    deferred_finish *finish;            /* NULL unless the command is deferred; `bytes` is then its state */
    size_t parts;
    struct arriving { /* a reply that comes in pieces; guarded */
        struct buf bytes;
        size_t received, total;
        bool has_reply, is_refused;
    } pieces;
    struct buf report, posts;
    void *held; /* of a read that a leaf may answer itself (net/leaf/local_commands.h); else NULL */
};
static inline struct bytes forwarded_report(const struct forwarded *e) {
    return e->short_report_len ? bytes_of(e->short_report, e->short_report_len) : buf_bytes(&e->report);
}
/* For a walk over requests: prefetches the bytes of the next one, and the request after it, which may be NULL. */
static inline void forwarded_prefetch(const struct forwarded *next, const struct forwarded *after) {
    __builtin_prefetch(next->bytes.data, 1);
    if (next->bytes.cap > LINE_BYTES) __builtin_prefetch(next->bytes.data + LINE_BYTES, 1);
    __builtin_prefetch(after, 1);
}
/* Charges a reply to the quota. False: memory is short, so this long reply to a read must become an error. */
bool forwarded_admit_reply(struct host *h, struct forwarded *e, size_t len);
void forwarded_forget_pieces(struct host *h, struct forwarded *e);
static inline bool forwarded_has_ended(const struct forwarded *e) {
    return atomic_load_explicit(&e->state, memory_order_acquire) >= FORWARDED_REPLIED;
}

/* The state of one client on one route. */
struct sender {
    struct session *session;
    struct worker *worker; /* woken by worker_add_ready when requests end */
    struct route *route;
    unsigned destination;
    uint64_t number;
    struct forwarded *open; /* the first unfinished request; guarded, as are `wrote_on` and the bytes of open requests */
    uint64_t wrote_on;      /* the stream that carried the last write; 0: none */
    uint64_t message;       /* the number of the message that carried the open requests; guarded */
    struct forwarded *unsent, *last_unsent;
    size_t uploaded;         /* bytes of its last request that have left in pieces; guarded */
    struct fifo_link queued; /* while waiting for room on the stream; guarded */
};

#define ROUTE_COUNTS(X)                                                                                                                    \
    X(commands, COUNTER, COUNT, "commands and transactions that clients of this node have sent to the leader")                             \
    X(commands_refused, COUNTER, COUNT, "commands that got TRYAGAIN, since no leader was reachable")                                       \
    X(commands_unknown, COUNTER, COUNT, "commands whose connection was closed, since their outcome is unknown")                            \
    X(leader_changes, COUNTER, COUNT, "times that this node has learned of a new leader")                                                  \
    X(available, GAUGE, YES, "whether a leader answers this node")
struct route_counts {
    ROUTE_COUNTS(METRIC_FIELD)
};

struct route *route_new(struct host *host, unsigned destination);
struct route *route_new_for_expiries(struct host *host); /* to a peer in the own group; it carries only the event `expired` */
void route_free(struct route *r);                        /* free the sessions first */
void route_set_target(void *route, uint64_t node);       /* 0: the group has no node that serves, so requests fail at once */
void route_tick(struct route *r);                        /* about every 100 ms */
void route_counts(struct route *r, struct route_counts *out);

/* The part of a route that its destination sees. */
struct route_link {
    struct host *host;
    unsigned number;       /* of the destination */
    uint64_t node, stream; /* 0: none */
    bool is_welcome;       /* the node takes requests on this stream */
    bool has_no_target;    /* no node of the destination serves */
    bool has_tracked;      /* a request on this stream has asked to track its keys */
    bool is_for_expiries;
    int64_t heard_us, aimed_us, trip_ms;
    uint64_t open_count;              /* senders with open requests */
    uint64_t preamble_at, relayed_at; /* for put_preamble; 0 on a new stream */

    uint64_t served_by;             /* the node of the last WELCOME */
    struct gossip_token last_token; /* of its GOODBYE; {0}: none */
    bool has_left;                  /* route_leave has ended that stream, and no other one was tried yet */
    bool has_returned;              /* that node has taken the stream again, after another one was behind */
};
static inline int64_t route_silence_us(const struct route_link *l) { return node_now(l->host->node).mono_us - l->heard_us; }
struct route_link route_look(struct route *r);
uint64_t route_tell(struct route *r, struct bytes item); /* sends an item, and returns its stream; 0: there is none */
void route_leave(struct route *r);                       /* closes the stream gracefully, so that no request fails */
/* Like route_leave, but also closes a stream that has taken no requests yet, or any if `is_forced`. Requests that have not run wait for the
 * next node. Returns true if no stream is left. */
bool route_close(struct route *r, bool is_forced);
/* For a node that stops. Requests on a closed route wait until their client is disconnected, unless their batch has other parts. Those may
 * have run, and their replies must get out, so such requests are refused. */
void route_refuse_mixed(struct route *r);
void route_hold_blocking(struct route *r); /* from now on, batches that may block are not sent */
void route_withdraw(struct forwarded *e);  /* see routing_withdraw; it is the only request of its batch */

extern const struct carrier route_carrier; /* call gossip_streams_flush after `send` */
/* Tells whether the sender has written, and whether its current node took those writes. `forgets` resets WROTE_ON_LOST_NODE. */
enum writes_there { WROTE_NOTHING, WROTE_THERE, WROTE_ON_LOST_NODE };
enum writes_there route_writes_of(struct route *r, struct sender *c, bool forgets);

#endif
