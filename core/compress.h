/* Zstandard, for bundles between regions and for checkpoints in the object store. Any thread may call these functions. */
#ifndef ANNEAL_CORE_COMPRESS_H
#define ANNEAL_CORE_COMPRESS_H

#include "core/bytes.h"

/* Appends the compressed bytes to `out`. They can be read without any earlier ones. */
void compress_bytes(struct bytes plain, struct buf *out);
/* Appends the `len` bytes that were compressed. Returns false, and appends nothing, if `packed` is damaged or holds another number of bytes. */
bool compress_undo(struct bytes packed, size_t len, struct buf *out);

#endif
