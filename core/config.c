#include "core/config.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "core/mem.h"

struct value {
    _Atomic int64_t number;
    struct buf text; /* see has_text; guarded by `lock` */
    struct matcher *_Atomic matcher; /* for CONFIG_KEYS; replaced under `lock` */
    _Atomic int64_t limits[CONFIG_CLASSES][3]; /* for CONFIG_BUFFER_LIMIT */
    unsigned changed; /* since the start, so config_rewrite writes it; of CONFIG_BUFFER_LIMIT, a bit for each class; guarded by `setting` */
};

struct config {
    const struct config_option *table;
    size_t count;
    struct value *values;
    const struct config_foreign *foreign;
    size_t foreign_count;
    struct buf ignored; /* see config_ignored */
    pthread_mutex_t lock;    /* guards the texts; held only while one is copied */
    pthread_mutex_t setting; /* held while options are set or rewritten */
};

/* ------------------------------------------------------------------ values */

static bool read_bool(struct bytes text, int64_t *out) {
    *out = bytes_is(text, "yes");
    return *out || bytes_is(text, "no");
}

/* Reads a size as redis.conf does: k is 1000, kb is 1024, and so on. */
static bool read_size(struct bytes text, int64_t *out) {
    static const struct {
        const char *unit;
        int64_t factor;
    } units[] = {{"kb", 1 << 10}, {"mb", 1 << 20}, {"gb", 1 << 30}, {"k", 1000}, {"m", 1000000}, {"g", 1000000000}, {"b", 1}};
    if (!text.len) return false;
    size_t digits = 0;
    while (digits < text.len && text.data[digits] >= '0' && text.data[digits] <= '9') digits++;
    struct bytes unit = bytes_of(text.data + digits, text.len - digits);
    int64_t factor = unit.len == 0;
    for (size_t i = 0; i < sizeof units / sizeof *units && !factor; i++)
        if (bytes_is(unit, units[i].unit)) factor = units[i].factor;
    int64_t number;
    return factor && bytes_to_i64(bytes_of(text.data, digits), &number) && !__builtin_mul_overflow(number, factor, out);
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

static bool read_choice(const char *choices, struct bytes text, int64_t *out) {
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
        else if (!read_size(hard, &limit.hard) || !read_size(soft, &limit.soft) || !bytes_to_i64(seconds, &limit.seconds) ||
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
    if (!bytes_take_word(&rest).len && read_size(first, &hard)) {
        out->of[CONFIG_NORMAL].hard = out->of[CONFIG_PUBSUB].hard = hard;
        out->given = 1u << CONFIG_NORMAL | 1u << CONFIG_PUBSUB;
    } else if (!read_classes(text, out, error)) {
        return false;
    }
    for (enum config_class class = 0; class < CONFIG_CLASSES; class++)
        if (out->of[class].hard && !is_within(o, out->of[class].hard, error)) return false;
    return true;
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

/* Counts the rules. */
static bool read_keys(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    struct matcher *matcher = matcher_new(text, o->least, o->most, error);
    if (!matcher) return false;
    *out = (int64_t)matcher_rule_count(matcher);
    matcher_drop(matcher);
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

/* Checks a value, and stores the number of one that is not a CONFIG_STRING in *out. The errors are worded as Redis words them. */
static bool parse_value(const struct config_option *o, struct bytes text, int64_t *out, struct buf *error) {
    *out = 0;
    switch (o->kind) {
    case CONFIG_BOOL:
        if (read_bool(text, out)) return true;
        buf_put_str(error, "argument must be 'yes' or 'no'");
        return false;
    case CONFIG_CHOICE:
        if (read_choice(o->choices, text, out)) return true;
        say_choices(o->choices, error);
        return false;
    case CONFIG_INTEGER:
        if (bytes_to_i64(text, out)) return is_within(o, *out, error);
        buf_put_str(error, "argument couldn't be parsed into an integer");
        return false;
    case CONFIG_BYTES:
        if (read_size(text, out)) return is_within(o, *out, error);
        buf_put_str(error, "argument must be a memory value");
        return false;
    case CONFIG_BUFFER_LIMIT: {
        struct limits limits;
        return read_limits(o, text, &limits, error);
    }
    case CONFIG_EVENTS:
        if (read_events(text, out)) return true;
        buf_put_str(error, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
        return false;
    case CONFIG_KEYS: return read_keys(o, text, out, error);
    case CONFIG_SCHEDULE:
        if (read_schedule(text, out)) return true;
        buf_put_str(error, "Invalid save parameters");
        return false;
    case CONFIG_STRING:
        if (!text.len || !memchr(text.data, 0, text.len)) return true;
        buf_put_str(error, "argument must not hold a zero byte");
        return false;
    }
    return false;
}

/* Returns a bit for each class that the text has. */
static unsigned assign_limits(struct config *c, size_t option, struct bytes text) {
    struct limits limits;
    struct buf error = {0};
    bool good = read_limits(&c->table[option], text, &limits, &error);
    assert(good); /* parse_value has read it before */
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
    struct matcher *matcher = matcher_new(text, c->table[option].least, c->table[option].most, &error);
    assert(matcher); /* parse_value has read it before */
    pthread_mutex_lock(&c->lock);
    matcher = atomic_exchange(&c->values[option].matcher, matcher);
    pthread_mutex_unlock(&c->lock);
    matcher_drop(matcher);
}

static bool has_text(const struct config_option *o) { return o->kind == CONFIG_STRING || o->kind == CONFIG_KEYS || o->kind == CONFIG_SCHEDULE; }

/* text and number come from parse_value. */
static void assign(struct config *c, size_t option, struct bytes text, int64_t number) {
    struct value *v = &c->values[option];
    unsigned changed = 1;
    atomic_store(&v->number, number);
    if (c->table[option].kind == CONFIG_BUFFER_LIMIT) changed = assign_limits(c, option, text);
    if (c->table[option].kind == CONFIG_KEYS) assign_matcher(c, option, text);
    if (has_text(&c->table[option])) {
        pthread_mutex_lock(&c->lock);
        v->text.len = 0;
        buf_put_bytes(&v->text, text);
        pthread_mutex_unlock(&c->lock);
    }
    v->changed |= changed;
}

static bool find(const struct config *c, struct bytes name, size_t *out) {
    for (*out = 0; *out < c->count; ++*out)
        if (bytes_is(name, c->table[*out].name)) return true;
    return false;
}

struct config *config_new(const struct config_option *table, size_t count) {
    struct config *c = mem_zero(1, sizeof *c);
    c->table = table;
    c->count = count;
    c->values = mem_zero(count, sizeof *c->values);
    pthread_mutex_init(&c->lock, NULL);
    pthread_mutex_init(&c->setting, NULL);
    for (size_t i = 0; i < count; i++) {
        struct buf error = {0};
        int64_t number;
        bool good = parse_value(&table[i], bytes_str(table[i].initial), &number, &error);
        assert(good);
        (void)good;
        buf_fini(&error);
        assign(c, i, bytes_str(table[i].initial), number);
        c->values[i].changed = 0;
    }
    return c;
}

void config_free(struct config *c) {
    for (size_t i = 0; i < c->count; i++) buf_fini(&c->values[i].text);
    for (size_t i = 0; i < c->count; i++) matcher_drop(c->values[i].matcher);
    buf_fini(&c->ignored);
    pthread_mutex_destroy(&c->lock);
    pthread_mutex_destroy(&c->setting);
    mem_free(c->values);
    mem_free(c);
}

/* ------------------------------------------------------------------- lines */

static bool is_space(uint8_t c) { return c == ' ' || c == '\t' || c == '\r'; }

static int hex(uint8_t c) {
    if (c >= '0' && c <= '9') return c - '0';
    c |= 0x20;
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

static uint8_t unescape(uint8_t c) {
    return c == 'n' ? '\n' : c == 'r' ? '\r' : c == 't' ? '\t' : c == 'b' ? '\b' : c == 'a' ? '\a' : c;
}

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
        if (c == '\\' && quote == '"' && left > 3 && line.data[*at + 1] == 'x' && hex(line.data[*at + 2]) >= 0 &&
            hex(line.data[*at + 3]) >= 0) {
            buf_put_byte(word, (uint8_t)(hex(line.data[*at + 2]) * 16 + hex(line.data[*at + 3])));
            *at += 3;
        } else if (c == '\\' && left > 1 && (quote == '"' || line.data[*at + 1] == '\'')) {
            ++*at;
            buf_put_byte(word, quote == '"' ? unescape(line.data[*at]) : line.data[*at]);
        } else {
            buf_put_byte(word, c);
        }
    }
    return false;
}

/* Reads the next word. Returns false at the end of the line, and for a word with a bad quote, which sets *bad. */
static bool next_word(struct bytes line, size_t *at, struct buf *word, bool *bad) {
    word->len = 0;
    while (*at < line.len && is_space(line.data[*at])) ++*at;
    if (*at == line.len) return false;
    if (line.data[*at] == '"' || line.data[*at] == '\'') {
        *bad = !read_quoted(line, at, word);
        return !*bad;
    }
    while (*at < line.len && !is_space(line.data[*at])) buf_put_byte(word, line.data[(*at)++]);
    return true;
}

/* An option as it was written: its name, and its values joined with spaces. */
struct setting {
    struct buf name, value;
    size_t values;
    unsigned line; /* 0: on the command line */
};

static void setting_fini(struct setting *s) {
    buf_fini(&s->name);
    buf_fini(&s->value);
}

static void add_value(struct setting *s, struct bytes value) {
    if (s->values++) buf_put_byte(&s->value, ' ');
    buf_put_bytes(&s->value, value);
}

/* Returns the foreign option that a setting is about, or NULL. A row with a second word is compared with the name and the first value. */
static const struct config_foreign *find_foreign(const struct config *c, struct bytes name, struct bytes value) {
    struct buf both = {0};
    const struct config_foreign *found = NULL;
    buf_put_bytes(&both, name);
    buf_put_byte(&both, ' ');
    buf_put_bytes(&both, bytes_take_word(&value));
    for (size_t i = 0; i < c->foreign_count && !found; i++) {
        const char *known = c->foreign[i].name;
        if (bytes_is(strchr(known, ' ') ? buf_bytes(&both) : name, known)) found = &c->foreign[i];
    }
    buf_fini(&both);
    return found;
}

static enum status load_foreign(struct config *c, const struct config_foreign *f, const struct setting *s, struct buf *error) {
    int64_t index;
    if (!s->value.len || read_choice(f->off, buf_bytes(&s->value), &index)) return STATUS_OK;
    if (f->refused) {
        buf_printf(error, "'%s': %s", f->name, f->why);
        return STATUS_ERR_INVALID;
    }
    buf_printf(&c->ignored, "%s%s", c->ignored.len ? ", " : "", f->name);
    if (s->line) buf_printf(&c->ignored, " (%u)", s->line);
    if (*f->why) buf_printf(&c->ignored, ": %s", f->why);
    return STATUS_OK;
}

static enum status load_own(struct config *c, size_t option, const struct setting *s, struct buf *error) {
    const struct config_option *o = &c->table[option];
    int64_t number;
    struct buf why = {0}, value = {0};
    if (o->kind == CONFIG_SCHEDULE && s->value.len) config_string(c, (int)option, &value);
    if (value.len) buf_put_byte(&value, ' ');
    buf_put_bytes(&value, buf_bytes(&s->value));
    bool many = s->values > 1 && !(o->flags & CONFIG_WORDS), good = !many && parse_value(o, buf_bytes(&value), &number, &why);
    if (good)
        assign(c, option, buf_bytes(&value), number);
    else if (many)
        buf_printf(error, "'%s' has more than one value; use quotes", o->name);
    else
        buf_printf(error, "'%s': %.*s", o->name, (int)why.len, (char *)why.data);
    buf_fini(&why);
    buf_fini(&value);
    return good ? STATUS_OK : STATUS_ERR_INVALID;
}

static enum status load_setting(struct config *c, const struct setting *s, struct buf *error) {
    size_t option;
    struct bytes name = buf_bytes(&s->name);
    int shown = (int)(name.len > 64 ? 64 : name.len);
    const struct config_foreign *foreign = find_foreign(c, name, buf_bytes(&s->value));
    if (s->values && foreign) return load_foreign(c, foreign, s, error);
    if (s->values && find(c, name, &option)) return load_own(c, option, s, error);
    if (s->values)
        buf_printf(error, "unknown option '%.*s'; --help lists all options", shown, (const char *)name.data);
    else
        buf_printf(error, "'%.*s' has no value", shown, (const char *)name.data);
    return STATUS_ERR_INVALID;
}

/* Reads a line into *s. Returns false if it has no option: it is empty, a comment, or *bad. */
static bool read_line(struct bytes line, struct setting *s, bool *bad) {
    struct buf word = {0};
    size_t at = 0;
    *bad = false;
    bool named = next_word(line, &at, &s->name, bad) && !(s->name.len && s->name.data[0] == '#');
    while (named && next_word(line, &at, &word, bad)) add_value(s, buf_bytes(&word));
    buf_fini(&word);
    return named && !*bad;
}

static enum status load_line(struct config *c, struct bytes line, unsigned number, struct buf *error) {
    struct setting s = {.line = number};
    bool bad;
    enum status status = STATUS_OK;
    if (read_line(line, &s, &bad)) {
        status = load_setting(c, &s, error);
    } else if (bad) {
        buf_put_str(error, "unbalanced quotes");
        status = STATUS_ERR_INVALID;
    }
    setting_fini(&s);
    return status;
}

static struct bytes line_at(struct bytes text, size_t at) {
    const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
    return bytes_of(text.data + at, end ? (size_t)(end - text.data) - at : text.len - at);
}

#define ERRORS_SHOWN 100 /* of a file that is no config file at all */

enum status config_load_text(struct config *c, const char *source, struct bytes text, struct buf *error) {
    unsigned number = 1, errors = 0;
    for (size_t at = 0; at < text.len; number++) {
        struct bytes line = line_at(text, at);
        struct buf why = {0};
        if (load_line(c, line, number, &why) != STATUS_OK && ++errors <= ERRORS_SHOWN)
            buf_printf(error, "%s%s:%u: %.*s", errors > 1 ? "\n" : "", source, number, (int)why.len, (char *)why.data);
        buf_fini(&why);
        at += line.len + 1;
    }
    if (errors > ERRORS_SHOWN) buf_printf(error, "\n%s: %u more errors", source, errors - ERRORS_SHOWN);
    return errors ? STATUS_ERR_INVALID : STATUS_OK;
}

/* Reads an option and its values. The first value may begin with "--". Returns how many arguments were read. */
static int read_args(int argc, char *const *argv, struct setting *s) {
    int i = 1;
    buf_put_str(&s->name, argv[0] + 2);
    for (; i < argc && (i == 1 || strncmp(argv[i], "--", 2) != 0); i++) add_value(s, bytes_str(argv[i]));
    return i;
}

enum status config_load_args(struct config *c, int argc, char *const *argv, struct buf *error) {
    enum status status = STATUS_OK;
    for (int i = 0; i < argc && status == STATUS_OK;) {
        if (strncmp(argv[i], "--", 2) != 0) {
            buf_printf(error, "'%s' is not an option: write --name value", argv[i]);
            return STATUS_ERR_INVALID;
        }
        struct setting s = {0};
        i += read_args(argc - i, argv + i, &s);
        status = load_setting(c, &s, error);
        setting_fini(&s);
    }
    return status;
}

void config_know_foreign(struct config *c, const struct config_foreign *table, size_t count) {
    c->foreign = table;
    c->foreign_count = count;
}

void config_ignored(const struct config *c, struct buf *out) { buf_put_bytes(out, buf_bytes(&c->ignored)); }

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
    if (!find(c, name, &changes[i].option)) return STATUS_ERR_NOT_FOUND;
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
        if (!parse_value(&c->table[changes[i].option], pairs[i].value, &changes[i].number, error)) return STATUS_ERR_INVALID;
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
    for (size_t i = 0; i < count && status == STATUS_OK; i++) assign(c, changes[i].option, pairs[i].value, changes[i].number);
    pthread_mutex_unlock(&c->setting);
    mem_free(changes);
    return status;
}

/* ----------------------------------------------------------------- reading */

bool config_bool(const struct config *c, int option) { return config_integer(c, option) != 0; }

int64_t config_integer(const struct config *c, int option) {
    assert(option >= 0 && (size_t)option < c->count);
    return atomic_load_explicit(&c->values[option].number, memory_order_relaxed);
}

struct config_limit config_buffer_limit(const struct config *c, int option, enum config_class class) {
    const _Atomic int64_t *of = c->values[option].limits[class];
    assert(c->table[option].kind == CONFIG_BUFFER_LIMIT);
    return (struct config_limit){atomic_load(&of[0]), atomic_load(&of[1]), atomic_load(&of[2])};
}

static void put_limit(const struct config *c, int option, enum config_class class, struct buf *out) {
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
    int64_t number = config_integer(c, option);
    switch (o->kind) {
    case CONFIG_STRING:
    case CONFIG_SCHEDULE:
    case CONFIG_KEYS: config_string(c, option, out); break;
    case CONFIG_BOOL: buf_put_str(out, number ? "yes" : "no"); break;
    case CONFIG_CHOICE: buf_put_bytes(out, choice_at(o->choices, number)); break;
    case CONFIG_INTEGER:
    case CONFIG_BYTES: buf_printf(out, "%lld", (long long)number); break;
    case CONFIG_BUFFER_LIMIT:
        for (enum config_class class = 0; class < CONFIG_CLASSES; class++) {
            if (class) buf_put_byte(out, ' ');
            put_limit(c, option, class, out);
        }
        break;
    case CONFIG_EVENTS: put_events(number, out); break;
    }
}

const struct config_option *config_table(const struct config *c, size_t *count) {
    *count = c->count;
    return c->table;
}

/* --------------------------------------------------------------- rewriting */

/* Returns true if a value can be written without quotes. One of several words has single spaces between them. */
static bool is_plain(struct bytes text, bool words) {
    if (!text.len || text.data[0] == '#') return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool between = words && c == ' ' && i && text.data[i - 1] != ' ' && i + 1 < text.len;
        if (!between && (c <= ' ' || c >= 127 || strchr("\"'\\", c))) return false;
    }
    return true;
}

static void put_quoted(struct buf *out, struct bytes text, bool words) {
    if (is_plain(text, words)) {
        buf_put_bytes(out, text);
        return;
    }
    buf_put_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == '"' || c == '\\')
            buf_printf(out, "\\%c", c);
        else if (c < ' ' || c >= 127)
            buf_printf(out, "\\x%02x", c);
        else
            buf_put_byte(out, c);
    }
    buf_put_byte(out, '"');
}

