/* Watches for the two ways in which a node gets a write before a reset that its writer had (lattice/replication/resets.h). */
#ifndef ANNEAL_SIM_RESETS_H
#define ANNEAL_SIM_RESETS_H

#include <stdbool.h>
#include <stdint.h>

void resets_watch(void);                  /* a run begins */
bool resets_were_skipped(uint32_t shard); /* a node has applied such a write from a store or a log */

#endif
