#include "core/config_line.h"

#include "core/text.h"

void config_setting_add(struct config_setting *s, struct bytes value) {
    if (s->values) buf_put_byte(&s->value, ' ');
    if (s->values++) buf_put_byte(&s->quoted, ' ');
    buf_put_bytes(&s->value, value);
    config_line_put_value(&s->quoted, value, false);
}

void config_setting_fini(struct config_setting *s) {
    buf_fini(&s->name);
    buf_fini(&s->value);
    buf_fini(&s->quoted);
}

/* ----------------------------------------------------------------- reading */

static bool is_space(uint8_t c) { return c == ' ' || c == '\t'; }

/* Reads a quoted word; *at is at its opening quote. Returns false if no quote closes it, or if no space follows. */
static bool read_quoted(struct bytes line, size_t *at, struct buf *word) {
    uint8_t quote = line.data[(*at)++];
    for (; *at < line.len; ++*at) {
        uint8_t c = line.data[*at];
        size_t left = line.len - *at;
        if (c == quote) {
            ++*at;
            return *at == line.len || is_space(line.data[*at]);
        }
        if (c == '\\' && quote == '"' && left > 3 && line.data[*at + 1] == 'x' && text_hex_digit(line.data[*at + 2]) >= 0 &&
            text_hex_digit(line.data[*at + 3]) >= 0) {
            buf_put_byte(word, (uint8_t)(text_hex_digit(line.data[*at + 2]) * 16 + text_hex_digit(line.data[*at + 3])));
            *at += 3;
        } else if (c == '\\' && left > 1 && (quote == '"' || line.data[*at + 1] == '\'')) {
            ++*at;
            buf_put_byte(word, quote == '"' ? text_unescape(line.data[*at]) : line.data[*at]);
        } else {
            buf_put_byte(word, c);
        }
    }
    return false;
}

/* Returns false at the end of the line. */
static bool skip_spaces(struct bytes line, size_t *at) {
    while (*at < line.len && is_space(line.data[*at])) ++*at;
    return *at < line.len;
}

/* Reads the word at *at. Without quotes it ends before a space, or before one of `ends`. Returns false for a bad quote. */
static bool read_word(struct bytes line, size_t *at, const char *ends, struct buf *word) {
    word->len = 0;
    if (line.data[*at] == '"' || line.data[*at] == '\'') return read_quoted(line, at, word);
    while (*at < line.len && !is_space(line.data[*at]) && !(line.data[*at] && strchr(ends, line.data[*at])))
        buf_put_byte(word, line.data[(*at)++]);
    return true;
}

bool config_line_take_word(struct bytes *line, struct buf *word) {
    size_t at = 0;
    *line = text_trim(*line);
    if (!line->len || !read_word(*line, &at, "", word)) return false;
    *line = text_trim(bytes_of(line->data + at, line->len - at));
    return true;
}

/* Skips the = or : after a name. In "requirepass =abc" the = belongs to the value. */
static bool skip_separator(struct bytes line, size_t *at) {
    bool touches_name = *at < line.len && !is_space(line.data[*at]);
    if (!skip_spaces(line, at)) return false;
    bool stands_alone = line.data[*at] == '=' && (*at + 1 == line.len || is_space(line.data[*at + 1]));
    *at += touches_name || stands_alone;
    return touches_name || stands_alone;
}

/* A first value may begin with '#', as a password may, unless a space follows. */
static bool is_comment(struct bytes line, size_t at, size_t values) {
    return line.data[at] == '#' && (values || (at + 1 < line.len && is_space(line.data[at + 1])));
}

enum config_line config_line_read(struct bytes line, struct config_setting *out) {
    struct buf word = {0};
    size_t at = 0;
    if (!skip_spaces(line, &at) || line.data[at] == '#') return CONFIG_LINE_EMPTY;
    bool good = read_word(line, &at, "=:", &out->name);
    bool has_separator = good && skip_separator(line, &at);
    while (good && skip_spaces(line, &at) && !is_comment(line, at, out->values)) {
        good = read_word(line, &at, "", &word);
        config_setting_add(out, buf_bytes(&word));
    }
    buf_fini(&word);
    if (!good) return CONFIG_LINE_BAD_QUOTES;
    out->comment = bytes_of(line.data + at, line.len - at);
    if (has_separator && !out->values) out->values = 1; /* "logfile =" is an empty value */
    return CONFIG_LINE_SETTING;
}

/* Finds the syntax of other kinds of files. Returns NULL if the line has none. */
static const char *syntax_hint(struct bytes line) {
    static const struct {
        const char *sign;
        bool at_start;
        const char *hint;
    } causes[] = {
        {"--", true, "in a file, names have no -- in front"},
        {"[", true, "the file has no sections"},
        {";", true, "comments begin with #"},
        {" ;", false, "comments begin with #"},
        {"//", true, "comments begin with #"},
        {" //", false, "comments begin with #"},
    };
    line = text_trim(line);
    for (size_t i = 0; i < sizeof causes / sizeof *causes; i++) {
        size_t len = strlen(causes[i].sign);
        if (text_has(causes[i].at_start && line.len > len ? bytes_of(line.data, len) : line, causes[i].sign)) return causes[i].hint;
    }
    return text_has(line, "#") && !text_has(line, " #") && !text_has(line, "\t#") ? "a comment needs a space before its #" : NULL;
}

void config_line_put_hint(struct buf *error, struct bytes line) {
    const char *hint = syntax_hint(line);
    size_t at = 0;
    while (at < line.len && (line.data[at] == '\t' || (line.data[at] >= ' ' && line.data[at] <= '~'))) at++;
    if (hint)
        buf_printf(error, " (%s)", hint);
    else if (at < line.len)
        buf_printf(error, " (byte %zu of the line is 0x%02x, which is not printable ASCII)", at + 1, line.data[at]);
}

/* ----------------------------------------------------------------- writing */

/* True if a value needs no quotes. `words` allows single spaces inside it. */
static bool is_plain(struct bytes text, bool words) {
    if (!text.len || text.data[0] == '#' || text.data[0] == '=' || text_has(text, " #")) return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool between = words && c == ' ' && i && text.data[i - 1] != ' ' && i + 1 < text.len;
        if (!between && (c <= ' ' || c >= 127 || strchr("\"'\\", c))) return false;
    }
    return true;
}

void config_line_put_value(struct buf *out, struct bytes value, bool words) {
    if (is_plain(value, words)) {
        buf_put_bytes(out, value);
        return;
    }
    buf_put_byte(out, '"');
    for (size_t i = 0; i < value.len; i++) {
        uint8_t c = value.data[i];
        if (c == '"' || c == '\\')
            buf_printf(out, "\\%c", c);
        else if (c < ' ' || c >= 127)
            buf_printf(out, "\\x%02x", c);
        else
            buf_put_byte(out, c);
    }
    buf_put_byte(out, '"');
}
