/* Bounds the **bookkeeping** of a node: memory that it keeps for other members, and that eviction cannot free.
 *
 * Four things grow while a member is unreachable: the replication log, resets of counters, expired keys, and revocations. They share one **budget**: an
 * eighth of maxmemory, or without a limit a quarter of the data and at least 64 MB. Beyond it, the cheapest is given up first:
 *
 *   1. The replication log. The member then catches up by comparing cells.
 *   2. Resets of the increments of reachable members (gossip/replication/stable.c). The others are **stuck**.
 *   3. Expired keys, the oldest first (expire.h).
 *   4. The member, if stuck resets and revocations take three quarters of the budget. A majority declares it gone.
 *
 * Revocations are never given up. On a node that evicts, one application cannot add more than three quarters of the budget.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_BUDGET_H
#define ANNEAL_NET_NODE_BUDGET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "core/mem.h"

/* Part of a node. */
struct budget {
    uint64_t least_bytes; /* the minimum budget without maxmemory */
    _Atomic int64_t trimmed_us;
    int64_t warns_us;                            /* see budget_warns; 0: the node is within its limit */
    atomic_bool is_overfull;                     /* as the last REVOKE found it */
    _Atomic uint64_t revoked_before[MEM_OWNERS]; /* mem_total.revoked_by when the node became overfull */
};
#define BUDGET_LEAST_BYTES (UINT64_C(64) << 20)

struct node;
uint64_t budget_bytes(const struct node *node);
/* Call it when maxmemory or its policy has changed. */
void budget_set(struct node *node, bool evicts);
/* The part of the budget that is left for expired keys. An early removal reaches all nodes. So a node in front of a larger one evicts the values of
 * expired keys instead, and lets the rest take half of maxmemory. */
uint64_t budget_for_expired(const struct node *node);
/* How much of the budget expired keys take. With an SSD their values do not count, since these spill like any others. */
uint64_t budget_held_bytes(const struct node *node);
/* Bookkeeping may exceed maxmemory by this much: a 32nd, or on a small node an eighth up to 2 MB. */
uint64_t budget_slack(const struct node *node);
uint64_t budget_moving_bytes(const struct node *node); /* resets that are not stuck */
/* Bytes of bookkeeping that cause no ordinary eviction: resets that are not stuck (see oom.h), records that budget_keep is about to cut,
 * and other bookkeeping up to budget_slack. */
uint64_t budget_excess(const struct node *node);
/* Gives up replication logs, resets and members until the budget holds. Cheap while it does. */
void budget_keep(struct node *node);
/* True once a minute while bookkeeping has kept the node far beyond maxmemory for some seconds, for a warning. One thread calls it. */
bool budget_warns(struct node *node);

#endif
