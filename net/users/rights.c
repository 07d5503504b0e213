/* Rights keep the command rules as given, beside the bits that follow from them. So ACL LIST shows what an operator wrote, and a category
 * includes the commands that a later release adds to it. */
#include "net/users/rights.h"

#include <ctype.h>

#include "core/mem.h"
#include "core/text.h"

const char RULE_SYNTAX[] = "Syntax error";
static const char UNKNOWN[] = "Unknown command or category name in ACL";

static void put_lower(struct buf *out, struct bytes text) {
    for (size_t i = 0; i < text.len; i++) buf_put_byte(out, (uint8_t)tolower(text.data[i]));
}

bool rights_has_space(struct bytes rule) {
    for (size_t i = 0; i < rule.len; i++)
        if (!rule.data[i] || isspace(rule.data[i])) return true;
    return false;
}

/* True for the name "config|get" and the family "config". */
static bool is_below(struct bytes name, struct bytes family) {
    return name.len > family.len && name.data[family.len] == '|' && memcmp(name.data, family.data, family.len) == 0;
}

static bool is_prefix(struct bytes text) {
    for (size_t i = 0; i + 1 < text.len; i++)
        if (strchr("*?[\\", text.data[i])) return false;
    return text.len && text.data[text.len - 1] == '*';
}

static void append(struct patterns *p, struct bytes text, unsigned may) {
    uint8_t *copy = mem_alloc(text.len + 1);
    if (text.len) memcpy(copy, text.data, text.len);
    if (!(p->count & (p->count - 1))) p->at = mem_realloc(p->at, (p->count ? 2 * p->count : 1) * sizeof *p->at);
    p->at[p->count++] = (struct pattern){bytes_of(copy, text.len), may, is_prefix(text)};
}

static struct pattern *find(const struct patterns *p, struct bytes text) {
    for (size_t i = 0; i < p->count; i++)
        if (bytes_equal(p->at[i].text, text)) return &p->at[i];
    return NULL;
}

/* An existing pattern gains the rights in `may`. */
static void patterns_add(struct patterns *p, struct bytes text, unsigned may) {
    struct pattern *same = find(p, text);
    if (same)
        same->may |= may;
    else
        append(p, text, may);
}

bool patterns_have(const struct patterns *p, struct bytes text, unsigned need) {
    const struct pattern *same = find(p, text);
    return p->all || (same && !(need & ~same->may));
}

static void patterns_reset(struct patterns *p, bool all) {
    for (size_t i = 0; i < p->count; i++) mem_free((void *)p->at[i].text.data);
    mem_free(p->at);
    *p = (struct patterns){.all = all};
}

static void patterns_copy(struct patterns *to, const struct patterns *from) {
    patterns_reset(to, from->all);
    for (size_t i = 0; i < from->count; i++) append(to, from->at[i].text, from->at[i].may);
}

/* True if `wide` surely matches all names that `narrow` matches. */
static bool covers(const struct pattern *wide, const struct pattern *narrow) {
    size_t len = wide->text.len - 1;
    return bytes_equal(wide->text, narrow->text) ||
           (wide->is_prefix && narrow->text.len >= len && memcmp(narrow->text.data, wide->text.data, len) == 0);
}

/* Adds the patterns of `from` that one of `other` covers. Reading by one pattern and writing by another do not add up to both, since a
 * command that needs both needs them of one pattern. */
static void add_covered(struct patterns *out, const struct patterns *from, const struct patterns *other) {
    for (size_t i = 0; i < from->count; i++) {
        unsigned best = 0;
        for (size_t j = 0; j < other->count; j++) {
            unsigned both = from->at[i].may & other->at[j].may;
            if (both && (!best || both == MAY_ALL) && covers(&other->at[j], &from->at[i])) best = both;
        }
        if (best && (best == MAY_ALL || !find(out, from->at[i].text))) patterns_add(out, from->at[i].text, best);
    }
}

