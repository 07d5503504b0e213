#include "core/bytes.h"

#include <errno.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/mem.h"

int bytes_compare(struct bytes a, struct bytes b) {
    size_t common = a.len < b.len ? a.len : b.len;
    int order = common ? memcmp(a.data, b.data, common) : 0;
    if (order != 0) return order;
    return (a.len > b.len) - (a.len < b.len);
}

static uint8_t lower(uint8_t letter) { return letter >= 'A' && letter <= 'Z' ? letter | 0x20u : letter; }

bool bytes_is(struct bytes a, const char *word) {
    for (size_t i = 0; i < a.len; i++)
        if (!word[i] || lower(a.data[i]) != lower((uint8_t)word[i])) return false;
    return !word[a.len];
}

bool bytes_to_i64(struct bytes a, int64_t *out) {
    if (a.len == 0 || a.len > 20) return false;
    size_t at = 0;
    bool negative = a.data[0] == '-';
    if (negative) at++;
    if (at == a.len) return false;
    if (a.data[at] == '0' && (a.len > at + 1 || negative)) return false;
    uint64_t value = 0;
    for (; at < a.len; at++) {
        unsigned digit = (unsigned)a.data[at] - '0';
        if (digit > 9) return false;
        if (__builtin_mul_overflow(value, 10u, &value)) return false;
        if (__builtin_add_overflow(value, digit, &value)) return false;
    }
    if (value > (uint64_t)INT64_MAX + (negative ? 1u : 0u)) return false;
    *out = negative ? (int64_t)(0 - value) : (int64_t)value;
    return true;
}

size_t bytes_from_i64(int64_t value, char *out) {
    char text[24], *first = text + sizeof text; /* filled from its end */
    uint64_t rest = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    do {
        *--first = (char)('0' + rest % 10);
        rest /= 10;
    } while (rest != 0);
    if (value < 0) *--first = '-';
    size_t len = (size_t)(text + sizeof text - first);
    memcpy(out, first, len);
    return len;
}

void buf_grow(struct buf *buf, size_t more) {
    size_t need = buf->len + more, cap = buf->cap ? buf->cap : 64;
    while (cap < need) cap += cap / 2 + 64;
    buf->data = mem_realloc(buf->data, cap);
    buf->cap = cap;
}

void buf_put_str(struct buf *buf, const char *text) { buf_put(buf, text, strlen(text)); }

void buf_printf(struct buf *buf, const char *format, ...) {
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    size_t room = buf->cap - buf->len;
    int len = vsnprintf(room ? (char *)buf->data + buf->len : NULL, room, format, args);
    va_end(args);
    if (len > 0 && (size_t)len >= room) {
        buf_reserve(buf, (size_t)len + 1);
        vsnprintf((char *)buf->data + buf->len, (size_t)len + 1, format, again);
    }
    if (len > 0) buf->len += (size_t)len;
    va_end(again);
}

void buf_drop_front(struct buf *buf, size_t len) {
    if (len < buf->len) memmove(buf->data, buf->data + len, buf->len - len);
    buf->len -= len;
}

void buf_fini(struct buf *buf) {
    mem_free(buf->data);
    *buf = (struct buf){0};
}

struct bytes bytes_take_word(struct bytes *text) {
    while (text->len && *text->data == ' ') *text = bytes_of(text->data + 1, text->len - 1);
    if (!text->len) return (struct bytes){0};
    const uint8_t *space = memchr(text->data, ' ', text->len);
    struct bytes word = bytes_of(text->data, space ? (size_t)(space - text->data) : text->len);
    *text = bytes_of(text->data + word.len, text->len - word.len);
    return word;
}

#define DOUBLE_TEXT_MAX 512u

bool bytes_strtod(struct bytes text, double *out) {
    char copy[DOUBLE_TEXT_MAX + 1], *end;
    int64_t whole;
    errno = 0;
    if (bytes_to_i64(text, &whole)) return *out = (double)whole, true; /* rounds as strtod does, in a fifth of the time */
    if (text.len > DOUBLE_TEXT_MAX) return false;
    if (text.len) memcpy(copy, text.data, text.len);
    copy[text.len] = 0;
    *out = strtod(copy, &end) + 0.0; /* -0 is 0 */
    return end == copy + text.len && !isnan(*out);
}
