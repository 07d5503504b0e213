/* Commands for field TTLs: the HEXPIRE family of Redis 7.4, and HGETEX, HSETEX and HGETDEL of Redis 8. */
#include "net/engine/final.h"
#include "net/engine/rdb_values.h"
#include "net/commands/types/string_expiry.h"

enum field_reply { NO_FIELD = -2, NO_EXPIRY = -1, NOT_MET = 0, CHANGED = 1, DELETED = 2 };

/* ---------------------------------------------------------------- arguments */

enum condition { ALWAYS, IF_NONE, IF_ANY, IF_LATER, IF_EARLIER };

struct request {
    struct place place;
    const struct bytes *fields; /* with HSETEX, each is followed by its value */
    size_t count;
    enum condition condition, key_condition; /* key_condition: Valkey's NX or XX of HSETEX */
    bool has_time;                           /* an option sets or keeps the expiry */
    int64_t at_ms;
};

static const struct expiry_unit EX = {"ex", true, false}, PX = {"px", false, false}, EXAT = {"exat", true, true},
                                PXAT = {"pxat", false, true};

static int64_t ms_of(const struct expiry_unit *unit) { return unit->seconds ? 1000 : 1; }

static bool refuse_with(struct call *call, const char *before, struct bytes word, const char *behind) {
    struct buf text = {0};
    buf_printf(&text, "%s", before);
    for (size_t i = 0; i < word.len && i < 128 && word.data[i]; i++) buf_printf(&text, "%c", word.data[i] < ' ' ? ' ' : word.data[i]);
    buf_put_str(&text, behind);
    resp_error_taken(call->out, &text);
    return false;
}

static bool find_hash(struct call *call, struct request *r) {
    r->place = call_place(call, call->argv[1]);
    return call_expects(call, &r->place, KEY_HASH);
}

static bool read_time(struct call *call, struct bytes text, const struct expiry_unit *unit, struct request *r) {
    int64_t number, from_ms = unit->absolute ? 0 : call_later_ms(call);
    if (!call_integer(call, text, &number)) return false;
    if (number < 0) return call_fail(call, "ERR invalid expire time, must be >= 0");
    if (number > (FIELD_EXPIRY_MAX - from_ms) / ms_of(unit))
        return refuse_with(call, "ERR invalid expire time in '", bytes_str(call->command->name), "' command");
    r->at_ms = number ? from_ms + number * ms_of(unit) : 0;
    r->has_time = true;
    return true;
}

/* FIELDS numfields field ..., from argv[at] to the end. */
static bool read_last_fields(struct call *call, size_t at, const char *bad_count, struct request *r) {
    int64_t count;
    if (!bytes_is(call->argv[at], "fields"))
        return call_fail(call, "ERR Mandatory argument FIELDS is missing or not at the right position");
    if (!bytes_to_i64(call->argv[at + 1], &count) || count < 1) return call_fail(call, bad_count);
    if ((uint64_t)count != call->argc - at - 2) return call_fail(call, "ERR The `numfields` parameter must match the number of arguments");
    r->fields = &call->argv[at + 2];
    r->count = (size_t)count;
    return true;
}

/* key FIELDS numfields field ... */
static bool read_plain(struct call *call, struct request *r) {
    *r = (struct request){0};
    return find_hash(call, r) && read_last_fields(call, 2, "ERR Number of fields must be a positive integer", r);
}

/* FIELDS numfields ... among other options. Moves *at to the last argument that it has read. */
static bool read_fields(struct call *call, size_t *at, size_t width, struct request *r) {
    int64_t count;
    if (r->fields) return call_fail(call, "ERR FIELDS keyword specified multiple times");
    if (*at + 1 == call->argc) return reply_arity(call, call->command->name), false;
    if (*at + 2 == call->argc) return call_fail(call, "ERR wrong number of arguments");
    if (!bytes_to_i64(call->argv[*at + 1], &count) || count < 1 || count > INT32_MAX)
        return call_fail(call, "ERR invalid number of fields");
    if ((size_t)count > (call->argc - *at - 2) / width) return call_fail(call, "ERR wrong number of arguments");
    r->fields = &call->argv[*at + 2];
    r->count = (size_t)count;
    *at += 1 + r->count * width;
    return true;
}

