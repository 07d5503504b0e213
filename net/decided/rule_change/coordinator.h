/* The leader's part in a change of the rule. README.md explains the stages. It runs on the leader's thread, between commands. */
#ifndef ANNEAL_NET_DECIDED_RULE_CHANGE_COORDINATOR_H
#define ANNEAL_NET_DECIDED_RULE_CHANGE_COORDINATOR_H

#include "net/decided/destination.h"
#include "net/decided/replica/replica.h"

struct rule_coordinator_config {
    struct host *host; /* of the decided keys; the coordinator sets and owns its rule */
    const struct replica *replica;
    struct lineage lineage;
    struct waker waker;
    void (*log_rule)(void *arg, struct bytes text); /* gives the replica this rule, and puts it into the next batch */
    void *arg;
};

struct log_progress {
    bool is_committed, is_stored; /* the last rule is committed; it is also in the object store, if any */
    bool has_room;                /* few batches are uncommitted */
    uint64_t majority_bytes;      /* the limit that the maxmemory of the other voters sets */
};

struct rule_coordinator *rule_coordinator_new(const struct rule_coordinator_config *config);
void rule_coordinator_free(struct rule_coordinator *c);
int64_t rule_coordinator_step(struct rule_coordinator *c, struct log_progress log, int64_t now_us); /* returns when to call again */
bool rule_coordinator_holds_requests(const struct rule_coordinator *c); /* true while commands wait for the first rule */

#endif
