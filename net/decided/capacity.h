/* Says how much memory the decided keys may take on a voter. They count towards its maxmemory, and are never evicted. They may push all
 * merged keys out, if the policy allows it. */
#ifndef ANNEAL_NET_DECIDED_CAPACITY_H
#define ANNEAL_NET_DECIDED_CAPACITY_H

#include "net/clients/host.h"
#include "net/decided/raft/voter_table.h"

/* `own` is the size of the decided keys. May evict merged keys, so no shard may be locked. */
struct voter_capacity voter_capacity_of(const struct host *h, uint64_t own);

#endif
