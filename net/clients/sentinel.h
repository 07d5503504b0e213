/* Chooses the node that SENTINEL names as the master: of the ready nodes in this node's region, the one that has run longest. All nodes of
 * a region see the same candidates, so they agree. A node that comes back is the youngest, so clients do not move a second time. If no node
 * of the region is ready, those of other regions count.
 *
 * Nodes tell each other that they are ready in their reports (gossip_look). A node polls these only after a client has asked. Any thread
 * may call these functions; no shard may be locked. */
#ifndef ANNEAL_NET_CLIENTS_SENTINEL_H
#define ANNEAL_NET_CLIENTS_SENTINEL_H

#include <pthread.h>

#include "gossip/gossip.h"
#include "net/clients/profile.h"

struct host;

#define SENTINEL_CHANNEL "+switch-master"

/* The numeric fields that a node announces about itself in its gossip report. */
struct beacon {
    uint64_t ready_since_ms; /* process start time; 0: the node is not ready */
    uint64_t port;
    uint64_t ip[2]; /* IPv6, or IPv4 mapped into it; 0: clients use the host of its gossip address */
    uint64_t cluster_port, cluster_tls_port;
};
#define SENTINEL_REPORT_AT 7                                                                /* index of the beacon in a report */
#define SENTINEL_BEACON_END (SENTINEL_REPORT_AT + sizeof(struct beacon) / sizeof(uint64_t)) /* index of the leaf count */
#define SENTINEL_PROFILE_AT (SENTINEL_BEACON_END + 1)                                       /* index of the profile, 8 bytes per number */

struct sentinel_node {
    uint64_t id, since_ms;
    char host[GOSSIP_ADDRESS_MAX];
    uint16_t port, cluster_port, cluster_tls_port;
    bool is_near; /* the node is in our region */
    struct profile profile;
};

struct sentinel {
    atomic_bool was_asked, is_ready, stops;
    uint64_t ip[2];
    pthread_mutex_t lock;
    struct sentinel_node named; /* the last master named; port 0: none yet */
};

void sentinel_init(struct host *h);
void sentinel_fini(struct host *h);
struct beacon sentinel_beacon(const struct host *h);                               /* the gossip lock may be held */
size_t sentinel_report(const struct host *h, uint64_t numbers[GOSSIP_REPORT_MAX]); /* adds beacon and profile, and returns the new count */
int64_t sentinel_read_intact_ms(const struct gossip_view *view); /* the node's room_intact_ms, after its profile; 0: not reported */

/* Appends the ready nodes (struct sentinel_node), the master first, and announces a new master. Returns false while a node that is up has
 * not said whether it is ready. */
bool sentinel_look(struct host *h, struct buf *nodes);
/* For cluster clients: from index `from` on, keeps the nodes that have the client's kind of port, and sets `host` and `port` for it.
 * Nodes of other regions name another master, so they stay only if this region has none. */
void sentinel_keep_for_clusters(struct buf *nodes, size_t from, bool is_tls);
enum endpoint_type { ENDPOINT_IP, ENDPOINT_HOSTNAME, ENDPOINT_UNKNOWN }; /* the choices of cluster-preferred-endpoint-type */
enum endpoint_type sentinel_endpoint_type(const struct host *h);
const char *sentinel_endpoint(const struct sentinel_node *node, enum endpoint_type type);
struct sentinel_node sentinel_node_of(uint64_t id, const char *address, bool is_near, const struct beacon *b);
int sentinel_master_first(const void *a, const void *b); /* compares nodes, for qsort */
/* Call it about once a second, and every 100 ms while it returns true. */
bool sentinel_tick(struct host *h);
/* Marks the node as not ready before it stops. Subscribers are notified of the next master before their connections close. */
void sentinel_stop(struct host *h);

#endif
