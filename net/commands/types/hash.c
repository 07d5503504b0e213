/* Hashes. Concurrent writes to a field are merged like writes to a string key, and HINCRBYs add up like INCRs. */
#include "net/engine/command.h"

static struct field *field_of(const struct place *place, struct bytes name) {
    return place->key ? key_field(place->shard, place->key, KEY_HASH, name) : NULL;
}

static bool has_field(const struct place *place, struct bytes name) {
    if (field_of(place, name)) return true;
    return partial_is_open(place->shard, place->ref.hash, NULL) && partial_lacks(place->shard, place->ref.hash, KEY_HASH, name);
}

static void reply_value(struct call *call, const struct place *place, const struct field *field) {
    struct scratch scratch;
    if (field)
        resp_bulk(call->out, field_value(place->shard, KEY_HASH, field, &scratch));
    else
        resp_null(call->out);
}

static bool hash_at(struct call *call, struct place *place) {
    *place = call_place(call, call->argv[1]);
    return call_expects(call, place, KEY_HASH);
}

static bool set_fields(struct call *call, int64_t *added) {
    struct place place;
    if (!hash_at(call, &place)) return false;
    *added = (int64_t)(call->argc - 2) / 2;
    if (!place.key && shard_begin_fields(place.shard, place.ref, KEY_HASH, call->argv + 2, (size_t)*added, call->now_ms)) return true;
    *added = 0;
    for (size_t i = 2; i < call->argc; i += 2) {
        if (i > 2) call_place_again(call, &place);
        *added += !has_field(&place, call->argv[i]);
        shard_set_field(place.shard, place.ref, call->argv[i], call->argv[i + 1], call->now_ms);
    }
    return true;
}

static bool pairs(struct call *call, const char *name) {
    bool fits = call->argc % 2 == 0;
    if (!fits) reply_arity(call, name);
    return fits;
}

static void cmd_hset(struct call *call) {
    int64_t added;
    if (pairs(call, "hset") && set_fields(call, &added)) resp_integer(call->out, added);
}

static void cmd_hmset(struct call *call) {
    int64_t added;
    if (pairs(call, "hmset") && set_fields(call, &added)) resp_status(call->out, "OK");
}

static void cmd_hsetnx(struct call *call) {
    struct place place;
    if (!hash_at(call, &place)) return;
    bool there = has_field(&place, call->argv[2]);
    if (!there) {
        uint64_t plain = shard_begin_condition(place.shard, WRITE_IF_ABSENT);
        shard_set_field(place.shard, place.ref, call->argv[2], call->argv[3], call->now_ms);
        shard_end_condition(place.shard, plain);
    }
    resp_integer(call->out, !there);
}

static void cmd_hget(struct call *call) {
    struct place place;
    if (hash_at(call, &place)) reply_value(call, &place, field_of(&place, call->argv[2]));
}

/* The lengths of the values of the fields from argv[from] on. */
static uint64_t value_bytes(const struct call *call, const struct place *place, size_t from) {
    uint64_t bytes = 0;
    for (size_t i = from; i < call->argc; i++) {
        struct scratch scratch;
        const struct field *field = field_of(place, call->argv[i]);
        if (field) bytes += field_value(place->shard, KEY_HASH, field, &scratch).len;
    }
    return bytes;
}

static void cmd_hmget(struct call *call) {
    struct place place;
    if (!hash_at(call, &place)) return;
    size_t start = call->out->len;
    resp_array(call->out, call->argc - 2);
    for (size_t i = 2; i < call->argc && !call_exceeds(call, start); i++) {
        size_t part = call->out->len;
        reply_value(call, &place, field_of(&place, call->argv[i]));
        if (call_grew_long(call, start, part) && call_would_exceed(call, start, value_bytes(call, &place, i + 1))) return;
    }
}

static void cmd_hdel(struct call *call) {
    struct place place;
    if (!hash_at(call, &place)) return;
    int64_t removed = 0;
    for (size_t i = 2; i < call->argc; i++)
        removed += shard_remove_field(place.shard, place.ref, KEY_HASH, call->argv[i], call->now_ms);
    resp_integer(call->out, removed);
}

static void cmd_hlen(struct call *call) {
    struct place place;
    if (hash_at(call, &place)) resp_integer(call->out, place.key ? (int64_t)key_field_count(place.key, KEY_HASH) : 0);
}

static void cmd_hexists(struct call *call) {
    struct place place;
    if (hash_at(call, &place)) resp_integer(call->out, has_field(&place, call->argv[2]));
}

static void cmd_hstrlen(struct call *call) {
    struct place place;
    if (!hash_at(call, &place)) return;
    struct field *field = field_of(&place, call->argv[2]);
    struct scratch scratch;
    resp_integer(call->out, field ? (int64_t)field_value(place.shard, KEY_HASH, field, &scratch).len : 0);
}

static void reply_all(struct call *call, bool names, bool values) {
    struct place place;
    if (!hash_at(call, &place)) return;
    uint64_t count = place.key ? key_field_count(place.key, KEY_HASH) : 0;
    if (names && values) resp_map(call->out, count);
    else resp_array(call->out, count);
    size_t at = 0;
    for (struct field *f; count && (f = key_field_next(place.key, KEY_HASH, &at));) {
        if (names) resp_bulk(call->out, field_name(f));
        if (values) reply_value(call, &place, f);
    }
}
static void cmd_hgetall(struct call *call) { reply_all(call, true, true); }
static void cmd_hkeys(struct call *call) { reply_all(call, true, false); }
static void cmd_hvals(struct call *call) { reply_all(call, false, true); }

