/* Recoveries at the end of a run (drills.c). */
#ifndef ANNEAL_SIM_DRILLS_H
#define ANNEAL_SIM_DRILLS_H

#include "sim/judges/run.h"

void drills_check(struct run *r); /* all is settled, and the nodes have no clients any more */

#endif
