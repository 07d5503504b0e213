/* Commands on keys of any type. */
#include "net/engine/audit.h"
#include "net/engine/code.h"
#include "net/engine/final.h"
#include "net/engine/slices.h"
#include "net/commands/types/flush.h"
#include "net/node/cluster_facts.h"

static void cmd_del(struct call *call) {
    uint64_t removed, pending_bytes = 0;
    for (size_t i = 1; i < call->argc; i++)
        if (!call_may_delete_more(call, call->argv[i], &pending_bytes)) return;
    if (!call_delete_in_slices(call, &removed)) return;
    for (size_t i = 1; i < call->argc; i++) {
        struct place place = call_place(call, call->argv[i]);
        removed += call_delete(call, call->argv[i], &place);
    }
    resp_integer(call->out, (int64_t)removed);
}

/* A key that is named twice counts twice, as in Redis. */
static void cmd_exists(struct call *call) {
    int64_t there = 0;
    for (size_t i = 1; i < call->argc; i++) {
        struct place place = call_place(call, call->argv[i]);
        there += place_exists(call, &place, NULL);
    }
    resp_integer(call->out, there);
}

static void cmd_type(struct call *call) {
    resp_status(call->out, type_table[call_place(call, call->argv[1]).type].name);
}

/* ---------------------------------------------------------------- expiring */

struct expire_rule {
    bool nx, xx, gt, lt;
};

static bool read_rule(struct call *call, struct expire_rule *rule) {
    for (size_t i = 3; i < call->argc; i++) {
        struct bytes word = call->argv[i];
        if (bytes_is(word, "nx"))
            rule->nx = true;
        else if (bytes_is(word, "xx"))
            rule->xx = true;
        else if (bytes_is(word, "gt"))
            rule->gt = true;
        else if (bytes_is(word, "lt"))
            rule->lt = true;
        else {
            resp_errorf(call->out, "ERR Unsupported option %.*s", (int)(word.len > 64 ? 64 : word.len), (const char *)word.data);
            return false;
        }
    }
    if (rule->nx && (rule->xx || rule->gt || rule->lt))
        return call_fail(call, "ERR NX and XX, GT or LT options at the same time are not compatible");
    if (rule->gt && rule->lt) return call_fail(call, "ERR GT and LT options at the same time are not compatible");
    return true;
}

/* A key without an expiry counts as one that expires infinitely late, as in Redis. */
static bool rule_allows(const struct expire_rule *rule, int64_t current, int64_t wanted) {
    bool has = current != EXPIRY_NEVER;
    return !(rule->nx && has) && !(rule->xx && !has) && !(rule->gt && (!has || wanted <= current)) &&
           !(rule->lt && has && wanted >= current);
}

static void expire(struct call *call, bool seconds, bool absolute) {
    struct expire_rule rule = {0};
    int64_t at, from_ms = absolute ? call->now_ms : call_later_ms(call);
    if (!read_rule(call, &rule)) return;
    if (!call_integer(call, call->argv[2], &at)) return;
    if ((seconds && __builtin_mul_overflow(at, 1000, &at)) || (!absolute && __builtin_add_overflow(at, from_ms, &at)) ||
        at == EXPIRY_NEVER) {
        reply_expire_time(call);
        return;
    }
    struct place place = call_place(call, call->argv[1]);
    int64_t was;
    bool exists = place_exists(call, &place, &was), allowed = exists ? rule_allows(&rule, was, at) : call->argc == 3;
    if (allowed && at <= from_ms && !call_may_end(call, ENDS_ANYWAY)) return;
    if (!exists || !allowed) {
        resp_integer(call->out, 0);
        return;
    }
    if (at <= from_ms)
        shard_delete(place.shard, place.ref, call->now_ms);
    else
        shard_expire(place.shard, place.ref, at, call->now_ms);
    resp_integer(call->out, 1);
}

static void cmd_expire(struct call *call) { expire(call, true, false); }
static void cmd_pexpire(struct call *call) { expire(call, false, false); }
static void cmd_expireat(struct call *call) { expire(call, true, true); }
static void cmd_pexpireat(struct call *call) { expire(call, false, true); }

static void cmd_persist(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    int64_t was;
    bool had = place_exists(call, &place, &was) && was != EXPIRY_NEVER;
    if (had) shard_expire(place.shard, place.ref, EXPIRY_NEVER, call->now_ms);
    resp_integer(call->out, had);
}

/* Replies -2 if the key does not exist, and -1 if it does not expire. */
static void reply_expiry(struct call *call, bool seconds, bool absolute) {
    struct place place = call_place(call, call->argv[1]);
    int64_t at;
    bool exists = place_exists(call, &place, &at);
    if (!exists || at == EXPIRY_NEVER) {
        resp_integer(call->out, exists ? -1 : -2);
        return;
    }
    int64_t ms = absolute ? at : at - call->now_ms;
    resp_integer(call->out, seconds ? ms / 1000 + (ms % 1000 >= 500) : ms);
}

