#include "net/reply/reply.h"

#include <stdarg.h>
#include <stdio.h>

#include "core/hot.h"

/* A variable of the thread, because many functions that write a part of a reply know nothing of the client. */
static _Thread_local bool resp3;
void resp_speak(bool is_resp3) { resp3 = is_resp3; }

_Thread_local struct resp_guard resp_guard;

OUTLINED bool resp_grow(struct buf *out, size_t more) {
    if (out == resp_guard.out && out->len + more > resp_guard.start + RESP_SHORT_BYTES) return !resp_guard.is_refused && resp_guard.grow(out, more);
    buf_grow(out, more);
    return true;
}

void resp_take_over(struct buf *out, struct buf *from) {
    struct buf was = *out;
    if (was.len || from->len <= RESP_SHORT_BYTES) {
        buf_put_bytes(out, buf_bytes(from));
    } else {
        *out = *from;
        *from = was;
    }
    from->len = 0;
}

/* Writes a number with its type, such as ":12\r\n", into at most 32 bytes. Returns its end. */
static INLINED uint8_t *put_head(uint8_t *at, char type, int64_t value) {
    *at++ = (uint8_t)type;
    if (value >= 0 && value < 10) *at++ = (uint8_t)('0' + value);
    else if (value >= 10 && value < 100) *at++ = (uint8_t)('0' + value / 10), *at++ = (uint8_t)('0' + value % 10);
    else at += bytes_from_i64(value, (char *)at);
    memcpy(at, "\r\n", 2);
    return at + 2;
}

static void head(struct buf *out, char type, int64_t value) {
    if (resp_reserve(out, 32)) out->len = (size_t)(put_head(out->data + out->len, type, value) - out->data);
}

static void line(struct buf *out, char type, const char *text) {
    size_t len = strlen(text);
    if (!resp_reserve(out, len + 3)) return;
    uint8_t *at = out->data + out->len;
    *at++ = (uint8_t)type;
    for (size_t i = 0; i < len; i++) *at++ = (uint8_t)(text[i] == '\r' || text[i] == '\n' ? ' ' : text[i]);
    memcpy(at, "\r\n", 2);
    out->len += len + 3;
}

void resp_status(struct buf *out, const char *text) {
    if (strcmp(text, "OK") == 0) resp_put(out, bytes_of("+OK\r\n", 5));
    else line(out, '+', text);
}

void resp_error(struct buf *out, const char *text) { line(out, '-', text); }

void resp_errorf(struct buf *out, const char *format, ...) {
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    resp_error(out, text);
}

void resp_error_taken(struct buf *out, struct buf *text) {
    resp_error(out, buf_c_string(text));
    buf_fini(text);
}

void resp_integer(struct buf *out, int64_t value) { head(out, ':', value); }
void resp_array(struct buf *out, size_t count) { head(out, '*', (int64_t)count); }
void resp_set(struct buf *out, size_t count) { head(out, resp3 ? '~' : '*', (int64_t)count); }
void resp_map(struct buf *out, size_t count) { head(out, resp3 ? '%' : '*', (int64_t)(resp3 ? count : 2 * count)); }
void resp_push(struct buf *out, size_t count) { head(out, resp3 ? '>' : '*', (int64_t)count); }
void resp_pairs(struct buf *out, size_t count) { head(out, '*', (int64_t)(resp3 ? count : 2 * count)); }
void resp_pair(struct buf *out) {
    if (resp3) head(out, '*', 2);
}

void resp_named(struct buf *out, size_t count) { head(out, resp3 ? '%' : '*', (int64_t)count); }
void resp_name(struct buf *out, struct bytes name) {
    if (!resp3) head(out, '*', 2);
    resp_bulk(out, name);
}

static void put_null(struct buf *out, const char *resp2) {
    if (resp3) resp_put(out, bytes_of("_\r\n", 3));
    else resp_put(out, bytes_of(resp2, 5));
}
void resp_null(struct buf *out) { put_null(out, "$-1\r\n"); }
void resp_null_array(struct buf *out) { put_null(out, "*-1\r\n"); }

