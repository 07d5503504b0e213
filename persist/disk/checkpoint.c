/* Writes checkpoints, which replace the write-ahead log.
 *
 *   the log has grown, or has failed --> new log N --> images of all shards --> anneal-checkpoint.N --> delete logs below N
 *
 * A checkpoint has a temporary name until it is complete, since the process may be killed meanwhile. */
#include <assert.h>

#include "core/minmax.h"
#include "lattice/access/loans.h"
#include "persist/disk/keeper_state.h"

#define SECURE_US 2000
#define REWRITE_AGAIN_US 60000000 /* the retry delay after a failed checkpoint, while the write-ahead log works */
#define LOGS_MAX 64U              /* each start begins a write-ahead log; this many trigger a checkpoint, however short they are */
/* A checkpoint is synced in steps of this size, since one long sync would delay syncs of the write-ahead log. */
#define SYNC_BYTES (4U << 20)

static bool spills(const struct keeper *k) { return k->config.values && k->config.values->begin; }

struct covered {
    struct keeper *k;
    struct buf names; /* each followed by a zero byte */
};

static void collect_covered(void *arg, const char *name, uint64_t size) {
    struct covered *c = arg;
    (void)size;
    uint64_t log = keeper_file_number(name, KEEPER_LOG), checkpoint = keeper_file_number(name, KEEPER_CHECKPOINT);
    if ((log && log < c->k->image_number) || (checkpoint && checkpoint < c->k->image_number)) buf_put(&c->names, name, strlen(name) + 1);
}

static void remove_covered(struct keeper *k) {
    struct covered c = {.k = k};
    if (k->config.disk.list(k->config.disk.self, collect_covered, &c) == STATUS_OK) keeper_remove_files(k, &c.names);
    buf_fini(&c.names);
}

void keeper_discard(struct keeper *k) {
    assert(!k->config.logs && !k->image);
    k->image_number = k->next_number;
    remove_covered(k);
    atomic_store(&k->found_bytes, 0);
    atomic_store(&k->found_logs, 0);
    pthread_mutex_lock(&k->lock);
    k->status.checkpoint_bytes = 0;
    pthread_mutex_unlock(&k->lock);
}

static void end_checkpoint(struct keeper *k, enum status status, int64_t now_ms) {
    uint64_t bytes = journal_bytes(k->image);
    journal_free(k->image);
    k->image = NULL;
    replay_slices_fini(&k->slices);
    if (status != STATUS_OK) {
        keeper_note(k, "the checkpoint failed: %s", status_text(status));
        if (k->config.disk.remove(k->config.disk.self, KEEPER_CHECKPOINT_TMP) != STATUS_OK) {
        } /* harmless: the next checkpoint replaces the file */
        if (k->was_needed) k->needs_checkpoint = true;
    }
    if (k->wal == WAL_STARTING) temporary_log_stop(k);
    if (!k->config.logs && k->config.disk.remove(k->config.disk.self, KEEPER_LOG_TMP) != STATUS_OK) {
    } /* harmless: a crash may leave the file, too */
    pthread_mutex_lock(&k->lock);
    k->status.saving = false;
    k->status.saves++;
    k->status.last_save = status;
    if (status == STATUS_OK) {
        k->status.saved_at_ms = now_ms;
        k->status.checkpoint_bytes = bytes;
    }
    pthread_mutex_unlock(&k->lock);
    wal_note_checkpoint(k, status);
    k->healing = false;
}

/* The images are taken after the new log has begun, so they contain everything from the old logs. An attempt to recover uses the log of
 * an earlier attempt, if that one works. */
static enum status begin_log(struct keeper *k) {
    if (wal_is_paused(k)) return keeper_failure(k);
    if (k->healing && k->log_number == k->healing_log && journal_status(k->log) == STATUS_OK) return STATUS_OK;
    enum status status = wal_is_on(k) ? wal_start(k, k->healing) : temporary_log_start(k);
    if (k->healing && status == STATUS_OK) k->healing_log = k->log_number;
    return status;
}

