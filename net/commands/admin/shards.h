/* The cluster as clients of Redis Cluster see it: a shard for each group, whose master is the node that SENTINEL would name. Its other
 * nodes of the region are replicas: as masters they would make SCAN count keys twice. Without groups there is one shard.
 *
 * Many clients refuse to work while a slot has no node. So the slots of a group that is down, or has no port for such clients, are shown as
 * those of the first shard, which forwards their commands. */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_SHARDS_H
#define ANNEAL_NET_COMMANDS_ADMIN_SHARDS_H

#include "net/clients/sentinel.h"
#include "net/engine/command.h"
#include "net/groups/claims.h"

struct shown_shard {
    struct group_id group;
    const struct sentinel_node *nodes; /* the master first; `port` is of the kind that the client uses */
    size_t count;
};
struct shown_range {
    unsigned first, last;
    const struct shown_shard *shard;
};
struct shown_cluster {
    struct buf nodes;
    struct shown_shard *shards;
    struct shown_range *ranges;
    size_t node_count, shard_count, range_count;
    uint64_t epoch;
};

/* Returns false if the call is parked. */
bool shards_look(struct call *call, struct shown_cluster *c) MUST_CHECK;
void shards_fini(struct shown_cluster *c);

/* The nodes that are ready, for the commands by which clients find one: SENTINEL and CLUSTER. */

#define SURVEY_ID_BYTES 41

struct survey {
    struct buf list;
    struct sentinel_node *nodes; /* the master first */
    size_t count;
};

/* Returns false if the call is parked. Otherwise the caller frees s->list. */
bool survey(struct call *call, struct survey *s);
void survey_id(uint64_t node, char out[SURVEY_ID_BYTES]); /* the id has the length of a Redis node id */
void survey_put_id(struct buf *out, uint64_t node);       /* appends that id as a reply */

#endif