/* Makes *out allow only what both allow. It may allow less: of "a*b" and "ab*" nothing is left. */
static void patterns_intersect(struct patterns *out, const struct patterns *a, const struct patterns *b) {
    if (a->all || b->all) {
        patterns_copy(out, a->all ? b : a);
        return;
    }
    patterns_reset(out, false);
    add_covered(out, a, b);
    add_covered(out, b, a);
}

void rights_fini(struct rights *r) {
    buf_fini(&r->rules);
    patterns_reset(&r->first_args, false);
    patterns_reset(&r->keys, false);
    patterns_reset(&r->channels, false);
    *r = (struct rights){0};
}

static void copy_commands(struct rights *to, const struct rights *from) {
    memcpy(to->commands, from->commands, sizeof to->commands);
    to->from_all = from->from_all;
    buf_put_bytes(&to->rules, buf_bytes(&from->rules));
    patterns_copy(&to->first_args, &from->first_args);
}

void rights_copy(struct rights *to, const struct rights *from) {
    *to = (struct rights){.lists_databases = from->lists_databases};
    memcpy(to->databases, from->databases, sizeof to->databases);
    copy_commands(to, from);
    patterns_copy(&to->keys, &from->keys);
    patterns_copy(&to->channels, &from->channels);
}

/* ---------------------------------------------------------------- commands */

static void set_all(struct rights *r, bool allowed) {
    memset(r->commands, allowed ? 0xff : 0, sizeof r->commands);
    r->from_all = allowed;
    r->rules.len = 0;
    patterns_reset(&r->first_args, false);
}

static void set_one(struct rights *r, size_t number, bool allowed) {
    struct patterns kept = {0};
    r->commands[number / 64] &= ~(UINT64_C(1) << number % 64);
    r->commands[number / 64] |= (uint64_t)allowed << number % 64;
    for (size_t i = 0; i < r->first_args.count; i++)
        if (!is_below(r->first_args.at[i].text, bytes_str(catalog_name(number)))) patterns_add(&kept, r->first_args.at[i].text, 0);
    patterns_reset(&r->first_args, false);
    r->first_args = kept;
}

/* Earlier rules about the same name are dropped, since the new one overrides them. So the rules do not grow for ever. */
static void note_rule(struct rights *r, bool allowed, struct bytes name) {
    struct buf kept = {0};
    for (struct bytes rest = buf_bytes(&r->rules), rule; (rule = bytes_take_word(&rest)).len;) {
        if (bytes_equal(text_from(rule, 1), name) || is_below(text_from(rule, 1), name)) continue;
        buf_put_byte(&kept, ' ');
        buf_put_bytes(&kept, rule);
    }
    buf_put_str(&kept, allowed ? " +" : " -");
    buf_put_bytes(&kept, name);
    buf_fini(&r->rules);
    r->rules = kept;
}

/* A category of KeyDB. It must have an effect, since SYNC gives away all data. */
static const char *set_replication(struct rights *r, bool allowed) {
    size_t number;
    for (struct bytes rest = bytes_str("sync psync replconf"); rest.len;)
        if (catalog_find(bytes_take_word(&rest), &number)) set_one(r, number, allowed);
    return NULL;
}

static const char *set_category(struct rights *r, bool allowed, struct bytes name) {
    uint64_t members[CATALOG_MAX / 64] = {0};
    if (bytes_is(name, "replication")) return set_replication(r, allowed);
    if (!catalog_category(name, members)) return UNKNOWN;
    for (size_t i = 0; i < catalog_count(); i++)
        if (members[i / 64] >> i % 64 & 1) set_one(r, i, allowed);
    return NULL;
}

