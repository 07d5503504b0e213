/* Large values in runs with regions. One from another region may be a miss while it is on its way, or if all its holders have died. Every
 * other reply goes to the judges, so an old value is found as ever. */
#ifndef ANNEAL_SIM_FAR_VALUES_H
#define ANNEAL_SIM_FAR_VALUES_H

#include "sim/judges/run.h"

void far_values_open(struct run *r);
void far_values_close(void);
/* Writes the command to r->whole, with padding for some values (--pads). Also notes which values no large node backs. */
void far_values_put_command(struct run *r, int argc, const char *const *argv);
/* These two take a key of the database that the node's client has selected. */
bool far_value_is_coming(struct run *r, uint32_t index, const char *key);
bool far_value_was_lost(struct run *r, uint32_t index, const char *key);
/* True if the reply to a read is a miss for one of these two reasons. */
bool far_value_missed(struct run *r, uint32_t index, int argc, const char *const *argv, struct bytes reply);
/* All nodes evict, and only one that is out of reach may have the value. A write would delete the key, so a read misses it. */
bool far_value_is_away(struct run *r, uint32_t index, const char *key);
/* A node that reaches a larger one may drop values, but deletes no key: its writers wait. */
void far_values_judge_eviction(struct run *r, const struct node *node, const struct mutation *m);

#endif
