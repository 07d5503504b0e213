/* Causal streams (streams.h): the receiver gets a message only when it has the writes that the sender had applied.
 *
 *     batch := marks message*                     each packed as a text
 *     marks := (writer [node incarnation] shard counter)*
 *
 * The sender flushes its deltas, and puts marks in front of its new messages: the counters that have grown since its last batch. `writer`
 * counts the replicas of a batch from 0, and a new one is followed by its id.
 *
 * The writes of the sender are **required**, and so are those of a node that the receiver does not hear. The receiver gets a third node's
 * writes by itself. If they are a second late, it goes on without them until it has caught up, so that one catch-up stalls no stream. A
 * strict stream requires all writes.
 *
 * The lock of gossip guards all of this. */
#ifndef ANNEAL_GOSSIP_SERVICES_CAUSAL_H
#define ANNEAL_GOSSIP_SERVICES_CAUSAL_H

#include "core/fifo.h"
#include "gossip/members/state.h"

/* One end of a stream. Starts as {0}. */
struct causal {
    bool is_strict;
    uint64_t told;    /* the last change of a shard that the marks have covered */
    struct fifo held; /* batches */
    size_t held_bytes;
    struct buf lacks; /* the marks of the first batch, and of earlier ones, whose writes are missing */
};

/* Sends this node's writes at once, and appends the marks for `to`. No shard may be locked. */
void causal_put_marks(struct gossip *g, struct causal *c, const struct member *to, struct buf *out);

void causal_hold(struct gossip *g, struct causal *c, struct bytes batch);
enum causal_state { CAUSAL_WAITS, CAUSAL_READY, CAUSAL_LATE, CAUSAL_MALFORMED };
/* Looks at the first batch, which must exist. LATE: required writes have been missing for `patience_us`. Unless the batch waits,
 * *messages is valid until causal_drop_first. */
enum causal_state causal_look(struct gossip *g, struct causal *c, struct member *from, int64_t patience_us, struct bytes *messages);
void causal_drop_first(struct causal *c);
void causal_fini(struct causal *c);

#endif
