#include "net/doctor/cache_entries.h"

#include <ctype.h>
#include <stdio.h>

#include "core/glob.h"
#include "core/minmax.h"
#include "core/text.h"

#define PREFIX_BYTES_MAX 64U
#define WORD_BYTES_MAX 15U /* longer runs of letters and digits may be secrets */
#define SEARCHED_BYTES_MAX 256U
#define EXPIRES_BYTES 32U
#define MD5 "????????????????????????????????"
#define GLOB(text)                                                                                                                         \
    { (const uint8_t *)(text), sizeof(text) - 1 }

static const struct bytes NAMES[] = {
    GLOB("wp:*:*"),               /* WordPress */
    GLOB("*[-:_]wp:*:*"),         /* with WP_REDIS_PREFIX */
    GLOB("*:options:???options"), /* with another table prefix: alloptions, notoptions */
    GLOB("*:post_meta:*"),
    GLOB(":[0-9]:*"), /* Django */
    GLOB("q:" MD5),   /* django-cacheops */
    GLOB("*:q:" MD5),
    GLOB("conj:*:*"),
    GLOB("keyv:*"),             /* Keyv */
    GLOB("zc:k:*"),             /* Magento */
    GLOB("*[\0\1]tags[\0\1]*"), /* Symfony's tags */
    {0},
};

static const struct bytes VALUES[] = {
    GLOB("[aOs]:[0-9]*:[\"{]*"),            /* PHP's serialize: Laravel, Symfony */
    GLOB("\0\0\0\2[\x11-\x19]*"),           /* igbinary's strings, arrays and objects */
    GLOB("\x9d????????_*"),                 /* Symfony's entries with tags */
    GLOB("\4\bo:?ActiveSupport::Cache*"),   /* Rails 6 */
    GLOB("\0\4\b*"),                        /* Rails 7.0 */
    GLOB("\1x\x9c*"),                       /* Rails 7.0, compressed */
    GLOB("\0\x11[\1-\4\x81\x82\x83\x84]*"), /* Rails 7.1 */
    {0},
};

/* Laravel's in three encodings, and those of Express, Rails, Django and Symfony. */
static const char *const SESSION_MARKS[] = {"\"_token\";s:40", "\"_token\":\"", "\"eyJpdiI6", "\"cookie\":{",
                                            "_csrf_token\6",   "_auth_user_",   "_sf2_"};

/* The first three are CACHE_USUAL_EXCEPTIONS. Blocks and clocks are not locks. */
static const char *const EXCEPTIONS[] = {"*sess*",     "*cart*",      "*[^bBcC]lock*", "*Sess*",     "*SESS*",       "*Cart*",
                                         "*Lock*",     "*LOCK*",      "*[bB]asket*",   "*mutex*",    "*semaphore*",  "*[tT]hrottle*",
                                         "*[lL]imit*", "*[bB]ucket*", "*[cC]ounter*",  "*[tT]oken*", "*__*[tT]ags__"};

static struct bytes head_of(struct bytes text, size_t most) { return bytes_of(text.data, min_u64(text.len, most)); }

static bool matches_any(const struct bytes *globs, struct bytes text) {
    for (; globs->len; globs++)
        if (glob_match(*globs, head_of(text, SEARCHED_BYTES_MAX), false)) return true;
    return false;
}

/* ----------------------------------------------------------------- prefixes */

/* Returns the position behind the first of these separators, or 0. */
static size_t end_of_part(struct bytes key, size_t from, const char *separators) {
    for (size_t i = from; i < min_u64(key.len, PREFIX_BYTES_MAX); i++)
        if (key.data[i] && strchr(separators, key.data[i])) return i + 1;
    return 0;
}

/* As in laravel_database_laravel_cache_7 or shop:cache:7. Later in a key, the word may belong to an id or a URL. */
static size_t end_of_cache_word(struct bytes key) {
    const size_t len = strlen("cache");
    for (size_t end = 0, colons = 0; colons < 2 && (end = end_of_part(key, end, ":_-./"));) {
        if (end > len && bytes_is(bytes_of(key.data + end - 1 - len, len), "cache")) return end;
        if (key.data[end - 1] == '/') break;
        colons += key.data[end - 1] == ':';
    }
    return 0;
}

static bool may_show(struct bytes prefix) {
    for (size_t i = 0, run = 0; i < prefix.len; i++) {
        run = isalnum(prefix.data[i]) ? run + 1 : 0;
        if (run > WORD_BYTES_MAX || (!run && end_of_part(prefix, i, ":_-./+{}") != i + 1)) return false;
    }
    return prefix.len > 1;
}

struct key_pattern cache_prefix_of(struct bytes key) {
    struct key_pattern p = {0};
    size_t end = text_starts_with(key, ":") ? 0 : end_of_cache_word(key);
    if (!end) end = end_of_part(key, 1, ":/");
    if (!end) end = end_of_part(key, 1, "_-.");
    if (end < key.len && may_show(head_of(key, end))) snprintf(p.text, sizeof p.text, "%.*s*", (int)end, (const char *)key.data);
    return p;
}

/* ------------------------------------------------------------------ entries */

bool cache_has_name(struct bytes key) { return end_of_cache_word(key) || matches_any(NAMES, key); }

/* Keyv writes {"value":...,"expires":...}. */
static bool is_of_keyv(struct bytes value) {
    return text_starts_with(value, "{\"value\":") && text_has(text_from(value, sub_or_zero(value.len, EXPIRES_BYTES)), ",\"expires\":");
}

static bool is_of_next_js(struct bytes value) {
    return text_starts_with(value, "{\"lastModified\":") && text_has(head_of(value, SEARCHED_BYTES_MAX), ",\"lifespan\":");
}

/* Django with a KEY_PREFIX stores pickles under names like shop:1:page. */
bool cache_has_value(struct bytes key, struct bytes value) {
    bool is_pickle = value.len > 2 && value.data[0] == 0x80 && value.data[1] >= 2 && value.data[1] <= 5;
    if (is_pickle) return text_starts_with(text_from(key, end_of_part(key, 0, ":")), "1:");
    return is_of_keyv(value) || is_of_next_js(value) || matches_any(VALUES, value);
}

bool cache_holds_session(struct bytes key, struct bytes value) {
    for (size_t i = 0; i < sizeof SESSION_MARKS / sizeof *SESSION_MARKS; i++)
        if (text_has(head_of(value, SEARCHED_BYTES_MAX), SESSION_MARKS[i])) return true;
    return key_pattern_by_topic(key, TOPIC_SESSION, NULL);
}

uint32_t cache_exception_for(struct bytes key) {
    if (text_starts_with(key, "lock")) return CACHE_USUAL_EXCEPTIONS; /* the clause expects a prefix before the word */
    for (size_t i = 0; i < sizeof EXCEPTIONS / sizeof *EXCEPTIONS; i++)
        if (glob_match(bytes_str(EXCEPTIONS[i]), head_of(key, SEARCHED_BYTES_MAX), false)) return 1U << i;
    return 0;
}

uint32_t cache_exception_beside(struct bytes value) { return is_of_next_js(value) ? cache_exception_for(bytes_str("__sharedTags__")) : 0; }

void cache_put_exceptions(uint32_t exceptions, struct buf *out) {
    for (size_t i = 0; i < sizeof EXCEPTIONS / sizeof *EXCEPTIONS; i++)
        if (exceptions >> i & 1) buf_printf(out, " except %s", EXCEPTIONS[i]);
}
