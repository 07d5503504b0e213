#include "net/commands/engine/traits.h"

#include <stdio.h>
#include <stdlib.h>

/* Takes the next word of a text whose words are separated by `between`. Returns an empty one at the end. */
static struct bytes next_word(const char **text, char between) {
    while (**text == between) ++*text;
    size_t len = 0;
    while ((*text)[len] && (*text)[len] != between) len++;
    struct bytes word = bytes_of(*text, len);
    *text += len;
    return word;
}

static bool has_word(const char *text, const char *word) {
    for (struct bytes one; (one = next_word(&text, ' ')).len;)
        if (bytes_equal(one, bytes_str(word))) return true;
    return false;
}

static size_t count_words(const char *text, char between) {
    size_t count = 0;
    while (next_word(&text, between).len) count++;
    return count;
}

static int by_name(const void *name, const void *row) { return strcmp(name, ((const struct traits *)row)->name); }

const struct traits *command_traits(const struct command *c) {
    return bsearch(c->name, redis_traits, redis_trait_count, sizeof *redis_traits, by_name);
}

/* ---------------------------------------------------------- flags, categories */

/* The flags of commands that are not in the table follow from their rows. */
static void derive_flags(const struct command *c, char *out, size_t size) {
    static const struct {
        unsigned any; /* of these flags */
        const char *name;
    } names[] = {{COMMAND_WRITE, "write"}, {COMMAND_READ, "readonly"}, {COMMAND_ADMIN, "admin"}, {COMMAND_PUBSUB, "pubsub"},
                 {COMMAND_LOADING | COMMAND_ALWAYS, "loading"}, {COMMAND_NO_AUTH, "no_auth"}, {COMMAND_WAITS, "blocking"},
                 {COMMAND_NO_MULTI, "no_multi"}, {COMMAND_STORES | COMMAND_STREAMS | COMMAND_PATTERNS, "movablekeys"}};
    size_t len = 0;
    *out = 0;
    for (size_t i = 0; i < sizeof names / sizeof *names && len < size; i++)
        if (c->flags & names[i].any) len += (size_t)snprintf(out + len, size - len, "%s%s", len ? " " : "", names[i].name);
    if (c->first_key < 0 && len < size) snprintf(out + len, size - len, "%smovablekeys", len ? " " : "");
}

static const char *flags_of(const struct command *c, char derived[128]) {
    const struct traits *t = command_traits(c);
    if (t) return t->flags;
    derive_flags(c, derived, 128);
    return derived;
}

bool traits_has_flag(const struct command *c, const char *flag) {
    const struct traits *t = command_traits(c);
    return t && has_word(t->flags, flag);
}

const char *const traits_categories[] = {"keyspace", "read",        "write",      "set",         "sortedset", "list",  "hash", "string",
                                         "bitmap",   "hyperloglog", "geo",        "stream",      "pubsub",    "admin", "fast", "slow",
                                         "blocking", "dangerous",   "connection", "transaction", "scripting", NULL};

/* The category of a command that is not in the table, by its group. */
static const char *category_of_group(const char *group) {
    static const char *const others[][2] = {{"generic", "keyspace"}, {"sorted-set", "sortedset"}, {"transactions", "transaction"}};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        if (strcmp(group, others[i][0]) == 0) return others[i][1];
    return group;
}

bool traits_has_category(const struct command *c, struct bytes category) {
    static const struct {
        const char *category, *flag;
    } implied[] = {{"write", "write"},   {"read", "readonly"}, {"admin", "admin"},      {"dangerous", "admin"},
                   {"pubsub", "pubsub"}, {"fast", "fast"},     {"blocking", "blocking"}};
    char derived[128];
    const struct traits *t = command_traits(c);
    const char *flags = flags_of(c, derived), *explicit = t ? t->categories : category_of_group(command_group(c));
    if (bytes_is(category, "slow")) return !has_word(flags, "fast");
    for (struct bytes one; (one = next_word(&explicit, ' ')).len;)
        if (bytes_equal(one, category)) return true;
    for (size_t i = 0; i < sizeof implied / sizeof *implied; i++)
        if (bytes_is(category, implied[i].category) && has_word(flags, implied[i].flag))
            return !(bytes_is(category, "read") && t && has_word(t->categories, "scripting"));
    return false;
}

static void put_words(struct buf *out, const char *text, bool status) {
    for (struct bytes word; (word = next_word(&text, ' ')).len;) {
        char copy[64];
        snprintf(copy, sizeof copy, "%.*s", (int)word.len, (const char *)word.data);
        if (status) resp_status(out, copy);
        else resp_bulk(out, word);
    }
}

