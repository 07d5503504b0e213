/* Keeps a node within its limit while it reads its disk or the object store, and ends that load.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_LOAD_LIMIT_H
#define ANNEAL_NET_NODE_LOAD_LIMIT_H

#include "persist/disk/keeper.h"

struct node;
struct loading;
struct loading *loading_new(struct node *node);
void loading_free(struct loading *l);
const struct keeper_values *loading_kept_values(struct loading *l);
const struct replay_values *loading_stored_values(struct loading *l);
void loading_tidy(struct loading *l); /* frees bookkeeping, and drops no value: for a node with an SSD */
void loading_end(struct loading *l);  /* the node serves clients, so it evicts as usual before it drops what it reads */
/* Warns of values that the stored data lack, and settles the revocations. Call it before room_end_replay. False: the node must not start. */
bool node_finish_load(struct node *node, struct buf *error);

/* A load whose names and counters alone exceed maxmemory must delete keys. It chooses them by their hashes, so the later writes of such
 * a key go too, and no part of it stays.
 *
 * Only a lone node does that: a member might have room for the keys, and cannot be asked during the load. A volatile- policy does not
 * either, since a later write may remove the expiry. Nothing is stored before shedding_finish, so a load that stops has deleted nothing.
 *
 * Threads: any, with no shard locked. */

struct shedding {
    pthread_mutex_t lock;
    uint32_t kept;       /* see shard_shed */
    uint64_t vain_bytes; /* the memory use at which nothing could be deleted */
    atomic_bool has_members;
    bool is_finished;
};

void shedding_init(struct shedding *t);
void shedding_fini(struct shedding *t);
void shedding_read_members(struct node *node, struct bytes table);
/* For a node beyond its limit. True if it has made room. */
bool shedding_make_room(struct node *node);
/* Call it when all is read. Returns why the node must not start, or NULL. */
const char *shedding_finish(struct node *node);

#endif