void resp_bulk(struct buf *out, struct bytes bytes) {
    if (!resp_reserve(out, bytes.len + 34)) return;
    uint8_t *at = put_head(out->data + out->len, '$', (int64_t)bytes.len);
    out->len = (size_t)(at - out->data) + bytes.len + 2;
    memcpy(at + bytes.len, "\r\n", 2);
    if (bytes.len) memcpy(at, bytes.data, bytes.len);
}

void resp_bulk_integer(struct buf *out, int64_t value) {
    char digits[24];
    resp_bulk(out, bytes_of(digits, bytes_from_i64(value, digits)));
}

void resp_double(struct buf *out, struct bytes digits) {
    if (!resp3) {
        resp_bulk(out, digits);
        return;
    }
    if (!resp_reserve(out, digits.len + 3)) return;
    buf_put_byte(out, ',');
    buf_put_bytes(out, digits);
    buf_put(out, "\r\n", 2);
}

void resp_verbatim(struct buf *out, const char *format, struct bytes text) {
    if (!resp3) {
        resp_bulk(out, text);
        return;
    }
    if (!resp_reserve(out, text.len + 40)) return;
    head(out, '=', (int64_t)text.len + 4);
    buf_printf(out, "%-3.3s:", format);
    buf_put_bytes(out, text);
    buf_put(out, "\r\n", 2);
}

void resp_text(struct buf *out, struct bytes lines) { resp_verbatim(out, "txt", lines); }

void resp_boolean(struct buf *out, bool is) {
    if (resp3) resp_put(out, bytes_of(is ? "#t\r\n" : "#f\r\n", 4));
    else resp_integer(out, is);
}

void resp_big_number(struct buf *out, const char *digits) {
    if (resp3) line(out, '(', digits);
    else resp_bulk(out, bytes_str(digits));
}

void resp_field(struct buf *out, const char *name, struct bytes value) {
    resp_bulk(out, bytes_str(name));
    resp_bulk(out, value);
}

void resp_field_integer(struct buf *out, const char *name, int64_t value) {
    resp_bulk(out, bytes_str(name));
    resp_integer(out, value);
}

static struct bytes take_bytes(struct bytes *reply, size_t len) {
    struct bytes taken = bytes_of(reply->data, len < reply->len ? len : reply->len);
    if (taken.len) *reply = bytes_of(reply->data + taken.len, reply->len - taken.len);
    return taken;
}

int64_t reply_take_line(struct bytes *reply) {
    const uint8_t *end = reply->len ? memchr(reply->data, '\n', reply->len) : NULL;
    struct bytes line = take_bytes(reply, end ? (size_t)(end - reply->data) + 1 : reply->len);
    size_t type = line.len && (line.data[0] < '0' || line.data[0] > '9');
    int64_t number;
    return line.len > type + 2 && bytes_to_i64(bytes_of(line.data + type, line.len - type - 2), &number) ? number : 0;
}

struct bytes reply_take_element(struct bytes *reply) {
    struct bytes rest = *reply;
    int64_t len = reply_take_line(&rest);
    if (reply->len && reply->data[0] == '$' && len >= 0) take_bytes(&rest, (size_t)len + 2);
    return take_bytes(reply, reply->len - rest.len);
}

struct bytes reply_take_text(struct bytes *reply) {
    struct bytes bulk = reply_take_element(reply);
    int64_t len = reply_take_line(&bulk);
    return take_bytes(&bulk, len > 0 ? (size_t)len : 0);
}

bool error_has_code(struct bytes error, const char *code) {
    size_t len = strlen(code);
    if (error.len < len || memcmp(error.data, code, len) != 0) return false;
    return error.len == len || error.data[len] == ' ' || error.data[len] == '\r';
}

bool reply_has_code(struct bytes reply, const char *code) {
    return reply_is_error(reply) && error_has_code(bytes_of(reply.data + 1, reply.len - 1), code);
}