static void cmd_ttl(struct call *call) { reply_expiry(call, true, false); }
static void cmd_pttl(struct call *call) { reply_expiry(call, false, false); }
static void cmd_expiretime(struct call *call) { reply_expiry(call, true, true); }
static void cmd_pexpiretime(struct call *call) { reply_expiry(call, false, true); }

#define SECONDS_MOST (INT64_C(10) * 366 * 86400)

/* REVOKE key [key ...] EX seconds */
static void cmd_revoke(struct call *call) {
    size_t last = call->argc - 2;
    uint64_t pending_bytes = 0;
    int64_t lasts, unit_ms = bytes_is(call->argv[last], "ex") ? 1000 : 1, revoked = 0;
    if (call_fail_if(call, unit_ms == 1 && !bytes_is(call->argv[last], "px"), ERROR_SYNTAX)) return;
    if (!call_integer(call, call->argv[last + 1], &lasts)) return;
    if (lasts <= 0 || lasts > SECONDS_MOST * 1000 / unit_ms) {
        reply_expire_time(call);
        return;
    }
    for (size_t i = 1; i < last; i++) {
        struct place place = call_locate(call, call->argv[i]);
        if (!place_may_revoke_more(call, &place, &pending_bytes)) return;
    }
    for (size_t i = 1; i < last; i++) {
        struct place place = call_locate(call, call->argv[i]);
        revoked += place_revoke(call, &place, lasts * unit_ms, REMOVAL_REVOKED);
    }
    resp_integer(call->out, revoked);
}

/* ----------------------------------------------------------- the key space */

static void cmd_dbsize(struct call *call) { resp_integer(call->out, (int64_t)node_database_counts(call->node, call->database).keys); }

static bool swap(struct call *call, uint32_t index, void *arg) {
    const unsigned *numbers = arg;
    struct buf news = {0};
    (void)index;
    databases_swap(call->node, numbers[0], numbers[1], call->now_ms);
    cluster_facts_note_order(call->node, call->now_ms, &news);
    call_tell_groups(call, &news);
    return true;
}

static void cmd_swapdb(struct call *call) {
    unsigned numbers[2];
    if (!call_expects_int(call, call->argv[1], "ERR invalid first DB index") || !call_expects_int(call, call->argv[2], "ERR invalid second DB index")) return;
    if (!call_database(call, call->argv[1], &numbers[0]) || !call_database(call, call->argv[2], &numbers[1])) return;
    if (numbers[0] != numbers[1]) call_shard(call, call->node->databases.shard, swap, numbers);
    resp_status(call->out, "OK");
}

/* TOUCH counts as a use also after CLIENT NO-TOUCH. */
static void cmd_touch(struct call *call) {
    call->no_touch = false;
    cmd_exists(call);
}

