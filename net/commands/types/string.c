/* Strings and counters. Conditions (NX, IFEQ, MSETNX) are checked on this node only. If one fails, nothing is written or replicated. */
#include "core/hot.h"
#include "lattice/shard.h"
#include "net/commands/types/cache.h"
#include "net/engine/final.h"
#include "net/commands/types/compare.h"
#include "net/commands/types/string_expiry.h"

static void reply_text(struct call *call, const struct place *place) {
    struct scratch scratch;
    if (place->key)
        resp_bulk(call->out, place_text(place, &scratch));
    else
        resp_null(call->out);
}

static void cmd_get(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    if (call_expects(call, &place, KEY_STRING)) reply_text(call, &place);
}

static void cmd_strlen(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct scratch scratch;
    if (call_expects(call, &place, KEY_STRING)) resp_integer(call->out, (int64_t)place_text(&place, &scratch).len);
}

/* The lengths of the strings in the keys from argv[from] on. */
static uint64_t text_bytes(const struct call *call, size_t from) {
    uint64_t bytes = 0;
    for (size_t i = from; i < call->argc; i++) {
        struct scratch scratch;
        struct place place = call_locate(call, call->argv[i]);
        call_place_again(call, &place);
        if (place.type == KEY_STRING) bytes += place_text(&place, &scratch).len;
    }
    return bytes;
}

static void cmd_mget(struct call *call) {
    size_t start = call->out->len;
    resp_array(call->out, call->argc - 1);
    for (size_t i = 1; i < call->argc && !call_exceeds(call, start); i++) {
        struct place place = call_place(call, call->argv[i]);
        size_t part = call->out->len;
        if (place.type != KEY_STRING) place.key = NULL;
        reply_text(call, &place);
        if (call_grew_long(call, start, part) && call_would_exceed(call, start, text_bytes(call, i + 1))) return;
    }
}

/* -------------------------------------------------------------------- SET */

static const struct expiry_unit UNITS[] = {{"ex", true, false}, {"px", false, false}, {"exat", true, true}, {"pxat", false, true}};

struct set_options {
    bool nx, xx, get, keep_ttl, persist;
    enum comparison comparison : 8;
    uint32_t compared; /* where the value or digest of the comparison is among the arguments */
    const struct expiry_unit *unit; /* the unit of `time`; NULL if no time is given */
    struct bytes time;
    int64_t at_ms;
    uint32_t lease, tags; /* where the lease and the first tag are among the arguments; 0: there is none */
};

const struct expiry_unit *string_expiry_unit(struct bytes word) {
    for (size_t i = 0; i < sizeof UNITS / sizeof *UNITS; i++)
        if (bytes_is(word, UNITS[i].word)) return &UNITS[i];
    return NULL;
}

bool string_expiry_read(struct call *call, const struct expiry_unit *unit, struct bytes time, int64_t *at_ms) {
    int64_t value;
    if (!call_integer(call, time, &value)) return false;
    bool ok = value > 0 && !(unit->seconds && __builtin_mul_overflow(value, 1000, &value)) &&
              !(!unit->absolute && __builtin_add_overflow(value, call_later_ms(call), &value)) && value < EXPIRY_NEVER;
    if (!ok) {
        reply_expire_time(call);
        return false;
    }
    *at_ms = value;
    return true;
}

static bool read_expiry(struct call *call, struct set_options *o) { return string_expiry_read(call, o->unit, o->time, &o->at_ms); }

static bool take_condition(struct set_options *o, struct bytes word) {
    bool nx = bytes_is(word, "nx") && !o->xx, xx = bytes_is(word, "xx") && !o->nx, get = bytes_is(word, "get");
    o->nx |= nx;
    o->xx |= xx;
    o->get |= get;
    return nx || xx || get;
}

/* Takes an option about expiry. Different ones exclude each other, but one may be repeated. */
static bool take_unit(struct set_options *o, struct bytes word, struct bytes time) {
    const struct expiry_unit *unit = string_expiry_unit(word);
    if (!unit || o->keep_ttl || o->persist || (o->unit && o->unit != unit)) return false;
    o->unit = unit;
    o->time = time;
    return true;
}

