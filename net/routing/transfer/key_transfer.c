#include "net/routing/transfer/key_transfer.h"

#include <assert.h>

#include "core/minmax.h"
#include "net/engine/reply_limit.h"
#include "net/engine/rdb_values.h"

/* ------------------------------------------------------------------ reading */

void key_transfer_read_head(const struct rdb_key *k, struct key_transfer *t) {
    t->kind = key_type(k->shard, k->key) == KEY_STRING ? TRANSFER_STRING : TRANSFER_DUMP;
    t->name = key_name(k->key);
    t->until_ms = key_expiry(k->key);
    t->has_note = shard_read_note(k->shard, k->key, &t->note);
    t->uses = 0;
    t->groups = t->dump = (struct buf){0};
}

void key_transfer_read_attributes(const struct rdb_key *key, struct key_transfer *out) {
    key_transfer_read_head(key, out);
    if (key_type(key->shard, key->key) == KEY_STREAM) rdb_put_groups(&out->groups, key, true);
}

bool key_transfer_read(const struct rdb_key *key, enum dump_reader reader, struct key_transfer *out) {
    key_transfer_read_head(key, out);
    if (out->kind == TRANSFER_DUMP && !dump_value(key, reader, &out->dump)) return false;
    out->value = out->kind == TRANSFER_DUMP ? buf_bytes(&out->dump) : key_string(key->shard, key->key, &out->scratch);
    return true;
}

void key_transfer_fini(struct key_transfer *t) {
    buf_fini(&t->groups);
    buf_fini(&t->dump);
}

/* ------------------------------------------------------------------ records */

static void pack_head(struct buf *out, enum transfer_kind kind, struct bytes name, int64_t until_ms) {
    pack_number(out, kind);
    pack_text(out, name);
    pack_number(out, until_ms == EXPIRY_NEVER ? 0 : (uint64_t)until_ms);
}

static void pack_note(struct buf *out, const struct note *note) {
    pack_number(out, note->flags);
    pack_number(out, note->stale);
    pack_number(out, note->tag_count);
    for (uint32_t i = 0; i < note->tag_count; i++) {
        pack_number(out, note->tags[i].hash);
        pack_number(out, note->tags[i].clock);
    }
}

void key_transfer_pack(const struct key_transfer *t, struct buf *out) {
    pack_head(out, t->kind, t->name, t->until_ms);
    pack_number(out, 2 * t->uses + t->has_note);
    if (t->has_note) pack_note(out, &t->note);
    pack_text(out, t->value);
}

void key_transfer_pack_revocation(const struct revoked_key *key, bool with_owner, struct buf *out) {
    pack_head(out, with_owner ? TRANSFER_REVOKED_BY : TRANSFER_REVOKED, key->name, key->until_ms);
    if (with_owner) pack_number(out, key->owner);
}

static void unpack_note(struct unpacker *u, struct note *note) {
    note->flags = (uint32_t)unpack_at_most(u, UINT32_MAX);
    note->stale = unpack_at_most(u, INT64_MAX);
    for (size_t left = unpack_count(u); left; left--) {
        struct tag tag = {.hash = unpack_number(u)};
        tag.clock = unpack_at_most(u, INT64_MAX);
        if (!note_add_tag(note, tag)) unpack_fail(u);
    }
}

bool key_transfer_unpack(struct unpacker *u, struct key_transfer *out) {
    if (!unpack_more(u)) return false;
    *out = (struct key_transfer){.kind = (enum transfer_kind)unpack_at_most(u, TRANSFER_SLICE)};
    out->name = unpack_text(u);
    out->until_ms = (int64_t)unpack_at_most(u, key_transfer_revokes(out) ? INT64_MAX / 2 : INT64_MAX);
    out->owner = out->kind == TRANSFER_REVOKED_BY ? owner_of_clock(unpack_number(u)) : OWNER_UNKNOWN;
    if (database_of(out->name) >= DATABASES_MAX) unpack_fail(u);
    if (key_transfer_revokes(out)) return !u->bad;
    if (!out->until_ms) out->until_ms = EXPIRY_NEVER;
    unsigned mark = (unsigned)unpack_at_most(u, UINT8_MAX);
    out->uses = mark / 2;
    out->has_note = mark % 2;
    if (out->has_note) unpack_note(u, &out->note);
    out->value = unpack_text(u);
    if (out->kind == TRANSFER_SLICE) key_slices_unpack(u, out);
    return !u->bad;
}

