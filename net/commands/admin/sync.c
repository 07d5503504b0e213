/* REPLCONF and SYNC as `redis-cli --rdb` sends them: the data of this node as a file that Redis loads (persist/rdb/export.h).
 *
 *   reply := "$EOF:" mark CRLF | file | mark             then the connection closes
 *
 * The client is parked meanwhile, and each call of the handler takes a few keys. They go to a spool first (sync_spool.h), in passes that end
 * when no key has moved during one (sync_rounds.h). The spool is then sent as fast as the client reads. If it has failed, the shards are read
 * once more instead, so a node with a full disk can still export.
 *
 * Once the file has begun, no error fits any more: the connection closes without the mark, and the log file has the reason.
 *
 * The decided keys are exported by the leader before the first pass (sync_decided.h), and are the last ones of the file. */
#include <inttypes.h>

#include "core/log.h"
#include "net/clients/session.h"
#include "net/commands/engine/patience.h"
#include "net/commands/engine/permit.h"
#include "net/commands/engine/slices.h"
#include "net/commands/admin/sync_decided.h"
#include "net/commands/admin/sync_rounds.h"
#include "net/commands/admin/sync_spool.h"
#include "net/routing/forwarding/forward.h"
#include "persist/disk/keeper.h"
#include "persist/rdb/export.h"

#define MARK_BYTES 40
#define FETCHED_TOGETHER 32U
#define CALL_US 1000 /* time slice of one handler call */
#define LOOK_US_MOST 50000

enum { WISH_MARK = 1, WISH_FILE_ONLY = 2, WISH_NO_KEYS = 4 }; /* session.sync_wishes */

static const char NO_REPLICAS[] = "ERR not supported: Redis cannot copy the data of this node as its replica; redis-cli --rdb exports it";

static void no_replicas(struct call *call) { resp_error(call->out, NO_REPLICAS); }

/* Returns an error, or NULL. */
static const char *take_wish(struct bytes name, struct bytes value, unsigned *wishes) {
    if (bytes_is(name, "capa")) {
        if (bytes_is(value, "eof")) *wishes |= WISH_MARK;
    } else if (bytes_is(name, "rdb-only")) {
        if (!bytes_is(value, "0") && !bytes_is(value, "1")) return "ERR rdb-only must be 0 or 1";
        *wishes = bytes_is(value, "1") ? *wishes | WISH_FILE_ONLY : *wishes & ~(unsigned)WISH_FILE_ONLY;
    } else if (bytes_is(name, "rdb-filter-only")) {
        if (!bytes_is(value, "functions")) return "ERR Unsupported rdb-filter-only option: only 'functions' is known";
        *wishes |= WISH_NO_KEYS;
    } else {
        return NO_REPLICAS;
    }
    return NULL;
}

/* REPLCONF [option value ...] */
static void cmd_replconf(struct call *call) {
    if (session_remote(call->session) && call->argc == 3 && bytes_is(call->argv[1], "decided-page")) {
        sync_decided_page(call);
        return;
    }
    unsigned wishes = call->session->sync_wishes;
    const char *error = call->argc % 2 ? NULL : ERROR_SYNTAX;
    for (size_t i = 1; i < call->argc && !error; i += 2) error = take_wish(call->argv[i], call->argv[i + 1], &wishes);
    if (error) {
        resp_error(call->out, error);
        return;
    }
    call->session->sync_wishes = (uint8_t)wishes;
    resp_status(call->out, "OK");
}

struct sync {
    struct rdb_export export;
    struct sync_decided decided;
    struct sync_rounds rounds;
    struct sync_spool spool;
    enum { SYNC_LOOKS, SYNC_SENDS, SYNC_SENT } stage;
    bool has_libraries; /* this pass has exported the function libraries */
    bool has_reply;     /* the file has the leader's last reply */
    uint32_t shard, shards;
    uint32_t self;    /* this node's replica; changes when the node drops its data */
    int64_t moved_us; /* time of the last progress */
    int64_t asked_us; /* start of the wait for the value `awaited`; 0: not waiting */
    uint64_t awaited;
    uint64_t pinned[FETCHED_TOGETHER];
    size_t pins;
    char mark[MARK_BYTES + 1];
};

