#include "net/tools/doctor/patterns.h"

#include <stdio.h>

#include "core/glob.h"
#include "core/minmax.h"
#include "core/text.h"

#define WORD_BYTES_MAX 15U
#define HEX_WORD_BYTES_MAX 4U /* "feed" is a word, and "fbdeca" an id */
#define CONSONANTS_MAX 4U
#define ABBREVIATION_BYTES_MAX 5U /* such as rlflx */
#define PREFIX_BYTES_MAX 64U
#define SEARCHED_BYTES_MAX 256U

/* ^ marks a word that counts only at the start of a key. */
static const char *const TOPIC_WORDS[][8] = {
    [TOPIC_LOCK] = {"lock", "locks", "redlock", "mutex", "semaphore"},
    [TOPIC_QUEUE] = {"queue", "queues", "jobs", "tasks"},
    [TOPIC_SESSION] = {"sess", "session", "sessions", "^sid", "^login"},
    [TOPIC_LIMIT] = {"limit", "limits", "limiter", "ratelimit", "throttle", "bucket"},
    [TOPIC_ID] = {"id", "key", "token", "secret", "auth", "code", "user"},
};
static const char *const LIBRARIES[] = {"bull:", "bq:", "rq:", "resque:", "asynq:"};

static bool is_letter(uint8_t c) { return (unsigned)(c | 0x20) - 'a' < 26; }
static bool is_capital(uint8_t c) { return (unsigned)c - 'A' < 26; }
static bool is_vowel(uint8_t c) { return strchr("aeiouy", c | 0x20); }
static bool is_digit(uint8_t c) { return (unsigned)c - '0' < 10; }
static bool is_separator(uint8_t c) { return c == ':' || c == '_' || c == '-' || c == '.' || c == '|' || c == '{' || c == '}'; }

static size_t skip(struct bytes key, size_t at, bool (*is)(uint8_t c)) {
    while (at < key.len && is(key.data[at])) at++;
    return at;
}

/* Letters may be an id too: many of them, hex digits, capitals at random, or a run of consonants. */
static bool is_word(struct bytes letters) {
    size_t capitals = 0, hex = 0, consonants = 0;
    if (letters.len > WORD_BYTES_MAX) return false;
    for (size_t i = 0; i < letters.len; i++) {
        capitals += is_capital(letters.data[i]);
        hex += (letters.data[i] | 0x20) <= 'f';
        consonants = is_vowel(letters.data[i]) ? 0 : consonants + 1;
        if (consonants > CONSONANTS_MAX && letters.len > ABBREVIATION_BYTES_MAX) return false;
    }
    return (capitals <= 2 || capitals == letters.len) && (hex < letters.len || hex <= HEX_WORD_BYTES_MAX);
}

static bool is_of_topic(struct bytes word, enum topic topic, bool is_first) {
    for (const char *const *known = TOPIC_WORDS[topic]; word.len && *known; known++) {
        const char *text = *known + (is_first && **known == '^');
        if ((word.data[0] | 0x20) == *text && bytes_is(word, text)) return true;
    }
    return false;
}

/* True if the key has only words and separators before `end`, and continues after it. Ids tend to follow a colon, a brace, or a word such
 * as "token". So after one of these, only the topic's word at `known` is allowed. */
static bool may_show(struct bytes key, size_t known, size_t end) {
    bool has_letters = false, expects_id = false;
    if (end > PREFIX_BYTES_MAX || skip(key, end, is_separator) >= key.len) return false;
    for (size_t at = 0, next; at < end; at = next + 1) {
        next = skip(key, at, is_letter);
        struct bytes word = bytes_of(key.data + at, next - at);
        if (word.len && at != known && (expects_id || !is_word(word))) return false;
        has_letters |= word.len > 0;
        if (next >= end) break;
        if (!is_separator(key.data[next])) return false;
        expects_id = expects_id || key.data[next] == ':' || key.data[next] == '{' || is_of_topic(word, TOPIC_SESSION, true) ||
                     is_of_topic(word, TOPIC_ID, true);
    }
    return has_letters;
}

static struct key_pattern part_of(struct bytes key, size_t from, size_t end) {
    struct key_pattern p = {0};
    if (from || end < key.len)
        snprintf(p.text, sizeof p.text, "%s%.*s%s", from ? "*" : "", (int)(end - from), (const char *)key.data + from,
                 end < key.len ? "*" : "");
    return p;
}

static struct key_pattern around_word(struct bytes key, size_t from, size_t end) {
    if (end < key.len && is_separator(key.data[end])) end++;
    return part_of(key, !from || may_show(key, from, end) ? 0 : from - 1, end);
}

/* A URL or a query ends the search: page:/shop/door-lock is not a lock. */
bool key_pattern_by_topic(struct bytes key, enum topic topic, struct key_pattern *out) {
    for (size_t at = 0; at < min_u64(key.len, SEARCHED_BYTES_MAX); at++) {
        size_t end = skip(key, at, is_letter), behind = skip(key, end, is_digit);
        bool stands_alone = behind == key.len || is_separator(key.data[behind]) || (!at && key.data[behind] == '/');
        if (stands_alone && is_of_topic(bytes_of(key.data + at, end - at), topic, !at)) {
            if (out) *out = around_word(key, at, end);
            return true;
        }
        for (at = behind; at < key.len && !is_separator(key.data[at]); at++)
            if (key.data[at] == '/' || key.data[at] == '?' || key.data[at] == ' ') return false;
    }
    return false;
}

bool key_is_of_queue_library(struct bytes key) {
    for (size_t i = 0; i < sizeof LIBRARIES / sizeof *LIBRARIES; i++)
        if (text_starts_with(key, LIBRARIES[i])) return true;
    return false;
}

struct key_pattern key_pattern_by_prefix(struct bytes key) {
    const uint8_t *colon = key.len ? memchr(key.data, ':', key.len) : NULL;
    size_t end = colon ? (size_t)(colon - key.data) + 1 : 0;
    if (!may_show(key, end, end)) end = skip(key, 0, is_letter) + 1;
    return may_show(key, end, end) ? part_of(key, 0, end) : (struct key_pattern){0};
}

bool key_pattern_fits(const struct key_pattern *p, struct bytes key) { return *p->text && glob_match(bytes_str(p->text), key, false); }

void key_pattern_put_rule(const struct key_pattern *p, struct buf *out) {
    if (*p->text == '*')
        buf_printf(out, "match %s", p->text);
    else
        buf_put(out, p->text, strlen(p->text) - 1);
}
