/* A **downstream** is a node that forwards requests here, on one stream (forwarding/protocol.h). This file reads the items that concern the
 * whole stream, and passes those of each session on to its runner (served_sessions.h).
 *
 * The **owner** of the downstreams sends their `out`. It is the Raft leader (net/decided/leadership.c), or serving.h.
 * Threads: one at a time, unless a field says otherwise. */
#ifndef ANNEAL_NET_ROUTING_SERVING_DOWNSTREAM_H
#define ANNEAL_NET_ROUTING_SERVING_DOWNSTREAM_H

#include "net/node/mailbox.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/invalidation/event_backlog.h"
#include "persist/decided/raft_log.h"

/* SEALED: the HELLO waits for a Raft commit. LEAVING: new requests are ignored. LEFT: GOODBYE was sent, or the stream has closed. */
enum downstream_stage { DOWNSTREAM_OPEN, DOWNSTREAM_GREETED, DOWNSTREAM_SEALED, DOWNSTREAM_WELCOME, DOWNSTREAM_LEAVING, DOWNSTREAM_LEFT };

/* The first field of the owner's own struct. */
struct downstream {
    struct downstream *next;
    struct worker *worker; /* the owner's */
    uint64_t stream, node, messages;
    enum downstream_stage stage;
    int64_t since_us;      /* when GREETED or LEAVING began */
    bool has_failed;       /* the owner must close it, and send nothing more */
    bool has_written;      /* its requests have; the owner resets it */
    uint64_t late_message; /* the last one with LATE */
    uint64_t writer;       /* of the listener's next invalidation */

    /* From HELLO and WANT. */
    uint64_t origin, seen;
    struct lineage lineage;
    struct gossip_token token;
    int64_t wanted_events;
    unsigned wants; /* enum want */

    struct buf out, stale; /* `stale` is sent first */
    size_t held_bytes;     /* taken from `out` by the owner, but not sent yet */
    size_t notice_bytes;   /* upper bound of the pending events and invalidations */
    struct {
        _Atomic int64_t bytes;                         /* of replies that are not on the stream yet, here and in all runners. Any thread */
        int64_t own_bytes;                             /* the part of `out` and held_bytes */
        struct served_sessions *_Atomic sends_longest; /* its longest reply does not count (forwarding/pieces.h). Any thread */
    } unsent;

    /* The state of other files. Each pointer may be NULL. */
    struct forwarded_scripts *scripts;
    struct session *listener;                 /* tracks keys for the downstream, in a group */
    struct group_served_list *served_list;    /* runners.h */
    struct relayed_writes *relayed;           /* relayed_writes.h */
    struct downstream_copies *_Atomic copies; /* invalidation/copy_streams.h. Any thread */
    pthread_mutex_t copies_lock;              /* held to create, add to or end `copies` */
    struct event_progress {                   /* net/groups/event_stream.h */
        struct event_cursor cursor;           /* of EVENTS_SINCE, until that is answered */
        int64_t expired_since_ms;             /* of EXPIRED_SINCE, until that is answered */
        bool has_cursor;                      /* a whole CURSOR was sent */
    } events;
};

/* Consecutive items of one session, and the state of their downstream when they came. */
struct session_items {
    struct bytes bytes;
    uint64_t session, message;
    enum downstream_stage stage;
    unsigned wants;
    struct session *listener;
    struct forwarded_scripts *scripts;
    bool is_late;
};

struct downstreams {
    const struct downstream_owner *owner;
    struct worker *worker;
    struct downstream *first;
};

struct downstream_owner {
    size_t peer_bytes; /* of its struct for a downstream, which starts as zero */
    bool (*pass_on)(struct downstreams *peers, struct downstream *peer, const struct session_items *items); /* false: malformed */
    /* Reads an item that only this kind of owner gets, or calls unpack_fail. */
    void (*take_item)(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u);
    void (*follow_wants)(struct downstreams *peers);                    /* a downstream has changed its WANT, or has closed */
    void (*retire)(struct downstreams *peers, struct downstream *peer); /* ends the sessions of a closed one, and then frees it */
    bool keeps_earlier_streams;
};

struct downstream *downstreams_find(const struct downstreams *peers, uint64_t stream); /* NULL: there is none */
/* A new stream opens a downstream, and its HELLO closes the earlier ones of that node, unless the owner keeps them. */
void downstreams_take_mail(struct downstreams *peers, struct mailbox *mail);
/* Passes a message on if it has only the items of one session of a welcome downstream. Any locks may be held. */
bool downstreams_try_pass_on(struct downstreams *peers, uint64_t stream, struct bytes message);
void downstreams_fini(struct downstreams *peers);

static inline struct gossip *downstream_gossip(const struct downstream *peer) { return node_wide(host_front(peer->worker->host)->node); }
static inline bool downstream_is_own(const struct downstream *peer) { return peer->origin == peer->worker->host->run_id[0]; }
/* Sends an item ahead of `out`, from within a slow script. The next tick of this node's routes flushes it. Any thread. */
void downstream_send_at_once(const struct downstream *peer, enum serving_item kind, uint64_t a, uint64_t b);
void downstream_count_unsent(struct downstream *peer);                     /* after `out` or held_bytes has changed */
size_t downstream_notice_limit(const struct downstream *peer);             /* of the events and invalidations that it has not read */
void downstream_limit_notices(struct downstream *peer);                    /* sets has_failed beyond that limit */
void downstream_close(struct downstreams *peers, struct downstream *peer); /* closes its stream too */
void downstream_free(struct downstream *peer);

#endif
