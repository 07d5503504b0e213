#include "net/engine/syntax.h"

#include <assert.h>
#include <ctype.h>

#include "core/text.h"
#include "net/reply/reply.h"


struct argument {
    struct bytes name, token;
    const char *type;
    bool optional, multiple;
    bool repeats_token; /* GET a GET b, not GET a b */
    struct buf parts; /* for a block or a choice: the replies of its parts */
    size_t part_count;
};

static const char *type_of(struct bytes name) {
    static const char *const types[][2] = {
        {"key", "key"}, {"key1", "key"}, {"key2", "key"}, {"newkey", "key"}, {"source", "key"}, {"destination", "key"},
        {"pattern", "pattern"}, {"unix-time-seconds", "unix-time"}, {"unix-time-milliseconds", "unix-time"}};
    static const char *const integers[] = {"bits", "client-id", "count", "cursor", "decrement", "destination-db", "end", "end-slot", "index", "len", "limit",
                                           "milliseconds", "numkeys", "numlocal", "num-matches", "numreplicas", "offset", "port", "protover", "rank", "seconds", "slot", "start",
                                           "start-slot", "stop", "timeout", "weight"};
    static const char *const doubles[] = {"height", "latitude", "longitude", "radius", "score", "width"};
    for (size_t i = 0; i < sizeof types / sizeof *types; i++)
        if (bytes_is(name, types[i][0])) return types[i][1];
    for (size_t i = 0; i < sizeof integers / sizeof *integers; i++)
        if (bytes_is(name, integers[i])) return "integer";
    for (size_t i = 0; i < sizeof doubles / sizeof *doubles; i++)
        if (bytes_is(name, doubles[i])) return "double";
    return "string";
}

static void put_name(struct buf *out, const char *field, struct bytes name) {
    struct buf small = {0};
    for (size_t i = 0; i < name.len; i++) buf_put_byte(&small, (uint8_t)tolower(name.data[i]));
    resp_field(out, field, buf_bytes(&small));
    buf_fini(&small);
}

/* Of the description that this thread writes: how many arguments are keys so far. COMMAND DOCS numbers them. */
static _Thread_local int keys;

/* Appends the reply of an argument, and frees its parts. */
static void put_argument(struct buf *out, struct argument *a) {
    bool is_key = strcmp(a->type, "key") == 0;
    size_t flags = (size_t)a->optional + a->multiple + a->repeats_token, fields = 3;
    fields += is_key;
    fields += a->token.len > 0;
    fields += flags > 0;
    resp_map(out, fields);
    put_name(out, "name", a->name);
    resp_field(out, "type", bytes_str(a->type));
    if (!a->part_count) put_name(out, "display_text", a->name);
    if (is_key) {
        resp_field_integer(out, "key_spec_index", keys++);
    }
    if (a->token.len) resp_field(out, "token", a->token);
    if (flags) {
        resp_bulk(out, bytes_str("flags"));
        resp_set(out, flags);
        if (a->optional) resp_status(out, "optional");
        if (a->multiple) resp_status(out, "multiple");
        if (a->repeats_token) resp_status(out, "multiple_token");
    }
    if (a->part_count) {
        resp_bulk(out, bytes_str("arguments"));
        resp_array(out, a->part_count);
        buf_put_bytes(out, buf_bytes(&a->parts));
    }
    buf_fini(&a->parts);
}

/* ------------------------------------------------------------------ reading */

/* Skips spaces, and returns the next character, or 0 at the end. */
static char next(struct bytes *rest) {
    while (rest->len && *rest->data == ' ') *rest = text_from(*rest, 1);
    return rest->len ? (char)*rest->data : 0;
}

static bool take(struct bytes *rest, const char *text) {
    size_t len = strlen(text);
    bool there = rest->len >= len && memcmp(rest->data, text, len) == 0;
    if (there) *rest = text_from(*rest, len);
    return there;
}

