/* A reply carries the messages that its script or transaction has published, and subscribers expect them in the order of the writes. So
 * each such message draws a **ticket** while its shards are locked, and the replies of all runners (runners.h) leave in that order.
 *
 * Only the owner of the downstream calls these functions. */
#ifndef ANNEAL_NET_SLOTS_ORDERED_REPLIES_H
#define ANNEAL_NET_SLOTS_ORDERED_REPLIES_H

#include "net/routing/serving/remote_sessions.h"

/* Replies that wait for earlier tickets. Starts as {0}. */
struct ordered_replies {
    struct waiting_replies *first;
    bool have_reads; /* some track keys */
};

/* Copies the share's `out`, and takes its tickets and relayed writes. *last is the share's latest ticket so far. */
void ordered_replies_add(struct ordered_replies *all, struct downstream *share, uint64_t *last);
void ordered_replies_release(struct ordered_replies *all, struct downstream *whole, uint64_t before);       /* to whole->out */
void ordered_replies_note_change(struct ordered_replies *all, struct downstream *whole, struct bytes item); /* repeats it behind them */

#endif
