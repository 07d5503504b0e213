/* Which stored database clients of this node select with a number (lattice/values/database.h).
 *
 * Threads: any thread may read. The list changes only while the shard is locked that has it. */
#ifndef ANNEAL_NET_NODE_DATABASES_H
#define ANNEAL_NET_NODE_DATABASES_H

#include <stdatomic.h>

#include "lattice/shard.h"

struct node;
struct databases {
    uint32_t shard; /* has the list as a key, */
    struct key_ref key;
    _Atomic uint8_t stored[DATABASES_MAX]; /* and this is a copy, for every command to read */
    _Atomic uint64_t changes; /* odd while the copy is being changed */
    void (*_Atomic swaps)(void *arg); /* called before and after each change; may be NULL */
    void *arg;
};

void databases_init(struct node *node);
/* Reads the list if it is in this shard, which is locked, and may have changed. */
void databases_look(struct node *node, uint32_t shard);
/* SWAPDB, with the shard databases.shard locked. */
void databases_swap(struct node *node, unsigned a, unsigned b, int64_t now_ms);
/* FLUSHALL of one shard, which is locked. The list stays. */
void databases_flush(struct node *node, uint32_t shard, int64_t now_ms);
uint64_t databases_count_keys(const struct node *node); /* of clients, in memory or on the SSD; it takes no lock */
uint64_t databases_count_resident(const struct node *node); /* only those in memory */
/* For transactions, which may select several databases. */
struct database_order databases_order(const struct databases *databases);
static inline unsigned databases_stored(const struct databases *databases, unsigned selected) {
    return atomic_load_explicit(&databases->stored[selected], memory_order_relaxed);
}

#endif
