/* Finds the values in a member's frames, and compresses them (../wire/compression.h). Each element of a collection or of a reply is a value
 * of its own, since it may belong to another user. */
#ifndef ANNEAL_NET_LEAF_MEMBER_VALUES_H
#define ANNEAL_NET_LEAF_MEMBER_VALUES_H

#include "net/leaf/wire/compression.h"

void values_compress_copy(struct buf *item); /* a COPY_VALUE */

/* Starts as {.rest = reply}. */
struct reply_values {
    struct bytes rest, value;
};
/* The item ends with a copy of `piece`, the next part of the reply. */
void values_compress_piece(struct reply_values *reply, struct bytes piece, struct buf *item);

#endif
