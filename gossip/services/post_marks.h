/* Delivers a PUBLISH message only after its client's writes, even if these are paced, pulled or lost on the way.
 *
 * Two kinds of items travel between the messages (posts.c). Their texts are packed as in core/pack.h:
 *
 *   MARKS      := (shard counter)*   later items wait until the receiver has applied `counter` writes of the sender
 *   LAST_MARKS := batch point        begins a batch, and names the last one that had MARKS. A receiver that has missed that batch
 *                                    waits for the token of this point instead (tokens.c). It names its own batch in place of MARKS
 *                                    if another node has made the client's writes
 *
 * Deltas usually arrive first, so nothing waits and no node is asked. All functions need the lock of gossip. */
#ifndef ANNEAL_GOSSIP_SERVICES_POST_MARKS_H
#define ANNEAL_GOSSIP_SERVICES_POST_MARKS_H

#include "gossip/services/services.h"

enum posted_kind { POSTED_MESSAGE = 1, POSTED_SHARD_MESSAGE, POSTED_TOKENS, POSTED_MARKS, POSTED_LAST_MARKS };

struct posted_item {
    enum posted_kind kind;
    struct bytes channel, text;
};
void posted_item_write(struct wire_writer *w, const struct posted_item *item);
bool posted_item_read(struct wire_reader *r, struct posted_item *item); /* false: the items have ended, or r->bad is set */
static inline struct wire_reader posted_items_open(struct bytes items) {
    return (struct wire_reader){.at = items.data, .end = items.data + items.len};
}

void post_marks_begin_batch(struct gossip *g, struct wire_writer *w);
bool post_marks_write(struct gossip *g, struct wire_writer *w, struct bytes shards); /* false: a slow script has unsent writes */

/* Delivers an item, or holds it. `previous` is the last batch that was delivered before this one. False: the item is malformed. */
bool post_marks_take(struct gossip *g, const struct member *from, uint64_t previous, struct posted_item item);
void post_marks_release(struct gossip *g); /* delivers the messages whose writes have arrived */
void post_marks_free(struct gossip *g);

#endif
