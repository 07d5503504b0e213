/* Redoes a RENAME or COPY in slices whose process has ended after it removed the target's old value (lattice/transfer/intents.h).
 *
 * One node does that, in one step, once it has all writes of the other members. Writes of clients since the crash come first:
 *
 *   the target was written or deleted      nothing is redone
 *   the source was deleted or replaced     nothing is redone
 *   the source was written                 it is copied as it is now, and stays
 *
 * A writer that is only silent may be partitioned, and go on. A second copy would then mix with its later values, so peers wait for it. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_REDO_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_REDO_H

struct host;

/* Call it once when the data are loaded, before clients are served, and then about every 100 ms. One thread at a time. */
void redo_tick(struct host *h);
void redo_stop(struct host *h);

#endif
