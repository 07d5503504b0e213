/* The values of options: how each kind is read, kept and shown. */
#include "core/config_state.h"

#include <assert.h>
#include <ctype.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "core/locks.h"
#include "core/mem.h"

/* ------------------------------------------------------------------ values */

static bool read_bool(struct bytes text, int64_t *out) {
    *out = bytes_is(text, "yes");
    return *out || bytes_is(text, "no");
}

static struct bytes take_digits(struct bytes *text) {
    struct bytes digits = bytes_of(text->data, 0);
    while (digits.len < text->len && text->data[digits.len] >= '0' && text->data[digits.len] <= '9') digits.len++;
    *text = bytes_of(text->data + digits.len, text->len - digits.len);
    return digits;
}

/* k is 1000 and kb is 1024, as in redis.conf. Ki and KiB are 1024, as in Kubernetes. Returns 0 for an unknown unit. */
static int64_t unit_bytes(struct bytes unit) {
    static const char letters[] = "kmgt";
    if (!unit.len || bytes_is(unit, "b")) return 1;
    const char *letter = memchr(letters, unit.data[0] | 0x20, sizeof letters - 1);
    struct bytes rest = bytes_of(unit.data + 1, unit.len - 1);
    if (!letter || (rest.len && !bytes_is(rest, "b") && !bytes_is(rest, "i") && !bytes_is(rest, "ib"))) return 0;
    int64_t factor = 1;
    for (const char *at = letters; at <= letter; at++) factor *= rest.len ? 1024 : 1000;
    return factor;
}

bool config_read_size(struct bytes text, int64_t *out) {
    if (!text.len) return false;
    struct bytes whole = take_digits(&text), fraction = {0};
    bool has_point = text.len && text.data[0] == '.';
    if (has_point) {
        text = bytes_of(text.data + 1, text.len - 1);
        fraction = take_digits(&text);
    }
    int64_t factor = unit_bytes(text), number, part = 0;
    if (!factor || (has_point && (!fraction.len || factor == 1))) return false;
    while (fraction.len) part = (part + (fraction.data[--fraction.len] - '0') * factor) / 10;
    return bytes_to_i64(whole, &number) && !__builtin_mul_overflow(number, factor, out) && !__builtin_add_overflow(*out, part, out);
}

/* Returns the nth word of "a|b|c", or an empty one if there are fewer. */
static struct bytes choice_at(const char *choices, int64_t n) {
    while (n-- > 0) {
        choices = strchr(choices, '|');
        if (!choices) return (struct bytes){0};
        choices++;
    }
    return bytes_of(choices, strcspn(choices, "|"));
}

bool config_is_host(struct bytes text) {
    for (size_t i = 0; i < text.len; i++)
        if (!isalnum(text.data[i]) && !memchr(".-_:", text.data[i], 4)) return false;
    return true;
}

bool config_read_choice(const char *choices, struct bytes text, int64_t *out) {
    struct bytes choice;
    for (*out = 0; (choice = choice_at(choices, *out)).len; ++*out) {
        char word[64];
        if (choice.len >= sizeof word) continue;
        memcpy(word, choice.data, choice.len);
        word[choice.len] = 0;
        if (bytes_is(text, word)) return true;
    }
    return false;
}

static void say_choices(const char *choices, struct buf *error) {
    buf_put_str(error, "argument(s) must be one of the following: ");
    for (; *choices; choices++) {
        buf_put_byte(error, *choices == '|' ? ',' : (uint8_t)*choices);
        if (*choices == '|') buf_put_byte(error, ' ');
    }
}

static void say_range(const struct config_option *o, struct buf *error) {
    buf_printf(error, "argument must be between %lld and %lld inclusive", (long long)o->least, (long long)o->most);
}

static bool is_within(const struct config_option *o, int64_t number, struct buf *error) {
    bool is = number >= o->least && number <= o->most;
    if (!is) say_range(o, error);
    return is;
}

static const char *const class_names[CONFIG_CLASSES] = {[CONFIG_NORMAL] = "normal", [CONFIG_REPLICA] = "slave", [CONFIG_PUBSUB] = "pubsub"};

