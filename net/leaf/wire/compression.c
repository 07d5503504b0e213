#include "net/leaf/wire/compression.h"

#include "core/compress.h"
#include "core/minmax.h"
#include "core/text.h"

#define RATIO_MAX 64U
#define SAVED_SHARE 16U /* a value must shrink by at least this share */
#define SAMPLES 256U
#define RANDOM_DISTINCT 140U /* 256 random bytes have about 162 different values, and text has fewer than 100 */

static bool looks_random(struct bytes value) {
    bool is_seen[UINT8_MAX + 1] = {0};
    unsigned distinct = 0;
    for (size_t i = 0; i < SAMPLES; i++) {
        uint8_t byte = value.data[i * value.len / SAMPLES];
        distinct += !is_seen[byte];
        is_seen[byte] = true;
    }
    return distinct >= RANDOM_DISTINCT;
}

void compression_add(struct compression *z, struct bytes value) {
    size_t at = (uintptr_t)value.data - (uintptr_t)z->frame->data;
    if (!compression_suits(value.len) || !compression_suits(z->frame->len)) return;
    if (at < z->done || at >= z->frame->len || looks_random(value)) return;
    struct buf compressed = {0};
    compress_bytes(value, &compressed);
    if (compressed.len < value.len - value.len / SAVED_SHARE) {
        if (!z->done) {
            pack_number(&z->out, FRAME_COMPRESSED);
            pack_number(&z->out, z->frame->len);
        }
        pack_text(&z->out, bytes_of(z->frame->data + z->done, at - z->done));
        pack_number(&z->out, value.len);
        pack_text(&z->out, buf_bytes(&compressed));
        z->done = at + value.len;
    }
    buf_fini(&compressed);
}

void compression_end(struct compression *z) {
    if (!z->done) return;
    pack_text(&z->out, text_from(buf_bytes(z->frame), z->done));
    while (z->out.len * RATIO_MAX < z->frame->len) buf_put_byte(&z->out, 0);
    buf_fini(z->frame);
    *z->frame = z->out;
}

void compression_undo(struct unpacker *frame, size_t bytes_max, struct buf *room) {
    if (!frame->rest.len || frame->rest.data[0] != FRAME_COMPRESSED) return;
    struct unpacker u = {.rest = text_from(frame->rest, 1)};
    size_t len = unpack_at_most(&u, min_u64(min_u64(bytes_max, COMPRESSED_BYTES_MAX), frame->rest.len * RATIO_MAX));
    for (struct bytes plain; (plain = unpack_text(&u)).len <= len - room->len;) {
        buf_put_bytes(room, plain);
        if (room->len == len) break;
        size_t value_len = unpack_at_most(&u, len - room->len);
        if (!compression_suits(value_len) || !compress_undo(unpack_text(&u), value_len, room)) break;
    }
    *frame = (struct unpacker){.rest = buf_bytes(room)};
    if (u.bad || room->len != len) unpack_fail(frame);
}
