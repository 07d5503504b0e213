/* A shard is quiet while none of its keys is reserved (reserved.h). Reservations that span round trips may overlap for ever, so new ones
 * give way to work that needs a quiet shard: a pull, a flush, a backup or a migration. Times are monotonic. Hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_QUIET_H
#define ANNEAL_LATTICE_REPLICATION_QUIET_H

#include "lattice/replication/reserved.h"

/* True if only `owner`, which may be NULL, has reserved keys. If not, ask again within 50 ms. */
bool shard_ask_quiet(struct shard *shard, const void *owner, int64_t now_us);
bool shard_wants_quiet(const struct shard *shard, int64_t now_us); /* a new reservation should wait */

#endif
