/* Saves data that cannot be merged as RDB files in the node's directory, and logs their names:
 *
 *   anneal-dropped-keys.TIME.rdb       all keys of a node that resyncs
 *   anneal-dropped-counts.TIME.rdb     increments whose reset was forgotten (lattice/replication/drops.h)
 *
 * A node that resyncs also keeps its revocations and purges. These merge whatever else the cluster has forgotten. It leaves
 * out the revocations that the cluster has had, since UNREVOKE may have ended them. When it has caught up, it repeats its deletes. */
#ifndef ANNEAL_NET_NODE_SALVAGE_H
#define ANNEAL_NET_NODE_SALVAGE_H

#include "persist/disk/disk.h"

struct node;

struct salvage *salvage_new(struct node *node);
void salvage_free(struct salvage *s);
void salvage_save_to(struct salvage *s, const struct disk_port *dir); /* NULL: nowhere. Any thread */
void salvage_step(struct salvage *s);                                 /* saves dropped increments when that is due. It may block */
uint64_t salvage_dropped_count(const struct salvage *s);              /* counter entries dropped since the start */

/* The node empties its shards between these two calls. No shard may be locked. */
void salvage_before_reset(struct salvage *s);
void salvage_after_reset(struct salvage *s);

#endif