static void begin_files(struct keeper *k, struct now now) {
    struct disk_port *disk = &k->config.disk;
    wal_resume(k);
    k->healing = k->is_lost;
    k->rewrite_at_us = now.mono_us + REWRITE_AGAIN_US;
    k->image_shard = 0;
    k->image_synced = k->log_end = 0;
    k->large.is_awaited = false;
    large_images_drop(k); /* the image's pieces are in the old log */
    if (!k->config.logs && now.mono_us >= k->log_until_us && wal_is_on(k)) temporary_log_stop(k);
    if (spills(k)) k->config.values->begin(k->config.values->replay.self);
    enum status status = begin_log(k);
    enum status log = journal_status(k->log);
    k->image_number = k->log_number;
    if (status == STATUS_OK) atomic_store(&k->found_bytes, 0);
    if (status == STATUS_OK) atomic_store(&k->found_logs, 0);
    if (log != STATUS_OK) wal_set_failure(k, log);
    if (status == STATUS_OK) status = disk->remove(disk->self, KEEPER_CHECKPOINT_TMP);
    k->image = journal_new(disk);
    journal_count_in(k->image, k->config.queues);
    if (status == STATUS_OK) status = journal_start(k->image, KEEPER_CHECKPOINT_TMP, false);
    keeper_add_header(k, k->image);
    keeper_add_members(k, k->image);
    if (status != STATUS_OK) end_checkpoint(k, status, now.wall_ms);
}

static void begin_checkpoint(struct keeper *k, struct now now) {
    assert(!k->image);
    pthread_mutex_lock(&k->lock);
    k->was_wanted = k->wanted;
    k->wanted = false;
    k->status.saving = true;
    pthread_mutex_unlock(&k->lock);
    k->was_needed = atomic_exchange(&k->needs_checkpoint, false);
    begin_files(k, now);
}

/* Appends the temporary log to the checkpoint, so that one rename commits both. */
static enum status continue_log_copy(struct keeper *k) {
    assert(k->log_copied < k->log_end);
    uint64_t at = k->log_copied;
    k->log_copied = min_u64(k->log_end, at + min_u64(COPY_BYTES, wal_unwritten_bytes_max(k)));
    return journal_add_copy(k->image, k->log, at, k->log_copied - at);
}

/* True while large images are being logged in slices; wal_catch_up would log them without a pause. Only one pass is awaited, since shards
 * may keep changing. */
static bool awaits_large_images(struct keeper *k) {
    if (!k->large.is_awaited && wal_log_changed(k, false)) large_images_begin(k);
    k->large.is_awaited = k->large.left != 0;
    return k->large.is_awaited;
}

/* A checkpoint that does not fit gives up before it takes the last space from a working write-ahead log. */
static bool crowds_log(struct keeper *k) {
    struct disk_port *disk = &k->config.disk;
    uint64_t bytes = journal_unwritten_bytes(k->image);
    if (!k->config.logs || k->healing || !disk->free_bytes || !bytes) return false;
    return disk->free_bytes(disk->self) < bytes + min_u64(UNWRITTEN_BYTES, journal_bytes(k->image) / 8);
}

static void continue_checkpoint(struct keeper *k, struct now now) {
    struct disk_port *disk = &k->config.disk;
    char name[KEEPER_NAME_BYTES];
    bool has_images = k->image_shard == k->config.shard_count;
    if (wal_is_paused(k)) {
        end_checkpoint(k, keeper_failure(k), now.wall_ms);
        return;
    }
    if (has_images && !k->log_end && awaits_large_images(k)) return;
    enum status status = k->is_lazy ? journal_write(k->log) : STATUS_OK;
    if (status == STATUS_OK && has_images && !k->log_end) status = wal_catch_up(k);
    if (status != STATUS_OK) {
        end_checkpoint(k, status, now.wall_ms);
        return;
    }
    if (!has_images || k->log_copied < k->log_end) {
        status = has_images ? continue_log_copy(k) : image_records_continue(k);
        bool enough = journal_bytes(k->image) - k->image_synced >= SYNC_BYTES;
        if (enough) k->image_synced = journal_bytes(k->image);
        if (status == STATUS_OK && crowds_log(k)) status = STATUS_ERR_FULL;
        if (status == STATUS_OK) status = enough ? journal_sync(k->image) : journal_write(k->image);
        if (status != STATUS_OK) end_checkpoint(k, status, now.wall_ms);
        return;
    }
    status = spills(k) ? k->config.values->secure(k->config.values->replay.self) : STATUS_OK;
    if (status == STATUS_ERR_BUSY) return;
    if (status == STATUS_ERR_STALE) { /* the last image of a shard counts, and fills the ghosts of the one before */
        k->config.values->begin(k->config.values->replay.self);
        k->image_shard = 0;
        k->log_end = 0;
        return;
    }
    journal_add(k->image, RECORD_END, (struct bytes){0});
    if (status == STATUS_OK) status = journal_sync(k->image);
    keeper_file_name(name, KEEPER_CHECKPOINT, k->image_number);
    if (status == STATUS_OK) status = disk->rename(disk->self, KEEPER_CHECKPOINT_TMP, name);
    bool is_complete = status == STATUS_OK;
    if (is_complete && k->wal == WAL_STARTING && now.mono_us < k->log_until_us) status = temporary_log_name(k);
    if (is_complete) remove_covered(k);
    end_checkpoint(k, status, now.wall_ms);
}