static const struct command rows[] = {
    {"del", cmd_del, -2, COMMAND_WRITE, USES("RM delete blind 1:-1,1,0"), "request_policy:multi_shard response_policy:agg_sum", "key [key ...]", "1.0.0",
     "O(N) for N keys", "Delete keys", .split = SPLIT_SUM, .asks = true},
    {"unlink", cmd_del, -2, COMMAND_WRITE, USES("RM delete blind 1:-1,1,0"), "fast request_policy:multi_shard response_policy:agg_sum", "key [key ...]",
     "4.0.0", "O(N) for N keys", "Delete keys (as DEL)", .split = SPLIT_SUM, .asks = true},
    {"exists", cmd_exists, -2, COMMAND_READ, USES("RO exists 1:-1,1,0"), "fast request_policy:multi_shard response_policy:agg_sum", "key [key ...]", "1.0.0",
     "O(N) for N keys", "Count how many of the keys exist", .split = SPLIT_SUM, .only_looks = true},
    {"touch", cmd_touch, -2, COMMAND_READ, USES("RO exists 1:-1,1,0"), "fast request_policy:multi_shard response_policy:agg_sum", "key [key ...]", "3.2.1",
     "O(N) for N keys", "Count how many of the keys exist, and count that as a use of them", .split = SPLIT_SUM,
     .on_leaf = ON_LEAF_UPSTREAM},
    {"type", cmd_type, 2, COMMAND_READ, USES("RO 1"), "fast", "key", "1.0.0", "O(1)", "Get the type of a key", .only_looks = true, .shares = SHARES_ANY},
    {"expire", cmd_expire, -3, COMMAND_WRITE | COMMAND_QUICK, USES("RW update 1"), "fast", "key seconds [NX | XX | GT | LT]", "1.0.0", "O(1)",
     "Let a key expire after seconds", .asks = true, PARTIAL(KEY_NONE, partial_exact), .removes = REMOVES_AFTER_S},
    {"pexpire", cmd_pexpire, -3, COMMAND_WRITE, USES("RW update 1"), "fast", "key milliseconds [NX | XX | GT | LT]", "2.6.0", "O(1)",
     "Let a key expire after milliseconds", .asks = true, PARTIAL(KEY_NONE, partial_exact), .removes = REMOVES_AFTER_MS},
    {"expireat", cmd_expireat, -3, COMMAND_WRITE, USES("RW update 1"), "fast", "key unix-time-seconds [NX | XX | GT | LT]", "1.2.0", "O(1)",
     "Let a key expire at a Unix time in seconds", .asks = true, PARTIAL(KEY_NONE, partial_exact), .removes = REMOVES_AT_S},
    {"pexpireat", cmd_pexpireat, -3, COMMAND_WRITE, USES("RW update 1"), "fast", "key unix-time-milliseconds [NX | XX | GT | LT]", "2.6.0", "O(1)",
     "Let a key expire at a Unix time in milliseconds", .asks = true, PARTIAL(KEY_NONE, partial_exact), .import = IMPORT_NEEDS_KEY, .expiry = {.at = 2},
     .removes = REMOVES_AT_MS},
    {"persist", cmd_persist, 2, COMMAND_WRITE, USES("RW update 1"), "fast", "key", "2.2.0", "O(1)", "Remove the expiry of a key", .asks = true,
     PARTIAL(KEY_NONE, partial_exact), .import = IMPORT_NEEDS_KEY},
    {"ttl", cmd_ttl, 2, COMMAND_READ | COMMAND_QUICK, USES("RO access exists 1"), "fast nondeterministic_output", "key", "1.0.0", "O(1)",
     "Get the seconds until a key expires", .only_looks = true, .shares = SHARES_ANY},
    {"pttl", cmd_pttl, 2, COMMAND_READ | COMMAND_QUICK, USES("RO access exists 1"), "fast nondeterministic_output", "key", "2.6.0", "O(1)",
     "Get the milliseconds until a key expires", .only_looks = true, .shares = SHARES_ANY},
    {"expiretime", cmd_expiretime, 2, COMMAND_READ, USES("RO access exists 1"), "fast", "key", "7.0.0", "O(1)",
     "Get the Unix time in seconds at which a key expires", .only_looks = true},
    {"pexpiretime", cmd_pexpiretime, 2, COMMAND_READ, USES("RO access exists 1"), "fast", "key", "7.0.0", "O(1)",
     "Get the Unix time in milliseconds at which a key expires", .only_looks = true},
    {"dbsize", cmd_dbsize, 1, COMMAND_READ | COMMAND_EVERY_SHARD, NO_KEYS, "fast request_policy:all_shards response_policy:agg_sum", "", "1.0.0", "O(1)",
     "Count the keys of this database", .fan_out = FAN_OUT_SUM},
    {"flushall", cmd_flushall, -1, COMMAND_WRITE | COMMAND_EVERY_SHARD, NO_KEYS, "@dangerous request_policy:all_shards response_policy:all_succeeded",
     "[ASYNC | SYNC]", "1.0.0", "O(N) for N keys", "Delete all keys that this node has seen, of all databases", .fan_out = FAN_OUT_DATABASES,
     .audit = secret_hidden},
    {"flushdb", cmd_flushdb, -1, COMMAND_WRITE | COMMAND_EVERY_SHARD, NO_KEYS, "@dangerous request_policy:all_shards response_policy:all_succeeded",
     "[ASYNC | SYNC]", "1.0.0", "O(N) for N keys", "Delete all keys of this database that this node has seen", .fan_out = FAN_OUT_DATABASE,
     .audit = secret_hidden},
    {"swapdb", cmd_swapdb, 3, COMMAND_SWAPS | COMMAND_WRITE | COMMAND_EVERY_SHARD, NO_KEYS, "fast @dangerous", "index1 index2", "4.0.0", "O(1)",
     "Exchange the keys of two databases", .fan_out = FAN_OUT_SWAP, .audit = secret_hidden},
};
COMMAND_TABLE(key_commands, "generic", rows);

static const struct command revoke_rows[] = {
    {"revoke", cmd_revoke, -4, COMMAND_WRITE | COMMAND_SEES_REVOKED, USES("RW access update blind 1:-3,1,0"), "",
     "key [key ...] (EX seconds | PX milliseconds)", "1.0.0", "O(N) for N keys", "Delete keys on all nodes, and let no write bring them back for a time",
     .split = SPLIT_SUM, .removes = REMOVES_ALWAYS},
};
COMMAND_TABLE(revoke_commands, "generic", revoke_rows);
