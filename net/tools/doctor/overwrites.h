/* Finds the prefixes whose concurrent writes keep overwriting each other. It reads the node's latest conflicts, so merges pay nothing.
 *
 * Threads: one at a time, with no shard locked. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_OVERWRITES_H
#define ANNEAL_NET_TOOLS_DOCTOR_OVERWRITES_H

#include "net/tools/doctor/evidence.h"

#define OVERWRITES_LEAST 5U /* a clue's count from which it is reported */

/* Adds clues for the conflicts after the number *last, and advances it. A prefix counts once in a call. */
void overwrites_sample(const struct host *h, const struct matcher *cache_keys, uint64_t *last);

#endif
