/* Active defragmentation: decides when a pass over all shards moves their allocations (core/heap.h), and how fast.
 *
 * A pass runs in the background, with the thresholds and the share of CPU time that Redis's options give. That is too slow for a node
 * near maxmemory, whose writers make holes at their own speed. There the allocator may waste 4 MB and an eighth of maxmemory, and the
 * threads that write do the work, in proportion to the bytes that they allocate.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_DEFRAG_H
#define ANNEAL_NET_NODE_DEFRAG_H

#include "core/config.h"
#include "core/heap.h"
#include "lattice/access/defrag.h"

struct defrag;
struct node;

/* Call it while no other thread uses the node. Returns NULL if the allocator is not jemalloc. The functions below accept NULL. */
struct defrag *defrag_new(struct node *node, const struct config *config);
void defrag_free(struct defrag *d);

/* For a node with maxmemory, between writes. Mostly it only compares two numbers. */
void defrag_keep_up(struct defrag *d);
/* Works for about a millisecond if work is due. Returns the milliseconds until the next call. */
int64_t defrag_tick(struct defrag *d);

/* A shard outside the node, which only one thread uses: that of the decided keys. Starts as {0}. */
struct defrag_aside {
    uint64_t passes; /* the node's passes that this shard has followed */
    bool runs;
    struct defrag_cursor cursor;
};
/* Defragments the shard once per pass of the node. The shard's thread calls it between writes. Returns true to be called again soon. */
bool defrag_follow(struct defrag *d, struct shard *shard, struct defrag_aside *aside);

struct defrag_stats {
    uint64_t hits, misses; /* allocations moved, and left in place */
    uint64_t total_us;
    uint64_t percent; /* the current pass's share of a thread's time in the background; 0: no pass runs */
};
struct defrag_stats defrag_stats(const struct defrag *d);
void defrag_reset_stats(struct defrag *d);

#endif
