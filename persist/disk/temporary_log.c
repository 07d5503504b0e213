#include "persist/disk/temporary_log.h"

#include "persist/disk/keeper_state.h"

enum status keeper_log_until(struct keeper *k, int64_t until_us) {
    for (int64_t was_us = k->log_until_us; was_us < until_us && !atomic_compare_exchange_weak(&k->log_until_us, &was_us, until_us);) {
    }
    if (k->wal == WAL_ON) return STATUS_OK;
    pthread_mutex_lock(&k->lock);
    enum status last = k->status.last_save;
    pthread_mutex_unlock(&k->lock);
    return last == STATUS_OK ? STATUS_ERR_BUSY : last;
}

/* A log that has begun meanwhile counts only with its checkpoint. */
enum status keeper_sync_any_log(struct keeper *k) {
    enum status status = k->wal == WAL_ON ? wal_commit(k, true) : STATUS_ERR_BUSY;
    return k->wal == WAL_ON ? status : STATUS_ERR_BUSY;
}

void keeper_save_soon(struct keeper *k) { k->needs_checkpoint = true; }

/* The log gets no number yet: on top of the old checkpoint, recovery could apply the deltas of only some shards. */
enum status temporary_log_start(struct keeper *k) {
    enum status status = k->config.disk.remove(k->config.disk.self, KEEPER_LOG_TMP);
    batches_stop(&k->batches); /* the header comes first */
    batches_set_resetting(&k->batches, false);
    if (status == STATUS_OK) status = journal_start(k->log, KEEPER_LOG_TMP, true);
    keeper_add_header(k, k->log);
    batches_resume(&k->batches);
    if (status != STATUS_OK) return status;
    k->log_copied = journal_bytes(k->log);
    k->log_number = k->next_number++;
    wal_follow_feeds(k, true);
    batches_stop(&k->batches); /* a resync is logged, or ends before the first image */
    k->is_lazy = true;
    k->wal = WAL_STARTING;
    batches_resume(&k->batches);
    for (uint32_t s = 0; s < k->config.shard_count; s++) keeper_dirty(k, s);
    return STATUS_OK;
}

enum status temporary_log_name(struct keeper *k) {
    char name[KEEPER_NAME_BYTES];
    keeper_file_name(name, KEEPER_LOG, k->log_number);
    batches_stop(&k->batches);
    k->is_lazy = false;
    batches_resume(&k->batches);
    enum status status = wal_commit(k, true);
    if (status == STATUS_OK) status = k->config.disk.rename(k->config.disk.self, KEEPER_LOG_TMP, name);
    if (status != STATUS_OK) return status;
    k->wal = WAL_ON;
    keeper_note(k, "keys move between groups: this node has written a checkpoint, and keeps a temporary write-ahead log");
    return STATUS_OK;
}

void temporary_log_stop(struct keeper *k) {
    if (k->wal == WAL_ON) {
        enum status status = keeper_close(k);
        if (status == STATUS_OK)
            keeper_note(k, "the temporary write-ahead log has ended");
        else
            keeper_note(k, "the temporary write-ahead log cannot be written: %s", status_text(status));
        k->found_bytes += journal_bytes(k->log);
    }
    k->wal = WAL_OFF;
    journal_stop(k->log);
    wal_follow_feeds(k, false);
}
