/* A reply carries the messages that its script or transaction has published, and subscribers expect them in the order of the writes. So
 * each such message draws a **sequence number** while its shards are locked, and the replies of all runners (runners.h) leave in that order.
 *
 * Only the owner of the downstream calls these functions, except for the first. */
#ifndef ANNEAL_NET_SLOTS_ORDERED_REPLIES_H
#define ANNEAL_NET_SLOTS_ORDERED_REPLIES_H

#include "net/routing/serving/share.h"

/* Replies that wait for earlier sequence numbers. Starts as {0}. */
struct ordered_replies {
    struct waiting_replies *first;
    bool have_reads; /* some of the replies are for tracked reads */
    _Atomic uint64_t last_seq;
};

/* The sequence numbers of one share. Starts as {0}. */
struct seqs {
    struct buf drawn;       /* (offset in the share's `out`, sequence number)* */
    _Atomic uint64_t first; /* of `drawn`; 0: none */
    uint64_t last_added;
};

void ordered_replies_draw(struct ordered_replies *all, const struct share *share, struct seqs *t); /* in the share's thread */
/* Copies the share's `out`, and takes its sequence numbers and relayed writes. */
void ordered_replies_add(struct ordered_replies *all, const struct share *share, struct seqs *t, struct relayed_writes **relayed);
void ordered_replies_release(struct ordered_replies *all, struct downstream *whole, uint64_t before);       /* appends to whole->out */
void ordered_replies_note_change(struct ordered_replies *all, struct downstream *whole, struct bytes item); /* resent after the replies */

#endif