void traits_put_flags(struct buf *out, const struct command *c) {
    char derived[128];
    const char *flags = flags_of(c, derived);
    resp_set(out, count_words(flags, ' '));
    put_words(out, flags, true);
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
    resp_set(out, count);
    buf_put_bytes(out, buf_bytes(&names));
    buf_fini(&names);
}

void traits_put_tips(struct buf *out, const struct command *c) {
    const struct traits *t = command_traits(c);
    const char *tips = t ? t->tips : "";
    resp_set(out, count_words(tips, ' '));
    put_words(out, tips, false);
}

/* ------------------------------------------------------------------- keys */

/* A key specification, as its text says. */
struct spec {
    struct bytes flags;
    struct bytes word; /* the keys follow this word; empty: there is none */
    bool unknown, counted;
    int first;          /* argument of the first key, or from which the word is searched */
    int numbers[3];     /* lastkey, keystep, limit; or keynumidx, firstkey, keystep */
};

static struct spec read_spec(struct bytes text) {
    struct spec s = {.numbers = {0, 1, 0}};
    size_t at = text.len;
    while (at && text.data[at - 1] != ' ') at--;
    s.flags = bytes_of(text.data, at ? at - 1 : 0);
    char place[64], *rest = place;
    snprintf(place, sizeof place, "%.*s", (int)(text.len - at), (const char *)text.data + at);
    s.unknown = *place == '?';
    char *plus = strchr(place, '+');
    if (plus) {
        s.word = bytes_of(text.data + at, (size_t)(plus - place));
        rest = plus + 1;
    }
    s.first = (int)strtol(rest, &rest, 10);
    s.counted = *rest == '#';
    for (int i = 0; i < 3 && *rest && !s.unknown; i++) s.numbers[i] = (int)strtol(rest + 1, &rest, 10);
    return s;
}

/* A command without a row in the table has its keys where command_keys finds them. This describes the usual places. */
static void derive_keys(const struct command *c, char *out, size_t size) {
    const char *flags = c->flags & COMMAND_WRITE ? "RW access update" : "RO access";
    if (!c->first_key) *out = 0;
    else if (c->flags & COMMAND_STREAMS) snprintf(out, size, "%s STREAMS+1:-1,1,2", flags);
    else if (c->first_key < 0 && c->last_key) snprintf(out, size, "%s %d;%s %d#0,1,1", flags, c->last_key, "RO access", -c->first_key);
    else if (c->first_key < 0) snprintf(out, size, "%s %d#0,1,1", flags, -c->first_key);
    else snprintf(out, size, "%s %d:%d,%d,0", flags, c->first_key, c->last_key < 0 ? c->last_key : c->last_key - c->first_key, c->key_step);
}

static const char *keys_of(const struct command *c, char derived[128]) {
    const struct traits *t = command_traits(c);
    if (t) return t->keys;
    derive_keys(c, derived, 128);
    return derived;
}

static void put_number(struct buf *out, const char *name, int value) {
    resp_bulk(out, bytes_str(name));
    resp_integer(out, value);
}

/* Begins the description of a place, which has a type and `fields` numbers. */
static void put_place(struct buf *out, const char *name, const char *type, size_t fields) {
    resp_bulk(out, bytes_str(name));
    resp_map(out, 2);
    resp_bulk(out, bytes_str("type"));
    resp_bulk(out, bytes_str(type));
    resp_bulk(out, bytes_str("spec"));
    resp_map(out, fields);
}

static void put_word_list(struct buf *out, struct bytes words) {
    char text[128];
    snprintf(text, sizeof text, "%.*s", (int)words.len, (const char *)words.data);
    resp_set(out, count_words(text, ' '));
    put_words(out, text, true);
}

static void put_spec(struct buf *out, const struct spec *s) {
    static const char *const range[] = {"lastkey", "keystep", "limit"}, *const counted[] = {"keynumidx", "firstkey", "keystep"};
    resp_map(out, 3);
    resp_bulk(out, bytes_str("flags"));
    put_word_list(out, s->flags);
    put_place(out, "begin_search", s->unknown ? "unknown" : s->word.len ? "keyword" : "index", s->unknown ? 0 : s->word.len ? 2 : 1);
    if (s->word.len) {
        resp_bulk(out, bytes_str("keyword"));
        resp_bulk(out, s->word);
    }
    if (!s->unknown) put_number(out, s->word.len ? "startfrom" : "index", s->first);
    put_place(out, "find_keys", s->unknown ? "unknown" : s->counted ? "keynum" : "range", s->unknown ? 0 : 3);
    for (int i = 0; i < 3 && !s->unknown; i++) put_number(out, s->counted ? counted[i] : range[i], s->numbers[i]);
}

