/* Copies, nodes that do not fit, and nodes that are replaced (reply_limit.c). */
#ifndef ANNEAL_SIM_JUDGES_REPLY_LIMIT_H
#define ANNEAL_SIM_JUDGES_REPLY_LIMIT_H

#include "sim/judges/run.h"

void fitting_look(struct run *r);  /* before each command of a client */
void fitting_check(struct run *r); /* the faults are over, and all nodes agree */

#endif
