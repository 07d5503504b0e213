#include "persist/store/profile.h"

#include "core/text.h"

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t'; }

/* A comment begins a line or follows a blank, so a secret may contain '#' and ';'. */
static struct bytes without_comment(struct bytes line) {
    for (size_t i = 0; i < line.len; i++)
        if ((line.data[i] == '#' || line.data[i] == ';') && (i == 0 || is_blank(line.data[i - 1]))) return bytes_of(line.data, i);
    return line;
}

/* Takes the next line, trimmed and without its comment. */
static struct bytes take_line(struct bytes *rest, size_t *indent) {
    text_skip_bom(rest);
    struct bytes whole = rest->len ? text_take_line(rest) : *rest, line = text_trim(without_comment(whole));
    *indent = (size_t)(line.data - whole.data);
    return line;
}

static bool is_default(const struct profile_section *s) {
    return bytes_equal(s->name, bytes_str("default")) && (!*s->kind || strcmp(s->kind, "profile") == 0);
}

/* `line` begins with '['. */
static bool opens(const struct profile_section *s, struct bytes line) {
    const uint8_t *end = memchr(line.data, ']', line.len);
    if (!end) return false;
    struct bytes name = text_trim(bytes_of(line.data + 1, (size_t)(end - line.data) - 1));
    size_t len = strlen(s->kind);
    if (len > 0 && name.len > len && memcmp(name.data, s->kind, len) == 0 && is_blank(name.data[len]))
        name = text_trim(text_from(name, len));
    else if (len > 0 && !is_default(s))
        return false;
    if (name.len >= 2 && name.data[0] == '"' && name.data[name.len - 1] == '"') name = bytes_of(name.data + 1, name.len - 2);
    return bytes_equal(name, s->name);
}

bool profile_exists(const struct profile_section *section) {
    size_t indent;
    for (struct bytes rest = section->text; rest.len > 0;) {
        struct bytes line = take_line(&rest, &indent);
        if (line.len > 0 && line.data[0] == '[' && opens(section, line)) return true;
    }
    return false;
}

struct bytes profile_value(const struct profile_section *section, const char *group, const char *name) {
    struct bytes found = bytes_str(""), open_group = bytes_str("");
    size_t indent, group_indent = 0;
    bool ours = is_default(section);
    for (struct bytes rest = section->text; rest.len > 0;) {
        struct bytes line = take_line(&rest, &indent);
        if (line.len == 0) continue;
        if (line.data[0] == '[' || indent <= group_indent) open_group.len = 0;
        if (line.data[0] == '[') ours = opens(section, line);
        const uint8_t *equals = memchr(line.data, '=', line.len);
        if (!ours || !equals) continue;
        size_t len = (size_t)(equals - line.data);
        struct bytes key = text_trim(bytes_of(line.data, len)), value = text_trim(text_from(line, len + 1));
        if (bytes_is(open_group, group) && bytes_is(key, name)) found = value;
        if (open_group.len > 0 || value.len > 0) continue;
        open_group = key;
        group_indent = indent;
    }
    return found;
}
