/* REPLCONF and SYNC as `redis-cli --rdb` sends them: the data of this node as a file that Redis loads (persist/rdb/export.h).
 *
 *   reply := "$EOF:" mark CRLF | file | mark             then the connection closes
 *
 * The client is parked meanwhile, and each call of the handler takes a few keys. They go to a spool first, in passes that end
 * when no key has moved during one. The spool is then sent as fast as the client reads. If it has failed, the shards are read
 * once more instead, so a node with a full disk can still export.
 *
 * Once the file has begun, no error fits any more: the connection closes without the mark, and the log file has the reason.
 *
 * The decided keys are exported by the leader before the first pass, and are the last ones of the file. */
#include <inttypes.h>
#include <stdio.h>

#include "core/log.h"
#include "gossip/services/catch_up.h"
#include "gossip/services/touched.h"
#include "gossip/services/trips.h"
#include "net/clients/session.h"
#include "net/engine/patience.h"
#include "net/engine/permit.h"
#include "net/engine/slices.h"
#include "net/decided/destination.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward.h"
#include "persist/crc32c.h"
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

/* The decided keys in the file of SYNC. The leader exports all of them at one moment. It keeps a long
 * export on its disk, and the client's node fetches that in pages.
 *
 *   SYNC                     -> "+" version count keys [pages]       packed as core/pack.h says; `keys` is empty if there are pages
 *   REPLCONF decided-page N  -> "+" bytes */

/* The state at the client's node. Starts as {0}. */
struct sync_decided {
    uint64_t pages, asked;
};

#define PAGE_BYTES (2U << 20)

/* ---------------------------------------------------------------- the leader */

/* Returns NULL if a key has a type that cannot be exported. */
static struct spool *export_all(const struct call *call, struct rdb_export *export) {
    struct spool_config config = voter_spool_config(atomic_load(&host_consensus(call->session->host->front)->voter));
    config.chunk_bytes = config.memory_bytes = PAGE_BYTES;
    struct spool *keys = spool_new(&config);
    struct buf page = {0};
    enum rdb_progress progress = RDB_GOES_ON;
    export->more_bytes = PAGE_BYTES / 2;
    shard_lock(call->node->shards[0]);
    while (progress == RDB_GOES_ON) {
        progress = rdb_export_keys(export, call->node->shards[0], &page);
        if (progress == RDB_GOES_ON && page.len < export->more_bytes) continue;
        spool_append(keys, buf_bytes(&page));
        page.len = 0;
    }
    shard_unlock(call->node->shards[0]);
    buf_fini(&page);
    if (progress == RDB_SHARD_DONE) return keys;
    spool_drop(keys);
    return NULL;
}

/* Appends pages to the reply that begins at `reply_at`, or replaces that by an error. */
static void put_pages(const struct call *call, size_t reply_at, struct spool *keys, size_t from, size_t to) {
    while (from < to && spool_read(keys, from, call->out)) from++;
    if (from == to) return;
    call->out->len = reply_at;
    resp_error(call->out, "ERR the leader cannot read the exported decided keys back; check its disk");
}

static void keep_export(struct session *s, struct spool *keys) {
    spool_drop(s->routing->export);
    s->routing->export = spool_keep(keys);
}

/* True for the leader's copy of a merged key, which a change of decided-keys has made or left behind. */
static bool is_merged(const void *rule, unsigned database, struct bytes name) {
    return rule_stored_kind(rule, database, name) == KEYS_MERGED;
}

/* The Raft leader's handlers for these two requests. */
static void sync_decided_export(struct call *call) {
    struct node *node = call->node;
    struct rdb_export export = {.replicas = node->replicas, .order = databases_order(&node->databases), .now_ms = call->now_ms};
    export.arg = host_rule(call->session->host);
    export.skips = export.arg ? is_merged : NULL;
    struct spool *keys = export_all(call, &export);
    size_t reply_at = call->out->len;
    bool has_pages = spool_chunks(keys) > 1;
    keep_export(call->session, has_pages ? keys : NULL);
    if (!keys) {
        resp_error(call->out, "ERR a decided key has a type that the leader's version of anneal does not know, or that Redis lacks");
    } else {
        buf_put_byte(call->out, '+');
        pack_number(call->out, export.version);
        pack_number(call->out, export.keys);
        pack_number(call->out, has_pages ? 0 : spool_bytes(keys));
        if (has_pages)
            pack_number(call->out, spool_chunks(keys));
        else
            put_pages(call, reply_at, keys, 0, spool_chunks(keys));
    }
    spool_drop(keys);
}

