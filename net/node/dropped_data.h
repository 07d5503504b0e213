/* Saves data that cannot be merged as RDB files in the node's directory, and logs their names:
 *
 *   anneal-dropped-keys.TIME.rdb       all keys of a node that resyncs
 *   anneal-dropped-counts.TIME.rdb     increments whose reset was forgotten (lattice/replication/resets.h)
 *
 * A node that resyncs also keeps its revocations and purges. These merge whatever else the cluster has forgotten. It leaves
 * out the revocations that the cluster has had, since UNREVOKE may have ended them. When it has caught up, it repeats its deletes. */
#ifndef ANNEAL_NET_NODE_DROPPED_DATA_H
#define ANNEAL_NET_NODE_DROPPED_DATA_H

#include "persist/disk/disk.h"

struct node;

struct dropped_data *dropped_data_new(struct node *node);
void dropped_data_free(struct dropped_data *s);
void dropped_data_save_to(struct dropped_data *s, const struct disk_port *dir); /* NULL: nowhere. Any thread */
void dropped_data_step(struct dropped_data *s);            /* saves dropped increments when that is due. It may block */
uint64_t dropped_data_count(const struct dropped_data *s); /* counter entries dropped since the start */

/* The node empties its shards between these two calls. No shard may be locked. */
void dropped_data_before_reset(struct dropped_data *s);
void dropped_data_after_reset(struct dropped_data *s);

#endif
