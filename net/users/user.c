#include "net/users/user.h"

#include <sodium.h>

#include "core/config.h"
#include "core/mem.h"

#define LIMIT_MAX INT64_C(1000000000000)

const char *const user_limit_names[LIMITS] = {"max-requests", "max-bytes", "max-connections"};

struct user *user_new(bool all_channels) {
    struct user *u = mem_zero(1, sizeof *u);
    u->references = 1;
    u->root.channels.all = all_channels;
    return u;
}

struct user *user_keep(struct user *u) {
    atomic_fetch_add(&u->references, 1);
    return u;
}

static void clear_selectors(struct user *u) {
    while (u->selector_count) rights_fini(&u->selectors[--u->selector_count]);
    mem_free(u->selectors);
    u->selectors = NULL;
}

static struct rights *add_selector(struct user *u) {
    size_t count = u->selector_count++;
    if (!(count & (count - 1))) u->selectors = mem_realloc(u->selectors, (count ? 2 * count : 1) * sizeof *u->selectors);
    u->selectors[count] = (struct rights){0};
    return &u->selectors[count];
}

void user_drop(struct user *u) {
    if (!u || atomic_fetch_sub(&u->references, 1) > 1) return;
    buf_fini(&u->hashes);
    rights_fini(&u->root);
    clear_selectors(u);
    mem_free(u);
}

void user_take_part(struct user *to, const struct user *from, enum user_part part) {
    if (part == USER_FLAGS) {
        to->enabled = from->enabled;
        to->sanitize = from->sanitize;
    } else if (part == USER_PASSWORDS) {
        to->nopass = from->nopass;
        buf_set(&to->hashes, buf_bytes(&from->hashes));
    } else if (part == USER_RIGHTS) {
        rights_fini(&to->root);
        clear_selectors(to);
        rights_copy(&to->root, &from->root);
        for (size_t i = 0; i < from->selector_count; i++) rights_copy(add_selector(to), &from->selectors[i]);
    } else {
        memcpy(to->limits, from->limits, sizeof to->limits);
    }
}

struct user *user_copy(const struct user *u) {
    struct user *copy = user_new(false);
    for (enum user_part part = 0; part < USER_PARTS; part++) user_take_part(copy, u, part);
    return copy;
}

/* --------------------------------------------------------------- passwords */

/* Compares all hashes, even after a match. Returns the match's offset, or SIZE_MAX. */
static size_t find_hash(const struct user *u, const uint8_t hash[USER_HASH_BYTES]) {
    size_t found = SIZE_MAX;
    for (size_t at = 0; at < u->hashes.len; at += USER_HASH_BYTES)
        if (sodium_memcmp(u->hashes.data + at, hash, USER_HASH_BYTES) == 0) found = at;
    return found;
}

static void hash_password(struct bytes password, uint8_t hash[USER_HASH_BYTES]) {
    crypto_hash_sha256(hash, password.len ? password.data : (const uint8_t *)"", password.len);
}

bool user_accepts(const struct user *u, struct bytes password) {
    uint8_t hash[USER_HASH_BYTES];
    hash_password(password, hash);
    return u && (find_hash(u, hash) != SIZE_MAX || u->nopass) && u->enabled;
}

static bool read_hash(struct bytes digits, uint8_t hash[USER_HASH_BYTES]) {
    for (size_t i = 0; i < digits.len; i++)
        if (digits.data[i] >= 'A' && digits.data[i] <= 'F') return false;
    return digits.len == (size_t)2 * USER_HASH_BYTES &&
           sodium_hex2bin(hash, USER_HASH_BYTES, (const char *)digits.data, digits.len, NULL, NULL, NULL) == 0;
}

static bool is_password_rule(struct bytes rule) { return rule.len && rule.data[0] && strchr("><#!", rule.data[0]); }

/* >password and #hash add one; <password and !hash remove it. */
static const char *apply_password(struct user *u, struct bytes rule) {
    uint8_t hash[USER_HASH_BYTES], sign = rule.data[0];
    struct bytes rest = bytes_of(rule.data + 1, rule.len - 1);
    if (sign == '>' || sign == '<')
        hash_password(rest, hash);
    else if (!read_hash(rest, hash))
        return "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
    size_t at = find_hash(u, hash);
    if (sign == '>' || sign == '#') {
        if (at == SIZE_MAX) buf_put(&u->hashes, hash, sizeof hash);
        u->nopass = false;
        return NULL;
    }
    if (at == SIZE_MAX) return "The password you are trying to remove from the user does not exist";
    u->hashes.len -= USER_HASH_BYTES;
    memmove(u->hashes.data + at, u->hashes.data + at + USER_HASH_BYTES, u->hashes.len - at);
    return NULL;
}

/* ------------------------------------------------------------------- rules */

static bool closes(struct bytes word) { return word.len && word.data[word.len - 1] == ')'; }

/* "(~a* +get)". A rule in it must not end with ")", since that would end the selector when it is read back. */
static const char *apply_selector(struct user *u, struct bytes rule, const struct user_rules *how) {
    struct rights *r = add_selector(u);
    const char *error = NULL;
    r->channels.all = how->all_channels;
    for (struct bytes rest = bytes_of(rule.data + 1, rule.len - 2), word; !error && (word = bytes_take_word(&rest)).len;)
        error = closes(word) ? RULE_SYNTAX : rights_apply(r, word, how->lenient);
    return error;
}

