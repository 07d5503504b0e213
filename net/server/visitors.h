/* The serving end of errands (net/clients/errand.h). A **door** is the line of one asking node. A **visitor** is one of its clients, with an
 * ordinary session here. So transactions, scripts and commands that wait need no code of their own.
 *
 * Errands wait rather than their replies, which may be far longer. A visitor is **queued** while its door's line is full, and **paused** after
 * a window of replies, until its client has read them. So a client that does not read holds up no other.
 *
 * Nothing is sent from here: replies collect in each door's `out`. Their owner is the leader of the voters (net/decider/reign.h), or the guests of
 * a node in a group (net/movers/guests.h). One thread. */
#ifndef ANNEAL_NET_SERVER_VISITORS_H
#define ANNEAL_NET_SERVER_VISITORS_H

#include "core/table.h"
#include "net/server/deadlines.h"
#include "net/server/pipeline.h"
#include "net/server/request.h"
#include "net/voters/mailbox.h"

/* For net/movers/detours.h. */
struct detours {
    uint64_t *shards;        /* a bit for each one that errands have written which came by way of another group; NULL: there is none */
    struct buf first, later; /* replies that wait for `marks`, and those behind them */
    struct buf marks;
    struct written *written, *awaited; /* the writes of `shards`, and those of `marks`; may be NULL */
    uint32_t peers;
    int64_t until_us, ask_us, values_us;
};

struct door {
    struct door *next;
    uint64_t line, node;
    struct buf out, stale; /* the latter goes first */
    size_t notice_bytes;   /* at most so many bytes of events and invalidations wait for its node */
    /* From HELLO and WANT. */
    uint64_t origin, seen;
    struct lineage lineage;
    int64_t wanted_events;
    unsigned wants; /* enum want */
    struct gossip_token token;
    /* SEALED: its HELLO is in a batch. LEAVING: it takes no more errands. LEFT: it has said GOODBYE. */
    enum { DOOR_OPEN, DOOR_GREETED, DOOR_SEALED, DOOR_WELCOME, DOOR_LEAVING, DOOR_LEFT } stage;
    int64_t since_us;         /* GREETED, or LEAVING */
    struct session *listener; /* tracks keys for its node; may be NULL */
    bool has_failed;          /* its owner must close it, and send nothing more */
    bool is_full;             /* visitors join the queue */
    struct visitor *queued, *last_queued;
    size_t backlog;    /* of the line, before the present errands */
    size_t held_bytes; /* that its owner has taken from `out`, and not sent yet */
    uint64_t messages;
    struct detours detours;
    struct table visitors, codes;
    struct mem_account account;
};

struct errand_id {
    uint64_t origin, visitor, number;
};

/* Set `worker`, the two functions and `stopped`, and the rest to zero. */
struct doors {
    struct worker *worker;
    void (*follow_wants)(struct doors *doors);                   /* a door has changed its WANT, or has closed */
    void (*take_facts)(struct doors *doors, struct bytes facts); /* NULL at the leader */
    struct door *first;
    uint64_t served;            /* errands */
    struct deadlines deadlines; /* of visitors that wait */
    struct buf outcomes;        /* parts for the next batch (batch.h) */
    /* The last errand whose script ran too long after it had written. It gets an error if it comes again. While `must_undo`, nothing runs,
     * and the owner must drop all writes since the last batch. */
    struct errand_id stopped;
    bool must_undo;
    uint64_t task_bytes, counted; /* of errands that wait; see queues_count */
    struct buf reply, packed;     /* scratch */
    struct turn turn;
    struct pipeline pipeline;
    struct bytes *argv;
    size_t argv_cap;
};

struct door *doors_find(const struct doors *doors, uint64_t line); /* NULL: there is none */
/* Takes the items of all messages, and runs their errands. A door is opened for a new line. A node's HELLO closes its earlier doors. */
void doors_take_mail(struct doors *doors, struct mailbox *mail);
/* Goes on with the visitors that can. Returns when the next one is due. */
int64_t doors_go_on(struct doors *doors, int64_t now_us);
/* Writes the disk log, as appendfsync says. If that fails, all doors that have replies have failed. */
void doors_commit(struct doors *doors);
void door_leave(struct door *door, int64_t now_us);
bool door_is_idle(const struct door *door); /* no errand without a reply has changed anything */
void door_end_visits(struct doors *doors, struct door *door);
void door_close(struct doors *doors, struct door *door); /* and its line */
void doors_fini(struct doors *doors);

#endif
