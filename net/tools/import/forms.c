#include "net/tools/import/forms.h"

#include <stdckdint.h>

#include "core/minmax.h"
#include "net/tools/import/lag.h"

#define WORDS_ADDED_MAX 4U
#define KEPT_BYTES_MAX (64U << 10)
#define LAST_MS (EXPIRY_NEVER - 1)

static void drop(struct form *f, size_t at, size_t count) {
    count = min_u64(count, f->argc - at);
    f->argc -= count;
    memmove(f->argv + at, f->argv + at + count, (f->argc - at) * sizeof *f->argv);
}

static void insert(struct form *f, size_t at, struct bytes word) {
    memmove(f->argv + at + 1, f->argv + at, (f->argc++ - at) * sizeof *f->argv);
    f->argv[at] = word;
}

static void append(struct form *f, const char *word) { insert(f, f->argc, bytes_str(word)); }

static bool is_any(const struct form *f, size_t at, const char *words) {
    char text[16];
    for (struct bytes rest = bytes_str(words), word; at < f->argc && (word = bytes_take_word(&rest)).len;) {
        memcpy(text, word.data, word.len);
        text[word.len] = 0;
        if (bytes_is(f->argv[at], text)) return true;
    }
    return false;
}

/* Returns the index of the word, or argc. The options of HSETEX end at FIELDS. */
static size_t find_option(const struct form *f, size_t from, const char *word) {
    for (size_t at = from; at < f->argc && !bytes_is(f->argv[at], "fields"); at++)
        if (bytes_is(f->argv[at], word)) return at;
    return f->argc;
}

/* ------------------------------------------------------------------ expiries */

enum time_unit { UNIX_MS = 0, SECONDS = 1, RELATIVE = 2 };

static void make_unix_ms(struct form *f, size_t at, unsigned unit) {
    int64_t given, ms;
    if (at >= f->argc || !bytes_to_i64(f->argv[at], &given)) return;
    if (ckd_mul(&ms, given, unit & SECONDS ? 1000 : 1) || ckd_add(&ms, ms, unit & RELATIVE ? f->now_ms : 0)) ms = given < 0 ? 1 : LAST_MS;
    f->argv[at] = bytes_of(f->number, bytes_from_i64(min_i64(ms, LAST_MS), f->number));
    f->was_relative |= (unit & RELATIVE) != 0;
}

static size_t place_of_expiry(const struct form *f) {
    const struct absolute_expiry *e = &f->command->expiry;
    int64_t pairs = 0;
    if (!e->option) return e->at ? e->at : f->argc;
    if (command_specs(f->command)->at->counted && !bytes_to_i64(f->argv[1], &pairs)) return f->argc;
    size_t option = find_option(f, e->from + 2 * (size_t)pairs, e->option);
    return e->at && option < f->argc ? e->at : option + 1;
}

static void expire(struct form *f, unsigned unit) {
    f->argc = 3;
    make_unix_ms(f, 2, unit);
}

/* EXPIREMEMBER key member time [s | ms] */
static void expire_member(struct form *f, unsigned unit) {
    struct bytes member = f->argv[2];
    drop(f, 2, 1);
    expire(f, is_any(f, 3, "ms") ? RELATIVE : unit);
    append(f, "fields");
    append(f, "1");
    insert(f, f->argc, member);
}

/* ------------------------------------------------------------------- strings */

static void set_options(struct form *f, unsigned from) {
    size_t kept = from;
    for (size_t at = from; at < f->argc; at++) {
        if (is_any(f, at, "pxat px exat ex") && at + 1 < f->argc) {
            make_unix_ms(f, at + 1, (is_any(f, at, "ex exat") ? SECONDS : 0U) | (is_any(f, at, "ex px") ? RELATIVE : 0U));
            f->argv[from] = bytes_str("pxat");
            f->argv[from + 1] = f->argv[++at];
            kept = from + 2;
        } else if (is_any(f, at, "ifeq ifne ifdeq ifdne")) {
            at++;
        } else if (!is_any(f, at, "nx xx get")) {
            f->argv[kept++] = f->argv[at];
        }
    }
    f->argc = kept;
}

