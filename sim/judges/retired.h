/* A node's vector does not tell how many writes a retired replica has made (lattice/values/past.h), and the judges need to know. So the simulator
 * notes what each step has covered. Writes that turn up later count as missing. */
#ifndef ANNEAL_SIM_RETIRED_H
#define ANNEAL_SIM_RETIRED_H

#include "lattice/values/past.h"
#include "sim/judges/model.h"

/* Stores the replicas whose writes the vector has, also the retired ones, and returns how many there are. They take no locks of shards. */
uint32_t retired_expand(struct replicas *replicas, uint32_t shard, const struct vclock *v, struct model_seen *out, uint32_t most);
uint64_t retired_counter(struct replicas *replicas, uint32_t shard, const struct vclock *v, struct replica_id id);
void retired_forget(void); /* the run has ended */

#endif