/* Returns LIMITS unless the rule is a limit, such as "max-requests=1000". */
static enum user_limit limit_of(struct bytes rule, struct bytes *value) {
    const uint8_t *equals = rule.len ? memchr(rule.data, '=', rule.len) : NULL;
    size_t len = equals ? (size_t)(equals - rule.data) : 0;
    enum user_limit limit = 0;
    while (limit < LIMITS && !bytes_is(bytes_of(rule.data, len), user_limit_names[limit])) limit++;
    if (limit < LIMITS) *value = bytes_of(equals + 1, rule.len - len - 1);
    return limit;
}

static const char *apply_limit(struct user *u, enum user_limit limit, struct bytes value) {
    int64_t number;
    if (!config_read_size(value, &number) || number > LIMIT_MAX) return "A limit is a number such as 1000 or 10mb, or 0 for none";
    u->limits[limit] = number;
    return NULL;
}

static void reset(struct user *u, bool all_channels) {
    struct user *fresh = user_new(all_channels);
    fresh->sanitize = SANITIZE;
    for (enum user_part part = 0; part < USER_PARTS; part++) user_take_part(u, fresh, part);
    user_drop(fresh);
}

static bool apply_flag(struct user *u, struct bytes rule) {
    if (bytes_is(rule, "on") || bytes_is(rule, "off"))
        u->enabled = bytes_is(rule, "on");
    else if (bytes_is(rule, "sanitize-payload") || bytes_is(rule, "skip-sanitize-payload"))
        u->sanitize = bytes_is(rule, "sanitize-payload") ? SANITIZE : SANITIZE_SKIP;
    else
        return false;
    return true;
}

static const char *apply(struct user *u, struct bytes rule, const struct user_rules *how, unsigned *parts) {
    struct bytes value;
    enum user_limit limit = limit_of(rule, &value);
    const char *error = NULL;
    if (bytes_is(rule, "reset")) {
        reset(u, how->all_channels);
        *parts = USER_ALL_PARTS;
    } else if (apply_flag(u, rule)) {
        *parts |= 1U << USER_FLAGS;
    } else if (bytes_is(rule, "nopass") || bytes_is(rule, "resetpass")) {
        u->nopass = bytes_is(rule, "nopass");
        u->hashes.len = 0;
        *parts |= 1U << USER_PASSWORDS;
    } else if (is_password_rule(rule)) {
        error = apply_password(u, rule);
        *parts |= 1U << USER_PASSWORDS;
    } else if (limit < LIMITS) {
        error = apply_limit(u, limit, value);
        *parts |= 1U << USER_LIMITS;
    } else if (rule.len) {
        if (bytes_is(rule, "clearselectors"))
            clear_selectors(u);
        else
            error = rule.data[0] == '(' ? apply_selector(u, rule, how) : rights_apply(&u->root, rule, how->lenient);
        *parts |= 1U << USER_RIGHTS;
    }
    return error;
}

/* A selector may be spread over several words. Returns the index after the rule that begins at `at`, or 0 if no ")" ends it. */
static size_t rule_end(const struct user_rules *rules, size_t at) {
    bool opens = rules->words[at].len && rules->words[at].data[0] == '(';
    while (opens && at < rules->count && !closes(rules->words[at])) at++;
    return at < rules->count ? at + 1 : 0;
}

static int shown(struct bytes text) { return (int)(text.len > 200 ? 200 : text.len); }

bool user_apply(struct user *u, const struct user_rules *rules, unsigned *parts, struct buf *error) {
    struct buf rule = {0};
    const char *why = NULL;
    for (size_t at = 0, end; at < rules->count; at = end)
        if (!(end = rule_end(rules, at)))
            return BUF_FAIL(error, "Unmatched parenthesis in acl selector starting at '%.*s'.", shown(rules->words[at]),
                            (const char *)rules->words[at].data);
    for (size_t at = 0; at < rules->count && !why;) {
        rule.len = 0;
        for (size_t end = rule_end(rules, at); at < end; at++) {
            if (rule.len) buf_put_byte(&rule, ' ');
            buf_put_bytes(&rule, rules->words[at]);
        }
        why = apply(u, buf_bytes(&rule), rules, parts);
    }
    if (why) buf_printf(error, "Error in ACL SETUSER modifier '%.*s': %s", shown(buf_bytes(&rule)), (char *)rule.data, why);
    if (rule.data) sodium_memzero(rule.data, rule.cap);
    buf_fini(&rule);
    return !why;
}

bool user_apply_text(struct user *u, struct bytes text, struct user_rules how, struct buf *error) {
    struct buf words = {0};
    unsigned parts = 0;
    for (struct bytes word; (word = bytes_take_word(&text)).len;) buf_put(&words, &word, sizeof word);
    how.words = (const struct bytes *)(void *)words.data;
    how.count = words.len / sizeof *how.words;
    bool good = user_apply(u, &how, &parts, error);
    buf_fini(&words);
    return good;
}

