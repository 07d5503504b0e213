/* Two nodes with real gossip, on a network in memory, and with a clock that moves only when they wait. The first one has a client. */
#ifndef ANNEAL_TEST_COSTS_PAIR_H
#define ANNEAL_TEST_COSTS_PAIR_H

#include "core/bytes.h"

/* Steps (steps.h) on the node of the client, and on its peer. */
struct cost {
    uint64_t of[2];
    uint64_t of_turn[2]; /* the most in one turn */
};

void pair_open(void); /* there is one pair in a process, until it ends */
/* Sends requests. Returns their replies, which stay until the next call, once the peer has all writes. Adds the steps to *cost. */
struct bytes pair_ask(struct bytes requests, bool to_memcached, struct cost *cost);
/* Lets time pass, in which both nodes do their chores. Returns the longest that each held a shard or a thread of clients. */
struct cost pair_rest(int64_t ms);
void pair_rest_until_second(void); /* then the same timers fall into a case, however long its data took */
void pair_partition(void);
struct cost pair_heal(int64_t ms); /* pair_rest, in which the peer must catch up without the replication log */

#endif
