#include "persist/decided/piece.h"

#include "core/compress.h"
#include "core/mem.h"
#include "core/pack.h"

#define PLAIN_BYTES_MAX (4U << 20)

void piece_compress(struct buf *piece) {
    struct buf packed = {0};
    if (piece->len > PLAIN_BYTES_MAX) return;
    buf_put_byte(&packed, piece->data[0] | PIECE_COMPRESSED);
    pack_number(&packed, piece->len - 1);
    compress_bytes(bytes_of(piece->data + 1, piece->len - 1), &packed);
    if (packed.len < piece->len) {
        buf_fini(piece);
        *piece = (struct buf){.data = mem_alloc(packed.len), .cap = packed.len};
        buf_put_bytes(piece, buf_bytes(&packed));
    }
    buf_fini(&packed);
}

struct bytes piece_content(struct bytes piece, struct buf *scratch) {
    struct unpacker u = {bytes_of(piece.data + 1, piece.len - 1), false};
    if (!(piece.data[0] & PIECE_COMPRESSED)) return u.rest;
    size_t len = unpack_at_most(&u, PLAIN_BYTES_MAX);
    scratch->len = 0;
    return !u.bad && compress_undo(u.rest, len, scratch) ? buf_bytes(scratch) : (struct bytes){0};
}

size_t piece_plain_bytes(struct bytes piece) {
    if (!piece.len || !(piece.data[0] & PIECE_COMPRESSED)) return piece.len;
    return 1 + unpack_at_most(&(struct unpacker){bytes_of(piece.data + 1, piece.len - 1), false}, PLAIN_BYTES_MAX);
}
