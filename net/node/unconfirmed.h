/* This node's values that no larger peer has confirmed. Eviction must keep them, so large ones get a share of the memory: half of what
 * ghosts and counters leave. Beyond that share, large writes wait, and the rest of the memory serves small writes and reads.
 *
 * Threads: any, with no shard locked unless stated. */
#ifndef ANNEAL_NET_NODE_UNCONFIRMED_H
#define ANNEAL_NET_NODE_UNCONFIRMED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct unconfirmed {
    struct unconfirmed_shard *shards;
    _Atomic uint64_t bytes;          /* total size of the listed writes */
    _Atomic int64_t look_us, ask_us; /* when confirmations are next checked, and requested */
};

struct node;
struct shard;
void unconfirmed_init(struct node *node);
void unconfirmed_fini(struct node *node);
/* Lists the writes to a locked shard since shard_mark_own, if they are large. */
void unconfirmed_note(struct node *node, uint32_t shard);
/* Forgets the writes that are confirmed. Call it about every 100 ms. */
void unconfirmed_follow(struct node *node);
/* False if a large write must wait. A client that cannot wait may fill the node, and half of the overdraft (oom.h). */
bool unconfirmed_admits(struct node *node, bool can_wait);
/* For `gives_up` of struct eviction: tells WAIT which writes go with the key. The shard is locked. */
void unconfirmed_give_up(void *node, struct shard *shard, uint64_t key_hash);

#endif
