/* MONITOR: clients that see each command that other clients run.
 *
 * While there is such a client, the threads tell of each command (engine/timed.h). They notice a new one when they next look at the
 * clock, so a pipeline that runs at that moment may go on unseen for up to 16 commands. Messages go through outboxes (outbox.h): a client
 * that reads too slowly is disconnected, and delays nobody.
 *
 * Threads: a lock guards the list. */
#ifndef ANNEAL_NET_CLIENTS_MONITORS_H
#define ANNEAL_NET_CLIENTS_MONITORS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "core/bytes.h"

struct session;
struct monitors {
    pthread_mutex_t lock;
    struct session *first; /* joined by session->next_monitor */
    atomic_uint count;
};

void monitors_init(struct monitors *m);
void monitors_fini(struct monitors *m);
static inline bool monitors_watch(const struct monitors *m) { return atomic_load_explicit(&m->count, memory_order_relaxed) != 0; }
/* For the client's own thread. Both do nothing if nothing changes. */
void monitors_add(struct session *s);
void monitors_remove(struct session *s);
/* Sends a line to all of them. */
void monitors_tell(struct monitors *m, struct bytes line);

#endif