static size_t until(struct bytes text, const char *ends) {
    size_t len = 0;
    while (len < text.len && !strchr(ends, text.data[len])) len++;
    return len;
}

static struct argument read_choice(struct bytes *rest);

/* The parts of a block or a choice. If there is only one, it takes the place of the block. */
struct parts {
    struct argument first, all;
};

static void add_part(struct parts *p, struct argument part) {
    if (p->all.part_count++ == 0) {
        p->first = part;
        return;
    }
    if (p->all.part_count == 2) put_argument(&p->all.parts, &p->first);
    put_argument(&p->all.parts, &part);
}

static struct argument join_parts(struct parts *p, const char *type) {
    assert(p->all.part_count > 0);
    if (p->all.part_count == 1) return p->first;
    p->all.name = p->first.name;
    p->all.type = type;
    return p->all;
}

/* If the text begins with `x [x ...]`, returns the length of x, otherwise 0. */
static size_t repeated(struct bytes text) {
    size_t len = until(text, "[]()|");
    struct bytes again = text_from(text, len);
    if (len < 2 || !take(&again, "[")) return 0;
    len--; /* the space */
    if (again.len < len || memcmp(again.data, text.data, len) != 0) return 0;
    again = text_from(again, len);
    return take(&again, " ...]") ? len : 0;
}

static struct argument read_sequence(struct bytes *rest, bool capitals);

static struct argument read_word(struct bytes *rest) {
    struct bytes word = bytes_of(rest->data, until(*rest, " []()|"));
    assert(word.len > 0);
    *rest = text_from(*rest, word.len);
    if (word.len == 1 && !isalnum(*word.data)) return (struct argument){.name = word, .token = word, .type = "pure-token"}; /* = ~ * */
    if (!isupper(*word.data)) return (struct argument){.name = word, .type = type_of(word), .multiple = take(rest, " ...")};
    char follows = next(rest);
    struct argument a = {.name = word, .type = "pure-token"};
    if (islower(follows) || follows == '(') a = read_sequence(rest, false);
    a.token = word;
    return a;
}

static struct argument read_argument(struct bytes *rest) {
    size_t len = repeated(*rest);
    struct argument a;
    if (len) {
        struct bytes once = bytes_of(rest->data, len);
        a = read_sequence(&once, true);
        a.multiple = true;
        a.repeats_token = a.token.len > 0;
        *rest = text_from(*rest, 2 * len + strlen(" [ ...]"));
    } else if (*rest->data == '[' || *rest->data == '(') {
        bool optional = *rest->data == '[';
        *rest = text_from(*rest, 1);
        a = read_choice(rest);
        a.optional = a.optional || optional;
        assert(next(rest) == (optional ? ']' : ')'));
        *rest = text_from(*rest, 1);
        a.multiple = a.multiple || take(rest, " ...");
    } else {
        a = read_word(rest);
    }
    return a;
}

/* Reads arguments until the end of a choice. If `capitals` is false, it also stops at the next word in capitals. */
static struct argument read_sequence(struct bytes *rest, bool capitals) {
    struct parts parts = {0};
    for (char c; (c = next(rest)) && !strchr("|])", c) && (capitals || islower(c) || c == '(');) add_part(&parts, read_argument(rest));
    return join_parts(&parts, "block");
}

static struct argument read_choice(struct bytes *rest) {
    struct parts parts = {0};
    do add_part(&parts, read_sequence(rest, true));
    while (next(rest) == '|' && take(rest, "|"));
    return join_parts(&parts, "oneof");
}

void syntax_reply(const char *syntax, struct buf *out) {
    struct bytes rest = bytes_str(syntax);
    struct buf replies = {0};
    size_t count = 0;
    keys = 0;
    for (; next(&rest); count++) {
        struct argument a = read_argument(&rest);
        put_argument(&replies, &a);
    }
    resp_array(out, count);
    buf_pour(&replies, out);
}
