/* Saves orphaned keys in `dir`, as anneal-dropped-orphans.TIME.rdb. The file is complete after each batch. */
#ifndef ANNEAL_NET_SLOTS_MIGRATION_ORPHAN_FILE_H
#define ANNEAL_NET_SLOTS_MIGRATION_ORPHAN_FILE_H

#include "net/node/node.h"
#include "persist/rdb/export.h"

struct orphan {
    uint64_t hash;
    struct buf name, dump; /* the name as it is stored */
    int64_t expiry;
    bool is_late; /* its owner is sent some of its writes */
};

/* Starts as {0}. */
struct orphan_file {
    struct rdb_export export;
    uint64_t bytes; /* without the footer; 0: the next batch begins a new file */
    int64_t named_ms;
};
enum status orphan_file_append(struct orphan_file *f, struct node *node, const struct orphan *keys, size_t count) MUST_CHECK;

#endif
