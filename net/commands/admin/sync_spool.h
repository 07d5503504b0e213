/* Keeps the keys of an export until its last pass has ended (sync_rounds.h), since an RDB file cannot take a key back.
 *
 * One chunk is in memory, and the others are in a temporary file without a name. They are read from the end, and the file shrinks with each,
 * since deleting a large file at once would block the thread. */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_SYNC_SPOOL_H
#define ANNEAL_NET_COMMANDS_ADMIN_SYNC_SPOOL_H

#include "persist/disk/disk.h"
#include "persist/rdb/export.h"

/* The caller sets `disk`, which may be NULL, and zeroes the rest. */
struct sync_spool {
    const struct disk_port *disk;
    struct buf chunk;
    bool has_file, has_failed; /* after a failure, keys are dropped */
    int file;
    uint64_t file_bytes;
    uint8_t pass, *passes; /* for each key range, the last pass that has read it; NULL in the first one */
};

bool sync_spool_add(struct sync_spool *s, struct rdb_export *e, const struct rdb_key *key, uint32_t range); /* false: unknown type */
void sync_spool_flush(struct sync_spool *s);                           /* writes the chunk if it is full; no shard may be locked */
void sync_spool_begin_pass(struct sync_spool *s, struct bytes ranges); /* drops the keys in these ranges */
static inline bool sync_spool_is_empty(const struct sync_spool *s) { return !s->chunk.len && !s->file_bytes; }
/* Moves a chunk to the RDB file. False: the disk has failed. */
bool sync_spool_send(struct sync_spool *s, struct rdb_export *e, struct buf *out) MUST_CHECK;
void sync_spool_fini(struct sync_spool *s);

#endif
