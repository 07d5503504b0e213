#include "net/node/tier/tier.h"

#include "persist/disk/keeper.h"

#define SPILLS "anneal-spills"
#define WARM "anneal-warm"

struct looking {
    const char *name;
    bool is_there;
};

static void look_at(void *looking, const char *name, uint64_t size) {
    struct looking *l = looking;
    (void)size;
    l->is_there |= strcmp(name, l->name) == 0;
}

static bool has_marker(const struct disk_port *dir, const char *name) {
    struct looking l = {name, false};
    return dir->list(dir->self, look_at, &l) == STATUS_OK && l.is_there;
}

static bool set_marker(const struct disk_port *dir, const char *name) {
    int file;
    if (dir->open(dir->self, name, &file) != STATUS_OK) return false;
    dir->close(dir->self, file);
    return true;
}

bool marker_files_check(const struct disk_port *dir, const struct node *node, struct buf *error) {
    bool is_marked = has_marker(dir, SPILLS);
    if (node->tier && !is_marked && !set_marker(dir, SPILLS)) return BUF_FAIL(error, "cannot create " SPILLS " in dir");
    if (node->tier || !is_marked) return true;
    if (!atomic_load(&node->memory.ghosts)) return dir->remove(dir->self, SPILLS), true;
    return BUF_FAIL(error,
                    "the data in dir need their values on the SSD: start with ssd-dir and ssd-max-size as before. To start without these "
                    "values, and get them from peers that have them, remove the file " SPILLS);
}

bool marker_files_set_warm(const struct disk_port *dir) { return set_marker(dir, WARM); }

void marker_files_end_warm(const struct disk_port *dir, struct keeper *keeper, bool persists) {
    if (!has_marker(dir, WARM)) return;
    if (!persists) keeper_discard(keeper);
    dir->remove(dir->self, WARM);
}
