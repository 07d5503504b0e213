/* Concatenates two buffers without copying a long one twice. */
#ifndef ANNEAL_CORE_BUF_TAKEN_H
#define ANNEAL_CORE_BUF_TAKEN_H

#include "core/bytes.h"

#define BUF_LONG_BYTES (256U << 10)

/* Appends `rest` to `buf`, and frees it. */
static inline void buf_put_taken(struct buf *buf, struct buf *rest) {
    if (rest->len < BUF_LONG_BYTES || rest->cap - rest->len < buf->len) {
        buf_pour(rest, buf);
        return;
    }
    memmove(rest->data + buf->len, rest->data, rest->len);
    if (buf->len) memcpy(rest->data, buf->data, buf->len);
    rest->len += buf->len;
    buf_fini(buf);
    *buf = *rest;
    *rest = (struct buf){0};
}

#endif