static void set_with_ttl(struct form *f, unsigned unit) {
    append(f, "pxat");
    insert(f, f->argc, f->argv[2]);
    drop(f, 2, 1);
    make_unix_ms(f, 4, unit);
}

static void set_counted(struct form *f, unsigned first) {
    int64_t pairs;
    if (bytes_to_i64(f->argv[1], &pairs) && (uint64_t)pairs <= (f->argc - first) / 2) set_options(f, first + 2 * (unsigned)pairs);
}

/* ---------------------------------------------------------------- whole keys */

static void replace(struct form *f, unsigned from) {
    if (find_option(f, from, "replace") == f->argc) append(f, "replace");
}

/* The atomic slot migration of Redis leaves the checksum 0. */
static void add_checksum(struct form *f, struct bytes *dump) {
    if (dump->len <= RDB_FOOTER_BYTES) return;
    const uint8_t *footer = dump->data + dump->len - RDB_FOOTER_BYTES;
    if (memcmp(footer + 2, &(uint64_t){0}, sizeof(uint64_t)) != 0) return;
    buf_set(&f->dump, bytes_of(dump->data, dump->len - RDB_FOOTER_BYTES));
    rdb_end(&f->dump, footer[0] | (unsigned)footer[1] << 8);
    *dump = buf_bytes(&f->dump);
}

static void restore(struct form *f, unsigned options) {
    if (!is_any(f, 2, "0")) make_unix_ms(f, 2, find_option(f, options, "absttl") < f->argc ? UNIX_MS : RELATIVE);
    add_checksum(f, &f->argv[3]);
    f->field_end_ms = lag_field_end_in_dump(f->argv[3]);
    f->argc = options;
    append(f, "absttl");
    append(f, "replace");
}

/* KEYDB.MVCCRESTORE key clock expiry dump. Releases differ in their number for no expiry. */
static void restore_of_keydb(struct form *f, unsigned options) {
    int64_t end_ms;
    drop(f, 2, 1);
    if (bytes_to_i64(f->argv[2], &end_ms) && (end_ms <= 0 || end_ms == INT64_MAX)) f->argv[2] = bytes_str(end_ms ? "0" : "1");
    append(f, "absttl");
    restore(f, options);
}

/* ------------------------------------------------------------------- streams */

/* A source makes MAXLEN ~ exact, but leaves its LIMIT. It fills in the id, but leaves IDMP. */
static void trim_options(struct form *f, unsigned from) {
    for (size_t at = from; at < f->argc;) {
        if (is_any(f, at, "limit idmpauto idmp"))
            drop(f, at, is_any(f, at, "idmp") ? 3 : 2);
        else if (is_any(f, at, "maxlen minid"))
            at += is_any(f, at + 1, "= ~") ? 3 : 2;
        else if (is_any(f, at, "nomkstream keepref delref acked"))
            at++;
        else
            return;
    }
}

/* ------------------------------------------------------------ other commands */

/* Each primary of a cluster sends the same libraries. */
static void function(struct form *f, unsigned at) {
    if (is_any(f, 1, "load") && f->argc == at + 1) insert(f, at, bytes_str("replace"));
    if (!is_any(f, 1, "restore") || is_any(f, at + 1, "flush")) return;
    f->argc = at + 1;
    append(f, "replace");
}

static void cluster(struct form *f, unsigned at) {
    f->moves_slots = is_any(f, 1, "syncslots");
    if (f->moves_slots || is_any(f, 1, "setslot")) f->kind = FORM_NOTHING;
    if (!is_any(f, 1, "flushslot")) return;
    f->kind = FORM_DROP_SLOTS;
    f->argv[1] = f->argv[at];
    f->argc = 3;
}

static void slot_ranges(struct form *f, unsigned first) { drop(f, 1, first - 1); }