/* One option of HGETEX, or of HSETEX if it `sets`. Moves *at to the last argument that it has read. */
static bool read_option(struct call *call, size_t *at, bool sets, struct request *r) {
    struct bytes word = call->argv[*at];
    const struct expiry_unit *unit = string_expiry_unit(word);
    if (bytes_is(word, "fields")) return read_fields(call, at, sets ? 2 : 1, r);
    if (sets && (bytes_is(word, "fnx") || bytes_is(word, "fxx"))) {
        if (r->condition) return call_fail(call, "ERR Only one of FXX or FNX arguments can be specified");
        r->condition = bytes_is(word, "fnx") ? IF_NONE : IF_ANY;
        return true;
    }
    if (sets && (bytes_is(word, "nx") || bytes_is(word, "xx"))) {
        enum condition wanted = bytes_is(word, "nx") ? IF_NONE : IF_ANY;
        if (r->key_condition && r->key_condition != wanted) return reply_syntax(call), false;
        r->key_condition = wanted;
        return true;
    }
    if (!unit && !bytes_is(word, sets ? "keepttl" : "persist")) return refuse_with(call, "ERR unknown argument: ", word, "");
    if (r->has_time)
        return refuse_with(call, "ERR Only one of EX, PX, EXAT, PXAT or ", bytes_str(sets ? "KEEPTTL" : "PERSIST"),
                           " arguments can be specified");
    if (unit) return ++*at < call->argc ? read_time(call, call->argv[*at], unit, r) : call_fail(call, "ERR missing expire time");
    r->has_time = true;
    r->at_ms = sets ? FIELD_KEEPS_EXPIRY : EXPIRY_NEVER;
    return true;
}

static bool read_options(struct call *call, bool sets, struct request *r) {
    for (size_t at = 2; at < call->argc; at++)
        if (!read_option(call, &at, sets, r)) return false;
    return r->fields || call_fail(call, "ERR missing FIELDS argument");
}

static bool has_passed(const struct call *call, const struct request *r) {
    return r->has_time && r->at_ms != FIELD_KEEPS_EXPIRY && r->at_ms <= call->now_ms;
}

/* False: an error was appended. */
static bool may_write(struct call *call, const struct request *r) {
    return !has_passed(call, r) || !r->place.key || key_field_count(r->place.key, KEY_HASH) > r->count || call_may_end(call, ENDS_IF_HERE);
}

/* ----------------------------------------------------------------- commands */

static const struct field *field_named(const struct request *r, struct bytes name) {
    return r->place.key ? key_field(r->place.shard, r->place.key, KEY_HASH, name) : NULL;
}

/* A field without a TTL counts as expiring last. */
static bool is_met(enum condition condition, int64_t current_ms, int64_t wanted_ms) {
    switch (condition) {
    case IF_NONE:
        return current_ms == EXPIRY_NEVER;
    case IF_ANY:
        return current_ms != EXPIRY_NEVER;
    case IF_LATER:
        return wanted_ms > current_ms;
    case IF_EARLIER:
        return wanted_ms < current_ms;
    default:
        return true;
    }
}

static enum field_reply change_expiry(struct call *call, struct request *r, struct bytes name) {
    const struct field *field = field_named(r, name);
    if (!field) return NO_FIELD;
    int64_t current_ms = field_expiry(r->place.shard, r->place.key, field);
    if (r->at_ms == EXPIRY_NEVER && current_ms == EXPIRY_NEVER) return NO_EXPIRY;
    if (!is_met(r->condition, current_ms, r->at_ms)) return NOT_MET;
    if (has_passed(call, r))
        shard_remove_field(r->place.shard, r->place.ref, KEY_HASH, name, call->now_ms);
    else
        shard_expire_field(r->place.shard, r->place.ref, name, r->at_ms, call->now_ms);
    call_place_again(call, &r->place);
    return has_passed(call, r) ? DELETED : CHANGED;
}

static void change_expiries(struct call *call, struct request *r) {
    if (!may_write(call, r)) return;
    resp_array(call->out, r->count);
    for (size_t i = 0; i < r->count; i++) resp_integer(call->out, change_expiry(call, r, r->fields[i]));
}

/* key time [NX | XX | GT | LT] FIELDS numfields field ... */
static void expire(struct call *call, const struct expiry_unit *unit) {
    static const char *const words[] = {[IF_NONE] = "nx", [IF_ANY] = "xx", [IF_LATER] = "gt", [IF_EARLIER] = "lt"};
    struct request r = {0};
    if (!find_hash(call, &r) || !read_time(call, call->argv[2], unit, &r)) return;
    for (enum condition c = IF_NONE; c <= IF_EARLIER; c++)
        if (bytes_is(call->argv[3], words[c])) r.condition = c;
    if (read_last_fields(call, r.condition ? 4 : 3, "ERR Parameter `numFields` should be greater than 0", &r)) change_expiries(call, &r);
}
static void cmd_hexpire(struct call *call) { expire(call, &EX); }
static void cmd_hpexpire(struct call *call) { expire(call, &PX); }
static void cmd_hexpireat(struct call *call) { expire(call, &EXAT); }
static void cmd_hpexpireat(struct call *call) { expire(call, &PXAT); }

