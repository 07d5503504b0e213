/* Removes the expired keys of a node, and bounds the memory of those that wait for a member (lattice/expiry/held.h).
 *
 * While a member is unreachable, expired keys may take what stuck resets and revocations leave of the budget (budget.h).
 * Beyond that the oldest are removed early. A node that reaches no majority is the one most likely to have missed a longer
 * expiry. So it keeps expired keys until it is full, or without a limit until they take the budget and all the memory that it used when
 * the partition began.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_EXPIRE_H
#define ANNEAL_NET_NODE_EXPIRE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Part of a node. Starts as {0}. */
struct expire {
    _Atomic uint64_t early;     /* keys removed before all members had confirmed their expiry */
    _Atomic uint64_t had_bytes; /* the node's memory when it last reached a majority */
    _Atomic uint32_t next_shard;
    uint64_t warned_of; /* see expire_warns */
    int64_t warned_us;
};

/* The position of a thread in its shards. Starts as {0}. */
struct expire_round {
    uint32_t next;
    bool goes_on;    /* the last call has left work */
    bool only_hides; /* the caller sets it: expired keys are not removed */
    int64_t paused_us;
};

struct node;
/* Removes expired keys from the shards first, first + step, first + 2 * step ..., and returns how many. A call takes a few milliseconds at most.
 * Call it about every 100 ms, and while round->goes_on, as soon as clients have had their turn. */
size_t expire_slice(struct node *node, uint32_t first, uint32_t step, struct expire_round *round);
static inline size_t node_expire(struct node *node, uint32_t first, uint32_t step) {
    struct expire_round round = {0};
    return expire_slice(node, first, step, &round);
}
void expire_catch_up(struct node *node, uint32_t shard); /* notices all keys of a shard that have expired by now */
/* Removes about `bytes` of held keys, the oldest of each shard first. Returns the count. */
size_t expire_early(struct node *node, uint64_t bytes);
/* Brings back expired keys whose TTL another node has extended (lattice/expiry/revival.h). Call it after each frame. */
void expire_revive(struct node *node);
/* For an import, whose source may have extended any key: all members keep those that expire from this time on. 0: none. */
void expire_hold(struct node *node, int64_t from_ms);
/* Returns how many keys were removed early since the last warning, once a minute at most; else 0. One thread calls it. */
uint64_t expire_warns(struct node *node);

#endif
