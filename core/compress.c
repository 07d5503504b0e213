/* One context of each kind is kept for the next call. A new context asks the processor for its features, and in a virtual machine that takes
 * longer than compressing a small bundle. A thread that finds the spare context in use makes another. */
#include "core/compress.h"

#include <assert.h>
#include <stdatomic.h>
#include <zstd.h>

#define LEVEL 1 /* takes two thirds of the time of level 2, for 1 % more bytes */

void compress_bytes(struct bytes plain, struct buf *out) {
    static ZSTD_CCtx *_Atomic spare;
    buf_reserve(out, ZSTD_compressBound(plain.len));
    ZSTD_CCtx *context = atomic_exchange(&spare, NULL);
    if (!context) context = ZSTD_createCCtx();
    assert(context);
    size_t len = ZSTD_compressCCtx(context, out->data + out->len, ZSTD_compressBound(plain.len), plain.data, plain.len, LEVEL);
    assert(!ZSTD_isError(len)); /* there is room enough */
    ZSTD_freeCCtx(atomic_exchange(&spare, context));
    out->len += len;
}

bool compress_undo(struct bytes packed, size_t len, struct buf *out) {
    static ZSTD_DCtx *_Atomic spare;
    buf_reserve(out, len + 1); /* so that out->data is never NULL */
    ZSTD_DCtx *context = atomic_exchange(&spare, NULL);
    if (!context) context = ZSTD_createDCtx();
    assert(context);
    bool whole = ZSTD_decompressDCtx(context, out->data + out->len, len, packed.data, packed.len) == len;
    ZSTD_freeDCtx(atomic_exchange(&spare, context));
    if (whole) out->len += len;
    return whole;
}