static void unpin(struct node *node, struct sync *sync) {
    while (sync->pins) room_unpin(&node->room, sync->pinned[--sync->pins]);
}

/* The gate may end the command, too. A client must not wait for the rest of the file then. */
static void end_sync(struct session *s, void *state) {
    struct sync *sync = state;
    unpin(s->host->node, sync);
    sync_rounds_end(s->host->node, &sync->rounds);
    sync_spool_fini(&sync->spool);
    if (sync->stage != SYNC_LOOKS) s->closing = true;
    if (sync->stage == SYNC_SENDS) log_line(LOG_WARNING, "the export to %s has ended before its file was complete", s->peer);
}

static const struct wait_reason SYNC = {.name = "export", .state_bytes = sizeof(struct sync), .in_handler = true, .cancel = end_sync};

static const char EVICTED[] = "TRYAGAIN values were evicted here, and no other node has sent them in time. Export from a node without "
                              "maxmemory, or when all nodes are up and evicted-reads-ms is not 0";

static bool has_keys(const struct call *call) { return !(call->session->sync_wishes & WISH_NO_KEYS); }

static struct bytes ranges_of_shard(const struct sync *sync) {
    const struct buf *all = &sync->rounds.poll.ranges;
    size_t len = key_ranges_per_shard(sync->shards) / 8;
    return all->len ? bytes_of(all->data + sync->shard * len, len) : (struct bytes){0};
}

static bool spool_key(void *arg, const struct rdb_key *key) {
    struct sync *sync = arg;
    return sync_spool_add(&sync->spool, &sync->export, key, key_range_of(sync->shard, sync->shards, sync->export.cursor));
}

/* Fetches the next evicted keys of the locked shard. Returns false if the first of them has timed out. */
static bool fetch(const struct call *call, struct sync *sync) {
    int64_t patience_us = patience_of_writes_us(call->session->host);
    uint64_t hashes[FETCHED_TOGETHER];
    size_t count = rdb_export_evicted_in(&sync->export, call->node->shards[sync->shard], ranges_of_shard(sync), sync->shards, hashes,
                                         FETCHED_TOGETHER);
    if (!sync->asked_us || sync->awaited != hashes[0]) sync->asked_us = call->mono_us;
    sync->awaited = hashes[0];
    if (!patience_us || call->mono_us - sync->asked_us > patience_us) return false;
    if (sync->pins && hashes[0] <= sync->pinned[sync->pins - 1]) { /* some values of the last fetch are still missing */
        while (hashes[count - 1] > sync->pinned[sync->pins - 1]) count--;
    } else {
        unpin(call->node, sync);
        for (; sync->pins < count; sync->pins++) room_pin(&call->node->room, sync->pinned[sync->pins] = hashes[sync->pins]);
    }
    for (size_t i = 0; i < count; i++) room_fetch_to_read(call->node, sync->shard, hashes[i], call->mono_us);
    if (room_is_out_of_reach(call->node, sync->shard, hashes[0])) sync->export.passed = hashes[0] + 1;
    return true;
}

/* Takes some keys of the present shard, which is locked. Returns an error, or NULL. */
static const char *take_keys(const struct call *call, struct sync *sync, struct buf *out, bool *waits) {
    struct shard *shard = call->node->shards[sync->shard];
    *waits = call_meets_busy(call, shard);
    if (*waits) return NULL;
    enum rdb_progress progress =
        rdb_export_keys_in(&sync->export, shard, ranges_of_shard(sync), sync->shards, out ? out : &sync->spool.chunk);
    *waits = progress == RDB_EVICTED;
    if (progress == RDB_EVICTED) return fetch(call, sync) ? NULL : EVICTED;
    if (progress == RDB_UNKNOWN_TYPE)
        return "ERR a key has a type that this version of anneal does not know, or that Redis lacks. Export from a newer node, or use "
               "--backup";
    sync->asked_us = 0;
    if (progress == RDB_SHARD_DONE) {
        unpin(call->node, sync);
        sync->shard++;
    }
    return NULL;
}

