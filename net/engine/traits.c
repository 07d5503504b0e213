#include "net/engine/traits.h"

#include <stdio.h>

/* Takes the next word of a text. Returns an empty one at the end. */
static struct bytes next_word(const char **text) {
    *text += strspn(*text, " ");
    struct bytes word = bytes_of(*text, strcspn(*text, " "));
    *text += word.len;
    return word;
}

/* `follows`: from the other fields of the row. Families of Redis have no traits of their own. */
static bool has_trait(const struct command *c, const char *mark, const char *name, bool follows) {
    const char *text = c->traits;
    follows = follows && c->handler;
    size_t before = follows + strlen(mark), len = strlen(name);
    for (const char *at = text; (at = strstr(at, name)); at += len) {
        const char *word = (size_t)(at - text) >= before ? at - before : NULL;
        bool is_whole = word && (word == text || word[-1] == ' ') && (!at[len] || at[len] == ' ');
        if (is_whole && (!follows || *word == '-') && (!*mark || at[-1] == *mark)) return !follows;
    }
    return follows;
}

bool traits_has(const struct command *c, const char *word) { return has_trait(c, "", word, false); }

/* ---------------------------------------------------------- flags, categories */

/* In the order of Redis. */
static const struct flag {
    const char *name;
    unsigned from;        /* any of these flags of a row */
    const char *category; /* that follows from it */
    bool from_keys;       /* it follows from keys that first key, last key and step cannot describe */
} flags[] = {
    {"write", COMMAND_WRITE, .category = "write"}, {"readonly", COMMAND_READ, .category = "read"}, {"denyoom", .from = COMMAND_ADDS},
    {"admin", COMMAND_ADMIN, .category = "admin dangerous"}, {"pubsub", COMMAND_PUBSUB, .category = "pubsub"}, {"noscript", .from = COMMAND_NO_SCRIPT},
    {"blocking", COMMAND_WAITS, .category = "blocking"}, {"loading", .from = COMMAND_LOADING | COMMAND_ALWAYS}, {.name = "stale"},
    {.name = "skip_monitor"}, {.name = "skip_slowlog"}, {"fast", .category = "fast"}, {"no_auth", .from = COMMAND_NO_AUTH},
    {.name = "no_mandatory_keys"}, {.name = "no_async_loading"}, {"no_multi", .from = COMMAND_NO_MULTI}, {"movablekeys", .from_keys = true},
    {.name = "allow_busy"}, {0},
};

static bool is_movable(const struct key_spec *s) { return s->word.len || s->unknown || s->counted; }

static bool has_flag(const struct command *c, const struct flag *f) {
    bool follows = c->flags & f->from;
    for (size_t i = 0; f->from_keys && i < command_specs(c)->count; i++) follows = follows || is_movable(&command_specs(c)->at[i]);
    return has_trait(c, "", f->name, follows);
}

const char *const traits_categories[] = {"keyspace", "read",        "write",      "set",         "sortedset", "list",  "hash", "string",
                                         "bitmap",   "hyperloglog", "geo",        "stream",      "pubsub",    "admin", "fast", "slow",
                                         "blocking", "dangerous",   "connection", "transaction", "scripting", NULL};

/* The group pubsub has a flag instead. */
static const char *category_of_group(const char *group) {
    static const char *const others[][2] = {{"generic", "keyspace"}, {"sorted-set", "sortedset"}, {"transactions", "transaction"}, {"pubsub", ""}};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        if (strcmp(group, others[i][0]) == 0) return others[i][1];
    return group;
}

static bool has_category(const struct command *c, const char *category) {
    if (has_trait(c, "@", category, !strcmp(category_of_group(command_group(c)), category))) return true;
    for (const struct flag *f = flags; f->name; f++)
        if (f->category && strstr(f->category, category) && has_flag(c, f)) return f->from != COMMAND_READ || !(c->flags & COMMAND_SCRIPT);
    return false;
}

bool traits_has_category(const struct command *c, struct bytes category) {
    if (bytes_is(category, "slow")) return !has_category(c, "fast");
    for (const char *const *name = traits_categories; *name; name++)
        if (bytes_is(category, *name)) return has_category(c, *name);
    return false;
}

static void put_set(struct buf *out, size_t count, struct buf *members) {
    resp_set(out, count);
    buf_pour(members, out);
}

