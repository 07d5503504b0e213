#include "net/http/json.h"

#include "core/text.h"

/* Returns the length of the character in UTF-8 at the front, or 0 if it is malformed or a control character. */
static size_t character(struct bytes text) {
    uint32_t code = 0;
    size_t len = text_read_utf8(text, &code);
    return code < 0x20 || (code >= 0x7f && code < 0xa0) ? 0 : len;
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