/* ----------------------------------------------------------------- writing */

static void put_rights(const struct user *u, struct buf *out) {
    for (size_t i = 0; i <= u->selector_count; i++) {
        buf_put_str(out, i ? " (" : " ");
        rights_put(user_rights(u, i), out);
        if (i) buf_put_byte(out, ')');
    }
}

void user_put(const struct user *u, unsigned parts, struct buf *out) {
    static const char *const sanitizes[] = {"", " sanitize-payload", " skip-sanitize-payload"};
    char digits[2 * USER_HASH_BYTES + 1];
    bool flags = parts >> USER_FLAGS & 1, passwords = parts >> USER_PASSWORDS & 1;
    if (flags) buf_put_str(out, u->enabled ? " on" : " off");
    if (passwords && u->nopass) buf_put_str(out, " nopass");
    if (flags) buf_put_str(out, sanitizes[u->sanitize]);
    for (size_t at = 0; passwords && at < u->hashes.len; at += USER_HASH_BYTES)
        buf_printf(out, " #%s", sodium_bin2hex(digits, sizeof digits, u->hashes.data + at, USER_HASH_BYTES));
    if (parts >> USER_RIGHTS & 1) put_rights(u, out);
    for (enum user_limit limit = 0; parts >> USER_LIMITS & 1 && limit < LIMITS; limit++)
        if (u->limits[limit]) buf_printf(out, " %s=%lld", user_limit_names[limit], (long long)u->limits[limit]);
}

static bool take_equal(struct buf *a, struct buf *b) {
    bool equal = bytes_equal(buf_bytes(a), buf_bytes(b));
    buf_fini(a);
    buf_fini(b);
    return equal;
}

bool user_is_same(const struct user *a, const struct user *b, unsigned parts) {
    struct buf x = {0}, y = {0};
    user_put(a, parts, &x);
    user_put(b, parts, &y);
    return take_equal(&x, &y);
}

/* ------------------------------------------------------------ intersection */

static bool has_selector(const struct user *u, const struct rights *wanted) {
    for (size_t i = 0; i <= u->selector_count; i++) {
        struct buf x = {0}, y = {0};
        rights_put(user_rights(u, i), &x);
        rights_put(wanted, &y);
        if (take_equal(&x, &y)) return true;
    }
    return false;
}

static void intersect_passwords(struct user *both, const struct user *a, const struct user *b) {
    user_take_part(both, a->nopass ? b : a, USER_PASSWORDS);
    if (a->nopass || b->nopass) return;
    both->hashes.len = 0;
    for (size_t at = 0; at < a->hashes.len; at += USER_HASH_BYTES)
        if (find_hash(b, a->hashes.data + at) != SIZE_MAX) buf_put(&both->hashes, a->hashes.data + at, USER_HASH_BYTES);
}

void user_intersect(struct user *u, const struct user *other, enum user_part part) {
    struct user *both = user_new(false);
    both->enabled = u->enabled && other->enabled;
    both->sanitize = u->sanitize;
    if (part == USER_PASSWORDS) intersect_passwords(both, u, other);
    if (part == USER_RIGHTS) rights_intersect(&both->root, &u->root, &other->root);
    for (size_t i = 0; part == USER_RIGHTS && i < u->selector_count; i++)
        if (has_selector(other, &u->selectors[i])) rights_copy(add_selector(both), &u->selectors[i]);
    for (enum user_limit limit = 0; limit < LIMITS; limit++) {
        int64_t a = u->limits[limit], b = other->limits[limit];
        both->limits[limit] = a && (!b || a < b) ? a : b;
    }
    user_take_part(u, both, part);
    user_drop(both);
}

/* ------------------------------------------------------------------- queries */

static bool may(const struct user *u, const char *command, unsigned database, const struct bytes *key, bool all_keys, unsigned need) {
    size_t number;
    for (size_t i = 0; catalog_find(bytes_str(command), &number) && i <= u->selector_count; i++) {
        const struct rights *r = user_rights(u, i);
        if ((key || all_keys) && !rights_have_database(r, database)) continue;
        if (rights_have_command(r, number) && (all_keys ? rights_have_all_keys(r, need) : !key || patterns_allow(&r->keys, *key, need)))
            return true;
    }
    return false;
}

bool user_may(const struct user *u, const char *command, const struct bytes *key, unsigned need) {
    return may(u, command, RIGHTS_DATABASES, key, false, need);
}

bool user_may_in(const struct user *u, const char *command, unsigned database, struct bytes key, unsigned need) {
    return may(u, command, database, &key, false, need);
}

bool user_may_all_keys(const struct user *u, const char *command, unsigned need) {
    return may(u, command, RIGHTS_DATABASES, NULL, true, need);
}

bool user_may_listen(const struct user *u, struct bytes channel, bool is_pattern) {
    for (size_t i = 0; i <= u->selector_count; i++) {
        const struct patterns *channels = &user_rights(u, i)->channels;
        if (is_pattern ? patterns_have(channels, channel, 0) : patterns_allow(channels, channel, 0)) return true;
    }
    return false;
}