static bool is_log_long(struct keeper *k) {
    uint64_t percent = atomic_load(&k->rewrite_percent), bytes = wal_bytes(k);
    if (k->config.logs && percent && atomic_load(&k->found_logs) >= LOGS_MAX) return true;
    if (!wal_is_on(k) || !percent || bytes < atomic_load(&k->rewrite_bytes_min)) return false;
    return bytes >= k->status.checkpoint_bytes / 100 * percent;
}

static bool wants_checkpoint(struct keeper *k, int64_t now_us) {
    pthread_mutex_lock(&k->lock);
    bool wanted = k->wanted, failing = keeper_failure(k) != STATUS_OK;
    bool failed = k->status.last_save != STATUS_OK;
    pthread_mutex_unlock(&k->lock);
    if (wanted || wal_is_paused(k)) return wanted;
    bool is_overdue = failed && k->config.logs && atomic_load(&k->rewrite_percent) && now_us >= k->rewrite_at_us;
    bool lacks_log = !wal_is_on(k) && now_us < k->log_until_us;
    if (!failing && !is_overdue && !lacks_log && !k->needs_checkpoint && !is_log_long(k)) return false;
    if ((failing || failed) && now_us < k->retry_at_us) return false;
    k->retry_at_us = now_us + RETRY_US;
    return true;
}

uint64_t keeper_save(struct keeper *k, bool after) {
    pthread_mutex_lock(&k->lock);
    bool busy = (k->status.saving && k->was_wanted) || k->wanted;
    uint64_t number = busy && !after ? 0 : k->status.saves + 1 + k->status.saving;
    if (number) k->wanted = true;
    pthread_mutex_unlock(&k->lock);
    return number;
}

/* A temporary log would grow for as long as a script holds the next shard. */
static bool has_waited_too_long(struct keeper *k) {
    uint32_t shard = k->image_shard < k->config.shard_count ? k->image_shard : k->large.shard;
    if (k->wal != WAL_STARTING || k->log_end || !shard_is_slow(k->config.shards[shard])) return false;
    if (journal_bytes(k->log) < max_u64(atomic_load(&k->rewrite_bytes_min), 2 * journal_bytes(k->image))) return false;
    enum loan loan = shard_borrow(k->config.shards[shard]);
    shard_give_back(k->config.shards[shard]);
    return loan != LOAN_NONE;
}

static void begin_again(struct keeper *k, struct now now) {
    journal_free(k->image);
    replay_slices_fini(&k->slices);
    temporary_log_stop(k);
    begin_files(k, now);
}

int64_t checkpoint_step(struct keeper *k, struct now now) {
    if (k->image && has_waited_too_long(k)) begin_again(k, now);
    if (k->image) k->rewrite_at_us = now.mono_us + REWRITE_AGAIN_US;
    if (k->image)
        continue_checkpoint(k, now);
    else if (wants_checkpoint(k, now.mono_us))
        begin_checkpoint(k, now);
    queues_count(k->config.queues, QUEUE_DISK, &k->image_counted, k->slices.wire.body.len);
    if (k->image && spills(k) && k->image_shard == k->config.shard_count && k->log_copied == k->log_end) return SECURE_US;
    return k->slices.image ? REPLAY_PAUSE_US : k->image ? 0 : STEP_US;
}
