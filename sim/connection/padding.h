/* Makes values large without their judges' knowledge: padding is added to commands, and taken out of replies. */
#ifndef ANNEAL_SIM_PADDING_H
#define ANNEAL_SIM_PADDING_H

#include "core/bytes.h"

/* Appends the value, and `len` bytes that depend only on it. They have no 0 and no line break, and compress to about a half. */
void padding_put(struct buf *out, struct bytes value, size_t len);
/* Takes the padding out of all strings of a reply, and allocates nothing. */
void padding_strip(struct buf *reply, size_t len);

#endif