/* Locks one shard for a moment, or sends a chunk of the spool. Returns an error, or NULL. */
static const char *step(const struct call *call, struct sync *sync, bool *waits) {
    struct node *node = call->node;
    struct buf *out = sync->stage == SYNC_SENDS ? call->out : NULL;
    uint32_t index = sync->has_libraries ? sync->shard : node->code.shard;
    const char *error = NULL;
    if (out && sync->has_libraries && !sync_spool_is_empty(&sync->spool))
        return sync_spool_send(&sync->spool, &sync->export, out) ? NULL : "ERR cannot read the temporary file in dir";
    *waits = !node_enter(node, index);
    if (*waits) return NULL;
    if (!sync->has_libraries && !out) sync->self = shard_self(node->shards[index]);
    if (shard_self(node->shards[index]) != sync->self) {
        error = "TRYAGAIN this node has dropped its data during the export, since the others had declared it gone";
    } else if (sync->has_libraries) {
        error = take_keys(call, sync, out, waits);
    } else {
        rdb_export_libraries(&sync->export, node->shards[index], out);
        sync->has_libraries = true;
        sync->shard = out && sync->spool.has_failed ? 0 : sync->shards; /* the first pass begins with a round */
    }
    node_unlock(node, index);
    sync_spool_flush(&sync->spool);
    return error;
}

static bool is_pass_done(const struct call *call, const struct sync *sync) {
    return sync->has_libraries && sync->shard == call->node->shard_count &&
           (sync->stage == SYNC_LOOKS || sync_spool_is_empty(&sync->spool));
}

static void take_decided(const struct call *call, struct sync *sync, struct buf *out) {
    if (has_keys(call)) sync_decided_take(call, &sync->decided, &sync->export, out);
}

static bool is_decided(const void *rule, unsigned database, struct bytes name) {
    return rule_stored_kind(rule, database, name) == KEYS_DECIDED;
}

static void begin_file(const struct call *call, struct sync *sync) {
    struct rng rng = call_rng(call);
    for (size_t i = 0; i < MARK_BYTES; i++) sync->mark[i] = "0123456789abcdef"[rng_below(&rng, 16)];
    buf_printf(call->out, "$EOF:%s\r\n", sync->mark);
    take_decided(call, sync, NULL);
    rdb_export_begin(&sync->export, call->out);
    sync->stage = SYNC_SENDS;
    sync->export.takes = NULL;
    sync->has_libraries = false;
}

/* Begins another pass, or starts to send the file. Returns false while members have yet to answer. */
static bool end_pass(const struct call *call, struct sync *sync) {
    enum round_result result = has_keys(call) && !sync->spool.has_failed ? sync_rounds_next(call, &sync->rounds) : ROUND_DONE;
    if (result == ROUND_READS) {
        if (sync->rounds.poll.ranges.len) sync_spool_begin_pass(&sync->spool, buf_bytes(&sync->rounds.poll.ranges));
        sync->shard = 0;
    } else if (result == ROUND_DONE) {
        sync_rounds_end(call->node, &sync->rounds);
        begin_file(call, sync);
    }
    return result != ROUND_WAITS;
}

/* Output would be held behind a forwarded request, so a call either takes a reply or asks for the next. Returns false after the last. */
static bool adds_decided(struct call *call, struct sync *sync) {
    if (sync->has_reply && sync->decided.asked == sync->decided.pages) return false;
    if (sync->has_reply) {
        sync_decided_ask(call, &sync->decided);
    } else {
        take_decided(call, sync, call->out);
        call_park(call, &SYNC, sync->moved_us = call->mono_us);
    }
    sync->has_reply = !sync->has_reply;
    return true;
}

static void end_file(const struct call *call, struct sync *sync) {
    rdb_export_end(&sync->export, call->out);
    buf_put_str(call->out, sync->mark);
    sync->stage = SYNC_SENT;
    log_line(LOG_NOTICE, "exported %" PRIu64 " keys to %s", sync->export.keys, call->session->peer);
    const char *doubt = sync->spool.has_failed ? "dir cannot take a temporary copy" : sync->rounds.doubt;
    if (doubt)
        log_line(LOG_WARNING, "that export may lack a key that was renamed meanwhile, since %s. --backup takes a complete copy", doubt);
}

static void fail(const struct call *call, const struct sync *sync, const char *error) {
    if (sync->stage == SYNC_SENDS) log_line(LOG_WARNING, "the export to %s has failed: %s", call->session->peer, error);
    resp_error(call->out, error);
}

