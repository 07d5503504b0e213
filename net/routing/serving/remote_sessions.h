/* The serving end of protocol.h. A **downstream** is a node that forwards requests here, on one line. Each of its clients gets a **remote
 * session**, which is an ordinary session. So transactions, scripts and blocking commands need no special code.
 *
 * Flow control delays requests, since replies may be far longer. A session is **queued** while its line is full. It is **paused** after a
 * window of replies, until its client has read them. So a client that does not read holds up no other.
 *
 * Replies collect in each downstream's `out`, and the **owner** sends them: the Raft leader (net/consensus/leadership.h), or the serving
 * code of a node in a group (net/slots/serving.h). One thread at a time uses a `struct downstreams`. The leader runs the sessions itself.
 * In a group, the owner passes their items on to the client threads, which each have a **share** of the downstream (net/slots/runners.h). */
#ifndef ANNEAL_NET_ROUTING_SERVING_REMOTE_SESSIONS_H
#define ANNEAL_NET_ROUTING_SERVING_REMOTE_SESSIONS_H

#include "core/table.h"
#include "net/clients/thread_port.h"
#include "net/node/mailbox.h"
#include "net/routing/invalidation/event_cursor.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/forwarding/pieces.h"
#include "net/server/deadlines.h"
#include "net/server/pipeline.h"
#include "net/server/request.h"
#include "persist/decided/raft_log.h"

/* In a group, a request that lists so many bytes of read keys invalidates all of its node's copies instead of listing more. */
#define TRACKED_READS_BYTES_MAX (8U << 20)

/* SEALED: the HELLO waits for a Raft commit. LEAVING: new requests are ignored. LEFT: GOODBYE was sent, or the line has closed. */
enum downstream_stage { DOWNSTREAM_OPEN, DOWNSTREAM_GREETED, DOWNSTREAM_SEALED, DOWNSTREAM_WELCOME, DOWNSTREAM_LEAVING, DOWNSTREAM_LEFT };

struct downstream {
    struct downstream *next;
    struct downstream *whole; /* of a share; else the downstream itself */
    struct shares *shares;    /* may be NULL */
    uint64_t line, node;
    struct buf out, stale; /* `stale` is sent first */
    size_t notice_bytes;   /* upper bound of the pending events and invalidations */
    /* From HELLO and WANT. */
    uint64_t origin, seen;
    struct lineage lineage;
    int64_t wanted_events;
    struct gossip_token token;
    unsigned wants; /* enum want */
    enum downstream_stage stage;
    int64_t since_us;         /* when GREETED or LEAVING began */
    int64_t behind_us;        /* when BEHIND was last sent */
    struct session *listener; /* tracks keys for its node; may be NULL */
    bool has_failed;          /* the owner must close it, and send nothing more */
    bool is_full;             /* sessions must queue */
    bool has_written;         /* since the last WROTE */
    struct fifo queue;        /* sessions waiting for room */
    size_t backlog;           /* bytes on the line and in other shares, before the current requests */
    size_t held_bytes;        /* taken from `out` by the owner, but not sent yet */
    uint64_t messages;
    struct long_replies long_replies;
    struct buf awaits;                     /* the owner's AWAIT items that are not answered yet */
    uint64_t busy_at, unseen_busy;         /* `messages` at the first BUSY that is not answered yet; how many are not */
    uint64_t killed_remote, killed_number; /* of the last WAS_KILLED */
    uint64_t writer;                       /* of the listener's next invalidation */
    struct event_progress {                /* in a group (net/slots/event_stream.h) */
        struct event_cursor cursor;        /* of EVENTS_SINCE, until that is answered */
        int64_t expired_since_ms;          /* of EXPIRED_SINCE, until that is answered */
        bool has_cursor;                   /* a whole CURSOR was sent */
    } events;
    void *owner_state;
    struct table remotes;
    struct mem_account account;
    struct codes *codes;
    int64_t counted;    /* its part of whole->unsent */
    size_t counted_out; /* out.len at that time */
    /* Of a share. */
    unsigned aside;                /* sessions whose slow commands have left the thread */
    struct buf reads;              /* the keys that the replies in `out` track */
    atomic_bool is_tracking;       /* set before such a key is read */
    struct buf tickets;            /* (offset in `out`, ticket)*: see net/slots/ordered_replies.h */
    _Atomic uint64_t first_ticket; /* of these; 0: none */
    /* Of a whole downstream, for all threads. */
    _Atomic uint64_t last_ticket;
    struct worker *worker;                    /* the owner's */
    _Atomic int64_t unsent;                   /* bytes of replies that are not on the line yet */
    struct downstream *_Atomic sends_longest; /* the share whose longest reply does not count there (pieces.h) */
    pthread_mutex_t copies_lock;              /* held to create, add to or end `copies` */
    struct downstream_copies *_Atomic copies; /* of its leaves (copy_lines.h); may be NULL */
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
    /* Called after a logged request has run. At the leader, `outcome` is its origin and its packed reply. */
    void (*note_write)(struct downstreams *peers, struct downstream *peer, const struct session *s, struct bytes outcome);
    void (*free_state)(void *owner_state);
    /* Of an owner with shares, else NULL. `retire` gets a closed downstream, and calls downstream_free when its shares have ended. */
    void (*pass_on)(struct downstreams *peers, struct downstream *peer, uint64_t session, struct bytes items);
    void (*retire)(struct downstreams *peers, struct downstream *peer);
    /* Of shares, else zero. `catch_up` takes the items that were passed on so far. */
    void (*catch_up)(struct downstreams *peers);
    struct thread_port thread;
    struct downstream *first;
    uint64_t served;            /* counts requests */
    struct deadlines deadlines; /* of parked sessions */
    /* The last request whose script timed out after writing. It gets an error if it is resent. While `must_undo` is set, nothing runs, and
     * the owner must drop all writes since the last Raft batch. */
    struct forwarded_id stopped;
    bool must_undo;
    enum busy busy;               /* as the downstreams were told */
    uint64_t task_bytes, counted; /* memory of waiting requests; see queues_count */
    bool owes_commit;             /* for a session that has stepped aside */
    struct remote_scratch *scratch;
};

