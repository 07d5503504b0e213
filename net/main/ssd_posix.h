/* The directory and the threads of a node's values on the SSD (node/tier/tier.h). */
#ifndef ANNEAL_NET_MAIN_SSD_POSIX_H
#define ANNEAL_NET_MAIN_SSD_POSIX_H

#include "net/main/start_posix.h"

/* Call it right after start_node. It does nothing without ssd-dir. False: a->error says why. */
bool ssd_threads_open(struct app *a);
bool ssd_threads_start(struct app *a); /* when clients may be woken */
void ssd_threads_stop(struct app *a);  /* call it after the last checkpoint, which needs the threads */
void ssd_threads_free(struct app *a);  /* after node_free */
bool ssd_check(struct app *a);         /* for check_posix.h */

#endif
