/* Encodes varints and byte strings, for messages and files that name no replicas (those are in lattice/values/wire.h).
 *
 *   number := 7 bits in each byte, the lowest first; the high bit says that another byte follows
 *   text   := number bytes
 *
 * A reader allocates nothing, and never reads beyond its bytes. After an error `bad` stays set and all reads give 0 or nothing, so read the
 * whole message and check once. */
#ifndef ANNEAL_CORE_PACK_H
#define ANNEAL_CORE_PACK_H

#include "core/bytes.h"

static inline void pack_number(struct buf *out, uint64_t number) {
    buf_reserve(out, 10);
    for (; number >= 0x80; number >>= 7) out->data[out->len++] = (uint8_t)(number | 0x80);
    out->data[out->len++] = (uint8_t)number;
}

static inline void pack_text(struct buf *out, struct bytes text) {
    pack_number(out, text.len);
    buf_put_bytes(out, text);
}

struct unpacker {
    struct bytes rest;
    bool bad;
};

static inline bool unpack_more(const struct unpacker *u) { return u->rest.len && !u->bad; }

static inline uint64_t unpack_fail(struct unpacker *u) {
    *u = (struct unpacker){.bad = true};
    return 0;
}

static inline uint64_t unpack_number(struct unpacker *u) {
    uint64_t number = 0;
    for (size_t i = 0; i < u->rest.len && i < 10; i++) {
        number |= (uint64_t)(u->rest.data[i] & 0x7f) << (7 * i);
        if (u->rest.data[i] & 0x80) continue;
        u->rest = bytes_of(u->rest.data + i + 1, u->rest.len - i - 1);
        return number;
    }
    return unpack_fail(u);
}

static inline uint64_t unpack_at_most(struct unpacker *u, uint64_t most) {
    uint64_t number = unpack_number(u);
    return number <= most ? number : unpack_fail(u);
}

/* Reads how many items follow. Each takes at least a byte, so memory for them may be allocated. */
static inline size_t unpack_count(struct unpacker *u) {
    uint64_t count = unpack_number(u);
    return count <= u->rest.len ? count : unpack_fail(u);
}

static inline struct bytes unpack_text(struct unpacker *u) {
    size_t len = unpack_count(u);
    struct bytes text = bytes_of(u->rest.data, len);
    if (len) u->rest = bytes_of(text.data + len, u->rest.len - len);
    return text;
}

/* Packs many fields in a row. Each call above checks for room and reloads the buffer, since a store of a byte
 * may alias it. Here the caller reserves room once, and passes a cursor along. */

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
