/* SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE and WAITAOF. Redis has snapshots and AOF rewrites. Here both are the same thing, a checkpoint. */
#include <stdio.h>

#include "net/clients/session.h"
#include "net/engine/command.h"
#include "net/options/options.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"

static struct keeper *keeper_of(struct call *call) {
    if (!call->node->keeper) resp_error(call->out, "ERR this node keeps nothing: it has no directory");
    return call->node->keeper;
}

/* Also starts a checkpoint in the object store. The command does not wait for it. */
static void also_archive(struct call *call) {
    if (call->node->archive) archive_save(call->node->archive);
}

/* Its state is the number of the checkpoint. */
static const struct wait_reason SAVE = {.name = "save", .state_bytes = sizeof(uint64_t), .in_handler = true};

bool call_save(struct call *call, bool after) {
    const uint64_t *kept = wait_state(call->session, &SAVE);
    struct keeper *keeper = keeper_of(call);
    struct keeper_status status;
    if (!keeper) return false;
    uint64_t number = kept ? *kept : keeper_save(keeper, after);
    if (!kept) also_archive(call);
    if (!number) return call_fail(call, "ERR Background save already in progress");
    keeper_status(keeper, &status);
    if (status.saves < number) {
        *(uint64_t *)call_park(call, &SAVE, INT64_MAX) = number;
        return false;
    }
    write_guards_note_save(call->session->host, status.last_save != STATUS_OK); /* before the client's next write */
    if (status.last_save == STATUS_OK) return true;
    char text[96];
    snprintf(text, sizeof text, "ERR the checkpoint failed: %s", status_text(status.last_save));
    return call_fail(call, text);
}

static void cmd_save(struct call *call) {
    if (call_save(call, false)) resp_status(call->out, "OK");
}

/* BGSAVE [SCHEDULE] */
static void cmd_bgsave(struct call *call) {
    bool schedule = call->argc == 2 && bytes_is(call->argv[1], "schedule");
    struct keeper *keeper;
    if (call_fail_if(call, call->argc > 2 || (call->argc == 2 && !schedule), ERROR_SYNTAX)) return;
    if (!(keeper = keeper_of(call))) return;
    also_archive(call);
    if (keeper_save(keeper, false))
        resp_status(call->out, "Background saving started");
    else if (schedule && keeper_save(keeper, true))
        resp_status(call->out, "Background saving scheduled");
    else
        resp_error(call->out, "ERR Background save already in progress");
}

static void cmd_bgrewriteaof(struct call *call) {
    struct keeper *keeper = keeper_of(call);
    if (!keeper) return;
    resp_status(call->out, keeper_save(keeper, false) ? "Background append only file rewriting started"
                           : keeper_save(keeper, true) ? "Background append only file rewriting scheduled" : "");
}

/* If no checkpoint was written since the start, replies with the time of the start, as Redis does. */
static void cmd_lastsave(struct call *call) {
    struct keeper_status status = {0};
    if (call->node->keeper) keeper_status(call->node->keeper, &status);
    resp_integer(call->out, (status.saved_at_ms ? status.saved_at_ms : call->session->host->started.wall_ms) / 1000);
}

/* Returns false after an error. */
static bool read_waitaof(struct call *call, int64_t now_us, int64_t *replicas, int64_t *deadline_us) {
    int64_t local;
    if (!bytes_to_i64(call->argv[1], &local))
        reply_not_integer(call);
    else if (local < 0 || local > 1)
        resp_error(call->out, "ERR value is out of range, value must between 0 and 1");
    else if (!bytes_to_i64(call->argv[2], replicas) || *replicas < 0)
        resp_error(call->out, "ERR value is out of range, must be positive");
    else if (!call_deadline(call, call->argv[3], now_us, deadline_us))
        return false;
    else if (local && !config_bool(call->session->host->config, OPTION_APPENDONLY))
        resp_error(call->out, "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
    else
        return true;
    return false;
}

/* WAITAOF numlocal numreplicas timeout. Peers do not tell what they have synced to their disks. So a client that waits for replicas
 * waits until the timeout, and gets 0. A script's writes reach the log only when it ends. */
static void cmd_waitaof(struct call *call) {
    static const struct wait_reason SYNCED = {.name = "waitaof", .in_handler = true};
    int64_t replicas, deadline_us, now_us = node_now(call->node).mono_us;
    if (!read_waitaof(call, now_us, &replicas, &deadline_us)) return;
    if (replicas && now_us < deadline_us) {
        call_park(call, &SYNCED, deadline_us);
        return;
    }
    bool synced = !call->in_script && call->node->keeper && keeper_sync(call->node->keeper) == STATUS_OK;
    resp_array(call->out, 2);
    resp_integer(call->out, synced);
    resp_integer(call->out, 0);
}

static const struct command rows[] = {
    {"save", cmd_save, 1, COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_ALONE | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, NO_KEYS, "no_async_loading", "", "1.0.0",
     "O(N) for N keys", "Write a checkpoint and wait for it", .on_leaf = ON_LEAF_REFUSED},
    {"bgsave", cmd_bgsave, -1, COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "no_async_loading", "[SCHEDULE]", "1.0.0", "O(1)",
     "Start to write a checkpoint", .on_leaf = ON_LEAF_REFUSED},
    {"bgrewriteaof", cmd_bgrewriteaof, 1, COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "no_async_loading", "", "1.0.0", "O(1)",
     "Start to write a checkpoint, which replaces older logs", .on_leaf = ON_LEAF_REFUSED},
    {"lastsave", cmd_lastsave, 1, COMMAND_READ | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_ALONE, NO_KEYS,
     "stale fast -readonly @admin @dangerous nondeterministic_output", "", "1.0.0", "O(1)", "Get the Unix time of the last checkpoint"},
    {"waitaof", cmd_waitaof, 4, COMMAND_CLIENT | COMMAND_ALONE, NO_KEYS, "request_policy:all_shards response_policy:agg_min",
     "numlocal numreplicas timeout", "7.2.0", "O(1)",
     "Wait until the write-ahead log has what this client wrote", .fan_out = FAN_OUT_WRITES, .lost_reply = "*2\r\n:0\r\n:0\r\n"},
};
COMMAND_TABLE(persist_commands, "server", rows);
