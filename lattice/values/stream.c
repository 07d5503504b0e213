#include "lattice/values/stream.h"

#include "core/big_endian.h"

#include "lattice/values/varint.h"

/* ------------------------------------------------------------- ids and states */

struct stream_id stream_read_id(struct bytes name) {
    uint8_t whole[STREAM_ID_BYTES] = {0};
    if (name.len) memcpy(whole, name.data, name.len < sizeof whole ? name.len : sizeof whole);
    return (struct stream_id){take_big_endian(whole, 8), take_big_endian(whole + 8, 8)};
}

struct bytes stream_write_id(struct stream_id id, uint8_t out[STREAM_ID_BYTES]) {
    put_big_endian(out, id.ms, 8);
    put_big_endian(out + 8, id.number, 8);
    return bytes_of(out, STREAM_ID_BYTES);
}

enum { LAST_AT = 1, REMOVED_AT = LAST_AT + STREAM_ID_BYTES, COUNT_AT = REMOVED_AT + STREAM_ID_BYTES };

struct stream_state stream_read_state(struct bytes value) {
    if (!stream_is_state(value)) return (struct stream_state){0};
    return (struct stream_state){stream_read_id(bytes_of(value.data + LAST_AT, STREAM_ID_BYTES)),
                                 stream_read_id(bytes_of(value.data + REMOVED_AT, STREAM_ID_BYTES)),
                                 take_big_endian(value.data + COUNT_AT, 8)};
}

struct bytes stream_write_state(const struct stream_state *state, uint8_t out[STREAM_STATE_BYTES]) {
    out[0] = 0;
    stream_write_id(state->last, out + LAST_AT);
    stream_write_id(state->removed, out + REMOVED_AT);
    put_big_endian(out + COUNT_AT, state->removed_count, 8);
    return bytes_of(out, STREAM_STATE_BYTES);
}

void stream_join_state(uint8_t into[STREAM_STATE_BYTES], struct bytes from) {
    static const uint8_t borders[] = {LAST_AT, REMOVED_AT, COUNT_AT, STREAM_STATE_BYTES};
    for (int i = 0; i < 3; i++) {
        size_t at = borders[i], len = (size_t)borders[i + 1] - at;
        if (memcmp(from.data + at, into + at, len) > 0) memcpy(into + at, from.data + at, len);
    }
}

/* --------------------------------------------------------------------- entries */

static void put_varint(struct buf *out, uint64_t number) {
    uint8_t text[10];
    buf_put(out, text, (size_t)(varint_put(text, number) - text));
}

void stream_begin_entry(struct buf *out, uint64_t count) { put_varint(out, count); }

void stream_put_text(struct buf *out, struct bytes text) {
    put_varint(out, text.len);
    buf_put_bytes(out, text);
}

static bool take_varint(struct bytes entry, size_t *at, uint64_t *out) {
    size_t last = *at;
    while (last < entry.len && entry.data[last] & 0x80 && last - *at < 8) last++;
    if (last >= entry.len || entry.data[last] & 0x80) return false;
    const uint8_t *from = entry.data + *at;
    *out = varint_take(&from);
    *at = last + 1;
    return true;
}

bool stream_next_text(struct bytes entry, size_t *at, struct bytes *out) {
    uint64_t len;
    if (!*at && !take_varint(entry, at, &len)) return false; /* the count, which the lengths imply */
    if (!take_varint(entry, at, &len) || len > entry.len - *at) return false;
    *out = bytes_of(entry.data + *at, (size_t)len);
    *at += len;
    return true;
}

uint64_t stream_text_count(struct bytes entry) {
    uint64_t count = 0;
    struct bytes text;
    for (size_t at = 0; stream_next_text(entry, &at, &text);) count++;
    return count;
}
