/* Tells a running backup of the commands, transactions and scripts that write several keys (gossip/services/touched.h).
 *
 * Keys are noted after the last write, while their shards are still locked. So a backup learns of them before it can read a part of the
 * writes, and finds all the writes when it reads again. */
#ifndef ANNEAL_NET_ENGINE_TOUCHING_H
#define ANNEAL_NET_ENGINE_TOUCHING_H

#include "net/engine/gate.h"

static inline bool touching_matters(const struct call *call) { return atomic_load_explicit(&call->node->backs_up, memory_order_relaxed); }

/* The keys that one transaction or script has written. Starts as {0}. */
struct touching {
    struct buf ranges; /* array of uint32_t */
    uint64_t last_hash;
    bool has_several;
};
void touching_add(struct touching *t, const struct call *call);
void touching_add_shard(struct touching *t, const struct node *node, uint32_t shard); /* adds all keys of the shard */
void touching_end(struct touching *t, const struct call *call);                       /* leaves *t empty */

/* Steps of the gate. */
enum verdict touching_prepare(struct call *call, const struct description *d);
enum verdict touching_gather(struct call *waiter, const struct call *calls, size_t count);
void touching_finish(struct call *call, const struct description *d);

#endif