static const struct rewrite {
    const char *from, *to; /* to: NULL keeps the name */
    size_t argc_min;
    void (*change)(struct form *f, unsigned arg);
    unsigned arg;
    enum form_kind kind;
} rewrites[] = {
    {"set", NULL, 3, set_options, 3, FORM_COMMAND},
    {"setnx", "set", 3, NULL, 0, FORM_COMMAND},
    {"getset", "set", 3, NULL, 0, FORM_COMMAND},
    {"setex", "set", 4, set_with_ttl, RELATIVE | SECONDS, FORM_COMMAND},
    {"psetex", "set", 4, set_with_ttl, RELATIVE, FORM_COMMAND},
    {"msetnx", "mset", 3, NULL, 0, FORM_COMMAND},
    {"msetex", NULL, 4, set_counted, 2, FORM_COMMAND},
    {"pexpireat", NULL, 3, expire, UNIX_MS, FORM_COMMAND},
    {"expireat", "pexpireat", 3, expire, SECONDS, FORM_COMMAND},
    {"pexpire", "pexpireat", 3, expire, RELATIVE, FORM_COMMAND},
    {"expire", "pexpireat", 3, expire, RELATIVE | SECONDS, FORM_COMMAND},
    {"renamenx", "rename", 3, NULL, 0, FORM_COMMAND},
    {"copy", NULL, 3, replace, 3, FORM_COMMAND},
    {"restore", NULL, 4, restore, 4, FORM_COMMAND},
    {"xadd", NULL, 5, trim_options, 2, FORM_COMMAND},
    {"xtrim", NULL, 4, trim_options, 2, FORM_COMMAND},
    {"xidmprecord", NULL, 1, NULL, 0, FORM_NOTHING},
    {"pfdebug", NULL, 1, NULL, 0, FORM_NOTHING},
    {"function", NULL, 3, function, 2, FORM_COMMAND},
    /* Redis Cluster */
    {"restore-asking", "restore", 4, restore, 4, FORM_MIGRATED},
    {"cluster", NULL, 3, cluster, 2, FORM_COMMAND},
    {"trimslots", NULL, 5, slot_ranges, 3, FORM_DROP_SLOTS},
    {"sflush", NULL, 3, NULL, 0, FORM_DROP_SLOTS},
    /* KeyDB */
    {"rreplay", NULL, 3, NULL, 0, FORM_ENVELOPE},
    {"replping", NULL, 1, NULL, 0, FORM_NOTHING},
    {"keydb.mvccrestore", "restore", 5, restore_of_keydb, 4, FORM_COMMAND},
    {"keydb.hrename", NULL, 2, NULL, 0, FORM_FOREIGN},
    {"pexpirememberat", "hpexpireat", 4, expire_member, UNIX_MS, FORM_MEMBER_EXPIRY},
    {"expirememberat", "hpexpireat", 4, expire_member, SECONDS, FORM_MEMBER_EXPIRY},
    {"expiremember", "hpexpireat", 4, expire_member, RELATIVE | SECONDS, FORM_MEMBER_EXPIRY},
};

static const struct rewrite *rewrite_named(struct bytes name) {
    for (size_t i = 0; name.len && i < sizeof rewrites / sizeof *rewrites; i++)
        if ((*name.data | ' ') == *rewrites[i].from && bytes_is(name, rewrites[i].from)) return &rewrites[i];
    return NULL;
}

void form_read(struct form *f, const struct bytes *argv, size_t argc, int64_t now_ms) {
    buf_empty(&f->dump, KEPT_BYTES_MAX);
    buf_empty(&f->words, KEPT_BYTES_MAX);
    buf_reserve(&f->words, (argc + WORDS_ADDED_MAX) * sizeof *argv);
    buf_put(&f->words, argv, argc * sizeof *argv);
    *f = (struct form){.argv = (void *)f->words.data, .argc = argc, .now_ms = now_ms, .words = f->words, .dump = f->dump};
    const struct rewrite *r = rewrite_named(*argv);
    if (r && argc >= r->argc_min) {
        f->kind = r->kind;
        if (r->to) *f->argv = bytes_str(r->to);
        if (r->change) r->change(f, r->arg);
    }
    const struct command *c = command_find(f->argv, f->argc);
    if (c && c->import == IMPORT_IGNORED) f->kind = FORM_NOTHING;
    if (!c || !command_arity_fits(c, f->argc)) return;
    f->command = c;
    size_t at = place_of_expiry(f);
    if (at >= f->argc || !bytes_to_i64(f->argv[at], &f->end_ms)) f->end_ms = 0;
}

void form_fini(struct form *f) {
    buf_fini(&f->words);
    buf_fini(&f->dump);
}
