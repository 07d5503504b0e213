/* Keeps a small node from dropping values that a larger one would lose in a crash.
 *
 *   a part of DIGEST := changes (shard + 1)* 0        the sender's write-ahead log lacks something of these shards
 *
 * A node with a smaller member flushes its write-ahead log before each digest. That covers deltas and fetched values. The answer to a pull
 * is logged later, as an image of the shard, so the digest names that shard. The receiver then uses the shard's earlier vector. `changes`
 * tells which of two digests is older.
 *
 * Threads: hold the lock of gossip, and no shard. */
#ifndef ANNEAL_GOSSIP_EVICTION_LOGGED_H
#define ANNEAL_GOSSIP_EVICTION_LOGGED_H

#include "gossip/replication/replication.h"

bool logged_is_reported(const struct gossip *g);
void logged_write(struct gossip *g, struct wire_writer *w); /* call it after the digest's vectors were taken from the shards */
void logged_flush(struct gossip *g);                        /* call it before any other message that confirms values */

void logged_read(struct gossip *g, struct wire_reader *r, struct member *from); /* call it before the digest's vectors are read */
/* The writes that the member has applied, and has logged if it keeps a write-ahead log. */
const struct vclock *logged_by(const struct member *m, uint32_t shard);
member_listener logged_end;

#endif
