/* The serving end of protocol.h. A **downstream** is a node that forwards requests here, on one line. Each of its clients gets a **remote
 * session**, which is an ordinary session. So transactions, scripts and blocking commands need no special code.
 *
 * Flow control delays requests, since replies may be far longer. A session is **queued** while its line is full. It is **paused** after a
 * window of replies, until its client has read them. So a client that does not read holds up no other.
 *
 * Replies collect in each downstream's `out`, and the **owner** sends them: the Raft leader (net/consensus/leadership.h), or the serving
 * thread of a node in a group (net/slots/serving.h). One thread. */
#ifndef ANNEAL_NET_ROUTING_REMOTE_SESSIONS_H
#define ANNEAL_NET_ROUTING_REMOTE_SESSIONS_H

#include "core/table.h"
#include "net/node/mailbox.h"
#include "net/routing/event_cursor.h"
#include "net/routing/forward.h"
#include "net/routing/pieces.h"
#include "net/server/deadlines.h"
#include "net/server/pipeline.h"
#include "net/server/request.h"
#include "persist/decided/raft_log.h"

struct downstream {
    struct downstream *next;
    uint64_t line, node;
    struct buf out, stale; /* `stale` is sent first */
    size_t notice_bytes;   /* upper bound of the pending events and invalidations */
    /* From HELLO and WANT. */
    uint64_t origin, seen;
    struct lineage lineage;
    int64_t wanted_events;
    unsigned wants; /* enum want */
    struct gossip_token token;
    /* SEALED: the HELLO waits for a Raft commit. LEAVING: new requests are ignored. LEFT: GOODBYE was sent. */
    enum { DOWNSTREAM_OPEN, DOWNSTREAM_GREETED, DOWNSTREAM_SEALED, DOWNSTREAM_WELCOME, DOWNSTREAM_LEAVING, DOWNSTREAM_LEFT } stage;
    int64_t since_us;         /* when GREETED or LEAVING began */
    int64_t behind_us;        /* when BEHIND was last sent */
    struct session *listener; /* tracks keys for its node; may be NULL */
    bool has_failed;          /* the owner must close it, and send nothing more */
    bool is_full;             /* sessions must queue */
    struct fifo queue;        /* sessions waiting for room */
    size_t backlog;           /* the line's backlog before the current requests */
    size_t held_bytes;        /* taken from `out` by the owner, but not sent yet */
    uint64_t messages;
    struct long_replies long_replies;
    bool has_written;                      /* since the last WROTE */
    struct buf awaits;                     /* the owner's AWAIT items that are not answered yet */
    uint64_t busy_at, unseen_busy;         /* `messages` at the first BUSY that is not answered yet; how many are not */
    uint64_t killed_remote, killed_number; /* of the last WAS_KILLED */
    uint64_t writer;                       /* of the listener's next invalidation */
    struct event_progress {                /* in a group (net/slots/event_stream.h) */
        struct event_cursor cursor;        /* of EVENTS_SINCE, until that is answered */
        int64_t expired_since_ms;          /* of EXPIRED_SINCE, until that is answered */
        bool has_cursor;                   /* a whole CURSOR was sent */
    } events;
    struct downstream_copies *copies; /* of its leaves (copy_lines.h); may be NULL */
    void *owner_state;
    struct table remotes, codes;
    struct mem_account account;
};

struct forwarded_id {
    uint64_t origin, remote, number;
};

/* Set `worker`, the functions and `stopped`, and the rest to zero. */
struct downstreams {
    struct worker *worker;
    void (*follow_wants)(struct downstreams *peers);                   /* a downstream has changed its WANT, or has closed */
    void (*take_facts)(struct downstreams *peers, struct bytes facts); /* NULL at the leader */
    void (*take_await)(struct downstreams *peers, struct downstream *peer, struct unpacker *u); /* NULL at the leader */
    /* Called after a logged request has run. `outcome` is its origin and its packed reply. */
    void (*note_write)(struct downstreams *peers, struct downstream *peer, const struct session *s, struct bytes outcome);
    void (*free_state)(void *owner_state);
    struct downstream *first;
    uint64_t served;            /* counts requests */
    struct deadlines deadlines; /* of parked sessions */
    /* The last request whose script timed out after writing. It gets an error if it is resent. While `must_undo` is set, nothing runs, and
     * the owner must drop all writes since the last Raft batch. */
    struct forwarded_id stopped;
    bool must_undo;
    enum busy busy;               /* as the downstreams were told */
    uint64_t task_bytes, counted; /* memory of waiting requests; see queues_count */
    struct buf reply, packed;     /* scratch */
    struct turn turn;
    struct pipeline pipeline;
    struct bytes *argv;
    size_t argv_cap;
};

/* The session is in no list, and gets no messages. The caller sets its login. */
struct session *session_new_remote(struct worker *worker, const char *peer);
struct downstream *remote_downstream(const struct session *s); /* of a session that runs a request */

/* For a slow script. If it holds the thread that serves other nodes, these tell their clients BUSY. Shards may be locked. */
void remote_script_is_busy(const struct session *s, bool is_function);
void remote_script_ends(const struct session *s, bool was_killed);

struct downstream *downstreams_find(const struct downstreams *peers, uint64_t line); /* NULL: there is none */
/* Handles all messages, and runs their requests. A new line opens a downstream, and HELLO closes that node's earlier ones. */
void downstreams_take_mail(struct downstreams *peers, struct mailbox *mail);
/* Resumes the sessions that are ready. Returns when the next one is due. */
int64_t downstreams_go_on(struct downstreams *peers, int64_t now_us);
/* Commits the write-ahead log, as appendfsync says. On an error, each downstream with unsent replies fails. */
void downstreams_commit(struct downstreams *peers);
size_t downstreams_notice_limit(const struct downstreams *peers); /* of the events and invalidations that one node has not read */
void downstream_limit_notices(const struct downstreams *peers, struct downstream *peer); /* after sending; sets has_failed beyond it */
void downstream_leave(struct downstream *peer, int64_t now_us);
bool downstream_is_idle(const struct downstream *peer); /* no unanswered request has changed anything */
void downstream_end_sessions(struct downstreams *peers, struct downstream *peer);
void downstream_close(struct downstreams *peers, struct downstream *peer); /* closes its line too */
void downstreams_fini(struct downstreams *peers);

#endif
