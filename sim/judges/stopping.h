/* Nodes that stop in good order (stopping.c). */
#ifndef ANNEAL_SIM_STOPPING_H
#define ANNEAL_SIM_STOPPING_H

#include "sim/judges/run.h"

void stopping_acts(struct run *r); /* before each command of a client */

#endif
