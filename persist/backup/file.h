/* The file of a backup. persist/FORMATS.md has its format. Sans-I/O. */
#ifndef ANNEAL_PERSIST_BACKUP_FILE_H
#define ANNEAL_PERSIST_BACKUP_FILE_H

#include "persist/backup/entry.h"

/* Why a backup is partial. */
enum backup_gap { BACKUP_LACKS_MEMBER = 1, BACKUP_LACKS_VALUES = 2, BACKUP_LACKS_MOVES = 4 };
const char *backup_gaps_text(unsigned gaps);

/* A position in the file. Starts as {0}. To undo blocks, restore a saved position, and truncate the file to `bytes`. */
struct backup_position {
    uint64_t bytes;
    uint32_t crc;
    uint8_t pass;
    struct backup_counts counts;
};

/* These append the file's next bytes to `out`. */
void backup_write_head(struct backup_position *at, struct bytes cluster, int64_t began_ms, struct buf *out);
/* False: the entries are malformed. */
bool backup_write_entries(struct backup_position *at, struct bytes entries, struct buf *out) MUST_CHECK;
/* Begins another pass, whose keys replace all earlier ones of these ranges. Only a reader's counts leave the replaced keys out. */
void backup_write_pass(struct backup_position *at, struct bytes ranges, struct buf *out);
void backup_write_end(struct backup_position *at, unsigned gaps, struct buf *out);

/* The caller sets `read`, `arg` and `size`, and zeroes the other fields. */
struct backup_reader {
    bool (*read)(void *arg, uint64_t at, size_t len, struct buf *out); /* appends to `out`; false on failure */
    void *arg;
    uint64_t size;
    struct backup_position at;
    struct buf cluster, block;
    uint8_t *last_pass; /* for each range of keys; NULL: the file has one pass */
    int64_t began_ms;
    unsigned gaps;
    const char *error; /* NULL: no error so far */
};
/* *entries is valid until the next call. False: the file has ended, and is sound unless `error` is set. */
bool backup_read(struct backup_reader *r, struct bytes *entries) MUST_CHECK;
bool backup_verify(struct backup_reader *r) MUST_CHECK; /* reads to the end */
void backup_reader_fini(struct backup_reader *r);

/* From file_posix.c. *fd must outlive the reader. False: the file cannot be opened, as errno says. */
bool backup_open(const char *path, int *fd, struct backup_reader *out) MUST_CHECK;

#endif
