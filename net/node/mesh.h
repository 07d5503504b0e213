/* A node in a group gossips twice: with its group, and in the **mesh** of all groups' nodes. These calls act on both, or on the one
 * gossip of a node without a group.
 *
 * Threads: any, with no lock held. */
#ifndef ANNEAL_NET_NODE_MESH_H
#define ANNEAL_NET_NODE_MESH_H

#include "net/node/node.h"

/* Returns the node whose gossip takes a frame: `node` or its mesh. */
struct node *node_of_frame(struct node *node, struct bytes frame);
/* Call it after steps of either gossip. True: both need a GOSSIP_TICK now. */
bool node_couple(struct node *node);
/* These act like the functions of the same names in gossip/gossip.h. */
enum keyring_change node_set_keys(struct node *node, const struct keyring *keys);
void node_pause(struct node *node, bool pause);
void node_leave(struct node *node);
enum status node_forget(struct node *node, uint64_t id) MUST_CHECK;
void node_gossip_stats(struct node *node, struct gossip_stats *out);

/* The file anneal-mesh has the member table of the mesh, as one record (persist/disk/journal.h). With it, a node that restarts finds the
 * other groups although the nodes in `join` are gone.
 *
 * The table is kept apart from checkpoints and the object store, so that a cluster restored from these does not dial the original. */

/* Both need node->keeper and node->mesh. A file that is damaged, or of another node or group, is ignored. */
void mesh_file_read(struct node *node);
enum status mesh_file_write(struct node *node) MUST_CHECK;

#endif
