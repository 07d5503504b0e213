/* Recoveries at the end of a run (drills.c). */
#ifndef ANNEAL_SIM_DRILLS_H
#define ANNEAL_SIM_DRILLS_H

#include "sim/judges/run.h"

/* If all nodes have lost their data, they wait for the dead members, and ask the operator to forget these. Needs the clients. */
void drills_prepare(struct run *r);
void drills_check(struct run *r); /* all is settled, and the nodes have no clients any more */

#endif
