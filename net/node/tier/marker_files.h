/* Two empty files in a node's `dir`, which say how its checkpoints depend on the SSD.
 *
 *   anneal-spills   checkpoints may have ghosts whose values are on the SSD
 *   anneal-warm     the node has neither a write-ahead log nor `save`, and wrote its checkpoint only for a warm start. That start
 *                   removes the checkpoint, or a later crash would bring back stale data */
#ifndef ANNEAL_NET_NODE_TIER_MARKER_FILES_H
#define ANNEAL_NET_NODE_TIER_MARKER_FILES_H

#include "net/node/node.h"
#include "persist/disk/disk.h"

/* Call it after keeper_recover. False: the data need an SSD, and the node has none, or the directory cannot be written. */
bool marker_files_check(const struct disk_port *dir, const struct node *node, struct buf *error);
bool marker_files_set_warm(const struct disk_port *dir);
/* Call it when the load is complete. `persists`: the node has a write-ahead log or `save`. */
void marker_files_end_warm(const struct disk_port *dir, struct keeper *keeper, bool persists);

#endif