void traits_put_keys(struct buf *out, const struct command *c) {
    char derived[128];
    const char *text = keys_of(c, derived);
    resp_set(out, count_words(text, ';'));
    for (struct bytes one; (one = next_word(&text, ';')).len;) {
        struct spec s = read_spec(one);
        put_spec(out, &s);
    }
}

void traits_put_range(struct buf *out, const struct command *c) {
    char derived[128];
    const char *text = keys_of(c, derived);
    struct bytes first = next_word(&text, ';');
    struct spec s = first.len ? read_spec(first) : (struct spec){.unknown = true};
    int range[3] = {s.first, s.numbers[0] < 0 ? s.numbers[0] : s.first + s.numbers[0], s.numbers[1]};
    for (struct bytes next; (next = next_word(&text, ';')).len;) { /* keys of RENAME: argument 1, and argument 2 */
        struct spec more = read_spec(next);
        if (more.word.len || more.unknown || more.counted || s.numbers[0] < 0 || more.first != range[1] + 1) continue;
        range[1] = more.numbers[0] < 0 ? more.numbers[0] : more.first + more.numbers[0];
    }
    for (int i = 0; i < 3; i++) resp_integer(out, s.unknown || s.word.len || s.counted ? 0 : range[i]);
}

/* True if the specification covers this argument. The command may have further keys that it does not cover, which is no error. */
static bool covers(const struct spec *s, const struct bytes *argv, size_t argc, size_t at) {
    size_t first = (size_t)s->first;
    if (s->unknown) return true;
    if (s->word.len) {
        while (first < argc && !(argv[first].len == s->word.len &&
                                 strncasecmp((const char *)argv[first].data, (const char *)s->word.data, s->word.len) == 0))
            first++;
        first++;
    }
    if (at < first) return false;
    if (s->counted) return at > first;
    if (s->numbers[0] < 0) return (at - first) % (size_t)s->numbers[1] == 0;
    return at <= first + (size_t)s->numbers[0];
}

static bool has_get(const struct bytes *argv, size_t argc) {
    for (size_t i = 3; i < argc; i++)
        if (bytes_is(argv[i], "get")) return true;
    return false;
}

/* True if a BITFIELD only has GET, and OVERFLOW, which then does nothing. */
static bool only_gets(const struct bytes *argv, size_t argc) {
    size_t i = 2;
    while (i < argc) {
        size_t words = bytes_is(argv[i], "get") ? 3 : bytes_is(argv[i], "overflow") ? 2 : 0;
        if (!words || words > argc - i) return false;
        i += words;
    }
    return true;
}

/* SET and BITFIELD read or write their key, depending on their arguments. */
static const char *flags_by_arguments(const struct command *c, const struct bytes *argv, size_t argc) {
    if (strcmp(c->name, "set") == 0) return has_get(argv, argc) ? "RW access update" : "OW update";
    if (strcmp(c->name, "bitfield") == 0) return only_gets(argv, argc) ? "RO access" : "RW access update";
    return NULL;
}

/* `derived` holds the text, if it is not in the table. */
static struct bytes key_flags(const struct command *c, const struct bytes *argv, size_t argc, size_t at, char derived[128]) {
    const char *text = keys_of(c, derived), *by_arguments = flags_by_arguments(c, argv, argc);
    struct bytes flags = bytes_str(by_arguments ? by_arguments : "OW update"); /* of a repeated STORE, only the first is found below */
    for (struct bytes one; !by_arguments && (one = next_word(&text, ';')).len;) {
        struct spec s = read_spec(one);
        if (!covers(&s, argv, argc, at)) continue;
        flags = s.flags;
        if (!s.unknown) break; /* of several unknown places, the last one is that of STORE */
    }
    return flags;
}

void traits_put_key_flags(struct buf *out, const struct command *c, const struct bytes *argv, size_t argc, size_t at) {
    char derived[128];
    put_word_list(out, key_flags(c, argv, argc, at, derived));
}

static bool key_has_flag(const struct command *c, const struct bytes *argv, size_t argc, size_t at, const char *flag) {
    char derived[128];
    struct bytes flags = key_flags(c, argv, argc, at, derived);
    char text[128];
    snprintf(text, sizeof text, "%.*s", (int)flags.len, (const char *)flags.data);
    return has_word(text, flag);
}

bool traits_reads_key(const struct command *c, const struct bytes *argv, size_t argc, size_t at) { return key_has_flag(c, argv, argc, at, "access"); }
bool traits_changes_key(const struct command *c, const struct bytes *argv, size_t argc, size_t at) {
    return key_has_flag(c, argv, argc, at, "update") || key_has_flag(c, argv, argc, at, "insert");
}
