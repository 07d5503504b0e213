/* A member that was declared gone comes back with its data. Other judges see to it that all nodes then show its writes, once. This one checks
 * that no node drops data unless the manual allows it. */
#ifndef ANNEAL_SIM_RETURNS_H
#define ANNEAL_SIM_RETURNS_H

#include "sim/judges/run.h"

void returns_watch(struct run *r); /* NULL: the run is over */
bool returns_may_have_outsider(const struct run *r);
void returns_check(struct run *r); /* after the counts of all nodes were added up */

#endif
