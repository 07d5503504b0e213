/* Byte strings. `struct bytes` points to bytes that belong to somebody else. `struct buf` owns its bytes, and grows.
 *
 * The process aborts when there is no memory (see core/mem.h). So check every length that comes from a client, a peer or a
 * file before you reserve room for it. Not thread-safe. */
#ifndef ANNEAL_CORE_BYTES_H
#define ANNEAL_CORE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* data may be NULL only when len is 0. */
struct bytes {
    const uint8_t *data;
    size_t len;
};

static inline struct bytes bytes_of(const void *data, size_t len) {
    return (struct bytes){(const uint8_t *)data, len};
}
static inline struct bytes bytes_str(const char *text) { return bytes_of(text, strlen(text)); }
static inline bool bytes_equal(struct bytes a, struct bytes b) {
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}
/* Compares byte by byte, as memcmp does: <0, 0 or >0. "ab" comes before "abc". */
int bytes_compare(struct bytes a, struct bytes b);
/* Case-insensitive comparison with a C string (ASCII). */
bool bytes_is(struct bytes a, const char *word);
/* Strict signed decimal as Redis reads it: no spaces, no leading '+' or zeros. */
bool bytes_to_i64(struct bytes a, int64_t *out);
/* Reads the whole text as strtod does: "" is 0, and 1e999 is infinity. False: it is not a number. */
bool bytes_strtod(struct bytes text, double *out);
/* Takes the next word of a text whose words are separated by spaces. It is empty at the end. */
struct bytes bytes_take_word(struct bytes *text);
/* Writes the decimal digits of value, without a terminating 0, and returns how many there are. `out` has room for 24 bytes. */
size_t bytes_from_i64(int64_t value, char *out);

/* Starts as {0}. */
struct buf {
    uint8_t *data;
    size_t len;
    size_t cap;
};

void buf_grow(struct buf *buf, size_t more); /* see buf_reserve */
/* Makes room for `more` bytes behind the first `len`. */
static inline void buf_reserve(struct buf *buf, size_t more) {
    if (buf->cap - buf->len < more) buf_grow(buf, more);
}
static inline void buf_put_byte(struct buf *buf, uint8_t byte) {
    buf_reserve(buf, 1);
    buf->data[buf->len++] = byte;
}
static inline void buf_put(struct buf *buf, const void *data, size_t len) {
    if (len == 0) return;
    buf_reserve(buf, len);
    memcpy(buf->data + buf->len, data, len);
    buf->len += len;
}
static inline void buf_put_bytes(struct buf *buf, struct bytes bytes) { buf_put(buf, bytes.data, bytes.len); }
void buf_put_str(struct buf *buf, const char *text);
void buf_printf(struct buf *buf, const char *format, ...) __attribute__((format(printf, 2, 3)));
#define BUF_FAIL(error, ...) (buf_printf(error, __VA_ARGS__), false) /* appends the reason for a failure, and yields false */
void buf_drop_front(struct buf *buf, size_t len); /* len <= buf->len */
void buf_fini(struct buf *buf);                   /* frees, and leaves it {0} */
/* Empties the buffer. Its memory is kept for the next use if it is at most `keep` bytes, and freed otherwise. */
static inline void buf_empty(struct buf *buf, size_t keep) {
    buf->len = 0;
    if (buf->cap > keep) buf_fini(buf);
}
static inline struct bytes buf_bytes(const struct buf *buf) {
    return (struct bytes){buf->data, buf->len};
}

/* Appends a terminating 0, which `len` counts, and returns the text. */
static inline char *buf_c_string(struct buf *buf) {
    buf_put_byte(buf, 0);
    return (char *)buf->data;
}

/* Replaces the content. */
static inline void buf_set(struct buf *buf, struct bytes bytes) {
    buf->len = 0;
    buf_put_bytes(buf, bytes);
}

/* Appends `from` to `to`, and frees it. */
static inline void buf_pour(struct buf *from, struct buf *to) {
    buf_put_bytes(to, buf_bytes(from));
    buf_fini(from);
}

#define BUF_LONG_BYTES (256U << 10)

/* Appends `rest` to `buf`, and frees it. A long one is not copied twice. */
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
