#include "net/script/confined.h"

#include <ctype.h>

#define VARIABLES_MAX 16U

struct reader {
    struct bytes rest;
    struct bytes variables[VARIABLES_MAX]; /* those that hold a key */
    size_t variable_count;
};

static bool is(struct bytes token, const char *text) { return bytes_equal(token, bytes_str(text)); }
static bool is_word_byte(uint8_t byte) { return isalnum(byte) || byte == '_'; }
static bool is_name(struct bytes token) { return token.len && is_word_byte(*token.data) && !isdigit(*token.data); }
static bool is_quote(uint8_t byte) { return byte == '"' || byte == '\''; }

static bool begins(struct bytes text, const char *with) { return text.len >= strlen(with) && memcmp(text.data, with, strlen(with)) == 0; }

static struct bytes take(struct bytes *text, size_t len) {
    struct bytes front = bytes_of(text->data, len < text->len ? len : text->len);
    *text = bytes_of(text->data + front.len, text->len - front.len);
    return front;
}

/* Scripts with long strings or long comments are not examined. */
static bool has_long_bracket(struct bytes text) {
    if (begins(text, "--")) take(&text, 2);
    return begins(text, "[[") || begins(text, "[=");
}

/* A token is a word, a quoted string or one other byte. It is empty at the end. */
static struct bytes next_token(struct bytes *text) {
    while (text->len && (isspace(*text->data) || (begins(*text, "--") && !has_long_bracket(*text)))) {
        bool is_comment = *text->data == '-';
        do take(text, 1);
        while (is_comment && text->len && *text->data != '\n' && *text->data != '\r');
    }
    size_t len = 1;
    if (text->len && is_word_byte(*text->data)) {
        while (len < text->len && is_word_byte(text->data[len])) len++;
    } else if (text->len && is_quote(*text->data)) {
        while (len < text->len && text->data[len] != *text->data) len += text->data[len] == '\\' ? 2 : 1;
        len++;
    }
    return take(text, len);
}

static struct bytes peek(struct bytes text) { return next_token(&text); }
static bool accept_token(struct bytes *text, const char *token) { return is(peek(*text), token) && next_token(text).len; }

/* Reads the [1] behind KEYS. */
static bool read_index(struct bytes *text) {
    int64_t index;
    return accept_token(text, "[") && bytes_to_i64(next_token(text), &index) && accept_token(text, "]");
}

static bool is_variable(const struct reader *r, struct bytes name) {
    for (size_t i = 0; i < r->variable_count; i++)
        if (bytes_equal(r->variables[i], name)) return true;
    return false;
}

static bool read_key(struct reader *r) {
    struct bytes name = next_token(&r->rest);
    bool is_key = is(name, "KEYS") ? read_index(&r->rest) : is_variable(r, name);
    return is_key && (is(peek(r->rest), ",") || is(peek(r->rest), ")"));
}

/* Reads what follows `redis`. */
static bool read_call(struct reader *r, enum command_keys (*keys_of)(struct bytes command)) {
    if (!accept_token(&r->rest, ".")) return false;
    if (!accept_token(&r->rest, "call") && !accept_token(&r->rest, "pcall")) return is_name(next_token(&r->rest));
    if (!accept_token(&r->rest, "(")) return false;
    struct bytes name = next_token(&r->rest);
    enum command_keys keys = name.len > 2 && is_quote(*name.data) ? keys_of(bytes_of(name.data + 1, name.len - 2)) : TAKES_OTHER_KEYS;
    if (keys == TAKES_ONE_KEY) return accept_token(&r->rest, ",") && read_key(r);
    while (keys == TAKES_ONLY_KEYS && accept_token(&r->rest, ","))
        if (!read_key(r)) return false;
    return keys != TAKES_OTHER_KEYS && accept_token(&r->rest, ")");
}

/* Reads `name = KEYS[1]` behind `local`, if the statement has nothing else. */
static bool read_variable(struct reader *r) {
    struct bytes rest = r->rest, name = next_token(&rest);
    if (!accept_token(&rest, "=") || !accept_token(&rest, "KEYS") || !read_index(&rest)) return true;
    struct bytes after = peek(rest);
    if (!is(after, ";") && (!is_name(after) || is(after, "and") || is(after, "or"))) return false;
    r->rest = rest;
    if (is_variable(r, name)) return true;
    if (r->variable_count == VARIABLES_MAX || !islower(*name.data)) return false; /* outside its scope, _VERSION would be a string */
    r->variables[r->variable_count++] = name;
    return true;
}

/* These names lead to `redis` or KEYS in other ways. */
static bool is_forbidden(struct bytes name) {
    static const char *const names[] = {"KEYS", "_G", "getfenv", "setfenv", "load", "loadstring", "debug"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (is(name, names[i])) return true;
    return false;
}

static bool read_all(struct reader *r, enum command_keys (*keys_of)(struct bytes command)) {
    for (struct bytes token; (token = next_token(&r->rest)).len;) {
        if (has_long_bracket(bytes_of(token.data, token.len + r->rest.len)) || is_forbidden(token) || is_variable(r, token)) return false;
        if (is(token, "local") && !read_variable(r)) return false;
        if ((is(token, "redis") || is(token, "server")) && !read_call(r, keys_of)) return false;
    }
    return true;
}

bool script_is_confined(struct bytes code, enum command_keys (*keys_of)(struct bytes command)) {
    struct reader r = {.rest = code};
    if (!read_all(&r, keys_of)) return false;
    r.rest = code; /* a variable's name may have had another use before its declaration */
    return read_all(&r, keys_of);
}
