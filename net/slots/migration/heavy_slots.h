/* Finds **heavy slots**: those with at least 1/64 of a node's memory, by a large key or a common hash tag. Plans count them one by one.
 *
 * A hash tag is in one shard, so only shards of that size are scanned, and only after their size has changed. With 256 evenly filled
 * shards, no key is read. */
#ifndef ANNEAL_NET_SLOTS_MIGRATION_HEAVY_SLOTS_H
#define ANNEAL_NET_SLOTS_MIGRATION_HEAVY_SLOTS_H

#include "net/slots/capacity.h"

struct heavy_slots *heavy_slots_new(struct node *node);
void heavy_slots_free(struct heavy_slots *h);
int64_t heavy_slots_step(struct heavy_slots *h, int64_t now_us); /* returns when it is due again */
void heavy_slots_list(const struct heavy_slots *h, struct capacity *out);

#endif