/* The session is in no list, and gets no messages. The caller sets its login. */
struct session *session_new_remote(struct worker *worker, const char *peer);
struct downstream *remote_downstream(const struct session *s); /* of a session that runs a request */
void remote_draw_ticket(const struct session *s);              /* its request publishes a message */

/* For a slow script. If it holds the leader's thread, the other nodes tell their clients BUSY. Shards may be locked. */
void remote_script_is_busy(const struct session *s, bool is_function);
void remote_script_ends(const struct session *s, bool was_killed);

struct downstream *downstreams_find(const struct downstreams *peers, uint64_t line); /* NULL: there is none */
/* Handles all messages, and runs their requests. A new line opens a downstream, and HELLO closes that node's earlier ones. */
void downstreams_take_mail(struct downstreams *peers, struct mailbox *mail);
/* Passes a message on if it has only the items of one session of a welcome downstream. It may be called with any locks held. */
bool downstreams_try_pass_on(struct downstreams *peers, uint64_t line, struct bytes message);
bool downstream_take_items(struct downstreams *peers, struct downstream *peer, struct bytes items); /* false: they are malformed */
bool downstream_is_aside(const struct downstream *peer, uint64_t session);                          /* its items must wait */
void downstream_count_unsent(const struct downstreams *peers, struct downstream *peer); /* after `out` or held_bytes has changed */
/* Resumes the sessions that are ready. Returns when the next one is due. */
int64_t downstreams_go_on(struct downstreams *peers, int64_t now_us);
/* Commits the write-ahead log, as appendfsync says. On an error, each downstream with unsent replies fails. */
void downstreams_commit(struct downstreams *peers);
size_t downstreams_notice_limit(const struct downstreams *peers); /* of the events and invalidations that one node has not read */
void downstream_limit_notices(const struct downstreams *peers, struct downstream *peer); /* after sending; sets has_failed beyond it */
void downstream_leave(struct downstream *peer, int64_t now_us);
bool downstream_is_idle(const struct downstream *peer);                           /* no unanswered request has changed anything */
void downstream_end_sessions(struct downstreams *peers, struct downstream *peer); /* but those that are aside */
void downstream_close(struct downstreams *peers, struct downstream *peer);        /* closes its line too */
void downstream_free(struct downstreams *peers, struct downstream *peer);
void downstreams_fini(struct downstreams *peers);

#endif
