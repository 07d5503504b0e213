/* The action `rdb`: the recovered data as a file that Redis loads, on standard output. */
#include "persist/rdb/export.h"

#include <stdio.h>

#include "persist/backup/file.h"
#include "persist/inspect/inspect.h"

static void print(struct buf *out) {
    if (out && out->len) fwrite(out->data, 1, out->len, stdout); /* main checks for errors */
    if (out) out->len = 0;
}

static bool is_decided(const void *state, unsigned database, struct bytes name) {
    const struct state *decided = state;
    struct database_order order = state_order(decided);
    struct buf stored = {0};
    shard_lock(decided->shards[0]);
    if (order.stored[database] || database_has_head(name)) {
        buf_grow(&stored, DATABASE_HEAD_BYTES + name.len);
        name = database_store(order.stored[database], name, stored.data);
    }
    bool is_there = shard_peek(decided->shards[0], shard_ref(decided->shards[0], name), INT64_MIN);
    shard_unlock(decided->shards[0]);
    buf_fini(&stored);
    return is_there;
}

static enum rdb_progress pass(const struct state *s, struct rdb_export *e, struct buf *out) {
    enum rdb_progress progress = RDB_SHARD_DONE;
    e->replicas = s->replicas;
    e->order = state_order(s);
    e->skips = s->decided ? is_decided : NULL;
    e->arg = s->decided;
    for (uint32_t n = 0; n < s->shard_count && progress == RDB_SHARD_DONE; n++) {
        shard_lock(s->shards[n]);
        rdb_export_libraries(e, s->shards[n], out);
        do {
            progress = rdb_export_keys(e, s->shards[n], out);
            print(out);
        } while (progress == RDB_GOES_ON);
        shard_unlock(s->shards[n]);
    }
    return s->decided && progress == RDB_SHARD_DONE ? pass(s->decided, e, out) : progress;
}

bool state_export(const struct state *s, struct inspect *i, int64_t now_ms) {
    struct buf *error = &i->error;
    struct rdb_export e = {.for_valkey = i->valkey, .now_ms = now_ms};
    struct buf out = {0};
    enum rdb_progress progress = pass(s, &e, NULL);
    if (progress == RDB_EVICTED)
        buf_put_str(error, "the node had evicted values, so the file would lack keys. Use redis-cli --rdb, which fetches them, or the "
                           "directory of a node without maxmemory");
    if (progress == RDB_UNKNOWN_TYPE)
        buf_put_str(error, "a key has a type that this version of anneal-inspect does not know, or that Redis lacks");
    if (progress != RDB_SHARD_DONE) return false;
    rdb_export_begin(&e, &out);
    pass(s, &e, &out);
    rdb_export_end(&e, &out);
    print(&out);
    buf_fini(&out);
    return true;
}

/* The values of a backup are in Redis's format already. False: the entry is malformed. */
static bool take_entry(struct rdb_export *e, const struct backup_entry *entry, struct buf *out) {
    struct rdb_name key = {entry->database, entry->name, entry->until_ms ? entry->until_ms : EXPIRY_NEVER};
    if (entry->kind == BACKUP_LIBRARY) rdb_export_library(e, entry->value, out);
    if (entry->kind == BACKUP_STRING) rdb_export_string(e, key, entry->value, out);
    return entry->kind != BACKUP_DUMP || rdb_export_dump(e, key, entry->value, out);
}

static bool pass_backup(struct inspect *i, const struct backup_reader *file, struct rdb_export *e, struct buf *out) {
    struct backup_reader r = {file->read, file->arg, .size = file->size};
    for (struct bytes entries; !r.error && backup_read(&r, &entries); print(out)) {
        struct unpacker u = {entries, false};
        for (struct backup_entry entry; backup_entry_unpack(&u, &entry);)
            if (entry.kind == BACKUP_DUMP && entry.value.len && *entry.value.data == RDB_TYPE_ELEMENTS)
                r.error = "a key has a type that Redis lacks";
            else if (!take_entry(e, &entry, out))
                r.error = "a value is invalid";
    }
    bool is_sound = !r.error;
    if (!is_sound) buf_printf(&i->error, "%s: %s", i->where, r.error);
    backup_reader_fini(&r);
    return is_sound;
}

bool backup_export(struct inspect *i, const struct backup_reader *file) {
    struct rdb_export e = {0};
    struct buf out = {0};
    if (!pass_backup(i, file, &e, NULL)) return false;
    if (i->valkey && e.version > RDB_OF_REDIS_7_0) {
        return BUF_FAIL(
            &i->error, "a backup has fields that expire in Redis's form. For Valkey, restore it into a new node, and export its directory");
    }
    rdb_export_begin(&e, &out);
    bool is_done = pass_backup(i, file, &e, &out);
    if (is_done) rdb_export_end(&e, &out);
    print(&out);
    buf_fini(&out);
    return is_done;
}
