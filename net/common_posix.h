/* The thread that carries scripts, users and purges between groups (groups/common.h). For main.c. */
#ifndef ANNEAL_NET_COMMON_POSIX_H
#define ANNEAL_NET_COMMON_POSIX_H

#include "net/start_posix.h"

/* Call it when the node has the data of its group. Nothing is started for a node without a group. False: a->error says why. */
bool courier_start(struct app *a);
void courier_stop(struct app *a);

#endif
