/* A Redis Cluster, as one of its nodes describes it in CLUSTER NODES. The text is untrusted. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_TOPOLOGY_H
#define ANNEAL_NET_TOOLS_IMPORT_TOPOLOGY_H

#include "net/tools/import/url.h"
#include "net/routing/locating/slots.h"

#define SOURCE_ID_BYTES 40U /* length of a node id, a replication id, and a snapshot's end mark */

struct cluster_node {
    char id[SOURCE_ID_BYTES + 1], primary[SOURCE_ID_BYTES + 1]; /* primary: its own id, unless it is a replica */
    char host[256];
    uint16_t port;
    bool is_primary, is_down, has_slots;
    bool was_imported; /* see topology_has_evaded */
};

/* Starts as {0}. */
struct topology {
    struct cluster_node *nodes;
    size_t count, self;
    uint16_t owners[SLOTS]; /* index + 1; 0: none. A slot that migrates to or from this node counts for its target */
};

/* False: the text is malformed, and the topology is empty. `asked` is the address of the node. */
bool topology_read(struct topology *t, struct bytes text, const struct source_url *asked);
void topology_fini(struct topology *t); /* leaves *t empty */
struct cluster_node *topology_find(const struct topology *t, struct bytes id);
struct source_url topology_url(const struct cluster_node *node, const struct source_url *like); /* shares the user and password of `like` */
/* The other primary to which the key's slot has gone or is going, or NULL. */
const struct cluster_node *topology_target(const struct topology *t, struct bytes key);
/* For primaries that are imported in turn: true if a slot has moved to one whose import had ended. *last becomes a copy of `now`. */
bool topology_has_evaded(struct topology *last, const struct topology *now);

#endif