/* ------------------------------------------------------------------ writing */

void key_transfer_write_attributes(const struct call *call, const struct place *to, const struct key_transfer *t, bool with_expiry) {
    if (t->groups.len) {
        struct rdb_value value;
        bool is_read = rdb_read_groups(buf_bytes(&t->groups), &value);
        assert(is_read);
        restore_groups(call, to, &value);
        rdb_value_fini(&value);
    }
    if (t->has_note) shard_write_note(to->shard, to->ref, &t->note, call->now_ms);
    if (with_expiry) shard_expire(to->shard, to->ref, t->until_ms, call->now_ms);
}

static bool write_dump(struct call *call, struct place *to, const struct key_transfer *t, int64_t until_ms) {
    struct rdb_value value;
    size_t work;
    if (!restore_read(call, t->value, &value, &work)) return false;
    if (!to->key) shard_remove(to->shard, to->ref, REMOVAL_REPLACED, call->now_ms); /* it may be evicted, or not looked up */
    restore_value(call, to, &value, until_ms);
    rdb_value_fini(&value);
    reply_limit_release(call, work);
    return true;
}

bool key_transfer_write(struct call *call, struct place *to, const struct key_transfer *t) {
    if (t->kind == TRANSFER_SLICE) return key_slices_write(call, to, t);
    if (key_transfer_revokes(t)) {
        shard_revoke(to->shard, to->ref, t->until_ms, t->owner, call->now_ms);
    } else if (t->until_ms > call->now_ms || t->is_hidden) { /* the source may delete its key before it sends the event `expired` */
        int64_t until_ms = max_i64(t->until_ms, call->now_ms + 1);
        shard_repeat_lift(to->shard, to->ref.hash, call->now_ms);
        if (t->kind == TRANSFER_STRING)
            shard_set_until(to->shard, to->ref, t->value, until_ms, call->now_ms);
        else if (!write_dump(call, to, t, until_ms))
            return false;
        key_transfer_write_attributes(call, to, t, until_ms != t->until_ms);
    }
    return true;
}

/* --------------------------------------------------------------- key stage */

#define GROWTH_MOST 16U /* short elements take many times more memory than their records */

struct staged_record {
    struct fifo_link link;
    size_t len;
    uint8_t data[];
};

static void count(struct key_stage *s, struct node *node, uint64_t bytes) {
    atomic_fetch_add(&node->staged_bytes, bytes - s->counted);
    mem_tell(&node->memory, s->counted, bytes);
    s->counted = bytes;
}

static void append(struct key_stage *s, struct bytes record) {
    struct staged_record *r = mem_alloc(sizeof *r + record.len);
    *r = (struct staged_record){.len = record.len};
    memcpy(r->data, record.data, record.len);
    fifo_add(&s->records, &r->link, r);
    s->bytes += record.len;
}

bool key_stage_add(struct key_stage *s, struct node *node, struct bytes records) {
    struct unpacker u = {records, false};
    for (struct key_transfer t; key_transfer_unpack(&u, &t); records = u.rest) {
        if (s->is_whole || key_transfer_revokes(&t) || (t.kind == TRANSFER_SLICE && !t.slice.type)) return false;
        if (t.kind != TRANSFER_SLICE || t.slice.is_first)
            key_stage_fini(s, node);
        else if (!s->records.first)
            return false;
        append(s, bytes_of(records.data, records.len - u.rest.len));
        s->is_whole = !key_transfer_goes_on(&t);
        s->key_bytes = t.slice.key_bytes;
    }
    if (s->key_bytes) count(s, node, max_u64(s->bytes, min_u64(s->key_bytes, GROWTH_MOST * s->bytes)));
    return s->records.first && !u.bad;
}

void key_stage_peek(const struct key_stage *s, struct key_transfer *out) {
    const struct staged_record *r = fifo_first(&s->records);
    bool is_read = key_transfer_unpack(&(struct unpacker){bytes_of(r->data, r->len), false}, out);
    assert(is_read);
}

void key_stage_pop(struct key_stage *s, struct node *node) {
    struct staged_record *r = fifo_pop(&s->records);
    count(s, node, s->records.first ? s->counted - s->counted * r->len / s->bytes : 0);
    s->bytes -= r->len;
    mem_free(r);
    if (!s->records.first) *s = (struct key_stage){0};
}

void key_stage_fini(struct key_stage *s, struct node *node) {
    while (s->records.first) key_stage_pop(s, node);
}