/* Takes IFEQ or one of its kin, whose argument is argv[at]. They, too, exclude each other, and one may be repeated. */
static bool take_comparison(struct set_options *o, struct bytes word, size_t at) {
    enum comparison how = compare_named(word);
    if (!how || o->nx || o->xx || (o->comparison && o->comparison != how)) return false;
    o->comparison = how;
    o->compared = (uint32_t)at;
    return true;
}

/* Reads the options of SET, or of GETEX, which has others. Times are checked after all options are read, as in Redis. Appends no error. */
static bool parse_options(const struct call *call, size_t from, bool getex, struct set_options *o) {
    for (size_t i = from; i < call->argc; i++) {
        struct bytes word = call->argv[i];
        if (i + 1 < call->argc && take_unit(o, word, call->argv[i + 1])) {
            i++;
            continue;
        }
        if (!getex && take_condition(o, word)) continue;
        if (!o->unit && bytes_is(word, getex ? "persist" : "keepttl")) {
            *(getex ? &o->persist : &o->keep_ttl) = true;
            continue;
        }
        if (!getex && i + 1 < call->argc && bytes_is(word, "lease")) {
            o->lease = (uint32_t)++i;
            continue;
        }
        if (!getex && i + 1 < call->argc && bytes_is(word, "tag")) {
            o->tags = (uint32_t)i + 1;
            break;
        }
        if (++i == call->argc || getex || !take_comparison(o, word, i)) return false;
    }
    return true;
}

static bool read_options(struct call *call, size_t from, bool getex, struct set_options *o) {
    return call->argc == from || parse_options(call, from, getex, o) || call_fail(call, ERROR_SYNTAX);
}

static void describe_set(const struct call *call, struct description *d) {
    struct set_options o = {0};
    bool good = parse_options(call, 3, false, &o);
    for (size_t i = 3; !good && i < call->argc; i++) o.get |= bytes_is(call->argv[i], "get"); /* Redis refuses the user first */
    bool compares = o.comparison;
    for (size_t i = 3; !good && i < call->argc; i++) compares |= compare_named(call->argv[i]) != COMPARE_NONE;
    d->at->flags = o.get ? USE_RW | USE_ACCESS | USE_UPDATE : (compares ? USE_RW : USE_OW) | USE_UPDATE;
    if (!good || !(o.get || o.lease || o.comparison)) d->at->flags |= good && (o.nx || o.xx || o.keep_ttl) ? USE_EXISTS : USE_BLIND;
    if (good && (o.xx || o.keep_ttl || o.comparison)) d->at->flags |= USE_ASKS;
}

/* XX stays local: a session is saved by it, and it grants nothing. */
static enum command_order order_of_set(struct call *call) {
    struct set_options o = {0};
    if (!parse_options(call, 3, false, &o)) return ORDER_NEVER;
    return o.nx ? ORDER_UNLESS_CACHE : order_if(o.get || o.comparison);
}

static void store_text(struct call *call, struct place *place, struct bytes value, const struct set_options *o) {
    if (o->unit) shard_set_until(place->shard, place->ref, value, o->at_ms, call->now_ms);
    else shard_set(place->shard, place->ref, value, o->keep_ttl, call->now_ms);
}

/* Inlined, its saved registers would cost each plain SET. */
static OUTLINED void add_text(struct call *call, struct place *place, struct bytes value, const struct set_options *o) {
    uint64_t plain = shard_begin_condition(place->shard, WRITE_IF_ABSENT);
    store_text(call, place, value, o);
    shard_end_condition(place->shard, plain);
}

static void write_text(struct call *call, struct place *place, struct bytes value, const struct set_options *o) {
    if (o->nx) add_text(call, place, value, o);
    else store_text(call, place, value, o);
}

