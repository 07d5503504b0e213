/*   file := (chunk trailer)*        chunk := (head name type value)* */
#include "net/commands/admin/sync_spool.h"

#include <stdio.h>

#include "lattice/values/key_ranges.h"
#include "persist/crc32c.h"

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

bool sync_spool_add(struct sync_spool *s, struct rdb_export *e, const struct rdb_key *key, uint32_t range) {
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

void sync_spool_flush(struct sync_spool *s) {
    if (s->chunk.len < RDB_EXPORT_BYTES) return;
    if (!write_chunk(s)) sync_spool_fini(s);
    buf_fini(&s->chunk);
}

void sync_spool_begin_pass(struct sync_spool *s, struct bytes ranges) {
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

bool sync_spool_send(struct sync_spool *s, struct rdb_export *e, struct buf *out) {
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

void sync_spool_fini(struct sync_spool *s) {
    if (s->has_file) s->disk->close(s->disk->self, s->file);
    buf_fini(&s->chunk);
    mem_free(s->passes);
    *s = (struct sync_spool){.has_failed = true};
}
