/* The work that a thread does for the node between the commands of its clients. Each thread that serves clients has a worker, and calls
 *
 *     worker_commit(w)   after a batch of commands, before their replies are sent: writes them to the disk log, as appendfsync says.
 *                        If that fails, the replies become errors
 *     worker_flush(w)    after the replies are sent: sends the writes to peers
 *     worker_expire(w)   about every 100 ms: removes expired keys. Each thread does so for its share of the shards.
 *                        While worker_is_behind, call it again after a millisecond
 *     worker_tick(w)     then, too: shows that the thread is alive, and lets its hot keys cool down
 *     outboxes_deliver(&w->outboxes, ...)   after outboxes.wake was called
 *     worker_next_ready(w)   then, too, until it returns NULL: the next session that waits (wait.h), and was told that it may go on. Pass it to
 *                        request_retry
 *
 * Sans-I/O: the simulator calls the same functions. */
#ifndef ANNEAL_NET_CLIENTS_WORKER_H
#define ANNEAL_NET_CLIENTS_WORKER_H

#include "net/clients/host.h"
#include "net/clients/hotkeys.h"
#include "net/clients/outbox.h"

struct session;
struct worker {
    struct host *host;
    uint32_t number;           /* of the host's workers, from 0 */
    unsigned reader;           /* its number for lattice/access/readers.h; 0: it always locks */
    struct counts *counts;     /* what its clients' commands did */
    struct session *unsettled; /* list of sessions that wrote in this batch */
    struct outboxes outboxes;  /* messages to its clients; the user of the worker sets wake and arg */
    pthread_mutex_t ready_lock;
    struct session *ready, *last_ready; /* list, the first one to be served first */
    struct interpreter *interpreter; /* runs scripts (scripts.h); NULL until the first one */
    struct hotkeys hotkeys;    /* the keys that its clients use most */
    struct worker_routing *routing; /* NULL until it forwards a request */
    /* For a parked session. True: its client must read replies first, and worker_add_ready tells when it has. May be NULL. */
    bool (*awaits_reader)(struct session *s);
    struct expire_round expiry;
    struct rng rng; /* seeds call_rng, which saves a system call */
    _Atomic int64_t alive_us;  /* when worker_tick was called last; 0: never */
    struct worker *next;       /* in the host's list */
};

/* Initialise all workers before the first command runs. A worker must not move in memory. */
void worker_init(struct worker *w, struct host *host);
/* For a thread without clients of its own. It does no chores, and may be made at any time. */
void worker_init_aside(struct worker *w, struct host *host);
/* Free the sessions first. No thread may send messages to its clients any more. */
void worker_fini(struct worker *w);

/* Gives a session that runs a script a worker of its own, with the interpreter, so that another thread can use the usual worker meanwhile.
 * worker_rejoin ends that, when the request is done. */
void worker_split(struct session *s);
void worker_rejoin(struct worker *usual, struct session *s);

/* Notes that the session has replies to writes, which wait for worker_commit. */
void worker_add_unsettled(struct worker *w, struct session *s);
/* Also returns STATUS_OK if nothing was written, or if there is no log. */
enum status worker_commit(struct worker *w);
void worker_flush(struct worker *w);
void worker_tick(struct worker *w);
/* Adds a session of this worker to its list of ready ones, and wakes its thread. Any thread. The session must not be freed meanwhile. */
void worker_add_ready(struct worker *w, struct session *s);
struct session *worker_next_ready(struct worker *w);
void worker_drop_ready(struct worker *w, struct session *s); /* the session need not be in the list */
bool worker_is_behind(const struct worker *w);
size_t worker_expire(struct worker *w); /* returns how many keys were removed */

#endif