/* Replies to SET, and returns true if the value is to be written. `allowed`: the conditions other than NX and XX hold. */
static bool answer_set(struct call *call, const struct place *place, const struct set_options *o, bool allowed) {
    if (o->get && call->session) call_looked(call, call->argv[1], place->key);
    if (o->get && !call_expects(call, place, KEY_STRING)) return false;
    bool write = allowed && (!(o->nx || o->xx) || place_exists(call, place, NULL) == o->xx);
    if (o->get)
        reply_text(call, place);
    else if (write)
        resp_status(call->out, "OK");
    else
        resp_null(call->out);
    return write;
}

/* A lease whose value is refused because of a purge ends, so that the next client need not wait for its time. */
static bool redeem(struct call *call, struct place *place, struct bytes lease, const struct note *fresh) {
    struct cached c;
    int64_t token;
    if (!bytes_to_i64(lease, &token) || (place->key && place->type != KEY_STRING)) return false;
    cached_read(call, place, &c);
    if (!c.leased || c.lease.token != (uint64_t)token) return false;
    if (!cached_is_outdated(&c, fresh)) return true;
    cached_lease(call, &c, call->now_ms);
    *place = c.place;
    return false;
}

/* SET with TAG, LEASE or a comparison. */
static __attribute__((noinline)) void set_guarded(struct call *call, const struct set_options *o) {
    struct place place = call_place(call, call->argv[1]);
    struct note note;
    note_clear(&note);
    if (o->tags && !call_add_tags(call, &place, o->tags, &note)) return;
    bool allowed = true;
    bool compares = o->comparison && !(o->nx && place.key); /* NX says no first, also for a key of another type */
    if (compares && !compare_string(call, &place, o->comparison, call->argv[o->compared], &allowed)) return;
    allowed = allowed && (!o->lease || redeem(call, &place, call->argv[o->lease], &note));
    if (!answer_set(call, &place, o, allowed)) return;
    write_text(call, &place, call->argv[2], o);
    if (o->lease || o->tags) shard_write_note(place.shard, place.ref, &note, call->now_ms);
}

static void cmd_set(struct call *call) {
    struct set_options o = {0};
    if (!read_options(call, 3, false, &o)) return;
    if (o.unit && !read_expiry(call, &o)) return;
    if (o.unit && o.at_ms <= call->now_ms && !o.nx && !call_may_end(call, o.xx || o.lease || o.comparison ? ENDS_IF_HERE : ENDS_ANYWAY)) return;
    if (o.lease || o.tags || o.comparison) {
        set_guarded(call, &o);
        return;
    }
    struct place place = o.get || o.nx || o.xx ? call_place(call, call->argv[1]) : call_locate(call, call->argv[1]);
    if (answer_set(call, &place, &o, true)) write_text(call, &place, call->argv[2], &o);
}

static void cmd_setnx(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    bool exists = place_exists(call, &place, NULL);
    if (!exists) write_text(call, &place, call->argv[2], &(struct set_options){.nx = true});
    resp_integer(call->out, !exists);
}

static void set_expiring(struct call *call, const struct expiry_unit *unit) {
    struct set_options o = {.unit = unit, .time = call->argv[2]};
    if (!read_expiry(call, &o)) return;
    struct place place = call_place(call, call->argv[1]);
    write_text(call, &place, call->argv[3], &o);
    resp_status(call->out, "OK");
}
static void cmd_setex(struct call *call) { set_expiring(call, &UNITS[0]); }
static void cmd_psetex(struct call *call) { set_expiring(call, &UNITS[1]); }

static void cmd_getset(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    reply_text(call, &place);
    write_text(call, &place, call->argv[2], &(struct set_options){0});
}

static void cmd_getdel(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING) || !call_may_delete(call, call->argv[1])) return;
    reply_text(call, &place);
    if (place.key || call_final_ms(call, call->argv[1])) call_delete(call, call->argv[1], &place);
}

/* Appends no error, since GETEX does not check its time if there is no key. */
static bool names_past(const struct call *call, const struct set_options *o) {
    int64_t value;
    return o->unit && o->unit->absolute && bytes_to_i64(o->time, &value) && value > 0 && value <= call->now_ms / (o->unit->seconds ? 1000 : 1);
}

/* GETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] */
static void cmd_getex(struct call *call) {
    struct set_options o = {.at_ms = EXPIRY_NEVER};
    if (!read_options(call, 2, true, &o)) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    if (place.key && o.unit && !read_expiry(call, &o)) return;
    if (names_past(call, &o) && !call_may_end(call, ENDS_ANYWAY)) return;
    reply_text(call, &place);
    if (!place.key) return;
    if (o.at_ms <= call->now_ms)
        shard_delete(place.shard, place.ref, call->now_ms);
    else if (o.unit || (o.persist && key_expiry(place.key) != EXPIRY_NEVER))
        shard_expire(place.shard, place.ref, o.at_ms, call->now_ms);
}

static void set_many(struct call *call, bool nx) {
    for (size_t i = 1; i < call->argc; i += 2) {
        struct place place = call_locate(call, call->argv[i]);
        write_text(call, &place, call->argv[i + 1], &(struct set_options){.nx = nx});
    }
}

/* False: the last key has no value. This is no matter of arity: in a transaction, EXEC has the error. */
static bool has_pairs(struct call *call) {
    bool has = call->argc % 2;
    if (!has) reply_arity(call, call->command->name);
    return has;
}

static void cmd_mset(struct call *call) {
    if (!has_pairs(call)) return;
    set_many(call, false);
    resp_status(call->out, "OK");
}

static void cmd_msetnx(struct call *call) {
    if (!has_pairs(call)) return;
    for (size_t i = 1; i < call->argc; i += 2) {
        struct place place = call_place(call, call->argv[i]);
        if (!place_exists(call, &place, NULL)) continue;
        resp_integer(call->out, 0);
        return;
    }
    set_many(call, true);
    resp_integer(call->out, 1);
}

/* Reads the options of MSETEX from argv[at] on. Appends no error. */
static bool parse_many_options(const struct call *call, size_t at, struct set_options *o) {
    return parse_options(call, at, false, o) && !o->get && !o->lease && !o->tags && !o->comparison;
}

/* Reads all arguments of MSETEX. *end is behind the last value. Returns an error, or NULL. */
static const char *parse_msetex(const struct call *call, size_t *end, struct set_options *o) {
    int64_t count;
    if (!bytes_to_i64(call->argv[1], &count) || count < 1 || count > INT32_MAX) return "ERR invalid numkeys value";
    *end = 2 + 2 * (size_t)count;
    if (*end > call->argc) return "ERR wrong number of key-value pairs";
    return parse_many_options(call, *end, o) ? NULL : ERROR_SYNTAX;
}

static void describe_msetex(const struct call *call, struct description *d) {
    struct set_options o = {0};
    size_t end;
    bool asks = !parse_msetex(call, &end, &o) && (o.nx || o.xx || o.keep_ttl);
    for (size_t i = 0; i < d->count; i++) d->at[i].flags |= asks ? USE_EXISTS : USE_BLIND;
}

static enum command_order order_of_msetex(struct call *call) {
    struct set_options o = {0};
    size_t end;
    return order_if(!parse_msetex(call, &end, &o) && o.nx);
}

/* True if NX or XX holds for all keys in front of argv[end]. */
static bool all_fit(struct call *call, size_t end, const struct set_options *o) {
    for (size_t i = 2; i < end && (o->nx || o->xx); i += 2) {
        struct place place = call_place(call, call->argv[i]);
        if (place_exists(call, &place, NULL) != o->xx) return false;
    }
    return true;
}

