#include "net/node/record_file.h"

#include <stdio.h>

#include "persist/disk/keeper_files.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper.h"

#define KIND 1U

struct search {
    const char *name;
    bool is_there;
};

static void look_at(void *search, const char *name, uint64_t size) {
    struct search *s = search;
    s->is_there |= size && strcmp(name, s->name) == 0;
}

static bool take_record(void *out, uint16_t kind, struct bytes payload) {
    if (kind == KIND) buf_put_bytes(out, payload);
    return false;
}

bool record_file_read(struct node *node, const char *name, struct buf *out) {
    const struct disk_port *dir = &keeper_config_of(node->keeper)->disk;
    struct journal_report report = {0};
    struct search search = {name, false};
    if (dir->list(dir->self, look_at, &search) != STATUS_OK || !search.is_there) return true;
    return journal_read(dir, name, take_record, NULL, out, &report) == STATUS_OK && !report.damaged && !report.torn_bytes;
}

enum status record_file_write(struct node *node, const char *name, struct bytes payload) {
    const struct disk_port *dir = &keeper_config_of(node->keeper)->disk;
    struct journal *file = journal_new(dir);
    char tmp[KEEPER_NAME_BYTES];
    snprintf(tmp, sizeof tmp, "%s.tmp", name);
    enum status status = dir->remove(dir->self, tmp);
    if (status == STATUS_OK) status = journal_start(file, tmp, false);
    journal_add(file, KIND, payload);
    if (status == STATUS_OK) status = journal_sync(file);
    journal_free(file);
    return status == STATUS_OK ? dir->rename(dir->self, tmp, name) : status;
}
