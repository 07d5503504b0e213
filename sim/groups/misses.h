/* Notes the plain reads that found their key evicted, so that the judge of families demands all others. */
#ifndef ANNEAL_SIM_GROUPS_MISSES_H
#define ANNEAL_SIM_GROUPS_MISSES_H

#include "sim/groups/trial.h"

void misses_watch(struct trial *t); /* NULL: the run is over */
/* True if a node has looked for the key's value since then, and could not get it, or may have waited for `evicted-reads-ms`. */
bool misses_have(uint64_t key_hash, int64_t since_us);

#endif
