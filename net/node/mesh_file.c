#include "net/node/mesh_file.h"

#include "core/log.h"
#include "persist/disk/keeper_files.h"
#include "persist/disk/partial.h"

#define NAME "anneal-mesh"
#define TMP NAME ".tmp"

static void look_at(void *is_there, const char *name, uint64_t size) { *(bool *)is_there |= size && strcmp(name, NAME) == 0; }

static bool take_table(void *mesh, uint16_t kind, struct bytes table) {
    if (kind == RECORD_MEMBERS) gossip_recovered_empty(mesh, table);
    return false;
}

void mesh_file_read(struct node *node) {
    const struct disk_port *dir = &keeper_config_of(node->keeper)->disk;
    struct journal_report report = {0};
    bool is_there = false;
    if (dir->list(dir->self, look_at, &is_there) != STATUS_OK || !is_there) return;
    if (journal_read(dir, NAME, take_table, NULL, node->mesh->gossip, &report) != STATUS_OK || report.damaged || report.torn_bytes)
        log_line(LOG_WARNING, "groups: " NAME " cannot be read, so this node finds other groups only through its peers and `join`");
}

enum status mesh_file_write(struct node *node) {
    const struct disk_port *dir = &keeper_config_of(node->keeper)->disk;
    struct journal *file = journal_new(dir);
    struct buf table = {0};
    gossip_write_members(node->mesh->gossip, &table);
    enum status status = dir->remove(dir->self, TMP);
    if (status == STATUS_OK) status = journal_start(file, TMP, false);
    journal_add(file, RECORD_MEMBERS, buf_bytes(&table));
    if (status == STATUS_OK) status = journal_sync(file);
    journal_free(file);
    buf_fini(&table);
    return status == STATUS_OK ? dir->rename(dir->self, TMP, NAME) : status;
}