static const char *allow_first_arg(struct rights *r, struct bytes name) {
    struct bytes command = name;
    size_t number;
    while (command.len && command.data[command.len - 1] != '|') command.len--;
    if (!command.len-- || !catalog_find(command, &number)) return UNKNOWN;
    if (strchr(catalog_name(number), '|')) return "Allowing first-arg of a subcommand is not supported";
    if (command.len + 1 == name.len) return RULE_SYNTAX;
    if (catalog_is_family(number)) return UNKNOWN;
    patterns_add(&r->first_args, name, 0);
    return NULL;
}

static const char *set_command(struct rights *r, bool allowed, struct bytes name) {
    size_t number;
    if (!catalog_find(name, &number)) return allowed ? allow_first_arg(r, name) : UNKNOWN;
    set_one(r, number, allowed);
    for (size_t i = number + 1; catalog_is_family(number) && i < catalog_count(); i++)
        if (is_below(bytes_str(catalog_name(i)), name)) set_one(r, i, allowed);
    return NULL;
}

static const char *set_named(struct rights *r, bool allowed, struct bytes name) {
    return name.data[0] == '@' ? set_category(r, allowed, text_from(name, 1)) : set_command(r, allowed, name);
}

static const char *apply_command(struct rights *r, bool allowed, struct bytes given, bool lenient) {
    struct buf lower = {0};
    if (rights_has_space(given)) return RULE_SYNTAX;
    if (!given.len) return UNKNOWN;
    put_lower(&lower, given);
    struct bytes name = buf_bytes(&lower);
    const char *error = set_named(r, allowed, name);
    if (error == UNKNOWN && (lenient || absent_has(name))) error = NULL;
    if (!error) note_rule(r, allowed, name);
    buf_fini(&lower);
    return error;
}

bool rights_have_first_arg(const struct rights *r, size_t number, struct bytes arg) {
    struct bytes command = bytes_str(catalog_name(number));
    for (size_t i = 0; i < r->first_args.count; i++) {
        struct bytes whole = r->first_args.at[i].text;
        bool same = is_below(whole, command) && whole.len - command.len - 1 == arg.len;
        for (size_t at = 0; same && at < arg.len; at++) same = tolower(arg.data[at]) == whole.data[command.len + 1 + at];
        if (same) return true;
    }
    return false;
}

bool rights_have_all(const struct rights *r) {
    for (size_t i = 0; i < CATALOG_MAX / 64; i++)
        if (r->commands[i] != UINT64_MAX) return false;
    return r->keys.all && r->channels.all && !r->lists_databases;
}

/* -------------------------------------------- keys, channels and databases */

/* ~pattern, %R~pattern, %W~pattern or %RW~pattern */
static const char *add_keys(struct rights *r, struct bytes rule) {
    unsigned may = rule.data[0] == '~' ? MAY_ALL : 0;
    size_t at = rule.data[0] == '%';
    if (r->keys.all)
        return "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to "
               "start with an empty list of patterns";
    for (; at < rule.len && (toupper(rule.data[at]) == 'R' || toupper(rule.data[at]) == 'W'); at++)
        may |= toupper(rule.data[at]) == 'R' ? MAY_READ : MAY_WRITE;
    if (!may || at == rule.len || rule.data[at] != '~' || rights_has_space(rule)) return RULE_SYNTAX;
    patterns_add(&r->keys, text_from(rule, at + 1), may);
    return NULL;
}

static const char *add_channels(struct rights *r, struct bytes pattern) {
    if (r->channels.all)
        return "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try "
               "'resetchannels' to start with an empty list of channels";
    if (rights_has_space(pattern)) return RULE_SYNTAX;
    patterns_add(&r->channels, pattern, MAY_ALL);
    return NULL;
}

static void reset_databases(struct rights *r, bool all) {
    r->lists_databases = !all;
    memset(r->databases, 0, sizeof r->databases);
}