/* The output of the final call counts as the reply, and key data could look like an error. So the final call sends no keys. */
static void go_on(struct call *call, struct sync *sync) {
    const char *error = call->session->wait.deadline_us ? NULL : "UNBLOCKED the export was ended by CLIENT UNBLOCK";
    size_t before = call->out->len;
    bool waits = before >= RDB_EXPORT_BYTES;
    sync->export.now_ms = call->now_ms;
    if (!error && !waits && is_pass_done(call, sync) && sync->stage == SYNC_SENDS) {
        if (!adds_decided(call, sync)) end_file(call, sync);
        return;
    }
    if (!error && !waits && is_pass_done(call, sync)) waits = !end_pass(call, sync);
    for (bool more = !error && !waits; more;) {
        error = step(call, sync, &waits);
        if (!waits || call->out->len > before) sync->moved_us = call->mono_us;
        more = !error && !waits && !is_pass_done(call, sync) && call->out->len < RDB_EXPORT_BYTES &&
               node_now(call->node).mono_us - call->mono_us < CALL_US;
    }
    if (error) {
        call->out->len = before;
        fail(call, sync, error);
        return;
    }
    int64_t look_us = waits ? 1 + (call->mono_us - sync->moved_us) / 4 : 0;
    call_park(call, &SYNC, node_now(call->node).mono_us + (look_us < LOOK_US_MOST ? look_us : LOOK_US_MOST));
}

/* Returns an error, or NULL. */
static const char *refusal(const struct call *call) {
    const struct session *s = call->session;
    if (!(s->sync_wishes & WISH_FILE_ONLY)) return NO_REPLICAS;
    if (!permit_reads_all(call)) return "NOPERM this user has no permissions to read all keys, and 'sync' returns all of them";
    if (!(s->sync_wishes & WISH_MARK)) return "ERR the length of the file is not known beforehand, so SYNC needs REPLCONF capa eof";
    if (s->subscriber || s->tracking || atomic_load(&s->monitors) || s->reply_mode != REPLY_ON)
        return "ERR SYNC needs a connection of its own, without messages or CLIENT REPLY";
    return NULL;
}

static void cmd_sync(struct call *call) {
    struct sync *sync = wait_state(call->session, &SYNC);
    const char *error = session_remote(call->session) ? NULL : refusal(call);
    if (error) {
        resp_error(call->out, error);
    } else if (session_remote(call->session)) {
        sync_decided_export(call);
    } else if (sync) {
        go_on(call, sync);
    } else {
        sync = call_park(call, &SYNC, call->mono_us);
        sync->export = (struct rdb_export){.replicas = call->node->replicas, .order = databases_order(&call->node->databases)};
        sync->export.arg = host_rule(call->session->host);
        sync->export.skips = sync->export.arg ? is_decided : NULL;
        sync->export.takes = spool_key;
        sync->export.taker = sync;
        sync->shards = call->node->shard_count;
        sync->spool.disk = call->node->keeper ? &keeper_config_of(call->node->keeper)->disk : NULL;
        sync->moved_us = call->mono_us;
    }
}

#define OF_ADMINS (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"replconf", cmd_replconf, -1, OF_ADMINS | COMMAND_LOADING, NO_KEYS, "stale allow_busy syscmd", "", "3.0.0", "O(1)",
     "Say what SYNC is to send, as redis-cli --rdb does", .import = IMPORT_IGNORED, .on_http = ON_HTTP_REFUSED},
    {"sync", cmd_sync, 1, OF_ADMINS | COMMAND_NO_MULTI, NO_KEYS, "no_async_loading", "", "1.0.0", "O(N) for N elements of all keys",
     "Get all data as a file that Redis loads, for redis-cli --rdb", .fan_out = FAN_OUT_EXPORT, .on_leaf = ON_LEAF_REFUSED,
     .on_http = ON_HTTP_REFUSED},
    {"psync", no_replicas, -3, OF_ADMINS | COMMAND_LOADING, NO_KEYS, "no_async_loading no_multi -loading", "replicationid offset [arg ...]",
     "2.8.0", "O(1)", "Always an error: Redis cannot be a replica of this node", .on_leaf = ON_LEAF_REFUSED},
};
COMMAND_TABLE(sync_commands, "server", rows);