static void cmd_msetex(struct call *call) {
    struct set_options o = {0};
    size_t end = 0;
    const char *error = parse_msetex(call, &end, &o);
    if (error) resp_error(call->out, error);
    if (error || (o.unit && !read_expiry(call, &o))) return;
    bool writes = all_fit(call, end, &o), ends = writes && o.unit && o.at_ms <= call->now_ms && !o.nx;
    uint64_t pending_bytes = 0;
    for (size_t i = 2; i < end && ends; i += 2)
        if (!call_may_delete_more(call, call->argv[i], &pending_bytes)) return;
    if (ends) call->ending = ENDS_ANYWAY;
    for (size_t i = 2; i < end && writes; i += 2) {
        struct place place = call_locate(call, call->argv[i]);
        write_text(call, &place, call->argv[i + 1], &o);
    }
    resp_integer(call->out, writes);
}

static void cmd_append(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    struct bytes old = place_text(&place, &scratch);
    if (!call_fits(call, old.len + call->argv[2].len)) return;
    shard_change(place.shard, place.ref, CHANGE_APPEND, old.len, call->argv[2], call->now_ms);
    resp_integer(call->out, (int64_t)(old.len + call->argv[2].len));
}

/* --------------------------------------------------------------- counters */

static void add_integer(struct call *call, int64_t by) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    int64_t sum;
    enum status status = shard_add_integer(place.shard, place.ref, place.key, by, call->now_ms, &sum);
    if (status == STATUS_OK) resp_integer(call->out, sum);
    else if (status == STATUS_ERR_INVALID) reply_not_integer(call);
    else resp_error(call->out, "ERR increment or decrement would overflow");
}

static void cmd_incr(struct call *call) { add_integer(call, 1); }
static void cmd_decr(struct call *call) { add_integer(call, -1); }

static void cmd_incrby(struct call *call) {
    int64_t by;
    if (bytes_to_i64(call->argv[2], &by))
        add_integer(call, by);
    else
        reply_not_integer(call);
}

static void cmd_decrby(struct call *call) {
    int64_t by;
    if (!bytes_to_i64(call->argv[2], &by))
        reply_not_integer(call);
    else if (by == INT64_MIN)
        resp_error(call->out, "ERR decrement would overflow");
    else
        add_integer(call, -by);
}

static void cmd_incrbyfloat(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    struct scratch scratch;
    __int128 value = 0, by = 0;
    enum status old = place.key ? call_decimal(place_text(&place, &scratch), &value) : STATUS_OK, given = call_decimal(call->argv[2], &by);
    if (call_fail_if(call, old == STATUS_ERR_INVALID || given == STATUS_ERR_INVALID, "ERR value is not a valid float")) return;
    if (old != STATUS_OK || given != STATUS_OK || __builtin_add_overflow(value, by, &value)) {
        resp_error(call->out, "ERR increment would produce NaN or Infinity");
        return;
    }
    shard_increase(place.shard, place.ref, by, call->now_ms);
    resp_bulk(call->out, bytes_of(scratch.text, fixed_print(value, scratch.text)));
}

