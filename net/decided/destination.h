/* The Raft leader as a destination (net/routing/destination.h). Every node has this part, voter or not.
 *
 * A forwarded request runs at most once, even if the leader changes. The reply to a write is in the Raft log with the write. So the next
 * leader sends the replies that its predecessor owed, and all other requests are sent again. Clients notice only a pause. When no leader
 * has answered for decided-timeout-ms, all requests fail, and new ones do so at once. */
#ifndef ANNEAL_NET_DECIDED_DESTINATION_H
#define ANNEAL_NET_DECIDED_DESTINATION_H

#include "net/decided/raft/voter.h"
#include "net/routing/forwarding/route.h"

struct consensus {
    struct voter_table *voter_table;
    struct route *route;
    atomic_uint voters_trip_ms, voters_sync_ms;
    struct rule_participant *rule_participant;
    struct voter *_Atomic voter;      /* NULL: this node is not a voter */
    _Atomic int64_t backup_behind_ms; /* lag of the Raft backup in the object store */
    _Atomic uint64_t backup_failures;
    atomic_bool disk_fails;      /* see voter_view */
    const char *_Atomic refusal; /* the error for writes while this node leads, or NULL */
    atomic_bool restore_lacks_object;
    pthread_mutex_t lock; /* guards backup_error */
    char backup_error[METRIC_MESSAGE_BYTES];
};
static inline struct consensus *host_consensus(const struct host *h) { return h->router->consensus; }
const char *consensus_why_unready(const struct host *h); /* see voter_why_unready */

#endif