/* `parts`: a bit for each class of a CONFIG_BUFFER_LIMIT that gets a line. */
static void put_option(const struct config *c, size_t option, unsigned parts, struct buf *out) {
    struct buf text = {0};
    if (c->table[option].kind == CONFIG_BUFFER_LIMIT) {
        for (enum config_class class = 0; class < CONFIG_CLASSES; class++) {
            if (!(parts >> class & 1)) continue;
            buf_printf(out, "%s ", c->table[option].name);
            put_limit(c, (int)option, class, out);
            buf_put_byte(out, '\n');
        }
        return;
    }
    config_text(c, (int)option, &text);
    buf_printf(out, "%s ", c->table[option].name);
    put_quoted(out, buf_bytes(&text), c->table[option].flags & CONFIG_WORDS);
    buf_put_byte(out, '\n');
    buf_fini(&text);
}

/* Finds the option that a line of a config file sets, and which classes, if it has any. Returns false for comments and for names that are unknown
 * or foreign. */
static bool option_of_line(const struct config *c, struct bytes line, size_t *option, unsigned *parts) {
    struct setting s = {0};
    struct limits limits;
    struct buf error = {0};
    bool bad, found = read_line(line, &s, &bad) && !find_foreign(c, buf_bytes(&s.name), buf_bytes(&s.value)) &&
                      find(c, buf_bytes(&s.name), option);
    bool has_parts =
        found && c->table[*option].kind == CONFIG_BUFFER_LIMIT && read_limits(&c->table[*option], buf_bytes(&s.value), &limits, &error);
    *parts = has_parts ? limits.given : 1;
    buf_fini(&error);
    setting_fini(&s);
    return found;
}

