/* A key that alone fills maxmemory is evicted first, since evicting all other keys would not help.
 *
 * An oversized key stays while a client reads it, or until a larger peer has confirmed it. Its memory then evicts no other
 * key, and writes wait, for the node's patience at most (oom.h). If the policy exempts the key, writes are refused until it is deleted.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_OVERSIZED_H
#define ANNEAL_NET_NODE_OVERSIZED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* Part of a node's room. Starts as {0}. */
struct oversized {
    _Atomic uint64_t staying_bytes;
    atomic_bool is_exempt;
    _Atomic int64_t since_us;        /* since when an oversized key has been kept; 0: there is none */
    _Atomic int64_t again_us;        /* the earliest time of the next search */
    _Atomic uint64_t searched_bytes; /* a search starts earlier if the large shards differ much from this size */
    _Atomic int64_t resets_us;       /* until then, the counter resets left by an oversized key evict no other key */
    _Atomic int64_t warns_us;
};

struct node;
/* Call it before other keys are evicted. True: the node has less to evict now. */
bool oversized_evict(struct node *node);

#endif
