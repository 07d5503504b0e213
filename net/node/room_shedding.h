/* A load whose names and counters alone exceed maxmemory must delete keys. It chooses them by their hashes, so the later writes of such
 * a key go too, and no part of it stays.
 *
 * Only a lone node does that: a member might have room for the keys, and cannot be asked during the load. A volatile- policy does not
 * either, since a later write may remove the expiry. Nothing is stored before shedding_finish, so a load that stops has deleted nothing.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_ROOM_SHEDDING_H
#define ANNEAL_NET_NODE_ROOM_SHEDDING_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/bytes.h"

struct shedding {
    pthread_mutex_t lock;
    uint32_t kept;       /* see shard_shed */
    uint64_t vain_bytes; /* the memory use at which nothing could be deleted */
    atomic_bool has_members;
    bool is_finished;
};

struct node;
void shedding_init(struct shedding *t);
void shedding_fini(struct shedding *t);
void shedding_read_members(struct node *node, struct bytes table);
/* For a node beyond its limit. True if it has made room. */
bool shedding_make_room(struct node *node);
/* Call it when all is read. Returns why the node must not start, or NULL. */
const char *shedding_finish(struct node *node);

#endif
