/* The files of a node's spilled values (lattice/ssd/spill.h). Records are appended, and a file is removed as a whole. This module knows
 * nothing of keys: its owner (net/node/tier) says which records are dead, and which files to copy.
 *
 * A record has its place at once, and waits in memory until ssd_write. After a write or a sync has failed, nothing more is written. The
 * owner reads back the records that are **unsafe**, and calls ssd_recover.
 *
 * Threads: any. ssd_put and ssd_release never wait for the disk, and may be called with a shard locked. */
#ifndef ANNEAL_PERSIST_SSD_SSD_H
#define ANNEAL_PERSIST_SSD_SSD_H

#include "core/metric.h"
#include "core/queues.h"
#include "persist/disk/disk.h"
#include "persist/ssd/record.h"

#define SSD_HEADER_BYTES_MAX 96U
#define SSD_FILES 128U /* full-sized files that fit into bytes_max */

struct ssd_config {
    struct disk_port disk;
    struct keyring keys; /* the cluster's tag, and keys if records are to be encrypted */
    uint64_t node;
    uint64_t bytes_max;
    uint64_t entropy[2];
    void (*wake)(void *arg); /* ssd_write has work; may be NULL */
    void *arg;
    struct queues *queues; /* may be NULL */
};

struct ssd *ssd_new(const struct ssd_config *config);
void ssd_free(struct ssd *s);
/* Opens the files of earlier processes. Fails for files of another cluster or a later release, and for files that no key decrypts. */
enum status ssd_find_files(struct ssd *s, struct buf *error) MUST_CHECK;

/* ------------------------------------------------------------------ records */

/* Compaction copies get separate files, since they tend to live long. They may use the reserved space. */
enum ssd_stream { SSD_FRESH, SSD_COPIES, SSD_STREAMS };
bool ssd_put(struct ssd *s, enum ssd_stream stream, const struct spill_record *record, uint64_t *place) MUST_CHECK;
void ssd_release(struct ssd *s, uint64_t place);
void ssd_retain(struct ssd *s, uint64_t place); /* a record of an earlier process is needed */

struct ssd_buffers {
    struct buf raw, plain;
};
void ssd_buffers_fini(struct ssd_buffers *b);
/* *out points into the buffers. ERR_MALFORMED: the record is damaged, or its file is gone. ERR_IO: the disk has failed. */
enum status ssd_read(struct ssd *s, uint64_t place, struct ssd_buffers *b, struct spill_record *out) MUST_CHECK;
void ssd_expect(struct ssd *s, uint64_t place); /* hints that the record will be read soon */

/* ------------------------------------------------------------------ writing */

/* Flushes all buffered records, or only long pieces. True if it wrote anything. */
bool ssd_write(struct ssd *s, bool all);
enum status ssd_sync(struct ssd *s) MUST_CHECK; /* writes and syncs all that was put before. One call at a time */
bool ssd_is_unsafe(void *ssd, uint64_t place);
/* Forgets the unsafe records. Nothing is put until ssd_probe has succeeded. */
void ssd_recover(struct ssd *s);
bool ssd_probe(struct ssd *s);
bool ssd_is_congested(struct ssd *s);          /* fresh records are refused until waiting ones are written */
void ssd_limit(struct ssd *s, uint64_t bytes); /* sets the size limit, at most bytes_max */

/* -------------------------------------------------------------------- files */

/* FOUND: an earlier process has written the file, and its records were not offered to the shards yet. */
enum ssd_file_state { SSD_FILE_OPEN, SSD_FILE_CLOSED, SSD_FILE_FOUND };
struct ssd_file {
    uint32_t slot;
    enum ssd_file_state state;
    bool is_foreign; /* another node has written the file */
    uint64_t number, bytes, live_bytes;
    uint64_t turn; /* initially `number`; ssd_end_turn makes it the highest */
};
/* Replaces *out by a struct ssd_file for each file, the oldest first. Returns how many there are. */
size_t ssd_list(struct ssd *s, struct buf *out);
uint64_t ssd_live_bytes(struct ssd *s, uint32_t slot);
void ssd_end_turn(struct ssd *s, uint32_t slot);
void ssd_close_file(struct ssd *s, uint32_t slot); /* ends appends to the file, which then counts as offered */
/* False: the file has live records, is held, or the disk refuses. One thread removes files. */
bool ssd_remove(struct ssd *s, uint32_t slot);
void ssd_hold(struct ssd *s, bool holds); /* no file is removed meanwhile */

/* Reads a file from its beginning, for the thread that removes files. Set `file` and zero the other fields. Damaged records are skipped. */
struct ssd_scan {
    struct ssd_file file;
    uint64_t at, window_at;
    struct ssd_buffers window;
};
bool ssd_scan_next(struct ssd *s, struct ssd_scan *scan, struct spill_record *record, uint64_t *place); /* false: the file has ended */
void ssd_scan_back(struct ssd_scan *scan, uint64_t place);                                              /* rewinds to that record */

/* -------------------------------------------------------------------- index */

/* Stands for a record, so that a start need not read it. `sum` is 0 if it must. */
struct ssd_label {
    uint64_t key_hash, sum, place;
};
/* Call it last. `next` appends some labels of one shard, or returns false at the end. `lacked` counts the values that no record has. */
void ssd_write_index(struct ssd *s, uint64_t lacked, bool (*next)(void *arg, uint32_t *shard, struct buf *labels), void *arg);

/* The index that an earlier process has left, for one thread. It is open if it fits the files that were found. */
struct ssd_index {
    bool is_open;
    int file;
    uint64_t at, bytes, lacked;
};
const struct ssd_index *ssd_index(const struct ssd *s);
bool ssd_read_index(struct ssd *s, struct ssd_buffers *b, uint32_t *shard, struct buf *labels); /* false: it has ended, or is damaged */
void ssd_remove_index(struct ssd *s);

/* ------------------------------------------------------------------- status */

#define SSD_COUNTS(X)                                                                                                                      \
    X(used_bytes, GAUGE, BYTES, "the size of the files")                                                                                   \
    X(live_bytes, GAUGE, BYTES, "the part of ssd_used_bytes that is still needed")                                                         \
    X(limit_bytes, GAUGE, BYTES, "ssd-max-size, or less for a minute after the disk was full")                                             \
    X(moved_bytes, COUNTER, BYTES, "keys and values that were moved from memory to the files, as they are stored there")                   \
    X(written_bytes, COUNTER, BYTES, "bytes written to the files, including compaction")                                                   \
    X(read_bytes, COUNTER, BYTES, "bytes read from the files")                                                                             \
    X(write_errors, COUNTER, COUNT, "writes and syncs that failed; their values went back to memory")
struct ssd_status {
    SSD_COUNTS(METRIC_FIELD)
    uint64_t file_bytes;              /* the size at which a file is closed */
    uint64_t put_bytes, synced_bytes; /* all bytes ever put; the synced part of them */
    enum status failure;              /* OK, or why there are unsafe records */
    bool is_closed, has_waiting,
        is_full; /* closed: until ssd_probe; waiting: for ssd_write; full: from a refusal at the limit until a file is removed */
};
struct ssd_status ssd_status(struct ssd *s);

#endif
