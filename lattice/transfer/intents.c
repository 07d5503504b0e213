#include "lattice/transfer/intents.h"

#include "lattice/cache/writes.h"

static struct key_ref hash_ref(const struct shard *shard) { return shard_ref(shard, bytes_str(DATABASE_HEAD "\xffintents")); }

static struct buf field_of(const struct intent *intent) {
    struct buf field = {0};
    pack_number(&field, intent->writer.node);
    pack_number(&field, intent->writer.incarnation);
    pack_number(&field, intent->moves);
    pack_text(&field, intent->source);
    pack_text(&field, intent->target);
    return field;
}

void intent_write(struct shard *shard, const struct intent *intent, int64_t now_ms) {
    struct buf field = field_of(intent), value = {0};
    pack_number(&value, shard->clock);
    shard_set_field(shard, hash_ref(shard), buf_bytes(&field), buf_bytes(&value), now_ms);
    buf_fini(&field);
    buf_fini(&value);
}

bool intent_remove(struct shard *shard, const struct intent *intent, int64_t now_ms) {
    struct buf field = field_of(intent);
    bool was_there = shard_remove_field(shard, hash_ref(shard), KEY_HASH, buf_bytes(&field), now_ms);
    buf_fini(&field);
    return was_there;
}

void intents_list(struct shard *shard, int64_t now_ms, struct buf *out) {
    const struct key *key = shard_peek(shard, hash_ref(shard), now_ms);
    struct scratch scratch;
    size_t at = 0;
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &at));) {
        buf_put_bytes(out, field_name(field));
        buf_put_bytes(out, field_value(shard, KEY_HASH, field, &scratch));
    }
}

bool intent_unpack(struct unpacker *u, struct intent *out) {
    out->writer.node = unpack_number(u);
    out->writer.incarnation = unpack_number(u);
    out->moves = unpack_at_most(u, 1);
    out->source = unpack_text(u);
    out->target = unpack_text(u);
    out->clock = unpack_number(u);
    return !u->bad && database_of(out->source) < DATABASES_MAX && database_of(out->target) < DATABASES_MAX;
}

static bool is_newer(struct write w, void *clock) { return clock_of(w.clock) > *(const uint64_t *)clock; }
static bool is_older(struct write w, void *clock) { return !is_newer(w, clock); }

enum source_fate intent_source_fate(const struct intent *intent, const struct key *source) {
    uint64_t clock = intent->clock;
    if (!source || each_write(source, is_newer, &clock)) return SOURCE_GONE;
    return each_write(source, is_older, &clock) ? SOURCE_UNWRITTEN : SOURCE_WRITTEN;
}
