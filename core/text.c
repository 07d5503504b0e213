#define _GNU_SOURCE /* memmem */
#include "core/text.h"

#include <stdio.h>
#include <time.h>

bool text_starts_with(struct bytes text, const char *prefix) {
    return text.len >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

void text_skip_bom(struct bytes *text) { text_take_prefix(text, bytes_str("\xef\xbb\xbf")); }

struct bytes text_take_line(struct bytes *text) {
    struct bytes line = bytes_of(text->data, 0);
    while (line.len < text->len && line.data[line.len] != '\n' && line.data[line.len] != '\r') line.len++;
    struct bytes rest = bytes_of(line.data + line.len, text->len - line.len);
    size_t end = text_starts_with(rest, "\r\n") ? 2 : rest.len > 0;
    *text = bytes_of(rest.data + end, rest.len - end);
    return line;
}

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

struct bytes text_trim(struct bytes text) {
    while (text.len && is_blank(text.data[0])) text = bytes_of(text.data + 1, text.len - 1);
    while (text.len && is_blank(text.data[text.len - 1])) text.len--;
    return text;
}

bool text_has(struct bytes text, const char *part) { return text.len && memmem(text.data, text.len, part, strlen(part)); }

bool text_take_prefix(struct bytes *text, struct bytes prefix) {
    if (text->len < prefix.len || !bytes_equal(bytes_of(text->data, prefix.len), prefix)) return false;
    *text = text_from(*text, prefix.len);
    return true;
}

bool text_take_suffix(struct bytes *text, struct bytes suffix) {
    if (text->len < suffix.len || !bytes_equal(text_from(*text, text->len - suffix.len), suffix)) return false;
    text->len -= suffix.len;
    return true;
}

struct bytes text_take_until(struct bytes *text, char end) {
    size_t len = 0;
    while (len < text->len && text->data[len] != (uint8_t)end) len++;
    struct bytes part = bytes_of(text->data, len);
    len += len < text->len;
    *text = bytes_of(text->data + len, text->len - len);
    return part;
}

void text_put_quoted(struct buf *out, struct bytes text) {
    static const char letters[] = "\a\b\t\n\v\f\r", names[] = "abtnvfr";
    buf_put_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        const char *letter = c ? strchr(letters, c) : NULL;
        if (c == '"' || c == '\\')
            buf_printf(out, "\\%c", c);
        else if (letter && c != '\v' && c != '\f')
            buf_printf(out, "\\%c", names[letter - letters]);
        else if (c < ' ' || c > '~')
            buf_printf(out, "\\x%02x", c);
        else
            buf_put_byte(out, c);
    }
    buf_put_byte(out, '"');
}

size_t text_read_utf8(struct bytes text, uint32_t *out) {
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    uint8_t first = text.data[0];
    size_t len = first < 0x80 ? 1 : first < 0xc0 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : first < 0xf8 ? 4 : 0;
    uint32_t code = len == 1 ? first : first & (0x7fU >> len);
    if (!len || len > text.len) return 0;
    for (size_t i = 1; i < len; i++) {
        if ((text.data[i] & 0xc0) != 0x80) return 0;
        code = code << 6 | (text.data[i] & 0x3f);
    }
    if (out) *out = code;
    return code < least[len] || (code >= 0xd800 && code < 0xe000) || code > 0x10ffff ? 0 : len;
}

size_t text_printable_bytes(struct bytes text) {
    uint32_t code = 0;
    size_t len = text_read_utf8(text, &code);
    return code < 0x20 || (code >= 0x7f && code < 0xa0) ? 0 : len;
}

int text_hex_digit(uint8_t c) {
    if (c >= '0' && c <= '9') return c - '0';
    c |= 0x20;
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

uint8_t text_unescape(uint8_t c) { return c == 'n' ? '\n' : c == 'r' ? '\r' : c == 't' ? '\t' : c == 'b' ? '\b' : c == 'a' ? '\a' : c; }

struct time_text text_of_time(int64_t unix_ms) {
    struct time_text out;
    int64_t ms = (unix_ms % 1000 + 1000) % 1000;
    time_t seconds = (time_t)((unix_ms - ms) / 1000);
    struct tm tm;
    size_t len = gmtime_r(&seconds, &tm) ? strftime(out.text, sizeof out.text, "%Y-%m-%dT%H:%M:%S", &tm) : 0;
    if (len && len + 6 <= sizeof out.text)
        snprintf(out.text + len, sizeof out.text - len, ".%03dZ", (int)ms);
    else
        snprintf(out.text, sizeof out.text, "%lld ms", (long long)unix_ms); /* the year is out of range */
    return out;
}
