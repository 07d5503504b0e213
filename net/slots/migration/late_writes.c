#include "net/slots/migration/late_writes.h"

#include "lattice/cache/key_age.h"
#include "lattice/replication/quiet.h"
#include "net/routing/key_transfer.h"

static bool has_fields(uint64_t type) { return type == KEY_HASH || type == KEY_SET; }

void late_writes_pack(struct node *node, struct shard *shard, struct key *key, int64_t after_ms, struct buf *out) {
    struct key_age age = key_age_of(shard, key);
    enum key_type type = key_type(shard, key);
    struct key_transfer t;
    struct scratch scratch;
    struct buf fields = {0};
    size_t at = 0;
    if (age.oldest_ms <= after_ms) return;
    if (!key_transfer_read(&(struct rdb_key){shard, key, node->replicas, node_now(node).wall_ms}, &t)) return;
    bool merges = !age.has_increments && (type == KEY_STRING || (has_fields(type) && !key_has_field_expiries(key)));
    for (const struct field *f; merges && has_fields(type) && (f = key_field_next(key, type, &at));) {
        pack_text(&fields, field_name(f));
        pack_text(&fields, field_value(shard, type, f, &scratch));
    }
    key_transfer_pack(&t, out);
    pack_number(out, merges ? type : 0U);
    pack_number(out, (uint64_t)age.oldest_ms);
    pack_text(out, buf_bytes(&fields));
    buf_fini(&fields);
    key_transfer_fini(&t);
}

struct record {
    struct key_transfer key;
    uint64_t type;
    int64_t written_ms;
    struct bytes fields;
};

static bool unpack_record(struct unpacker *u, struct record *out) {
    if (!key_transfer_unpack(u, &out->key)) return false;
    out->type = unpack_number(u);
    out->written_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    out->fields = unpack_text(u);
    if (out->key.kind != TRANSFER_STRING && out->key.kind != TRANSFER_DUMP) unpack_fail(u);
    if (out->type && out->type != KEY_STRING && !has_fields(out->type)) unpack_fail(u);
    return !u->bad;
}

static bool merge_fields(const struct place *to, const struct record *r, bool is_newer, int64_t now_ms) {
    enum key_type type = (enum key_type)r->type;
    for (struct unpacker u = {r->fields, false}; unpack_more(&u);) {
        struct bytes name = unpack_text(&u), value = unpack_text(&u);
        if (u.bad) return false;
        const struct key *key = shard_peek(to->shard, to->ref, now_ms);
        if (!key || (!is_newer && key_field(to->shard, key, type, name))) continue;
        shard_write_field(to->shard, to->ref, type, name, type == KEY_HASH ? value : (struct bytes){0}, now_ms);
    }
    return true;
}

static bool merge(struct call *call, struct place *to, const struct record *r) {
    if (shard_revoked_until(to->shard, to->ref.hash) > r->written_ms || shard_has_ghosts(to->shard, to->ref.hash)) return true;
    struct key *key = shard_peek_hash(to->shard, to->ref.hash, call->now_ms);
    if (!key || key_is_purged(to->shard, key)) return key_transfer_write(call, to, &r->key);
    if (key_type(to->shard, key) != r->type) return true;
    struct key_age age = key_age_of(to->shard, key);
    bool is_newer = !age.has_increments && r->written_ms > age.newest_ms;
    return has_fields(r->type) ? merge_fields(to, r, is_newer, call->now_ms) : !is_newer || key_transfer_write(call, to, &r->key);
}

enum slice_result late_writes_merge(struct node *node, uint32_t shard, struct bytes records) {
    struct now now = node_now(node);
    struct buf error = {0};
    struct call call = {.node = node, .out = &error, .now_ms = now.wall_ms, .mono_us = now.mono_us};
    struct unpacker u = {records, false};
    if (!node_enter(node, shard)) return SLICE_WAITS;
    bool is_quiet = shard_ask_quiet(node->shards[shard], NULL, now.mono_us);
    for (struct record r; is_quiet && unpack_record(&u, &r);) {
        struct place to = {.shard = node->shards[shard]};
        if (node_locate(node, r.key.name, &to.ref) != shard || !merge(&call, &to, &r)) unpack_fail(&u);
    }
    node_unlock(node, shard);
    buf_fini(&error);
    return u.bad ? SLICE_FAILED : is_quiet ? SLICE_DONE : SLICE_WAITS;
}
