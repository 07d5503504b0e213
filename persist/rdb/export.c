#include "persist/rdb/export.h"

#include "core/version.h"
#include "lattice/values/key_ranges.h"

enum { TYPE_STRING = 0, OP_LIBRARY = 0xf5, OP_AUX = 0xfa, OP_EXPIRY_MS = 0xfc, OP_DATABASE = 0xfe, OP_END = 0xff };

/* The hash that has the libraries, and the first letter of their fields (net/engine/code.h). */
#define CODE_KEY                                                                                                                           \
    DATABASE_HEAD "\xff"                                                                                                                   \
                  "scripts"
#define CODE_OF_LIBRARY 'l'

#define TAGS_A_CALL 1024U
#define LOOKS_MOST 4096U
#define DUMP_FOOTER_BYTES 10U

static void need(struct rdb_export *e, unsigned version) {
    if (version > e->version) e->version = version;
}

static void add_to_checksum(struct rdb_export *e, const struct buf *out, size_t from) {
    if (out->len > from) e->crc = rdb_crc64(e->crc, bytes_of(out->data + from, out->len - from));
}

void rdb_export_begin(struct rdb_export *e, struct buf *out) {
    size_t from = out->len;
    need(e, RDB_OF_REDIS_5_0);
    buf_printf(out, e->version == RDB_OF_VALKEY_9 ? "VALKEY%03u" : "REDIS%04u", e->version);
    buf_put_byte(out, OP_AUX);
    rdb_put_text(out, bytes_str("anneal-ver"));
    rdb_put_text(out, bytes_str(ANNEAL_VERSION));
    add_to_checksum(e, out, from);
}

void rdb_export_library(struct rdb_export *e, struct bytes code, struct buf *out) {
    need(e, RDB_OF_REDIS_7_0);
    if (!out) return;
    size_t from = out->len;
    buf_put_byte(out, OP_LIBRARY);
    rdb_put_text(out, code);
    add_to_checksum(e, out, from);
}

void rdb_export_libraries(struct rdb_export *e, struct shard *shard, struct buf *out) {
    const struct key *key = shard_peek(shard, shard_ref(shard, bytes_str(CODE_KEY)), e->now_ms);
    struct scratch scratch;
    size_t at = 0;
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &at));) {
        struct bytes name = field_name(field);
        if (name.len && name.data[0] == CODE_OF_LIBRARY) rdb_export_library(e, field_value(shard, KEY_HASH, field, &scratch), out);
    }
}

struct visit {
    struct rdb_export *export;
    struct shard *shard;
    struct buf *out;
    bool unknown;
};

static void put_name(struct rdb_export *e, struct rdb_name key, uint8_t type, struct buf *out) {
    if (key.database != e->database || !e->keys) {
        buf_put_byte(out, OP_DATABASE);
        rdb_put_length(out, key.database);
    }
    if (key.expiry != EXPIRY_NEVER) {
        buf_put_byte(out, OP_EXPIRY_MS);
        rdb_put_little_endian(out, (uint64_t)key.expiry, 8);
    }
    buf_put_byte(out, type);
    rdb_put_text(out, key.name);
    e->database = key.database;
    e->keys++;
}

void rdb_export_string(struct rdb_export *e, struct rdb_name key, struct bytes value, struct buf *out) {
    if (!out) return;
    size_t from = out->len;
    put_name(e, key, TYPE_STRING, out);
    rdb_put_text(out, value);
    add_to_checksum(e, out, from);
}

void rdb_export_value(struct rdb_export *e, struct rdb_name key, struct bytes type_and_value, struct buf *out) {
    size_t from = out->len;
    put_name(e, key, type_and_value.data[0], out);
    buf_put(out, type_and_value.data + 1, type_and_value.len - 1);
    add_to_checksum(e, out, from);
}

/* dump := type value version (2) checksum (8) */
bool rdb_export_dump(struct rdb_export *e, struct rdb_name key, struct bytes dump, struct buf *out) {
    if (dump.len <= DUMP_FOOTER_BYTES) return false;
    need(e, dump.data[dump.len - DUMP_FOOTER_BYTES]);
    if (out) rdb_export_value(e, key, bytes_of(dump.data, dump.len - DUMP_FOOTER_BYTES), out);
    return true;
}

struct rdb_name rdb_export_name(const struct rdb_export *e, const struct key *key) {
    return (struct rdb_name){database_selected(&e->order, database_of(key_name(key))), database_shown(key_name(key)), key_expiry(key)};
}

static void put_key(struct rdb_export *e, const struct rdb_key *k, const struct rdb_form *form, struct buf *out) {
    size_t from = out->len;
    put_name(e, rdb_export_name(e, k->key), form->type, out);
    rdb_put_value(out, k, form);
    add_to_checksum(e, out, from);
}

