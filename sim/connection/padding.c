#include "sim/connection/padding.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/rng.h"

static const char MARK[] = "<padding>";
#define MARK_BYTES (sizeof MARK - 1)

void padding_put(struct buf *out, struct bytes value, size_t len) {
    uint64_t state = 0, bits = 0;
    for (size_t i = 0; i < value.len; i++) state = state * 257 + value.data[i];
    buf_put_bytes(out, value);
    buf_put_str(out, MARK);
    buf_reserve(out, len);
    for (size_t i = 0; i + MARK_BYTES < len; i++) {
        bits = i % 16 ? bits >> 4 : rng_mix(&state);
        out->data[out->len++] = (uint8_t)('A' + bits % 16);
    }
}

/* Returns the length that is left. APPEND may have put more behind the padding. */
static size_t strip_string(uint8_t *text, size_t text_len, size_t len) {
    for (size_t at = 0; at + len <= text_len; at++) {
        if (text[at] != (uint8_t)MARK[0] || memcmp(text + at, MARK, MARK_BYTES) != 0) continue;
        text_len -= len;
        memmove(text + at, text + at + len, text_len + 2 - at);
    }
    return text_len;
}

void padding_strip(struct buf *reply, size_t len) {
    size_t kept = 0;
    for (size_t at = 0; at < reply->len;) {
        uint8_t *line = reply->data + at, *text = (uint8_t *)memchr(line, '\n', reply->len - at) + 1;
        long text_len = *line == '$' ? strtol((const char *)line + 1, NULL, 10) : -1;
        size_t line_len = (size_t)(text - line);
        at += line_len;
        if (text_len < 0) {
            memmove(reply->data + kept, line, line_len);
            kept += line_len;
            continue;
        }
        char head[24];
        size_t left = strip_string(text, (size_t)text_len, len), head_len = (size_t)snprintf(head, sizeof head, "$%zu\r\n", left);
        memcpy(reply->data + kept, head, head_len);
        memmove(reply->data + kept + head_len, text, left + 2);
        kept += head_len + left + 2;
        at += (size_t)text_len + 2;
    }
    reply->len = kept;
}