static void cmd_hpersist(struct call *call) {
    struct request r;
    if (!read_plain(call, &r)) return;
    r.at_ms = EXPIRY_NEVER;
    change_expiries(call, &r);
}

/* Seconds are rounded up, as in Redis. */
static void reply_times(struct call *call, const struct expiry_unit *unit) {
    struct request r;
    if (!read_plain(call, &r)) return;
    resp_array(call->out, r.count);
    for (size_t i = 0; i < r.count; i++) {
        const struct field *field = field_named(&r, r.fields[i]);
        int64_t at_ms = field ? field_expiry(r.place.shard, r.place.key, field) : EXPIRY_NEVER;
        if (at_ms == EXPIRY_NEVER)
            resp_integer(call->out, field ? NO_EXPIRY : NO_FIELD);
        else
            resp_integer(call->out, (at_ms - (unit->absolute ? 0 : call->now_ms) + ms_of(unit) - 1) / ms_of(unit));
    }
}
static void cmd_httl(struct call *call) { reply_times(call, &EX); }
static void cmd_hpttl(struct call *call) { reply_times(call, &PX); }
static void cmd_hexpiretime(struct call *call) { reply_times(call, &EXAT); }
static void cmd_hpexpiretime(struct call *call) { reply_times(call, &PXAT); }

static uint64_t value_bytes(const struct request *r) {
    uint64_t bytes = 0;
    for (size_t i = 0; i < r->count; i++) {
        struct scratch scratch;
        const struct field *field = field_named(r, r->fields[i]);
        if (field) bytes += field_value(r->place.shard, KEY_HASH, field, &scratch).len;
    }
    return bytes;
}

/* Replies with each value, and then changes that field's expiry. */
static void get_fields(struct call *call, struct request *r) {
    if (call_would_exceed(call, call->out->len, value_bytes(r)) || !may_write(call, r)) return;
    resp_array(call->out, r->count);
    for (size_t i = 0; i < r->count; i++) {
        struct scratch scratch;
        const struct field *field = field_named(r, r->fields[i]);
        if (field)
            resp_bulk(call->out, field_value(r->place.shard, KEY_HASH, field, &scratch));
        else
            resp_null(call->out);
        if (r->has_time) change_expiry(call, r, r->fields[i]);
    }
}

static void cmd_hgetex(struct call *call) {
    struct request r = {0};
    if (find_hash(call, &r) && read_options(call, false, &r)) get_fields(call, &r);
}

static void cmd_hgetdel(struct call *call) {
    struct request r;
    if (!read_plain(call, &r)) return;
    r.has_time = true; /* at time 0, so the fields expire at once */
    get_fields(call, &r);
}

static bool may_set_all(const struct request *r) {
    for (size_t i = 0; r->condition && i < r->count; i++)
        if ((field_named(r, r->fields[2 * i]) != NULL) != (r->condition == IF_ANY)) return false;
    return !r->key_condition || (r->place.key != NULL) == (r->key_condition == IF_ANY);
}

static enum command_order order_of_hsetex(struct call *call) {
    int64_t count;
    for (size_t at = 2; at < call->argc; at++) {
        struct bytes word = call->argv[at];
        if (bytes_is(word, "nx") || bytes_is(word, "xx") || bytes_is(word, "fnx") || bytes_is(word, "fxx")) return ORDER_ALWAYS;
        if (!bytes_is(word, "fields")) continue;
        if (++at == call->argc || !bytes_to_i64(call->argv[at], &count) || (uint64_t)count > call->argc) break;
        at += 2 * (size_t)count;
    }
    return ORDER_NEVER;
}

