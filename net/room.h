/* Keeps the memory of a node below maxmemory: evicts keys by the policy.
 *
 * A value that other nodes have is dropped here alone, and comes back when a client asks for it (lattice/storage/ghosts.h, gossip/services/fetch.c). If that frees
 * too little, what happens depends on the others:
 *
 *   no other members         the coldest keys are deleted, as in Redis
 *   none with more room      the same, for all nodes
 *   one has more room        the keys are safe there. This node is too small, and refuses writes
 *   none is heard            keys that no other node has are deleted
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_ROOM_H
#define ANNEAL_NET_ROOM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* In the order of the choices of maxmemory-policy. */
enum room_policy { ROOM_VOLATILE_LRU, ROOM_VOLATILE_LFU, ROOM_VOLATILE_RANDOM, ROOM_VOLATILE_TTL, ROOM_ALLKEYS_LRU, ROOM_ALLKEYS_LFU,
                   ROOM_ALLKEYS_RANDOM, ROOM_NOEVICTION };

struct room {
    _Atomic uint64_t most; /* maxmemory; 0: there is no limit */
    _Atomic uint32_t policy;
    _Atomic uint64_t evicted; /* keys, so far */
    _Atomic uint64_t rounds;  /* gives each round of evictions other random numbers */
    _Atomic int64_t again_us; /* nothing more could go, so it is not worth trying before this time */
    _Atomic uint32_t vain;    /* how often in a row that was so */
    atomic_bool watched;      /* shards have remembered how keys are used */
    int64_t warned_us;        /* see room_warns */
    bool all_sizes;           /* also evicts keys that take less memory than their ghosts, for tests */
    uint32_t fills;           /* how many keys room_fill asks for next; guarded by nothing, since one thread calls it */
    uint64_t filled;          /* how many values had come back when it was last called */
};

struct node;
void room_set(struct node *node, uint64_t most, enum room_policy policy);
/* Evicts until the data take no more than maxmemory. False: they still do, and nothing more can go. */
bool room_make(struct node *node);
/* True if the data take more than maxmemory, and nothing more can go: clients cannot write what needs memory. */
bool room_is_short(const struct node *node);
/* The same, but true once a minute at most, for a line in the log. One thread calls it. */
bool room_warns(struct node *node);
/* Asks for values that were evicted here, or that came without their bytes, if there is room for them. One thread calls it about every 100 ms. */
void room_fill(struct node *node);
/* True if the shards must remember how keys are used. */
bool room_watches_use(const struct node *node);

#endif
