/* Packs many fields in a row, in the encoding of pack.h. Each call there checks for room and reloads the buffer, since a store of a byte
 * may alias it. Here the caller reserves room once, and passes a cursor along. */
#ifndef ANNEAL_CORE_PACK_AT_H
#define ANNEAL_CORE_PACK_AT_H

#include "core/pack.h"

#define PACK_NUMBER_BYTES 10U /* the longest encoding of a number, or of a text's length */

/* Returns the cursor. `text_bytes` is the sum of the lengths of all texts. */
static inline uint8_t *pack_at_begin(struct buf *out, size_t count, size_t text_bytes) {
    buf_reserve(out, count * PACK_NUMBER_BYTES + text_bytes);
    return out->data + out->len;
}

static inline uint8_t *pack_number_at(uint8_t *at, uint64_t number) {
    for (; __builtin_expect(number >= 0x80, 0); number >>= 7) *at++ = (uint8_t)(number | 0x80);
    *at = (uint8_t)number;
    return at + 1;
}

static inline uint8_t *pack_text_at(uint8_t *at, struct bytes text) {
    at = pack_number_at(at, text.len);
    if (text.len) memcpy(at, text.data, text.len);
    return at + text.len;
}

static inline void pack_at_end(struct buf *out, const uint8_t *at) { out->len = (size_t)(at - out->data); }

#endif
