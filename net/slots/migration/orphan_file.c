#include "net/slots/migration/orphan_file.h"

#include <stdio.h>

#include "core/log.h"
#include "persist/disk/keeper.h"

/* Without `out`, this only raises the RDB version. */
static bool export_keys(struct rdb_export *e, const struct orphan *keys, size_t count, struct buf *out) {
    for (const struct orphan *k = keys; k < keys + count; k++) {
        struct bytes stored = buf_bytes(&k->name);
        struct rdb_name name = {database_selected(&e->order, database_of(stored)), database_shown(stored), k->expiry};
        if (!rdb_export_dump(e, name, buf_bytes(&k->dump), out)) return false;
    }
    return true;
}

static enum status write_at(const struct disk_port *dir, const char *name, uint64_t at, struct bytes bytes) {
    int file;
    enum status status = dir->open(dir->self, name, &file);
    if (status != STATUS_OK) return status;
    status = dir->cut(dir->self, file, at);
    if (status == STATUS_OK) status = dir->append(dir->self, file, bytes);
    if (status == STATUS_OK) status = dir->sync(dir->self, file);
    dir->close(dir->self, file);
    if (status != STATUS_OK && !at) dir->remove(dir->self, name);
    return status;
}

/* The version is in the header, so a key that needs a higher one begins a new file. */
enum status orphan_file_append(struct orphan_file *f, struct node *node, const struct orphan *keys, size_t count) {
    struct orphan_file next = *f;
    struct buf out = {0};
    char name[64];
    if (!node->keeper) return STATUS_OK;
    if (!export_keys(&next.export, keys, count, NULL)) return STATUS_ERR_INVALID;
    if (!f->bytes || next.export.version != f->export.version) {
        int64_t now_ms = node_now(node).wall_ms;
        next = (struct orphan_file){{.order = databases_order(&node->databases), .version = next.export.version},
                                    .named_ms = now_ms > f->named_ms ? now_ms : f->named_ms + 1};
        rdb_export_begin(&next.export, &out);
    }
    uint64_t at = next.bytes;
    export_keys(&next.export, keys, count, &out);
    next.bytes += out.len;
    struct rdb_export ended = next.export;
    rdb_export_end(&ended, &out);
    snprintf(name, sizeof name, "anneal-dropped-orphans.%lld.rdb", (long long)next.named_ms);
    enum status status = write_at(&keeper_config_of(node->keeper)->disk, name, at, buf_bytes(&out));
    buf_fini(&out);
    if (status == STATUS_OK) *f = next;
    if (status == STATUS_OK && !at)
        log_line(LOG_WARNING, "groups: this node has keys of other groups' slots, which may lack their writes. It moves them to %s", name);
    return status;
}
