/* The name of a node in log lines and health conditions: "4ca0ea3387226676 at 10.0.0.3:16379".
 * The name has only the id and the gossip address, since those are also known of a node that is down. */
#ifndef ANNEAL_GOSSIP_MEMBERS_NODE_NAME_H
#define ANNEAL_GOSSIP_MEMBERS_NODE_NAME_H

#include "gossip/gossip.h"

struct node_name {
    char text[sizeof "0123456789abcdef at " + GOSSIP_ADDRESS_MAX];
};

/* An empty address is left out. */
struct node_name gossip_node_name(uint64_t node, const char *address);

#endif