/* "1,2" replaces the earlier list. */
static const char *set_databases(struct rights *r, struct bytes list) {
    reset_databases(r, false);
    for (size_t from = 0, at = 0; at <= list.len; at++) {
        int64_t number;
        if (at < list.len && list.data[at] != ',') continue;
        if (!bytes_to_i64(bytes_of(list.data + from, at - from), &number)) return RULE_SYNTAX;
        if (number < 0 || number > INT32_MAX) return "The provided database ID is out of range";
        if (number < RIGHTS_DATABASES) r->databases[number / 64] |= UINT64_C(1) << number % 64;
        from = at + 1;
    }
    return NULL;
}

const char *rights_apply(struct rights *r, struct bytes rule, bool lenient) {
    uint8_t first = rule.len ? rule.data[0] : 0;
    if (bytes_is(rule, "allkeys") || bytes_is(rule, "~*") || bytes_is(rule, "resetkeys"))
        patterns_reset(&r->keys, !bytes_is(rule, "resetkeys"));
    else if (bytes_is(rule, "allchannels") || bytes_is(rule, "&*") || bytes_is(rule, "resetchannels"))
        patterns_reset(&r->channels, !bytes_is(rule, "resetchannels"));
    else if (bytes_is(rule, "allcommands") || bytes_is(rule, "+@all"))
        set_all(r, true);
    else if (bytes_is(rule, "nocommands") || bytes_is(rule, "-@all"))
        set_all(r, false);
    else if (bytes_is(rule, "alldbs") || bytes_is(rule, "resetdbs"))
        reset_databases(r, bytes_is(rule, "alldbs"));
    else if (rule.len >= 3 && bytes_is(bytes_of(rule.data, 3), "db="))
        return set_databases(r, text_from(rule, 3));
    else if (first == '~' || first == '%')
        return add_keys(r, rule);
    else if (first == '&')
        return add_channels(r, text_from(rule, 1));
    else
        return first == '+' || first == '-' ? apply_command(r, first == '+', text_from(rule, 1), lenient) : RULE_SYNTAX;
    return NULL;
}

/* ----------------------------------------------------------------- writing */

void rights_put_commands(const struct rights *r, struct buf *out) {
    buf_put_str(out, r->from_all ? "+@all" : "-@all");
    buf_put_bytes(out, buf_bytes(&r->rules));
}

/* "~*" would forbid the patterns behind it, so a star in a list is written "%RW~*". */
void rights_put_keys(const struct rights *r, struct buf *out) {
    static const char *const marks[] = {[MAY_READ] = "%R~", [MAY_WRITE] = "%W~", [MAY_ALL] = "~"};
    if (r->keys.all) buf_put_str(out, "~*");
    for (size_t i = 0; i < r->keys.count; i++) {
        const struct pattern *p = &r->keys.at[i];
        buf_printf(out, "%s%s", i ? " " : "", p->may == MAY_ALL && bytes_is(p->text, "*") ? "%RW~" : marks[p->may]);
        buf_put_bytes(out, p->text);
    }
}

void rights_put_channels(const struct rights *r, struct buf *out) {
    if (r->channels.all) buf_put_str(out, "&*");
    for (size_t i = 0; i < r->channels.count; i++) {
        buf_put_str(out, i ? " &" : "&");
        buf_put_bytes(out, r->channels.at[i].text);
    }
}

void rights_put_databases(const struct rights *r, struct buf *out) {
    size_t before = out->len;
    for (unsigned i = 0; i < RIGHTS_DATABASES; i++)
        if (rights_have_database(r, i)) buf_printf(out, "%s%u", out->len > before ? "," : "db=", i);
    if (out->len == before) buf_put_str(out, "resetdbs");
}

/* "alldbs" is left out, since it is the default. */
void rights_put(const struct rights *r, struct buf *out) {
    rights_put_keys(r, out);
    if (r->keys.all || r->keys.count) buf_put_byte(out, ' ');
    if (!r->channels.all) buf_put_str(out, "resetchannels ");
    rights_put_channels(r, out);
    if (r->channels.all || r->channels.count) buf_put_byte(out, ' ');
    if (r->lists_databases) {
        rights_put_databases(r, out);
        buf_put_byte(out, ' ');
    }
    rights_put_commands(r, out);
}

