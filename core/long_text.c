#include "core/long_text.h"

#include <assert.h>
#include <endian.h>
#include <zstd.h>

#include "core/compress.h"
#include "core/minmax.h"

void packed_text_add(struct packed_text *t, struct bytes plain) {
    if (plain.len) compress_bytes(plain, &t->frames);
    t->plain_bytes += plain.len;
}

void packed_text_pad(struct packed_text *t, size_t bytes) {
    uint32_t head[] = {htole32(ZSTD_MAGIC_SKIPPABLE_START), htole32((uint32_t)bytes)};
    buf_put(&t->frames, head, sizeof head);
    buf_reserve(&t->frames, bytes);
    memset(t->frames.data + t->frames.len, 0, bytes);
    t->frames.len += bytes;
}

void packed_text_fini(struct packed_text *t) {
    buf_fini(&t->frames);
    t->plain_bytes = 0;
}

static void unpack_more(struct text_reader *r, size_t more) {
    if (!r->context) r->context = ZSTD_createDCtx();
    assert(r->context);
    if (r->ready.len) memmove(r->window.data, r->ready.data, r->ready.len);
    r->window.len = r->ready.len;
    buf_reserve(&r->window, more);
    ZSTD_inBuffer in = {r->frames.data, r->frames.len, 0};
    ZSTD_outBuffer out = {r->window.data + r->window.len, more, 0};
    for (size_t before = SIZE_MAX; out.pos < more && in.pos + out.pos != before;) {
        before = in.pos + out.pos;
        if (ZSTD_isError(ZSTD_decompressStream(r->context, &out, &in))) break;
    }
    r->frames = bytes_of(r->frames.data + in.pos, r->frames.len - in.pos);
    r->window.len += out.pos;
    r->packed_left -= out.pos;
    r->ready = buf_bytes(&r->window);
}

struct bytes text_peek(struct text_reader *r, size_t len) {
    if (r->ready.len < len && r->packed_left) unpack_more(r, min_u64(len - r->ready.len, r->packed_left));
    return bytes_of(r->ready.data, min_u64(len, r->ready.len));
}

void text_skip(struct text_reader *r, size_t len) {
    assert(len <= r->ready.len);
    if (len) r->ready = bytes_of(r->ready.data + len, r->ready.len - len);
}

void text_reader_fini(struct text_reader *r) {
    ZSTD_freeDCtx(r->context);
    buf_fini(&r->window);
    buf_fini(&r->kept);
    *r = (struct text_reader){0};
}