static void sync_decided_page(struct call *call) {
    struct spool *keys = call->session->routing->export;
    struct unpacker u = {call->argv[call->argc - 1], false};
    uint64_t page = unpack_number(&u);
    if (call_fail_if(call, u.bad || page >= spool_chunks(keys), "TRYAGAIN the connection to the leader was lost during the export")) return;
    buf_put_byte(call->out, '+');
    put_pages(call, call->out->len - 1, keys, page, page + 1);
    if (page + 1 == spool_chunks(keys)) keep_export(call->session, NULL);
}

/* --------------------------------------------------------- the client's node */

/* Appends the leader's last reply to the file. `out` is NULL in the first pass. */
static void sync_decided_take(const struct call *call, struct sync_decided *d, struct rdb_export *export, struct buf *out) {
    struct bytes reply = fan_out_others(call);
    if (!reply.len) return;
    struct unpacker u = {bytes_of(reply.data + 1, reply.len - 1), false};
    if (d->asked) {
        rdb_export_keys_of(export, 0, 0, u.rest, out);
        return;
    }
    unsigned version = (unsigned)unpack_at_most(&u, UINT8_MAX);
    uint64_t count = unpack_number(&u);
    rdb_export_keys_of(export, version, count, unpack_text(&u), out);
    d->pages = unpack_more(&u) ? unpack_number(&u) : 0;
}

