/* A log file of records that survives incomplete writes and damaged bytes.
 *
 *   record := "ANRL" length:4 kind:2 check:2 crc:4 payload    little-endian; length is that of the payload
 *
 * `check` protects the length and the kind, so a reader never trusts a damaged length. `crc` (CRC-32C) protects these
 * and the payload. If the bytes at some place are not a record, the reader searches for the next whole record.
 * Skipped bytes before a record are damage. Skipped bytes at the end of the file are a write that was never finished.
 *
 * Writing has three steps, so that many clients share one sync:
 *
 *   add     the record is in memory
 *   write   the kernel has it: it survives the process
 *   sync    the disk has it: it survives a power failure
 *
 * If several threads ask for a step at the same time, one of them does it for all. With journal_append, each thread
 * writes its own record instead.
 *
 * If a write or sync fails, the journal has failed and ignores further records until journal_start. What was not
 * synced may be lost, so the caller must then write everything that it wants to keep to other files.
 *
 * A journal may **pause** instead if the disk is full. Writes and syncs fail then, but all records stay in memory.
 *
 * The records of a **group** count together: a reader skips them all if the file ends among them. Two markers enclose them:
 *
 *   marker := "together" bytes:8    a payload of JOURNAL_MARKER_KIND. `bytes` leads from the first marker to the second, which has 0 */
#ifndef ANNEAL_PERSIST_DISK_JOURNAL_H
#define ANNEAL_PERSIST_DISK_JOURNAL_H

#include "core/queues.h"
#include "persist/disk/disk.h"

#define JOURNAL_HEADER_BYTES 16u
#define JOURNAL_MARKER_KIND 5U /* RECORD_END, which has no other meaning in a log */
#define JOURNAL_PAYLOAD_BYTES_MAX ((size_t)1 << 31)

struct journal;
/* Copies *disk. */
struct journal *journal_new(const struct disk_port *disk);
/* Counts the records that are not written yet. Call it before the first one is added. */
void journal_count_in(struct journal *j, struct queues *queues);
/* Lets the journal pause, and take up to `bytes_max` of further records meanwhile; less with a small maxmemory. Beyond that, it has failed. */
void journal_may_pause(struct journal *j, uint64_t bytes_max);
bool journal_is_whole(struct journal *j); /* it works, or is paused */
/* Ends a pause if the file is empty. Another file may end with a torn record, so it takes journal_start without `lose`. */
bool journal_resume_empty(struct journal *j);
void journal_free(struct journal *j); /* records that were added and not written are lost */

/* Continues in a new file. Syncs what was written to the old file; records that were only added go to the new one.
 *
 * If the journal has failed, or the old file cannot be synced: with `lose` false, this fails as well. With `lose`
 * true, the caller knows that the records are lost and writes their data elsewhere. The journal works again, and
 * threads that wait for the lost records get the error. Call from one thread at a time. */
enum status journal_start(struct journal *j, const char *name, bool lose) MUST_CHECK;
/* Closes the file. Records that are not synced count as lost. From the thread that calls journal_start. */
void journal_stop(struct journal *j);
/* Adds a record. Any thread. Ignored while no file is open or the journal has failed. */
void journal_add(struct journal *j, uint16_t kind, struct bytes payload);
/* journal_add that takes the payload, and leaves it empty. A long one is then not in memory twice. */
void journal_give(struct journal *j, uint16_t kind, struct buf *payload);
/* journal_give that writes the record at once, unless added ones must precede it. Then neither this call nor journal_write takes a
 * lock that lanes share. journal_write must follow, and reports errors. */
void journal_append(struct journal *j, uint16_t kind, struct buf *payload);
/* Between these, the records of all threads join the group, and writes and syncs wait. No new file may be started. Repeated calls do nothing. */
void journal_begin_group(struct journal *j);
void journal_end_group(struct journal *j);
/* Adds written bytes of another journal's file. Add nothing else until they end with a whole record. From the thread that starts `from`. */
enum status journal_add_copy(struct journal *j, struct journal *from, uint64_t at, size_t len) MUST_CHECK;
uint64_t journal_written_bytes(struct journal *j); /* in the current file */
uint64_t journal_unwritten_bytes(struct journal *j);
/* Any thread. Returns when all records that were added before the call are written, or synced. */
enum status journal_write(struct journal *j) MUST_CHECK;
enum status journal_sync(struct journal *j) MUST_CHECK;
/* OK, or the error with which the journal has failed. Any thread. */
enum status journal_status(struct journal *j);
uint64_t journal_bytes(struct journal *j); /* size of the file, including added records that are not written yet */

struct journal_report {
    uint64_t records, bytes; /* whole records */
    uint64_t damaged, damaged_bytes; /* places where bytes were skipped, and how many bytes */
    uint64_t torn_bytes;
    bool has_hole; /* so far, some skipped bytes were zeros, as a power failure leaves them among records that were not synced */
};
/* Reads a file and calls `visit` for each whole record, in order. The payload is valid during that call; false ends
 * the reading. `refused` (may be NULL) is called for skipped bytes before the record that follows them. If the disk
 * returns an error, that is returned: the rest of the file was not read, which does not mean that it is damaged. */
enum status journal_read(const struct disk_port *disk, const char *name,
                         bool (*visit)(void *arg, uint16_t kind, struct bytes payload),
                         void (*refused)(void *arg, uint64_t at, uint64_t len), void *arg,
                         struct journal_report *report) MUST_CHECK;

#endif
