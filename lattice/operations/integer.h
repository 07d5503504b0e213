/* INCRBY as one step, which decodes the counter only once. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_OPERATIONS_INTEGER_H
#define ANNEAL_LATTICE_OPERATIONS_INTEGER_H

#include "lattice/shard.h"

/* `key` is the string that shard_find has returned, or NULL. STATUS_ERR_INVALID: the value is not an integer. STATUS_ERR_OVERFLOW: the sum
 * is out of range. */
enum status shard_add_integer(struct shard *shard, struct key_ref ref, struct key *key, int64_t by, int64_t now_ms,
                              int64_t *sum) MUST_CHECK;

#endif
