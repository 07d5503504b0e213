/* One context of each kind is kept for the next call. A new context asks the processor for its features, and in a virtual machine that takes
 * longer than compressing a small bundle. A thread that finds the spare context in use makes another. */
#include "core/compress.h"

#include <assert.h>
#include <stdatomic.h>
#include <zstd.h>

#include "core/minmax.h"

#define LEVEL 1 /* takes two thirds of the time of level 2, for 1 % more bytes */
#define BUDGET_BYTES_A_US 1 /* less than 1 % of a core */
#define BUDGET_BURST_US 1000000
#define WELL_PACKED_PART 3

static void compress_at(int level, struct bytes plain, struct buf *out) {
    static ZSTD_CCtx *_Atomic spare;
    buf_reserve(out, ZSTD_compressBound(plain.len));
    ZSTD_CCtx *context = atomic_exchange(&spare, NULL);
    if (!context) context = ZSTD_createCCtx();
    assert(context);
    size_t len = ZSTD_compressCCtx(context, out->data + out->len, ZSTD_compressBound(plain.len), plain.data, plain.len, level);
    assert(!ZSTD_isError(len)); /* there is room enough */
    ZSTD_freeCCtx(atomic_exchange(&spare, context));
    out->len += len;
}

void compress_bytes(struct bytes plain, struct buf *out) { compress_at(LEVEL, plain, out); }

/* The lowest level looks for next to no matches, and takes about as long as a copy. */
void compress_within(struct compress_budget *budget, int64_t now_us, struct bytes plain, struct buf *out) {
    size_t before = out->len;
    bool is_spent = budget && budget->spent_until_us > now_us + BUDGET_BURST_US;
    compress_at(is_spent ? ZSTD_minCLevel() : LEVEL, plain, out);
    if (!budget || is_spent || out->len - before <= plain.len / WELL_PACKED_PART) return;
    budget->spent_until_us = max_i64(budget->spent_until_us, now_us) + (int64_t)plain.len / BUDGET_BYTES_A_US;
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
