/* The file anneal-mesh has the member table of the mesh, as one record (persist/disk/journal.h). With it, a node that restarts finds the
 * other groups although the nodes in `join` are gone.
 *
 * The table is kept apart from checkpoints and the object store, so that a cluster restored from these does not dial the original. */
#ifndef ANNEAL_NET_NODE_MESH_FILE_H
#define ANNEAL_NET_NODE_MESH_FILE_H

#include "net/node/node.h"

/* Both need node->keeper and node->mesh. A file that is damaged, or of another node or group, is ignored. */
void mesh_file_read(struct node *node);
enum status mesh_file_write(struct node *node) MUST_CHECK;

#endif
