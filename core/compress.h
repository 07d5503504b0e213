/* Zstandard, for bundles between regions and for checkpoints in the object store. Any thread may call these functions. */
#ifndef ANNEAL_CORE_COMPRESS_H
#define ANNEAL_CORE_COMPRESS_H

#include "core/bytes.h"

/* Appends the compressed bytes to `out`. They can be read without any earlier ones. */
void compress_bytes(struct bytes plain, struct buf *out);
/* For a stream whose bytes are cheaper than CPU time. Starts as {0}. */
struct compress_budget {
    int64_t spent_until_us;
};
/* compress_bytes, but only for 1 MB/s of data that keeps more than a third of its size. The rest is stored as it is, in the same format.
 * `budget` may be NULL, for no limit. */
void compress_within(struct compress_budget *budget, int64_t now_us, struct bytes plain, struct buf *out);
/* Appends the `len` bytes that were compressed. Returns false, and appends nothing, if `packed` is damaged or holds another number of bytes. */
bool compress_undo(struct bytes packed, size_t len, struct buf *out);

#endif
