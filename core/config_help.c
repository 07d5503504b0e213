/* The options as --help shows them. */
#include "core/config_state.h"

#define HELP_COLUMN 35
#define HELP_WIDTH 115

/* Writes text from HELP_COLUMN on, and breaks lines between words. */
static void put_wrapped(struct buf *out, struct bytes text) {
    size_t column = HELP_COLUMN;
    while (text.len) {
        const uint8_t *space = memchr(text.data, ' ', text.len);
        size_t len = space ? (size_t)(space - text.data) : text.len;
        if (column > HELP_COLUMN && column + 1 + len > HELP_WIDTH) {
            buf_printf(out, "\n%*s", HELP_COLUMN, "");
            column = HELP_COLUMN;
        } else if (column > HELP_COLUMN) {
            buf_put_byte(out, ' ');
            column++;
        }
        buf_put(out, text.data, len);
        column += len;
        text = space ? bytes_of(space + 1, text.len - len - 1) : (struct bytes){0};
    }
    buf_put_byte(out, '\n');
}

void config_help(const struct config *c, size_t first, size_t end, struct buf *out) {
    for (size_t i = first; i < end && i < c->count; i++) {
        const struct config_option *o = &c->table[i];
        struct buf text = {0};
        buf_put_str(&text, o->help);
        if (config_is_secret(o)) buf_printf(&text, "; %s" CONFIG_FILE_SUFFIX " names a file that holds it", o->name);
        if (*o->choices) buf_printf(&text, " (%s)", o->choices);
        buf_printf(&text, " [%s]", *o->initial ? config_default(o) : "empty");
        buf_printf(out, "  --%-*s", HELP_COLUMN - 4, o->name);
        if (strlen(o->name) >= HELP_COLUMN - 4) buf_printf(out, "\n%*s", HELP_COLUMN, "");
        put_wrapped(out, buf_bytes(&text));
        buf_fini(&text);
    }
}
