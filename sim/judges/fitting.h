/* Copies, nodes that do not fit, and nodes that are replaced (fitting.c). */
#ifndef ANNEAL_SIM_JUDGES_FITTING_H
#define ANNEAL_SIM_JUDGES_FITTING_H

#include "sim/judges/run.h"

void fitting_look(struct run *r);  /* before each command of a client */
void fitting_check(struct run *r); /* the faults are over, and all nodes agree */

#endif
