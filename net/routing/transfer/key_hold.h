/* Waits until the target of a key transfer has the copies safely, so that the source may delete its keys. Poll these functions, with no
 * shard locked, and call node_flush. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_HOLD_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_HOLD_H

#include "lattice/eviction/dots.h"
#include "net/clients/host.h"

/* The state of one wait. Starts as {0}. */
struct key_hold {
    uint32_t shards_held, shards_logged;
    struct dot_set copies; /* the writes of the next shard whose values must be here */
    struct buf counters;   /* for each shard, this node's writes that the store must have */
    uint64_t save;         /* see keeper_save */
};
void key_hold_fini(struct key_hold *h);

struct keeper_status;
bool uses_checkpoints(const struct host *host, const struct keeper_status *disk); /* for a node without a write-ahead log */
bool tokens_are_reached(struct node *node, struct bytes tokens, int64_t now_us);  /* `tokens` come from token_pack */
bool key_hold_values(struct key_hold *h, struct node *node, uint32_t first_shard, uint32_t end_shard, int64_t now_us);
bool key_hold_store(struct key_hold *h, struct node *node); /* the object store, if there is one, has this node's writes */
/* Runs key_hold_values for all shards and key_hold_store, and then waits for the disk. Without a write-ahead log, that takes a
 * checkpoint. ERR_BUSY: ask again. */
enum status key_hold_all(struct key_hold *h, struct host *host, int64_t now_us) MUST_CHECK;
/* Call it before a RENAME across groups. Groups write checkpoints at different times, so a node with only `save` needs a write-ahead log.
 * False: the log is about to begin. A disk that fails refuses no RENAME. */
bool key_hold_renames(struct host *host, int64_t now_us) MUST_CHECK;
/* Syncs any log at the target. A power failure could otherwise take both names of a key that was written long ago. */
void key_hold_renamed(struct node *node);

#endif