static enum config_class class_named(struct bytes name) {
    enum config_class class = 0;
    while (class < CONFIG_CLASSES && !bytes_is(name, class_names[class])) class++;
    return bytes_is(name, "replica") ? CONFIG_REPLICA : class;
}

struct limits {
    struct config_limit of[CONFIG_CLASSES];
    unsigned given; /* a bit for each class that the text has */
};

/* Reads "normal 1gb 0 0 pubsub 32mb 8mb 60". The errors are those of Redis. */
static bool read_classes(struct bytes text, struct limits *out, struct buf *error) {
    for (struct bytes name; (name = bytes_take_word(&text)).len;) {
        struct bytes hard = bytes_take_word(&text), soft = bytes_take_word(&text), seconds = bytes_take_word(&text);
        enum config_class class = class_named(name);
        struct config_limit limit;
        if (!seconds.len)
            buf_put_str(error, "Wrong number of arguments in buffer limit configuration.");
        else if (class == CONFIG_CLASSES)
            buf_put_str(error, "Invalid client class specified in buffer limit configuration.");
        else if (!config_read_size(hard, &limit.hard) || !config_read_size(soft, &limit.soft) || !bytes_to_i64(seconds, &limit.seconds) ||
                 limit.seconds < 0)
            buf_put_str(error, "Error in hard, soft or soft_seconds setting in buffer limit configuration.");
        else {
            out->of[class] = limit;
            out->given |= 1u << class;
            continue;
        }
        return false;
    }
    return true;
}

static bool read_limits(const struct config_option *o, struct bytes text, struct limits *out, struct buf *error) {
    struct bytes rest = text, first = bytes_take_word(&rest);
    int64_t hard;
    *out = (struct limits){0};
    if (!bytes_take_word(&rest).len && config_read_size(first, &hard)) {
        out->of[CONFIG_NORMAL].hard = out->of[CONFIG_PUBSUB].hard = hard;
        out->given = 1u << CONFIG_NORMAL | 1u << CONFIG_PUBSUB;
    } else if (!read_classes(text, out, error)) {
        return false;
    }
    for (enum config_class class = 0; class < CONFIG_CLASSES; class++)
        if (out->of[class].hard && !is_within(o, out->of[class].hard, error)) return false;
    return true;
}

unsigned config_parts(const struct config_option *o, struct bytes text) {
    struct limits limits;
    struct buf error = {0};
    bool has_parts = o->kind == CONFIG_BUFFER_LIMIT && read_limits(o, text, &limits, &error);
    buf_fini(&error);
    return has_parts ? limits.given : 1;
}

#define EVENTS_OF_A 1023 /* g$lshzxetd */

static bool read_events(struct bytes text, int64_t *out) {
    for (size_t i = 0; i < text.len; i++) {
        const char *letter = text.data[i] ? strchr(CONFIG_EVENT_LETTERS, text.data[i]) : NULL;
        if (!letter && text.data[i] != 'A') return false;
        *out |= letter ? INT64_C(1) << (letter - CONFIG_EVENT_LETTERS) : EVENTS_OF_A;
    }
    return true;
}

static void put_events(int64_t events, struct buf *out) {
    bool all = (events & EVENTS_OF_A) == EVENTS_OF_A;
    if (all) buf_put_byte(out, 'A');
    for (size_t i = 0; CONFIG_EVENT_LETTERS[i]; i++)
        if (events >> i & 1 && !(all && EVENTS_OF_A >> i & 1)) buf_put_byte(out, (uint8_t)CONFIG_EVENT_LETTERS[i]);
}

static struct matcher *new_matcher(const struct config_option *o, struct bytes text, struct buf *error) {
    if (o->flags & CONFIG_FALLBACK) return matcher_new_fallback(text, o->least, o->most, error);
    return (o->flags & CONFIG_AUTO ? matcher_new_auto : matcher_new)(text, o->least, o->most, error);
}

/* Counts the rules. */
static bool read_keys(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    struct matcher *matcher = new_matcher(o, text, error);
    if (!matcher) return false;
    *out = (int64_t)matcher_rule_count(matcher);
    matcher_drop(matcher);
    return true;
}

