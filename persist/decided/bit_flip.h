/* Tells a journal record (persist/disk/journal.h) with one flipped bit from a torn write, by its checksum. */
#ifndef ANNEAL_PERSIST_DECIDED_BIT_FLIP_H
#define ANNEAL_PERSIST_DECIDED_BIT_FLIP_H

#include "core/bytes.h"

/* True if `tail` begins with a record with one flipped bit. Its payload is then corrected in place. A torn record of n bits passes with a
 * chance of n / 2^32. */
bool bit_flip_undo(struct buf *tail, struct bytes *payload);

#endif
