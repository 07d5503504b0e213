/* A voter's Raft log on the disk: one journal (persist/disk/journal.h), whose records are packed (core/pack.h).
 *
 *   anneal-votes := HEAD PART* BATCH BATCH*
 *   HEAD         := version cluster stage id lineage snapshot length
 *   PART         := the next bytes of the snapshot's data
 *   BATCH        := term vote first-index (term type data)*         it replaces the entries from first-index on
 *
 * The file is written under another name with the whole log, and then takes the place of the old one. That happens at each start, for each
 * snapshot, and after each error. Later batches are appended and synced one at a time. So only the last record can be torn, and a whole
 * record after a broken one proves that the disk has changed what it had synced. One flipped bit in the last record is found by its
 * checksum: a short record is corrected, and a long one counts as damage. More damage to that record looks like a torn write.
 *
 * Threads: one. The functions that take a Raft log do not touch the disk, and the others do not touch the Raft log, so no lock is held
 * while the disk works. */
#ifndef ANNEAL_PERSIST_DECIDED_RAFT_LOG_FILE_H
#define ANNEAL_PERSIST_DECIDED_RAFT_LOG_FILE_H

#include "persist/decided/raft_log.h"
#include "persist/disk/journal.h"

#define RAFT_LOG_FILE "anneal-votes"
#define RAFT_LOG_FILE_ASIDE RAFT_LOG_FILE ".aside" /* the last file that was damaged, or of a lineage that has ended */

/* Set `disk`, `cluster` and `memory_bytes`, and zero the other fields. */
struct raft_log_file {
    struct disk_port disk;
    uint64_t cluster;        /* a hash of the cluster's name */
    size_t memory_bytes;     /* a longer snapshot is not kept in memory, but read from the file */
    struct journal *journal; /* NULL until the file was written once */
    struct {
        bool runs;
        struct journal *journal;
        struct buf head;
        struct spool *data;
        size_t written;    /* chunks written so far */
        uint64_t appended; /* bytes appended to the old file since the last part */
    } next;                /* the file that will replace the current one */
};

/* OK: *out is the Raft log, which is {0} if there is no file. ERR_MALFORMED: the file is damaged, and *out has what came before the damage.
 * ERR_VERSION, ERR_CLUSTER: the file is from a later release, or from another cluster. Other errors are those of the disk. */
enum status raft_log_file_read(struct raft_log_file *f, struct raft_log *out) MUST_CHECK;
bool raft_log_file_is_removed(const struct raft_log_file *f); /* false also if the directory cannot be listed */
void raft_log_file_close(struct raft_log_file *f);
enum status raft_log_file_set_aside(struct raft_log_file *f) MUST_CHECK;

/* Appends a BATCH with the entries from `first` on, until it has about `most` bytes. Returns the index of its last entry. */
uint64_t raft_log_pack_batch(const struct raft_log *l, uint64_t first, size_t most, struct buf *out);
/* After an error, the file must be replaced before it takes another batch. */
enum status raft_log_file_append(struct raft_log_file *f, struct bytes batch) MUST_CHECK;

/* To replace the file: begin, write parts until none is left, and end with batches of all entries after the snapshot. The old file takes
 * batches meanwhile. An error discards the new file, and so does another begin. */
void raft_log_file_begin(struct raft_log_file *f, const struct raft_log *l);
bool raft_log_file_has_parts(const struct raft_log_file *f);
enum status raft_log_file_write_part(struct raft_log_file *f) MUST_CHECK;
enum status raft_log_file_write_batch(struct raft_log_file *f, struct bytes batch) MUST_CHECK; /* for each batch but the last */
enum status raft_log_file_end(struct raft_log_file *f, struct bytes batch) MUST_CHECK;

#endif