/* ------------------------------------------------------------ intersection */

static int count_commands(const struct rights *r) {
    int count = 0;
    for (size_t i = 0; i < catalog_count(); i++) count += rights_have_command(r, i);
    return count;
}

static bool has_first_args(const struct rights *r, size_t number) {
    for (size_t i = 0; i < r->first_args.count; i++)
        if (is_below(r->first_args.at[i].text, bytes_str(catalog_name(number)))) return true;
    return false;
}

static void add_common_first_args(struct rights *out, const struct rights *from, const struct rights *other) {
    for (size_t i = 0; i < from->first_args.count; i++) {
        struct bytes whole = from->first_args.at[i].text;
        size_t number, len = (size_t)((const uint8_t *)memchr(whole.data, '|', whole.len) - whole.data);
        if (catalog_find(bytes_of(whole.data, len), &number) && !rights_have_command(out, number) &&
            (rights_have_command(other, number) || patterns_have(&other->first_args, whole, 0)))
            apply_command(out, true, whole, false);
    }
}

/* A later release may know a command that `from` takes away. */
static void add_unknown_denials(struct rights *out, const struct rights *from) {
    struct rights trial = {0};
    for (struct bytes rest = buf_bytes(&from->rules), rule; (rule = bytes_take_word(&rest)).len;)
        if (rule.data[0] == '-' && set_named(&trial, false, text_from(rule, 1)) == UNKNOWN) note_rule(out, false, text_from(rule, 1));
    rights_fini(&trial);
}

/* Starts from the operand with fewer commands, so that the result is short. */
void rights_intersect(struct rights *out, const struct rights *a, const struct rights *b) {
    const struct rights *fewer = count_commands(a) <= count_commands(b) ? a : b;
    copy_commands(out, fewer);
    for (size_t i = 0; i < catalog_count(); i++) {
        bool allowed = rights_have_command(a, i) && rights_have_command(b, i);
        if (rights_have_command(out, i) != allowed || (!allowed && has_first_args(out, i)))
            apply_command(out, allowed, bytes_str(catalog_name(i)), false);
    }
    add_common_first_args(out, a, b);
    add_common_first_args(out, b, a);
    add_unknown_denials(out, fewer == a ? b : a);
    patterns_intersect(&out->keys, &a->keys, &b->keys);
    patterns_intersect(&out->channels, &a->channels, &b->channels);
    out->lists_databases = a->lists_databases || b->lists_databases;
    for (unsigned i = 0; out->lists_databases && i < RIGHTS_DATABASES; i++)
        out->databases[i / 64] |= (uint64_t)(rights_have_database(a, i) && rights_have_database(b, i)) << i % 64;
}

/* ------------------------------------------------------------------ absent */

static const char PATTERNS[] =
    /* Redis */
    "@array arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring "
    "arscan arseek arset cluster|migration cluster|slot-stats cluster|syncslots debug|?* host: hotkeys hotkeys|?* pfdebug pfselftest "
    "post restore-asking sflush stralgo stralgo|lcs trimslots xidmprecord vadd vcard vdim vemb vgetattr vinfo vismember vlinks "
    "vrandmember vrange vrem vsetattr vsim "
    /* Valkey */
    "client|import-source clusterscan cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations "
    "cluster|migrateslots commandlog commandlog|?* script|show "
    /* KeyDB */
    "expiremember expirememberat pexpirememberat lfence replping rreplay "
    /* Modules, whose commands have a dot, as in json.get */
    "?*.?* @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk ";

bool absent_has(struct bytes name) {
    for (struct bytes rest = bytes_str(PATTERNS), pattern; (pattern = bytes_take_word(&rest)).len;)
        if (glob_match(pattern, name, true)) return true;
    return false;
}
