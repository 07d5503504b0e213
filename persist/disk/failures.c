/* Notices that the write-ahead log has failed or was removed, and brings it back.
 *
 *   paused    the disk is full, and all unwritten records are in memory   writes are refused until these records fit
 *   lost      a sync has failed, or too many records came in a pause      writes are refused until a checkpoint is written
 *   removed   another program has deleted or truncated a file             a checkpoint replaces it; if that fails, the log is lost */
#include "persist/disk/keeper_state.h"

enum status keeper_failure(struct keeper *k) { return (enum status)atomic_load_explicit(&k->failure, memory_order_relaxed); }

/* Leaves a mark for the next process that the logs may not be on the disk. After a failed sync, the kernel still
 * shows the data to readers, and a later sync reports no error. So the next process could not notice. The mark may
 * get lost if the machine stops, but then the data in memory is lost too. */
void wal_mark_unsafe(struct keeper *k) {
    struct disk_port *disk = &k->config.disk;
    int file;
    if (disk->open(disk->self, KEEPER_DOUBT, &file) == STATUS_OK)
        disk->close(disk->self, file);
    else
        keeper_note(k, "%s could not be created: do not restart this node before its write-ahead log can be written again", KEEPER_DOUBT);
}

static void refuse_writes(struct keeper *k, enum status failure, bool is_lost) {
    if (!k->config.logs) return; /* keeper_step ends a temporary log that has failed */
    pthread_mutex_lock(&k->lock);
    bool worked = atomic_exchange(&k->failure, (int)failure) == STATUS_OK, marks = is_lost && !atomic_exchange(&k->is_lost, true);
    pthread_mutex_unlock(&k->lock);
    if (marks) wal_mark_unsafe(k);
    if (worked) keeper_note(k, "the write-ahead log cannot be written (%s): writes are refused until it works again", status_text(failure));
}

void wal_set_failure(struct keeper *k, enum status failure) { refuse_writes(k, failure, !journal_is_whole(k->log)); }
void wal_set_lost(struct keeper *k, enum status failure) { refuse_writes(k, failure, true); }

static void accept_writes(struct keeper *k) {
    pthread_mutex_lock(&k->lock);
    bool accepts = !k->is_lost;
    if (accepts) k->failure = STATUS_OK;
    pthread_mutex_unlock(&k->lock);
    if (accepts) keeper_note(k, "the write-ahead log can be written again: writes are accepted");
}

bool wal_is_paused(struct keeper *k) { return keeper_failure(k) != STATUS_OK && !k->is_lost; }

static enum status write_paused(struct keeper *k) {
    if (!journal_is_whole(k->log) || journal_status(k->log) == STATUS_OK || journal_resume_empty(k->log)) return journal_sync(k->log);
    uint64_t number = k->log_number, bytes = journal_written_bytes(k->log);
    large_images_drop(k); /* the image's pieces are in the old log */
    enum status status = wal_start(k, false);
    if (k->log_number != number) k->found_bytes += bytes;
    return status;
}

void wal_resume(struct keeper *k) {
    if (!wal_is_paused(k)) return;
    enum status status = write_paused(k);
    if (status == STATUS_OK)
        accept_writes(k);
    else
        wal_set_failure(k, status);
}

/* ------------------------------------------------------------ removed files */

struct sizes {
    uint64_t log_number, log_bytes, closed_bytes;
};

static void add_size(void *sizes, const char *name, uint64_t size) {
    struct sizes *s = sizes;
    uint64_t log = keeper_file_number(name, KEEPER_LOG);
    if (log && log == s->log_number)
        s->log_bytes = size;
    else if (log || keeper_file_number(name, KEEPER_CHECKPOINT))
        s->closed_bytes += size;
}

/* The files only grow from one checkpoint to the next. */
bool keeper_check_files(struct keeper *k) {
    if (!k->config.logs || k->is_lost || k->lacks_files) return !k->lacks_files;
    struct sizes found = {.log_number = k->log_number};
    uint64_t log_bytes = journal_written_bytes(k->log);
    if (k->config.disk.list(k->config.disk.self, add_size, &found) != STATUS_OK) return true;
    k->lacks_files = found.log_bytes < log_bytes || found.closed_bytes < k->closed_bytes;
    k->closed_bytes = found.closed_bytes;
    if (!k->lacks_files) return true;
    keeper_note(k, "the write-ahead log or its checkpoint was removed or truncated, and a new checkpoint will replace it. "
                   "Keep clean-up jobs and log rotation away from the files anneal-* in dir");
    k->needs_checkpoint = true;
    if (wal_is_paused(k)) wal_set_lost(k, keeper_failure(k));
    return false;
}

void wal_note_checkpoint(struct keeper *k, enum status status) {
    if (status != STATUS_OK) {
        if (k->lacks_files) wal_set_lost(k, status);
        return;
    }
    k->closed_bytes = k->status.checkpoint_bytes;
    k->lacks_files &= k->needs_checkpoint; /* a file was removed while this checkpoint was written */
    if (!k->healing || journal_status(k->log) != STATUS_OK) return;
    if (k->config.disk.remove(k->config.disk.self, KEEPER_DOUBT) != STATUS_OK) {
    } /* harmless: the next start writes one more checkpoint than it needs */
    k->healing_log = 0;
    k->is_lost = false;
    accept_writes(k);
}
