/* The options as --help shows them. */
#include <ctype.h>

#include "core/config_state.h"
#include "core/text.h"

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

static void put_folded(struct bytes text, struct buf *out) {
    for (size_t i = 0; i < text.len; i++) buf_put_byte(out, text.data[i] == '_' ? '-' : (uint8_t)tolower(text.data[i]));
}

static bool mentions(struct bytes text, const char *word) {
    struct buf folded = {0}, sought = {0};
    put_folded(text, &folded);
    put_folded(bytes_of(word, strlen(word) + 1), &sought);
    bool has = !*word || text_has(buf_bytes(&folded), (const char *)sought.data);
    buf_fini(&folded);
    buf_fini(&sought);
    return has;
}

static void put_entry(const char *name, struct bytes text, struct buf *out) {
    buf_printf(out, "  --%-*s", HELP_COLUMN - 4, name);
    if (strlen(name) >= HELP_COLUMN - 4) buf_printf(out, "\n%*s", HELP_COLUMN, "");
    put_wrapped(out, text);
}

static void put_option(const struct config_option *o, const char *word, struct buf *out) {
    struct buf text = {0};
    buf_put_str(&text, o->help);
    if (config_is_secret(o)) buf_printf(&text, "; %s" CONFIG_FILE_SUFFIX " names a file that holds it", o->name);
    if (*o->choices) buf_printf(&text, " (%s)", o->choices);
    buf_printf(&text, " [%s]", *o->initial ? config_default(o) : "empty");
    if (mentions(bytes_str(o->name), word) || mentions(buf_bytes(&text), word)) put_entry(o->name, buf_bytes(&text), out);
    buf_fini(&text);
}

static void put_foreign(const struct config_foreign *f, struct buf *out) {
    struct buf text = {0};
    if (f->treatment == CONFIG_ALIAS || f->treatment == CONFIG_REPLACED)
        buf_printf(&text, "is read as %s", f->value);
    else
        buf_put_str(&text, f->treatment == CONFIG_REFUSED ? "is refused" : "has no effect");
    if (*f->why) buf_printf(&text, ": %s", f->why);
    put_entry(f->name, buf_bytes(&text), out);
    buf_fini(&text);
}

void config_help(const struct config *c, size_t first, size_t end, struct buf *out) {
    for (size_t i = first; i < end && i < c->count; i++) put_option(&c->table[i], "", out);
}

bool config_help_search(const struct config *c, const char *word, struct buf *out) {
    size_t before = out->len;
    word += strspn(word, "-");
    for (size_t i = 0; i < c->count; i++) put_option(&c->table[i], word, out);
    for (size_t i = 0; i < c->foreign_count; i++)
        if (mentions(bytes_str(c->foreign[i].name), word)) put_foreign(&c->foreign[i], out);
    if (out->len > before) return true;
    buf_printf(out, "no option mentions '%s'", word);
    config_suggest(c, bytes_str(word), out);
    buf_put_byte(out, '\n');
    return false;
}