void config_rewrite(const struct config *c, struct bytes old, struct buf *out) {
    unsigned *done = mem_zero(c->count, sizeof *done);
    pthread_mutex_t *setting = (pthread_mutex_t *)&c->setting;
    pthread_mutex_lock(setting);
    for (size_t at = 0; at < old.len;) {
        struct bytes line = line_at(old, at);
        size_t option;
        unsigned parts;
        at += line.len + 1;
        if (!option_of_line(c, line, &option, &parts)) {
            buf_put_bytes(out, line);
            buf_put_byte(out, '\n');
        } else if (parts & ~done[option]) {
            put_option(c, option, parts & ~done[option], out);
            done[option] |= parts;
        }
    }
    for (size_t i = 0; i < c->count; i++)
        if (c->values[i].changed & ~done[i]) put_option(c, i, c->values[i].changed & ~done[i], out);
    pthread_mutex_unlock(setting);
    mem_free(done);
}

#define HELP_COLUMN 35 /* where the texts of --help begin, */
#define HELP_WIDTH 115 /* and end */

/* Writes text from HELP_COLUMN on, and breaks lines between words. */
static void put_wrapped(struct buf *out, struct bytes text) {
    size_t column = HELP_COLUMN;
    while (text.len) {
        const uint8_t *space = memchr(text.data, ' ', text.len);
        size_t len = space ? (size_t)(space - text.data) : text.len;
        if (column > HELP_COLUMN && column + 1 + len > HELP_WIDTH) {
            buf_printf(out, "\n%*s", HELP_COLUMN, "");
            column = HELP_COLUMN;
        } else if (column > HELP_COLUMN) {
            buf_put_byte(out, ' ');
            column++;
        }
        buf_put(out, text.data, len);
        column += len;
        text = space ? bytes_of(space + 1, text.len - len - 1) : (struct bytes){0};
    }
    buf_put_byte(out, '\n');
}

void config_help(const struct config *c, size_t first, size_t end, struct buf *out) {
    for (size_t i = first; i < end && i < c->count; i++) {
        const struct config_option *o = &c->table[i];
        struct buf text = {0};
        buf_put_str(&text, o->help);
        if (*o->choices) buf_printf(&text, " (%s)", o->choices);
        buf_printf(&text, " [%s]", *o->initial ? o->initial : "empty");
        buf_printf(out, "  --%-*s", HELP_COLUMN - 4, o->name);
        put_wrapped(out, buf_bytes(&text));
        buf_fini(&text);
    }
}
