/* A voter's copy of the decided keys: a node with one shard, which gossip never sees. A follower applies batches (batch.h) to it. A leader
 * runs commands on it, and makes batches of their writes.
 *
 * All leaders write as one replica, so there are no concurrent writes, and each write is stable at once. One thread. */
#ifndef ANNEAL_NET_DECIDED_REPLICA_REPLICA_H
#define ANNEAL_NET_DECIDED_REPLICA_REPLICA_H

#include "net/node/node.h"
#include "persist/decided/batch.h"
#include "persist/replay.h"

/* Set `front`, zero the rest, and call replica_reset. */
struct replica {
    struct node *front; /* the node of the merged keys */
    struct node *node;
    int64_t time_ms; /* the last batch's time */
    struct buf rule;
    uint64_t rule_number;             /* 0: no leader has begun yet */
    uint64_t packed;                  /* the leader's writes that are already in batches */
    struct snapshot_writer *snapshot; /* NULL: no snapshot is in progress */
    struct replay replay;
};

void replica_reset(struct replica *r); /* empties the replica, and puts it into follower mode */
void replica_fini(struct replica *r);
/* Returns a reader that applies batches. A malformed or out-of-order batch leaves the replica unusable. */
struct batch_reader replica_reader(struct replica *r);
void replica_tidy(struct replica *r); /* for a follower, from time to time: frees memory */

void replica_lead(struct replica *r);
bool replica_has_writes(const struct replica *r);
/* These append parts to a batch: the writes since the last call, and the rule. */
void replica_pack_writes(struct replica *r, struct buf *batch);
void replica_pack_rule(const struct replica *r, struct buf *batch);

/* Works on a snapshot for some milliseconds, and returns as snapshot_writer_step does. */
bool replica_snapshot(struct replica *r, const struct spool_config *config, struct spool **out);

#endif
