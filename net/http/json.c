#include "net/http/json.h"

/* Returns the length of the character in UTF-8 at the front, or 0 if it is malformed or a control character. */
static size_t character(struct bytes text) {
    static const uint32_t least[] = {0, 0x20, 0x80, 0x800, 0x10000};
    uint8_t first = text.data[0];
    size_t len = first < 0x80 ? 1 : first >= 0xc0 && first < 0xe0 ? 2 : first >= 0xe0 && first < 0xf0 ? 3 : first >= 0xf0 && first < 0xf8 ? 4 : 0;
    uint32_t code = len == 1 ? first : first & (0x7fu >> len);
    if (!len || len > text.len) return 0;
    for (size_t i = 1; i < len; i++) {
        if ((text.data[i] & 0xc0) != 0x80) return 0;
        code = code << 6 | (text.data[i] & 0x3f);
    }
    bool is_control = code == 0x7f || (code >= 0x80 && code < 0xa0), is_surrogate = code >= 0xd800 && code < 0xe000;
    return code < least[len] || is_control || is_surrogate || code > 0x10ffff ? 0 : len;
}

void json_put_text(struct bytes text, struct buf *out) { json_put_lines(text, false, out); }

void json_put_lines(struct bytes text, bool keeps_lines, struct buf *out) {
    buf_put_byte(out, '"');
    while (text.len) {
        size_t len = character(text);
        if (keeps_lines && text.data[0] == '\n') buf_put_str(out, "\\n");
        else if (!len) buf_printf(out, "\\\\x%02x", text.data[0]);
        else if (text.data[0] == '"' || text.data[0] == '\\') buf_printf(out, "\\%c", text.data[0]);
        else buf_put(out, text.data, len);
        text = bytes_of(text.data + (len ? len : 1), text.len - (len ? len : 1));
    }
    buf_put_byte(out, '"');
}

void json_put_name(const char *name, struct buf *out) { buf_printf(out, ",\"%s\":", name); }