/* Requests the next page, and parks the client. */
static void sync_decided_ask(struct call *call, struct sync_decided *d) {
    struct buf page = {0};
    pack_number(&page, d->asked++);
    const struct bytes argv[] = {bytes_str("REPLCONF"), bytes_str("decided-page"), buf_bytes(&page)};
    fan_out_ask_leader(call, argv, sizeof argv / sizeof *argv);
    buf_fini(&page);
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

/* Finds the keys that an export must read again, by the rounds of a backup (net/tools/backup/take.c): those that RENAME and other writes of
 * several keys have touched during the last pass, on any member that is up. No shard may be locked. */

/* Starts as {0}. */
struct sync_rounds {
    enum { ROUND_IDLE, ROUND_POLLS, ROUND_CATCHES_UP } stage;
    struct touched_poll poll; /* has the key ranges of the next pass; empty: all keys */
    struct catch_up catch_up;
    uint64_t members;
    int64_t began_us, read_us, pass_us; /* the start of the last round and pass; the length of the pass before */
    bool is_impatient;                  /* a member has not answered in time */
    const char *doubt;                  /* why the file may lack a renamed key; NULL: no doubt */
};

enum round_result { ROUND_WAITS, ROUND_READS, ROUND_DONE };

#define PASSES_MOST 10U
#define SHORT_PASS_US 2000000
#define PAUSE_MS_LEAST 500U
#define PATIENCE_US 5000000

static void set_poll(struct sync_rounds *r, uint64_t round, uint64_t pause_ms) {
    buf_fini(&r->poll.ranges);
    buf_fini(&r->catch_up.tokens);
    r->poll = (struct touched_poll){r->poll.backup, round, pause_ms, .skips_down = true};
    r->catch_up = (struct catch_up){.skips_down = true};
}

/* A write may be under way when a pause begins, so two passes in a row pause writes. The third does not. */
static void begin_round(const struct call *call, struct sync_rounds *r) {
    struct rng rng = call_rng(call);
    uint64_t passes = r->poll.round;
    bool pauses = passes && (passes - 1) % 3 && call->mono_us - r->read_us <= SHORT_PASS_US;
    if (!passes) r->poll.backup = rng_next(&rng);
    set_poll(r, passes + 1, pauses ? PAUSE_MS_LEAST + 2 * (uint64_t)(call->mono_us - r->began_us) / 1000 : 0);
    r->began_us = call->mono_us;
    r->stage = ROUND_POLLS;
}

static bool waits_for(const struct call *call, struct sync_rounds *r, uint64_t member) {
    if (!member || r->is_impatient) return false;
    r->is_impatient = call->mono_us >= r->began_us + PATIENCE_US + 8 * gossip_trip_us(call->node->gossip);
    if (r->is_impatient) r->doubt = "a member has not sent its writes in time";
    return !r->is_impatient;
}

static bool needs_pass(struct sync_rounds *r) {
    int64_t pass_us = r->began_us - r->read_us;
    bool is_vain = r->poll.round > 2 && pass_us > SHORT_PASS_US && pass_us > r->pass_us / 10 * 9;
    if (r->poll.members != r->members && !r->is_impatient) key_ranges_add_all(&r->poll.ranges); /* a departed node's keys are unknown */
    if (!r->poll.ranges.len) return false;
    r->pass_us = pass_us;
    if (r->poll.round <= PASSES_MOST && !is_vain) return true;
    r->doubt = "clients move data between keys faster than it follows";
    return false;
}

/* Call it before the first pass and after each, until it does not wait. */
static enum round_result sync_rounds_next(const struct call *call, struct sync_rounds *r) {
    struct gossip *g = call->node->gossip;
    if (r->stage == ROUND_IDLE) begin_round(call, r);
    if (r->stage == ROUND_POLLS) {
        if (waits_for(call, r, touched_poll(g, &r->poll, call->mono_us))) return ROUND_WAITS;
        touched_poll_stop(g, &r->poll);
        if (r->poll.round > 1 && !needs_pass(r)) return ROUND_DONE;
        r->members = r->poll.members;
        r->stage = ROUND_CATCHES_UP;
    }
    struct now now = {call->now_ms, call->mono_us};
    if (waits_for(call, r, gossip_catch_up(g, &r->catch_up, now, now.mono_us + PATIENCE_US))) return ROUND_WAITS;
    r->read_us = call->mono_us;
    r->stage = ROUND_IDLE;
    return ROUND_READS;
}

/* Idempotent.
 * Awaits no answer, since key tracking and write pauses time out anyway. */
static void sync_rounds_end(struct node *node, struct sync_rounds *r) {
    if (!r->poll.round) return;
    touched_poll_stop(node->gossip, &r->poll);
    set_poll(r, UINT64_MAX, 0);
    touched_poll(node->gossip, &r->poll, node_now(node).mono_us);
    touched_poll_stop(node->gossip, &r->poll);
    set_poll(r, 0, 0);
}

/* Keeps the keys of an export until its last pass has ended, since an RDB file cannot take a key back.
 *
 * One chunk is in memory, and the others are in a temporary file without a name. They are read from the end, and the file shrinks with each,
 * since deleting a large file at once would block the thread.
 *
 *   file := (chunk trailer)*        chunk := (head name type value)* */

/* The caller sets `disk`, which may be NULL, and zeroes the rest. */
struct sync_spool {
    const struct disk_port *disk;
    struct buf chunk;
    bool has_file, has_failed; /* after a failure, keys are dropped */
    int file;
    uint64_t file_bytes;
    uint8_t pass, *passes; /* for each key range, the last pass that has read it; NULL in the first one */
};

static inline bool sync_spool_is_empty(const struct sync_spool *s) { return !s->chunk.len && !s->file_bytes; }

#define SPARE_BYTES (UINT64_C(256) << 20) /* disk space kept free for the write-ahead log */

struct head {
    uint32_t range : 18, pass : 6, database : 8;
    uint32_t name_len;
    uint64_t value_len;
    int64_t expiry;
};
_Static_assert(KEY_RANGES <= 1 << 18, "a range fits into a head");

struct trailer {
    uint64_t len, crc;
};

static void sync_spool_fini(struct sync_spool *s) {
    if (s->has_file) s->disk->close(s->disk->self, s->file);
    buf_fini(&s->chunk);
    mem_free(s->passes);
    *s = (struct sync_spool){.has_failed = true};
}

/* False: unknown type. */
static bool sync_spool_add(struct sync_spool *s, struct rdb_export *e, const struct rdb_key *key, uint32_t range) {
    struct rdb_name name = rdb_export_name(e, key->key);
    struct head head = {range % KEY_RANGES, s->pass % 64U, (uint8_t)name.database, (uint32_t)name.name.len, .expiry = name.expiry};
    struct rdb_form form;
    size_t at = s->chunk.len;
    if (!rdb_form_of(key, &form) || form.type == RDB_TYPE_ELEMENTS) return false;
    if (form.version > e->version) e->version = form.version;
    if (s->has_failed) return true;
    buf_put(&s->chunk, &head, sizeof head);
    buf_put_bytes(&s->chunk, name.name);
    buf_put_byte(&s->chunk, form.type);
    rdb_put_value(&s->chunk, key, &form);
    head.value_len = s->chunk.len - at - sizeof head - head.name_len;
    memcpy(s->chunk.data + at, &head, sizeof head);
    return true;
}

static bool open_file(struct sync_spool *s) {
    static atomic_uint opened;
    char name[32];
    snprintf(name, sizeof name, "anneal-export.%u.tmp", atomic_fetch_add(&opened, 1));
    return s->has_file = s->disk->open_temporary(s->disk->self, name, &s->file) == STATUS_OK;
}

static bool write_chunk(struct sync_spool *s) {
    const struct disk_port *disk = s->disk;
    if (!disk || (disk->free_bytes && disk->free_bytes(disk->self) < s->chunk.len + SPARE_BYTES)) return false;
    buf_put(&s->chunk, &(struct trailer){s->chunk.len, crc32c(0, buf_bytes(&s->chunk))}, sizeof(struct trailer));
    s->file_bytes += s->chunk.len;
    return (s->has_file || open_file(s)) && disk->append(disk->self, s->file, buf_bytes(&s->chunk)) == STATUS_OK;
}

/* Writes the chunk if it is full; no shard may be locked. */
static void sync_spool_flush(struct sync_spool *s) {
    if (s->chunk.len < RDB_EXPORT_BYTES) return;
    if (!write_chunk(s)) sync_spool_fini(s);
    buf_fini(&s->chunk);
}

/* Drops the keys in these ranges. */
static void sync_spool_begin_pass(struct sync_spool *s, struct bytes ranges) {
    if (!s->pass++) s->passes = mem_zero(KEY_RANGES, 1);
    for (uint32_t range = 0; range < KEY_RANGES; range++)
        if (key_ranges_have(ranges, range)) s->passes[range] = s->pass;
}

static bool read_end(struct sync_spool *s, uint64_t len) {
    s->chunk.len = 0;
    if (len > s->file_bytes) return false;
    s->file_bytes -= len;
    return s->disk->read(s->disk->self, s->file, s->file_bytes, len, &s->chunk) == STATUS_OK && s->chunk.len == len;
}

static bool read_chunk(struct sync_spool *s) {
    struct trailer trailer;
    if (!read_end(s, sizeof trailer)) return false;
    memcpy(&trailer, s->chunk.data, sizeof trailer);
    return read_end(s, trailer.len) && crc32c(0, buf_bytes(&s->chunk)) == trailer.crc &&
           s->disk->cut(s->disk->self, s->file, s->file_bytes) == STATUS_OK;
}

/* Moves a chunk to the RDB file. False: the disk has failed. */
static MUST_CHECK bool sync_spool_send(struct sync_spool *s, struct rdb_export *e, struct buf *out) {
    struct head head;
    if (!s->chunk.len && !read_chunk(s)) return false;
    for (size_t at = 0; at < s->chunk.len; at += sizeof head + head.name_len + head.value_len) {
        memcpy(&head, s->chunk.data + at, sizeof head);
        struct rdb_name key = {head.database, bytes_of(s->chunk.data + at + sizeof head, head.name_len), head.expiry};
        if (!s->passes || s->passes[head.range] == head.pass)
            rdb_export_value(e, key, bytes_of(key.name.data + key.name.len, head.value_len), out);
    }
    buf_fini(&s->chunk);
    return true;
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
