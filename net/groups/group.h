/* The state of a node that has the option `group`. net/groups/README.md explains how groups work.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_GROUPS_GROUP_H
#define ANNEAL_NET_GROUPS_GROUP_H

#include "net/routing/destination.h"
#include "net/groups/global_state.h"
#include "net/groups/roster.h"

#define GROUPED_COUNTERS(X)                                                                                                                \
    X(message_timeouts, COUNTER, COUNT, "times that messages of PUBLISH were delivered although the writes before them had not arrived")   \
    X(serving_threads, GAUGE, COUNT, "client threads that have run commands for clients of other nodes")                                   \
    X(moved_keys_sent, COUNTER, COUNT, "keys that this node has sent to another group")                                                    \
    X(moved_bytes_sent, COUNTER, BYTES, "bytes of the keys sent to another group")                                                         \
    X(moved_keys_received, COUNTER, COUNT, "keys that this node has got from another group")                                               \
    X(receipt_bytes, GAUGE, BYTES, "memory of the tombstones that slot migrations keep for members in their grace period")                 \
    X(moves_interrupted, COUNTER, COUNT, "times that a slot migration that this node coordinated was interrupted")

struct group_state {
    struct host *host;
    struct slot_map *slot_map;
    struct roster *roster;
    struct sent_messages *sent_messages; /* see message_order.h for this and the next field */
    struct held_messages *held_messages;
    struct seen_writes *seen_writes;
    struct event_stream *events;
    struct route *expiries;                      /* a route to a larger node of this group, which has the names of evicted keys */
    struct global_state *global;                 /* carries scripts, users and purges to other groups */
    struct route *_Atomic routes[GROUP_NUMBERS]; /* by group number */
    pthread_mutex_t lock;                        /* guards route creation, `map` and the wakers */
    struct map map;
    struct waker migrator, serving;
    atomic_bool closes_routes;
    atomic_bool stops; /* the node stops serving other nodes and taking part in migrations */
#define X(name, ...) _Atomic uint64_t name;
    GROUPED_COUNTERS(X)
#undef X
};

static inline struct group_state *host_group(const struct host *h) { return h->router->grouped; } /* NULL: not in a group */
static inline struct global_state *host_global_state(const struct host *h) { return host_group(h) ? host_group(h)->global : NULL; }
void grouped_ring(struct group_state *g, const struct waker *which); /* &g->migrator or &g->serving */
void grouped_wake_by(struct group_state *g, struct waker *which, struct waker waker);
void grouped_stop(struct group_state *g);
/* Forwards nothing more, and takes back the requests that have not run: a pop must not outlive its client. Call it until it returns true. */
bool grouped_close_routes(struct group_state *g);
bool grouped_serves(struct group_state *g);

bool grouped_learn_map(struct group_state *g, const struct map *map);             /* true if g->map changed */
bool grouped_learn_packed(struct group_state *g, struct bytes packed) MUST_CHECK; /* false: the map is malformed */
uint64_t grouped_copy_map(struct group_state *g, struct map *out);                /* replaces *out, and returns slot_map.learned */
/* For the migration thread, with no shard locked. Returns false if a slow script holds a shard; retry then. */
bool slot_map_publish(struct slot_map *a, const struct map *map) MUST_CHECK;

/* Slots may move while the process is stalled. Two threads report that it runs, since a disk or a script may block one. */
#define STALL_US 1000000
void grouped_note_running(struct group_state *g, int64_t now_us);

/* Appends a group's ready nodes for cluster clients, filtered by sentinel_keep_for_clusters. */
void grouped_list_nodes(const struct roster_nodes *all, const struct group_id *group, bool is_tls, struct buf *nodes);

#endif
