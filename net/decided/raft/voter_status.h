/* The status of the voters for ANNEAL VOTERS, ANNEAL NODES, INFO and the dashboard. It comes from the voter table, so any node has it. */
#ifndef ANNEAL_NET_DECIDED_RAFT_VOTER_STATUS_H
#define ANNEAL_NET_DECIDED_RAFT_VOTER_STATUS_H

#include "net/decided/raft/voter_table.h"

#define VOTER_STATUS_LINES_MAX 64U

struct voter_status {
    uint64_t leader; /* the leader's node id; 0: no leader is reachable */
    uint64_t term, index;
    size_t voters, voters_up, voters_full;
    unsigned sync_ms;    /* sync time of the slowest voter that is up */
    uint64_t lag;        /* the greatest lag among the voters that are up */
    bool options_differ; /* this node and the voters that are up have different rules in their options */
    struct summary summary;
    size_t count;
    struct voter_status_line { /* the members first, then other nodes with `voter yes` */
        uint64_t node;
        const char *role; /* leader, follower, catching-up, founding, spare */
        bool votes;
        bool is_up;   /* the voter is reachable, has its Raft log, and can write it */
        uint64_t lag; /* committed entries that the voter lacks, as last announced by the leader */
        unsigned sync_ms;
        bool is_full;
    } lines[VOTER_STATUS_LINES_MAX];
};

void voter_status_read(struct voter_table *voter_table, struct voter_status *out);
const struct voter_status_line *voter_status_find(const struct voter_status *status, uint64_t node); /* NULL: the node has `voter no` */

#endif
