/* How anneal-server stops without losing writes. For main.c. */
#ifndef ANNEAL_NET_MAIN_STOP_POSIX_H
#define ANNEAL_NET_MAIN_STOP_POSIX_H

#include "gossip/services/before_stop.h"
#include "net/main/start_posix.h"

enum stop_code { STOP_WELL, STOP_FAILED, STOP_LOST_WRITES }; /* the exit code of the process */

/* Returns the next signal of a signalfd; 0: there is none. */
uint32_t stop_take_signal(int signals);
int64_t stop_store_deadline_us(const struct app *a); /* for a stop that begins now */
/* Waits until the peers and the object store have this node's writes, for shutdown-timeout at most, and closes a->durable. No client may write any more.
 * The signal that ends the server must have been taken. */
enum stop_code stop_node(struct app *a, struct before_stop *before_stop, int signals);

#endif
