/* DUMP and RESTORE: values as bytes, to move them to another server and back (rdb.h). */
#include "net/clients/session.h"
#include "net/engine/final.h"
#include "net/engine/reply_limit.h"
#include "net/engine/rdb_values.h"

#define SIZE_SAMPLES 16U

static void cmd_dump(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct buf out = {0};
    size_t work = 0;
    if (place.key && !reply_limit_reserve(call, &work, key_mem_bytes(place.key, SIZE_SAMPLES))) return;
    if (!place.key) {
        resp_null(call->out);
    } else if (dump_value(&(struct rdb_key){place.shard, place.key, call->node->replicas, call->now_ms}, DUMP_FOR_REDIS, &out)) {
        resp_bulk(call->out, buf_bytes(&out));
    } else {
        resp_error(call->out, "ERR the value has a type that this version of anneal does not know, so it cannot be dumped here");
    }
    buf_fini(&out);
    reply_limit_release(call, work);
}

/* ------------------------------------------------------------------- RESTORE */

struct restore_options {
    bool replace, absolute;
    int64_t idle, frequency; /* only checked, since accesses are not tracked; -1: not given */
};

/* Reads the number behind IDLETIME or FREQ. Returns false after an error. */
static bool read_access(struct call *call, struct bytes text, int64_t most, const char *error, int64_t *out) {
    bool number = bytes_to_i64(text, out);
    if (!number)
        reply_not_integer(call);
    else if (*out < 0 || *out > most)
        resp_error(call->out, error);
    return number && *out >= 0 && *out <= most;
}

/* [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] */
static bool read_options(struct call *call, struct restore_options *o) {
    *o = (struct restore_options){.idle = -1, .frequency = -1};
    for (size_t i = 4; i < call->argc; i++) {
        struct bytes word = call->argv[i];
        bool more = i + 1 < call->argc;
        if (bytes_is(word, "replace")) {
            o->replace = true;
        } else if (bytes_is(word, "absttl")) {
            o->absolute = true;
        } else if (bytes_is(word, "idletime") && more && o->frequency == -1) {
            if (!read_access(call, call->argv[++i], INT64_MAX, "ERR Invalid IDLETIME value, must be >= 0", &o->idle)) return false;
        } else if (bytes_is(word, "freq") && more && o->idle == -1) {
            if (!read_access(call, call->argv[++i], 255, "ERR Invalid FREQ value, must be >= 0 and <= 255", &o->frequency)) return false;
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    return true;
}

static bool read_ttl(struct call *call, int64_t *ttl) {
    bool number = bytes_to_i64(call->argv[2], ttl);
    if (!number)
        reply_not_integer(call);
    else if (*ttl < 0)
        resp_error(call->out, "ERR Invalid TTL value, must be >= 0");
    return number && *ttl >= 0;
}

/* Turns a time to live into Unix time. 0 means that the key does not expire. */
static bool find_expiry(struct call *call, int64_t ttl, bool absolute, int64_t *at_ms) {
    *at_ms = ttl ? ttl : EXPIRY_NEVER;
    bool good = !ttl || (ttl != EXPIRY_NEVER && (absolute || !__builtin_add_overflow(ttl, call_later_ms(call), at_ms)));
    if (!good) reply_expire_time(call);
    return good;
}

/* RESTORE key ttl dump [options] */
static void cmd_restore(struct call *call) {
    struct restore_options o;
    struct rdb_value read;
    size_t work = 0;
    int64_t ttl, at_ms;
    if (!read_options(call, &o)) return;
    struct place place = call_place(call, call->argv[1]);
    if (call_fail_if(call, place.key && !o.replace, "BUSYKEY Target key name already exists.")) return;
    const struct rdb_value *value = call->session && call->session->imports ? call->session->imports->restores : NULL;
    if (!read_ttl(call, &ttl) || (!value && !restore_read(call, call->argv[3], &read, &work))) return;
    if (!value) value = &read;
    if (find_expiry(call, ttl, o.absolute, &at_ms) && (at_ms > call->now_ms || !o.replace || call_may_end(call, ENDS_ANYWAY))) {
        restore_value(call, &place, value, at_ms);
        resp_status(call->out, "OK");
    }
    if (value == &read) rdb_value_fini(&read);
    reply_limit_release(call, work);
}

static enum command_order order_of_restore(struct call *call) {
    for (size_t i = 4; i < call->argc; i++)
        if (bytes_is(call->argv[i], "replace")) return ORDER_NEVER;
    return ORDER_ALWAYS;
}

static const struct command rows[] = {
    {"dump", cmd_dump, 2, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key", "2.6.0", "O(N) for N elements",
     "Get the value at a key as bytes, for RESTORE", .on_leaf = ON_LEAF_UPSTREAM},
    {"restore", cmd_restore, -4, COMMAND_WRITE | COMMAND_ADDS | COMMAND_NO_NUMBER, USES("OW update 1"), "@dangerous",
     "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]", "2.6.0", "O(N) for N elements, O(N*log(N)) for a sorted set",
     "Create a key from the bytes that DUMP returned", .events = {"restore", NULL, TELL_WHOLE}, .expiry = {"absttl", .from = 4, .at = 2},
     ORDERED_BY(order_of_restore)},
};
COMMAND_TABLE(dump_commands, "generic", rows);
