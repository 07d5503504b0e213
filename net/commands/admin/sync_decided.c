#include "net/commands/admin/sync_decided.h"

#include "net/consensus/destination.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward.h"

#define PAGE_BYTES (2U << 20)
#define REPLY_BYTES_MAX (UINT64_C(1) << 32) /* applies below format level 3, where one reply is copied several times */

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

void sync_decided_export(struct call *call) {
    struct node *node = call->node;
    struct rdb_export export = {.replicas = node->replicas, .order = databases_order(&node->databases), .now_ms = call->now_ms};
    export.arg = host_rule(call->session->host);
    export.skips = export.arg ? is_merged : NULL;
    struct spool *keys = export_all(call, &export);
    size_t reply_at = call->out->len;
    bool has_pages = spool_chunks(keys) > 1 && gossip_level(call->session->host->front->node->gossip) >= LEVEL_RAFT_PARTS;
    keep_export(call->session, has_pages ? keys : NULL);
    if (!keys) {
        resp_error(call->out, "ERR a decided key has a type that the leader's version of anneal does not know, or that Redis lacks");
    } else if (!has_pages && spool_bytes(keys) > REPLY_BYTES_MAX) {
        resp_error(call->out, "ERR an export of more than 4 GiB of decided keys needs format level 3; send ANNEAL UPGRADE");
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

void sync_decided_page(struct call *call) {
    struct spool *keys = call->session->routing->export;
    struct unpacker u = {call->argv[call->argc - 1], false};
    uint64_t page = unpack_number(&u);
    if (call_fail_if(call, u.bad || page >= spool_chunks(keys), "TRYAGAIN the connection to the leader was lost during the export")) return;
    buf_put_byte(call->out, '+');
    put_pages(call, call->out->len - 1, keys, page, page + 1);
    if (page + 1 == spool_chunks(keys)) keep_export(call->session, NULL);
}

/* --------------------------------------------------------- the client's node */

void sync_decided_take(const struct call *call, struct sync_decided *d, struct rdb_export *export, struct buf *out) {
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

void sync_decided_ask(struct call *call, struct sync_decided *d) {
    struct buf page = {0};
    pack_number(&page, d->asked++);
    const struct bytes argv[] = {bytes_str("REPLCONF"), bytes_str("decided-page"), buf_bytes(&page)};
    fan_out_ask_leader(call, argv, sizeof argv / sizeof *argv);
    buf_fini(&page);
}
