/* The grace period of members that are gone (grace.c). */
#ifndef ANNEAL_GOSSIP_REPLICATION_GRACE_H
#define ANNEAL_GOSSIP_REPLICATION_GRACE_H

#include "gossip/gossip.h"

/* Ends the grace period of a node that is gone, or of its earlier process, or of all if `node` is 0. They resync if they come back. `why` is
 * logged. Returns false if there was none. */
bool gossip_end_grace(struct gossip *g, uint64_t node, const char *why);
/* gossip_end_grace for one node. False while the object store may still bring writes of that node, if it is gone or has left. */
bool gossip_shut_out(struct gossip *g, uint64_t node, const char *why);
bool gossip_has_read_process(struct gossip *g, struct replica_id id); /* the result of gossip_shut_out, for an earlier process of a node */
struct replica_id gossip_process_of(struct gossip *g, uint64_t node); /* {0}: the node is not a member */
void gossip_forget_suspect(struct gossip *g, uint64_t node);          /* gossip_forget for a member that is not down yet */
bool gossip_grace_runs(struct gossip *g);
uint32_t gossip_count_in_grace(const struct gossip *g); /* as of the last grace_tick. It takes no lock */

/* The calls below need the lock of gossip. */
void grace_tick(struct gossip *g, unsigned press); /* call it before grace_stable */
bool grace_runs(const struct gossip *g);           /* some member is in its grace period */
int64_t grace_since_ms(const struct gossip *g);    /* the start of the latest grace period, in cluster time; 0: none runs */
/* Like shard_stable, but keeps what members in their grace period need. The shard is locked. */
bool grace_stable(struct gossip *g, struct shard *shard, const struct vclock *stable);

#endif