static bool read_numbers(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    for (struct bytes word; (word = bytes_take_word(&text)).len; ++*out) {
        int64_t number;
        if (!bytes_to_i64(word, &number)) buf_put_str(error, "argument must be numbers with spaces between them");
        if (!bytes_to_i64(word, &number) || !is_within(o, number, error)) return false;
    }
    return true;
}

static bool take_pair(struct bytes *text, int64_t *seconds, int64_t *changes) {
    return bytes_to_i64(bytes_take_word(text), seconds) && bytes_to_i64(bytes_take_word(text), changes) && *seconds > 0 && *changes >= 0;
}

/* Counts the pairs. */
static bool read_schedule(struct bytes text, int64_t *out) {
    for (int64_t seconds, changes; text.len; ++*out)
        if (!take_pair(&text, &seconds, &changes)) return false;
    return true;
}

static bool is_auto(const struct config_option *o, struct bytes text) { return config_may_be_auto(o) && bytes_is(text, "auto"); }

static bool takes_percent(const struct config_option *o) { return o->flags & (CONFIG_PERCENT_OF_MEMORY | CONFIG_PERCENT_OF_LIMIT); }

bool config_read_percent(const struct config_option *o, struct bytes text, int64_t *out) {
    return takes_percent(o) && text.len && bytes_to_i64(take_digits(&text), out) && bytes_is(text, "%");
}

static bool read_bytes(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    if (config_read_size(text, out)) return is_within(o, *out, error);
    if (!config_read_percent(o, text, out))
        return BUF_FAIL(error, "argument must be a memory%s value", o->flags & CONFIG_PERCENT_OF_LIMIT ? " or percent" : "");
    if (*out > 100) buf_put_str(error, "percentage argument must be less or equal to 100");
    *out = -*out;
    return *out >= -100;
}

static bool has_only_choices(const char *choices, struct bytes text, struct buf *error) {
    int64_t index;
    for (struct bytes word; (word = bytes_take_word(&text)).len;) {
        if (config_read_choice(choices, word, &index)) continue;
        say_choices(choices, error);
        return false;
    }
    return true;
}

