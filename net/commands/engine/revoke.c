/* REVOKE, and writes to revoked keys (lattice/cache/revoked.h).
 *
 * A write to a revoked key is not run. It answers like one whose condition is false, such as SET with NX: 0 if its reply is a number, else nil.
 * Commands that only remove or read find no key. */
#include "net/commands/engine/final.h"
#include "net/commands/engine/traits.h"

#define SECONDS_MOST (INT64_C(10) * 366 * 86400)

bool place_may_revoke(struct call *call, const struct place *place) {
    enum shard_revocable may = shard_may_revoke(place->shard, place->ref, call->now_ms);
    if (may == REVOKED_TOO_MANY) resp_error(call->out, "ERR too many keys are revoked; nothing was deleted");
    if (may == REVOKED_TOO_MANY_UNKNOWN)
        resp_error(call->out, "ERR too many keys are revoked that did not exist, and this one does not exist either; nothing was deleted");
    return may == REVOCABLE;
}

bool place_revoke(const struct call *call, const struct place *place, int64_t lasts_ms) {
    return shard_revoke(place->shard, place->ref, call_later_ms(call) + lasts_ms, call->now_ms);
}

/* REVOKE key [key ...] EX seconds */
static void cmd_revoke(struct call *call) {
    size_t last = call->argc - 2;
    int64_t lasts, unit_ms = bytes_is(call->argv[last], "ex") ? 1000 : 1, revoked = 0;
    if (unit_ms == 1 && !bytes_is(call->argv[last], "px")) {
        reply_syntax(call);
        return;
    }
    if (!bytes_to_i64(call->argv[last + 1], &lasts)) {
        reply_not_integer(call);
        return;
    }
    if (lasts <= 0 || lasts > SECONDS_MOST * 1000 / unit_ms) {
        reply_expire_time(call);
        return;
    }
    for (size_t i = 1; i < last; i++) {
        struct place place = call_locate(call, call->argv[i]);
        if (!place_may_revoke(call, &place)) return;
    }
    for (size_t i = 1; i < last; i++) {
        struct place place = call_locate(call, call->argv[i]);
        revoked += place_revoke(call, &place, lasts * unit_ms);
    }
    resp_integer(call->out, revoked);
}

/* ---------------------------------------------------- writes to revoked keys */

bool place_is_revoked(const struct call *call, const struct place *place) {
    return command_may_be_refused(call->node) && shard_revoked_until(place->shard, place->ref.hash) > call->now_ms;
}

/* Commands that write, and whose reply is no number. */
static const char *const without_number[] = {
    "set", "getset", "getex", "setex", "psetex", "mset", "incrbyfloat", "bitfield", "pfmerge", "rename", "restore", "hmset", "hincrbyfloat", "lset",
    "lmove", "rpoplpush", "blmove", "brpoplpush", "zincrby", "xadd", "xsetid", "xclaim", "xautoclaim", "xgroup|create", "xgroup|setid",
};

static bool replies_number(const struct call *call) {
    for (size_t i = 0; i < sizeof without_number / sizeof *without_number; i++)
        if (strcmp(call->command->name, without_number[i]) == 0) return false;
    for (size_t i = 2; strcmp(call->command->name, "zadd") == 0 && i < call->argc && !call_double(call->argv[i], &(double){0}); i++)
        if (bytes_is(call->argv[i], "incr")) return false;
    return true;
}

static bool refuses(const struct call *call, size_t at) {
    struct place place = call_locate(call, call->argv[at]);
    return place_is_revoked(call, &place) && traits_changes_key(call->command, call->argv, call->argc, at);
}

static bool refuses_any(const struct call *call) {
    size_t *at = mem_alloc((call->argc + 1) * sizeof *at), count = command_keys(call->command, call->argv, call->argc, at);
    bool any = false;
    for (size_t i = 0; i < count && !any; i++) any = refuses(call, at[i]);
    mem_free(at);
    return any;
}

#define LOOKS_ITSELF (COMMAND_SEES_REVOKED | COMMAND_SCRIPT | COMMAND_DATABASES | COMMAND_ALONE) /* scripts call commands; COPY and MOVE may write to another database */

bool command_is_refused(struct call *call) {
    const struct command *c = call->command;
    if (!(c->flags & COMMAND_WRITE) || c->flags & LOOKS_ITSELF || !c->first_key) return false;
    bool one = c->first_key == c->last_key && !(c->flags & (COMMAND_STORES | COMMAND_STREAMS));
    if (!(one ? refuses(call, (size_t)c->first_key) : refuses_any(call))) return false;
    if (replies_number(call)) resp_integer(call->out, 0);
    else resp_null(call->out);
    return true;
}

static const struct command rows[] = {
    {"revoke", cmd_revoke, -4, COMMAND_WRITE | COMMAND_BLIND | COMMAND_SEES_REVOKED, 1, -3, 1, "key [key ...] (EX seconds | PX milliseconds)", "1.0.0", "O(N) for N keys",
     "Delete keys on all nodes, and let no write bring them back for a time"},
};
COMMAND_TABLE(revoke_commands, "generic", rows);