static void cmd_hsetex(struct call *call) {
    struct request r = {.at_ms = EXPIRY_NEVER};
    if (!read_options(call, true, &r) || !find_hash(call, &r) || !may_write(call, &r)) return;
    bool sets = may_set_all(&r), adds = sets && (r.condition == IF_NONE || r.key_condition == IF_NONE);
    uint64_t plain = adds ? shard_begin_condition(r.place.shard, WRITE_IF_ABSENT) : 0;
    for (const struct bytes *pair = r.fields; sets && pair < r.fields + 2 * r.count; pair += 2) {
        if (has_passed(call, &r))
            shard_remove_field(r.place.shard, r.place.ref, KEY_HASH, pair[0], call->now_ms);
        else
            shard_set_field_until(r.place.shard, r.place.ref, pair[0], pair[1], r.at_ms, call->now_ms);
    }
    if (adds) shard_end_condition(r.place.shard, plain);
    resp_integer(call->out, sets);
}

// clang-format off
#define FIELDS "FIELDS numfields field [field ...]"
#define WRITES (COMMAND_WRITE | COMMAND_NO_NUMBER)
#define EACH "O(N log M) for N fields, of M that expire"
static const struct command rows[] = {
    {"hexpire", cmd_hexpire, -6, WRITES, USES("RW update 1"), "fast", "key seconds [NX|XX|GT|LT] " FIELDS, "7.4.0", EACH,
     "Let fields expire after some seconds", TELLS_TAKING(NULL), .asks = true, .removes = REMOVES_AFTER_S},
    {"hpexpire", cmd_hpexpire, -6, WRITES, USES("RW update 1"), "fast", "key milliseconds [NX|XX|GT|LT] " FIELDS, "7.4.0", EACH,
     "Let fields expire after some milliseconds", TELLS_TAKING(NULL), .asks = true, .removes = REMOVES_AFTER_MS},
    {"hexpireat", cmd_hexpireat, -6, WRITES, USES("RW update 1"), "fast", "key unix-time-seconds [NX|XX|GT|LT] " FIELDS, "7.4.0", EACH,
     "Let fields expire at a time, in seconds", TELLS_TAKING(NULL), .asks = true, .removes = REMOVES_AT_S},
    {"hpexpireat", cmd_hpexpireat, -6, WRITES, USES("RW update 1"), "fast", "key unix-time-milliseconds [NX|XX|GT|LT] " FIELDS, "7.4.0",
     EACH, "Let fields expire at a time, in milliseconds", TELLS_TAKING(NULL), .asks = true, .expiry = {.at = 2}, .removes = REMOVES_AT_MS},
    {"hpersist", cmd_hpersist, -5, WRITES, USES("RW update 1"), "fast", "key " FIELDS, "7.4.0", EACH, "Remove the expiries of fields", .asks = true},
    {"httl", cmd_httl, -5, COMMAND_READ, USES("RO access 1"), "fast nondeterministic_output", "key " FIELDS, "7.4.0", "O(N) for N fields",
     "Get the seconds until fields expire"},
    {"hpttl", cmd_hpttl, -5, COMMAND_READ, USES("RO access 1"), "fast nondeterministic_output", "key " FIELDS, "7.4.0", "O(N) for N fields",
     "Get the milliseconds until fields expire"},
    {"hexpiretime", cmd_hexpiretime, -5, COMMAND_READ, USES("RO access 1"), "fast", "key " FIELDS, "7.4.0", "O(N) for N fields",
     "Get when fields expire, in seconds"},
    {"hpexpiretime", cmd_hpexpiretime, -5, COMMAND_READ, USES("RO access 1"), "fast", "key " FIELDS, "7.4.0", "O(N) for N fields",
     "Get when fields expire, in milliseconds"},
    {"hgetex", cmd_hgetex, -5, WRITES, USES("RW access update 1"), "fast",
     "key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST] " FIELDS, "8.0.0", EACH,
     "Get the values of fields, and change their expiries", TELLS_TAKING(NULL), .asks = true, .removes = REMOVES_BY_OPTION},
    {"hsetex", cmd_hsetex, -6, COMMAND_WRITE | COMMAND_ADDS, USES("RW update 1"), "fast",
     "key [NX|XX] [FNX|FXX] [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL] "
     "FIELDS numfields field value [field value ...]", "8.0.0", EACH, "Set fields and their expiries", TELLS_TAKING(NULL),
     .expiry = {"pxat", .from = 2}, ORDERED_BY_OPTIONS(order_of_hsetex)},
    {"hgetdel", cmd_hgetdel, -5, WRITES, USES("RW access delete 1"), "fast", "key " FIELDS, "8.0.0", "O(N) for N fields",
     "Get the values of fields, and delete the fields", TELLS_TAKING("hdel"), .asks = true, ORDERED},
};
// clang-format on
COMMAND_TABLE(field_expiry_commands, "hash", rows);