static void take_key(struct key *key, void *arg) {
    struct visit *v = arg;
    struct rdb_export *e = v->export;
    struct rdb_key k = {v->shard, key, e->replicas, e->now_ms};
    struct rdb_form form;
    if (e->passed && shard_has_ghosts(v->shard, shard_ref(v->shard, key_name(key)).hash)) return; /* only part of the key is in memory */
    if (e->skips && e->skips(e->arg, database_selected(&e->order, database_of(key_name(key))), database_shown(key_name(key)))) return;
    if (e->takes) {
        v->unknown |= !e->takes(e->taker, &k);
        return;
    }
    if (!rdb_form_of(&k, &form) || (form.type == RDB_TYPE_ELEMENTS && !e->for_anneal)) {
        v->unknown = true;
        return;
    }
    if (e->for_valkey) rdb_form_for_valkey(&form);
    need(e, form.version);
    if (v->out) put_key(e, &k, &form, v->out);
}

size_t rdb_export_evicted(const struct rdb_export *e, const struct shard *shard, uint64_t *out, size_t most) {
    uint64_t from = (uint64_t)e->cursor << (64 - TABLE_TAG_BITS);
    return shard_evicted_keys(shard, from > e->passed ? from : e->passed, out, most);
}

/* The databases advance together, since evicted keys are found by their hashes alone. A scan for no keys visits those with the cursor's
 * tag, and returns the next tag. */
enum rdb_progress rdb_export_keys(struct rdb_export *e, struct shard *shard, struct buf *out) {
    struct visit v = {e, shard, out, false};
    uint32_t next[DATABASES_MAX];
    unsigned databases = DATABASES_MAX; /* higher databases have no more keys */
    uint64_t evicted;
    uint32_t end = rdb_export_evicted(e, shard, &evicted, 1) ? table_tag(evicted) : TABLE_TAGS;
    if (e->until && e->until < end) end = e->until;
    for (unsigned d = 0; d < databases; d++) next[d] = e->cursor;
    for (unsigned tags = 0; e->cursor < end; tags++) {
        uint32_t least = end;
        if (tags == TAGS_A_CALL || (out && out->len >= RDB_EXPORT_BYTES + e->more_bytes)) return RDB_GOES_ON;
        for (unsigned d = 0; d < databases; d++) {
            if (next[d] == e->cursor) next[d] = shard_key_scan(shard, d, e->cursor, 0, e->now_ms, take_key, &v);
            if (next[d] < least) least = next[d];
        }
        if (v.unknown) return RDB_UNKNOWN_TYPE;
        while (databases && next[databases - 1] == TABLE_TAGS) databases--;
        e->cursor = least;
    }
    if (end < TABLE_TAGS) return end == e->until ? RDB_GOES_ON : RDB_EVICTED;
    e->passed = e->cursor = 0;
    return RDB_SHARD_DONE;
}

enum rdb_progress rdb_export_keys_in(struct rdb_export *e, struct shard *shard, struct bytes ranges, uint32_t shards, struct buf *out) {
    uint32_t count = key_ranges_per_shard(shards);
    if (!ranges.len) return rdb_export_keys(e, shard, out);
    for (uint32_t nth = key_range_of(0, shards, e->cursor); nth < count; nth++) {
        if (!key_ranges_have(ranges, nth)) continue;
        if (e->cursor < key_range_start(nth, shards)) e->cursor = key_range_start(nth, shards);
        while (nth + 1 < count && key_ranges_have(ranges, nth + 1)) nth++;
        uint32_t until = e->until = key_range_start(nth + 1, shards);
        enum rdb_progress progress = rdb_export_keys(e, shard, out);
        e->until = 0;
        if (progress != RDB_GOES_ON || e->cursor < until) return progress;
    }
    e->passed = e->cursor = 0;
    return RDB_SHARD_DONE;
}

/* A later pass wants few keys, which lie far apart. The search goes on to fill `out`, or each key would cost a round trip. */
size_t rdb_export_evicted_in(const struct rdb_export *e, const struct shard *shard, struct bytes ranges, uint32_t shards, uint64_t *out,
                             size_t most) {
    size_t count = rdb_export_evicted(e, shard, out, 1);
    for (uint64_t hash = out[0], looks = 0; count < most && looks < LOOKS_MOST && ++hash && shard_evicted_keys(shard, hash, &hash, 1);
         looks++)
        if (!ranges.len || key_ranges_have(ranges, key_range_of(0, shards, table_tag(hash)))) out[count++] = hash;
    return count;
}

void rdb_export_keys_of(struct rdb_export *e, unsigned version, uint64_t count, struct bytes keys, struct buf *out) {
    need(e, version);
    if (!out) return;
    buf_put_bytes(out, keys);
    add_to_checksum(e, out, out->len - keys.len);
    e->keys += count;
}

void rdb_export_end(struct rdb_export *e, struct buf *out) {
    buf_put_byte(out, OP_END);
    add_to_checksum(e, out, out->len - 1);
    rdb_put_little_endian(out, e->crc, 8);
}