static void cmd_hincrby(struct call *call) {
    struct place place;
    struct scratch scratch;
    int64_t by, value = 0;
    if (!call_integer(call, call->argv[3], &by)) return;
    if (!hash_at(call, &place)) return;
    struct field *field = field_of(&place, call->argv[2]);
    if (field && !bytes_to_i64(field_value(place.shard, KEY_HASH, field, &scratch), &value)) {
        resp_error(call->out, "ERR hash value is not an integer");
        return;
    }
    if (call_fail_if(call, __builtin_add_overflow(value, by, &value), "ERR increment or decrement would overflow")) return;
    shard_increase_field(place.shard, place.ref, call->argv[2], fixed_from_i64(by), call->now_ms);
    resp_integer(call->out, value);
}

static void cmd_hincrbyfloat(struct call *call) {
    struct place place;
    struct scratch scratch;
    __int128 by = 0, value = 0;
    enum status old = STATUS_OK, given = call_decimal(call->argv[3], &by);
    if (given == STATUS_ERR_INVALID || call_is_infinite(call->argv[3])) {
        resp_error(call->out, given == STATUS_ERR_INVALID ? "ERR value is not a valid float" : "ERR value is NaN or Infinity");
        return;
    }
    if (!hash_at(call, &place)) return;
    struct field *field = field_of(&place, call->argv[2]);
    if (field) old = call_decimal(field_value(place.shard, KEY_HASH, field, &scratch), &value);
    if (call_fail_if(call, old == STATUS_ERR_INVALID, "ERR hash value is not a float")) return;
    if (old != STATUS_OK || given != STATUS_OK || __builtin_add_overflow(value, by, &value)) {
        resp_error(call->out, "ERR increment would produce NaN or Infinity");
        return;
    }
    shard_increase_field(place.shard, place.ref, call->argv[2], by, call->now_ms);
    resp_bulk(call->out, bytes_of(scratch.text, fixed_print(value, scratch.text)));
}

static void cmd_hscan(struct call *call) { call_scan_fields(call, KEY_HASH); }

static const struct command rows[] = {
    {"hset", cmd_hset, -4, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW update 1"), "fast", "key field value [field value ...]", "2.0.0",
     "O(N) for N fields", "Set fields of a hash", PARTIAL(KEY_HASH, partial_exact)},
    {"hmset", cmd_hmset, -4, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW update 1"), "fast", "key field value [field value ...]", "2.0.0",
     "O(N) for N fields", "Set fields of a hash (the old name of HSET)", .outdated = {"4.0.0", "HSET"}, PARTIAL(KEY_HASH, partial_exact)},
    {"hsetnx", cmd_hsetnx, 4, COMMAND_WRITE | COMMAND_ADDS, USES("RW insert 1"), "fast", "key field value", "2.0.0", "O(1)", "Set a field unless it exists",
     PARTIAL(KEY_HASH, partial_exact), ORDERED},
    {"hget", cmd_hget, 3, COMMAND_READ | COMMAND_QUICK, USES("RO access 1"), "fast", "key field", "2.0.0", "O(1)", "Get the value of a field",
     PARTIAL(KEY_HASH, partial_named), .shares = SHARES_ANY},
    {"hmget", cmd_hmget, -3, COMMAND_READ, USES("RO access 1"), "fast", "key field [field ...]", "2.0.0", "O(N) for N fields", "Get the values of many fields",
     PARTIAL(KEY_HASH, partial_named), .shares = SHARES_SMALL},
    {"hdel", cmd_hdel, -3, COMMAND_WRITE, USES("RW delete takes_named 1"), "fast", "key field [field ...]", "2.0.0", "O(N) for N fields", "Delete fields",
     TELLS_TAKING("hdel"), PARTIAL(KEY_HASH, partial_exact), .asks = true},
    {"hlen", cmd_hlen, 2, COMMAND_READ, USES("RO 1"), "fast", "key", "2.0.0", "O(1)", "Count the fields", .shares = SHARES_ANY},
    {"hexists", cmd_hexists, 3, COMMAND_READ | COMMAND_QUICK, USES("RO 1"), "fast", "key field", "2.0.0", "O(1)", "Check whether a field exists",
     PARTIAL(KEY_HASH, partial_exact), .shares = SHARES_ANY},
    {"hstrlen", cmd_hstrlen, 3, COMMAND_READ, USES("RO 1"), "fast", "key field", "3.2.0", "O(1)", "Get the length of a field's value",
     PARTIAL(KEY_HASH, partial_named)},
    {"hgetall", cmd_hgetall, 2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output_order", "key", "2.0.0", "O(N) for N fields",
     "Get all fields and their values", .shares = SHARES_SMALL},
    {"hkeys", cmd_hkeys, 2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output_order", "key", "2.0.0", "O(N) for N fields", "Get all fields"},
    {"hvals", cmd_hvals, 2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output_order", "key", "2.0.0", "O(N) for N fields", "Get all values"},
    {"hincrby", cmd_hincrby, 4, COMMAND_WRITE | COMMAND_QUICK | COMMAND_ADDS, USES("RW access update 1"), "fast", "key field increment", "2.0.0", "O(1)",
     "Add an integer to a field", TELLS("hincrby"), PARTIAL(KEY_HASH, partial_named)},
    {"hincrbyfloat", cmd_hincrbyfloat, 4, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("RW access update 1"), "fast", "key field increment", "2.6.0",
     "O(1)", "Add a decimal number to a field", TELLS("hincrbyfloat"), PARTIAL(KEY_HASH, partial_named)},
    {"hscan", cmd_hscan, -3, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "2.8.0",
     "O(1) a call, O(N) for all N fields", "Get the fields and values, some at a time", .on_leaf = ON_LEAF_UPSTREAM,
     .invalidates = INVALIDATES_ALL /* an index of tags in a hash is outside the rule, or it could be deleted */},
};
COMMAND_TABLE(hash_commands, "hash", rows);