static const struct command rows[] = {
    {"get", cmd_get, 2, COMMAND_READ | COMMAND_QUICK, USES("RO access 1"), "fast", "key", "1.0.0", "O(1)", "Get the string at a key", .shares = SHARES_ANY,
     .asks_when = ASKS_AFTER_MISS},
    {"set", cmd_set, -3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access update variable_flags blind 1"), "",
     "key value [NX | XX | " COMPARE_SYNTAX "] [GET] [" STRING_EXPIRY_SYNTAX " | KEEPTTL] [LEASE lease] [TAG tag [tag ...]]",
     "1.0.0", "O(1)", "Set a string, with conditions and an expiry", .describe = describe_set, .expiry = {"pxat", .from = 3},
     .asks_when = ASKS_BY_OPTION, .order = ORDER_BY_SET_OPTIONS, .order_of = order_of_set},
    {"setnx", cmd_setnx, 3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("OW insert exists 1"), "fast", "key value", "1.0.0", "O(1)",
     "Set a string unless the key exists", .outdated = {"2.6.12", "SET key value NX"}, .order = ORDER_UNLESS_CACHE},
    {"setex", cmd_setex, 4, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("OW update blind 1"), "", "key seconds value", "2.0.0",
     "O(1)", "Set a string that expires after seconds", .outdated = {"2.6.12", "SET key value EX seconds"}},
    {"psetex", cmd_psetex, 4, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("OW update blind 1"), "", "key milliseconds value",
     "2.6.0", "O(1)", "Set a string that expires after milliseconds", .outdated = {"2.6.12", "SET key value PX milliseconds"}},
    {"getset", cmd_getset, 3, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access update 1"), "fast", "key value", "1.0.0",
     "O(1)", "Set a string and return the old one", .outdated = {"6.2.0", "SET key value GET"}, ORDERED},
    {"getdel", cmd_getdel, 2, COMMAND_WRITE | COMMAND_LOOKS, USES("RW access delete 1"), "fast", "key", "6.2.0", "O(1)", "Return a string and delete its key", .asks = true,
     ORDERED},
    {"getex", cmd_getex, -2, COMMAND_WRITE | COMMAND_QUICK | COMMAND_LOOKS | COMMAND_NO_NUMBER, USES("RW access update 1"), "fast",
     "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]", "6.2.0", "O(1)",
     "Get a string and set when it expires", .asks = true, .removes = REMOVES_BY_OPTION},
    {"mget", cmd_mget, -2, COMMAND_READ, USES("RO access 1:-1,1,0"), "fast request_policy:multi_shard", "key [key ...]", "1.0.0", "O(N) for N keys",
     "Get the strings at many keys", .split = SPLIT_LIST},
    {"mset", cmd_mset, -3, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("OW update blind 1:-1,2,0"),
     "request_policy:multi_shard response_policy:all_succeeded", "key value [key value ...]", "1.0.1", "O(N) for N keys", "Set many strings at once",
     .split = SPLIT_OK},
    {"msetnx", cmd_msetnx, -3, COMMAND_WRITE | COMMAND_ADDS, USES("OW insert exists 1:-1,2,0"), "",
     "key value [key value ...]", "1.0.1", "O(N) for N keys", "Set many strings unless one of the keys exists", ORDERED},
    {"msetex", cmd_msetex, -4, COMMAND_WRITE | COMMAND_ADDS, USES("OW update 1#0,1,2"), "request_policy:multi_shard response_policy:all_succeeded",
     "numkeys key value [key value ...] [NX | XX] [" STRING_EXPIRY_SYNTAX " | KEEPTTL]", "8.4.0", "O(N) for N keys",
     "Set many strings, with a condition and an expiry", .describe = describe_msetex, .expiry = {"pxat", .from = 2},
     ORDERED_BY_OPTIONS(order_of_msetex)},
    {"append", cmd_append, 3, COMMAND_WRITE | COMMAND_ADDS, USES("RW insert 1"), "fast", "key value", "2.0.0", "O(N) for the appended bytes", "Append to a string",
     TELLS("append"), .edits_string = true, ORDERED},
    {"strlen", cmd_strlen, 2, COMMAND_READ, USES("RO 1"), "fast", "key", "2.2.0", "O(1)", "Get the length of a string", .shares = SHARES_ANY},
    {"incr", cmd_incr, 2, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW access update 1"), "fast", "key", "1.0.0", "O(1)", "Add one to a counter",
     TELLS("incrby")},
    {"decr", cmd_decr, 2, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW access update 1"), "fast", "key", "1.0.0", "O(1)",
     "Subtract one from a counter", TELLS("incrby")},
    {"incrby", cmd_incrby, 3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW access update 1"), "fast", "key increment", "1.0.0", "O(1)",
     "Add an integer to a counter", TELLS("incrby")},
    {"decrby", cmd_decrby, 3, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW access update 1"), "fast", "key decrement", "1.0.0", "O(1)",
     "Subtract an integer from a counter", TELLS("incrby")},
    {"incrbyfloat", cmd_incrbyfloat, 3, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access update 1"), "fast", "key increment", "2.6.0", "O(1)",
     "Add a decimal number to a counter", TELLS("incrbyfloat")},
};
COMMAND_TABLE(string_commands, "string", rows);