/* The errors are worded as Redis words them. */
bool config_parse(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    *out = 0;
    switch (o->kind) {
    case CONFIG_BOOL:
        if (read_bool(text, out)) return true;
        return BUF_FAIL(error, "argument must be 'yes' or 'no'");
    case CONFIG_CHOICE:
        if (config_read_choice(o->choices, text, out)) return true;
        say_choices(o->choices, error);
        return false;
    case CONFIG_INTEGER:
        if (bytes_to_i64(is_auto(o, text) ? bytes_str(o->initial) : text, out)) return is_within(o, *out, error);
        return BUF_FAIL(error, "argument couldn't be parsed into an integer");
    case CONFIG_BYTES: return read_bytes(o, text, out, error);
    case CONFIG_BUFFER_LIMIT: {
        struct limits limits;
        return read_limits(o, text, &limits, error);
    }
    case CONFIG_EVENTS:
        if (read_events(text, out)) return true;
        return BUF_FAIL(error, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
    case CONFIG_KEYS: return read_keys(o, text, out, error);
    case CONFIG_NUMBERS: return read_numbers(o, text, out, error);
    case CONFIG_SCHEDULE:
        if (read_schedule(text, out)) return true;
        return BUF_FAIL(error, "Invalid save parameters");
    case CONFIG_STRING:
        if (o->choices && *o->choices) return has_only_choices(o->choices, text, error);
        if (o->flags & CONFIG_HOST && (text.len > (size_t)o->most || !config_is_host(text)))
            return BUF_FAIL(error, "argument must have at most %d letters, digits, dots, dashes, underscores and colons", (int)o->most);
        if (!text.len || o->flags & CONFIG_PASSWORD || !memchr(text.data, 0, text.len)) return true;
        return BUF_FAIL(error, "argument must not hold a zero byte");
    }
    return false;
}

/* Returns a bit for each class that the text has. */
static unsigned assign_limits(struct config *c, size_t option, struct bytes text) {
    struct limits limits;
    struct buf error = {0};
    bool good = read_limits(&c->table[option], text, &limits, &error);
    assert(good); /* config_parse has read it before */
    (void)good;
    buf_fini(&error);
    for (enum config_class class = 0; class < CONFIG_CLASSES; class++) {
        const struct config_limit *of = &limits.of[class];
        const int64_t numbers[] = {of->hard, of->soft, of->seconds};
        for (int i = 0; i < 3 && limits.given >> class & 1; i++) atomic_store(&c->values[option].limits[class][i], numbers[i]);
    }
    return limits.given;
}

static void assign_matcher(struct config *c, size_t option, struct bytes text) {
    struct buf error = {0};
    struct matcher *matcher = new_matcher(&c->table[option], text, &error);
    assert(matcher); /* config_parse has read it before */
    buf_fini(&error);
    pthread_mutex_lock(&c->lock);
    matcher = atomic_exchange(&c->values[option].matcher, matcher);
    pthread_mutex_unlock(&c->lock);
    matcher_drop(matcher);
}

static bool has_text(const struct config_option *o) {
    return o->kind == CONFIG_STRING || o->kind == CONFIG_KEYS || o->kind == CONFIG_NUMBERS || o->kind == CONFIG_SCHEDULE;
}

#define SHARE_BYTES_MIN (128 << 10) /* as in Redis: with less, no client could raise the limit again */

static int64_t share_of(int64_t whole, int64_t percent) {
    int64_t share = whole / 100 * percent + whole % 100 * percent / 100;
    return whole && share < SHARE_BYTES_MIN ? SHARE_BYTES_MIN : share;
}

/* Options come in any order, so all shares of the limit are computed anew. */
static void assign_share(struct config *c, size_t option, int64_t number) {
    int64_t limit = 0;
    c->values[option].percent = number < 0 ? -number : 0;
    if (number >= 0)
        c->values[option].number = number;
    else if (c->table[option].flags & CONFIG_PERCENT_OF_MEMORY)
        c->values[option].number = share_of(c->memory_bytes ? (int64_t)c->memory_bytes() : 0, -number);
    for (size_t i = 0; i < c->count; i++)
        if (c->table[i].flags & CONFIG_PERCENT_OF_MEMORY) limit = c->values[i].number;
    for (size_t i = 0; i < c->count; i++)
        if (c->table[i].flags & CONFIG_PERCENT_OF_LIMIT && c->values[i].percent)
            c->values[i].number = share_of(limit, c->values[i].percent);
}

void config_know_memory(struct config *c, uint64_t (*bytes)(void)) { c->memory_bytes = bytes; }

void config_assign(struct config *c, size_t option, struct bytes text, int64_t number, enum config_origin origin) {
    struct config_value *v = &c->values[option];
    unsigned changed = 1;
    if (takes_percent(&c->table[option]))
        assign_share(c, option, number);
    else
        atomic_store(&v->number, number);
    atomic_store(&v->is_set, origin != CONFIG_FROM_TABLE && !is_auto(&c->table[option], text));
    if (c->table[option].kind == CONFIG_BUFFER_LIMIT) changed = assign_limits(c, option, text);
    if (c->table[option].kind == CONFIG_KEYS) assign_matcher(c, option, text);
    if (has_text(&c->table[option])) {
        pthread_mutex_lock(&c->lock);
        buf_set(&v->text, text);
        pthread_mutex_unlock(&c->lock);
    }
    v->changed |= changed;
    v->origin = origin;
    v->file.len = 0;
}

bool config_find(const struct config *c, struct bytes name, size_t *out) {
    for (size_t i = 0; i < c->foreign_count; i++)
        if (c->foreign[i].treatment == CONFIG_ALIAS && bytes_is(name, c->foreign[i].name)) name = bytes_str(c->foreign[i].value);
    for (*out = 0; *out < c->count; ++*out)
        if (bytes_is(name, c->table[*out].name)) return true;
    return false;
}

struct config *config_new(const struct config_option *table, size_t count) {
    struct config *c = mem_zero(1, sizeof *c);
    c->table = table;
    c->count = count;
    c->values = mem_zero(count, sizeof *c->values);
    lock_init(&c->lock, LOCK_CONFIG_TEXTS);
    lock_init(&c->setting, LOCK_CONFIG_SETTING);
    for (size_t i = 0; i < count; i++) {
        struct buf error = {0};
        int64_t number;
        bool good = config_parse(&table[i], bytes_str(table[i].initial), &number, &error);
        assert(good);
        (void)good;
        buf_fini(&error);
        config_assign(c, i, bytes_str(table[i].initial), number, CONFIG_FROM_TABLE);
        c->values[i].changed = 0;
    }
    return c;
}

void config_free(struct config *c) {
    for (size_t i = 0; i < c->count; i++) buf_fini(&c->values[i].text);
    for (size_t i = 0; i < c->count; i++) matcher_drop(c->values[i].matcher);
    for (size_t i = 0; i < c->count; i++) buf_fini(&c->values[i].file);
    buf_fini(&c->ignored);
    buf_fini(&c->doubts);
    buf_fini(&c->loaded_foreign);
    pthread_mutex_destroy(&c->lock);
    pthread_mutex_destroy(&c->setting);
    mem_free(c->values);
    mem_free(c);
}

/* ----------------------------------------------------------------- setting */

/* A pair of config_set that has been checked. */
struct change {
    size_t option;
    int64_t number;
};

static bool is_named_before(const struct change *changes, size_t i) {
    for (size_t j = 0; j < i; j++)
        if (changes[j].option == changes[i].option) return true;
    return false;
}

static enum status check_name(const struct config *c, struct bytes name, struct change *changes, size_t i, struct buf *error) {
    if (!config_find(c, name, &changes[i].option)) return STATUS_ERR_NOT_FOUND;
    if (!(c->table[changes[i].option].flags & CONFIG_LIVE))
        buf_put_str(error, "can't set immutable config");
    else if (is_named_before(changes, i))
        buf_put_str(error, "duplicate parameter");
    else
        return STATUS_OK;
    return STATUS_ERR_INVALID;
}

/* Checks all names before all values, as Redis does, so that a client gets the same error from both. */
static enum status check_pairs(const struct config *c, const struct config_pair *pairs, size_t count, struct change *changes,
                               size_t *failed, struct buf *error) {
    for (size_t i = 0; i < count; i++) {
        enum status status = check_name(c, pairs[i].name, changes, i, error);
        *failed = i;
        if (status != STATUS_OK) return status;
    }
    for (size_t i = 0; i < count; i++) {
        *failed = i;
        if (!config_parse(&c->table[changes[i].option], pairs[i].value, &changes[i].number, error)) return STATUS_ERR_INVALID;
    }
    return STATUS_OK;
}

enum status config_set(struct config *c, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    /* With more pairs than there are options, one of the first c->count + 1 is unknown or comes twice. So the others need no check. */
    size_t checked = count > c->count + 1 ? c->count + 1 : count;
    struct change *changes = mem_zero(checked + 1, sizeof *changes);
    enum status status = check_pairs(c, pairs, checked, changes, failed, error);
    assert(status != STATUS_OK || checked == count);
    pthread_mutex_lock(&c->setting);
    for (size_t i = 0; i < count && status == STATUS_OK; i++)
        config_assign(c, changes[i].option, pairs[i].value, changes[i].number, CONFIG_FROM_CLIENT);
    pthread_mutex_unlock(&c->setting);
    mem_free(changes);
    return status;
}

void config_follow(struct config *c, int option, int64_t number) {
    assert(c->table[option].kind == CONFIG_INTEGER);
    atomic_store(&c->values[option].number, number);
}

void config_set_default(struct config *c, int option, const char *text) {
    struct buf error = {0};
    int64_t number;
    if (config_is_set(c, option)) return;
    if (!config_parse(&c->table[option], bytes_str(text), &number, &error)) assert(false);
    config_assign(c, (size_t)option, bytes_str(text), number, CONFIG_FROM_TABLE);
    c->values[option].changed = 0;
}

void config_put(struct config *c, int option, struct bytes text) {
    assert(c->table[option].kind == CONFIG_STRING);
    pthread_mutex_lock(&c->setting);
    config_assign(c, (size_t)option, text, 0, CONFIG_FROM_CLIENT);
    pthread_mutex_unlock(&c->setting);
}

/* ----------------------------------------------------------------- reading */

bool config_bool(const struct config *c, int option) { return config_integer(c, option) != 0; }

int64_t config_integer(const struct config *c, int option) {
    assert(option >= 0 && (size_t)option < c->count);
    return atomic_load_explicit(&c->values[option].number, memory_order_relaxed);
}

bool config_is_set(const struct config *c, int option) {
    assert(option >= 0 && (size_t)option < c->count);
    return atomic_load_explicit(&c->values[option].is_set, memory_order_relaxed);
}

struct config_limit config_buffer_limit(const struct config *c, int option, enum config_class class) {
    const _Atomic int64_t *of = c->values[option].limits[class];
    assert(c->table[option].kind == CONFIG_BUFFER_LIMIT);
    return (struct config_limit){atomic_load(&of[0]), atomic_load(&of[1]), atomic_load(&of[2])};
}

void config_put_limit(const struct config *c, int option, enum config_class class, struct buf *out) {
    struct config_limit limit = config_buffer_limit(c, option, class);
    buf_printf(out, "%s %lld %lld %lld", class_names[class], (long long)limit.hard, (long long)limit.soft, (long long)limit.seconds);
}

void config_string(const struct config *c, int option, struct buf *out) {
    assert(has_text(&c->table[option]));
    pthread_mutex_t *lock = (pthread_mutex_t *)&c->lock;
    pthread_mutex_lock(lock);
    buf_put_bytes(out, buf_bytes(&c->values[option].text));
    pthread_mutex_unlock(lock);
}

bool config_has_text(const struct config *c, int option) {
    char *text = config_c_string(c, option);
    bool has_text = *text;
    mem_free(text);
    return has_text;
}

char *config_c_string(const struct config *c, int option) {
    struct buf text = {0};
    config_string(c, option, &text);
    return buf_c_string(&text);
}

const struct matcher *config_matcher(const struct config *c, int option, struct matcher **held) {
    struct matcher *_Atomic const *current = &c->values[option].matcher;
    if (*held == atomic_load_explicit(current, memory_order_relaxed)) return *held;
    pthread_mutex_t *lock = (pthread_mutex_t *)&c->lock;
    matcher_drop(*held);
    pthread_mutex_lock(lock);
    *held = matcher_keep(atomic_load(current));
    pthread_mutex_unlock(lock);
    return *held;
}

int64_t config_changes_due(const struct config *c, int option, int64_t seconds) {
    assert(c->table[option].kind == CONFIG_SCHEDULE);
    pthread_mutex_t *lock = (pthread_mutex_t *)&c->lock;
    int64_t fewest = INT64_MAX, after, changes;
    pthread_mutex_lock(lock);
    for (struct bytes text = buf_bytes(&c->values[option].text); text.len && take_pair(&text, &after, &changes);)
        if (after <= seconds && changes < fewest) fewest = changes;
    pthread_mutex_unlock(lock);
    return fewest;
}

void config_text(const struct config *c, int option, struct buf *out) {
    const struct config_option *o = &c->table[option];
    int64_t number = config_integer(c, option), percent = o->flags & CONFIG_PERCENT_OF_LIMIT ? c->values[option].percent : 0;
    switch (o->kind) {
    case CONFIG_STRING:
    case CONFIG_SCHEDULE:
    case CONFIG_NUMBERS:
    case CONFIG_KEYS: config_string(c, option, out); break;
    case CONFIG_BOOL: buf_put_str(out, number ? "yes" : "no"); break;
    case CONFIG_CHOICE: buf_put_bytes(out, choice_at(o->choices, number)); break;
    case CONFIG_INTEGER:
    case CONFIG_BYTES: buf_printf(out, "%lld%s", (long long)(percent ? percent : number), percent ? "%" : ""); break;
    case CONFIG_BUFFER_LIMIT:
        for (enum config_class class = 0; class < CONFIG_CLASSES; class++) {
            if (class) buf_put_byte(out, ' ');
            config_put_limit(c, option, class, out);
        }
        break;
    case CONFIG_EVENTS: put_events(number, out); break;
    }
}

const struct config_option *config_table(const struct config *c, size_t *count) {
    *count = c->count;
    return c->table;
}