void traits_put_flags(struct buf *out, const struct command *c) {
    size_t count = 0;
    struct buf names = {0};
    for (const struct flag *f = flags; f->name; f++)
        if (has_flag(c, f)) resp_status(&names, f->name), count++;
    put_set(out, count, &names);
}

void traits_put_categories(struct buf *out, const struct command *c) {
    size_t count = 0;
    struct buf names = {0};
    for (const char *const *name = traits_categories; *name; name++) {
        char text[32];
        if (!traits_has_category(c, bytes_str(*name))) continue;
        snprintf(text, sizeof text, "@%s", *name);
        resp_status(&names, text);
        count++;
    }
    put_set(out, count, &names);
}

static bool is_tip(struct bytes word) {
    if (bytes_is(word, "syscmd")) return false;
    for (const struct flag *f = flags; f->name; f++)
        if (bytes_is(word, f->name)) return false;
    return word.data[0] != '-' && word.data[0] != '@';
}

void traits_put_tips(struct buf *out, const struct command *c) {
    size_t count = 0;
    struct buf tips = {0};
    const char *text = c->traits;
    for (struct bytes word; (word = next_word(&text)).len;)
        if (is_tip(word)) resp_bulk(&tips, word), count++;
    put_set(out, count, &tips);
}

/* ------------------------------------------------------------------- keys */

/* Begins the description of a place, which has a type and `fields` numbers. */
static void put_place(struct buf *out, const char *name, const char *type, size_t fields) {
    resp_bulk(out, bytes_str(name));
    resp_map(out, 2);
    resp_field_str(out, "type", type);
    resp_bulk(out, bytes_str("spec"));
    resp_map(out, fields);
}

void traits_put_key_flags(struct buf *out, unsigned key_flags) {
    resp_set(out, (size_t)__builtin_popcount(key_flags & USE_SHOWN));
    for (unsigned bit = 0; key_flag_words[bit]; bit++)
        if (key_flags & USE_SHOWN & 1u << bit) resp_status(out, key_flag_words[bit]);
}

static void put_spec(struct buf *out, const struct key_spec *s) {
    static const char *const range[] = {"lastkey", "keystep", "limit"}, *const counted[] = {"keynumidx", "firstkey", "keystep"};
    resp_map(out, 3);
    resp_bulk(out, bytes_str("flags"));
    traits_put_key_flags(out, s->flags);
    put_place(out, "begin_search", s->unknown ? "unknown" : s->word.len ? "keyword" : "index", s->unknown ? 0 : s->word.len ? 2 : 1);
    if (s->word.len) {
        resp_field(out, "keyword", s->word);
    }
    if (!s->unknown) resp_field_integer(out, s->word.len ? "startfrom" : "index", s->first);
    put_place(out, "find_keys", s->unknown ? "unknown" : s->counted ? "keynum" : "range", s->unknown ? 0 : 3);
    for (int i = 0; i < 3 && !s->unknown; i++) resp_field_integer(out, s->counted ? counted[i] : range[i], s->numbers[i]);
}

/* Unlisted specifications are the last ones. */
static size_t listed_count(const struct key_specs *specs) {
    size_t count = specs->count;
    while (count && specs->at[count - 1].flags & USE_UNLISTED) count--;
    return count;
}

void traits_put_keys(struct buf *out, const struct command *c) {
    const struct key_specs *specs = command_specs(c);
    resp_set(out, listed_count(specs));
    for (size_t i = 0; i < listed_count(specs); i++) put_spec(out, &specs->at[i]);
}

static int last_of(const struct key_spec *s) { return s->numbers[0] < 0 ? s->numbers[0] : s->first + s->numbers[0]; }

void traits_put_range(struct buf *out, const struct command *c) {
    const struct key_specs *specs = command_specs(c);
    const struct key_spec *s = specs->at;
    int range[3] = {s->first, last_of(s), s->numbers[1]};
    for (const struct key_spec *more = s + 1; more < s + listed_count(specs); more++) /* keys of RENAME: argument 1, and argument 2 */
        if (!is_movable(more) && s->numbers[0] >= 0 && more->first == range[1] + 1) range[1] = last_of(more);
    for (int i = 0; i < 3; i++) resp_integer(out, !specs->count || is_movable(s) ? 0 : range[i]);
}
