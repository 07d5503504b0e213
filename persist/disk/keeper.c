/* Creates and steps a keeper, and keeps what all its files have: names, headers, and the table of members. */
#include "persist/disk/keeper.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/locks.h"
#include "core/mem.h"
#include "lattice/values/format.h"
#include "persist/disk/keeper_state.h"

#define NUMBER_DIGITS 20
#define NUMBERS ((uint64_t)INT64_MAX) /* greater numbers are not ours: after such a file there would be no number for the next log */
#define BATCH_BYTES (32u << 20) /* most bytes of images that several threads read together */

void keeper_note(struct keeper *k, const char *format, ...) {
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (k->config.note) k->config.note(k->config.arg, text);
}

void keeper_file_name(char out[KEEPER_NAME_BYTES], const char *what, uint64_t number) {
    snprintf(out, KEEPER_NAME_BYTES, "%s.%0*" PRIu64, what, NUMBER_DIGITS, number);
}

uint64_t keeper_file_number(const char *name, const char *what) {
    size_t len = strlen(what);
    if (strncmp(name, what, len) != 0 || name[len] != '.' || strspn(name + len + 1, "0123456789") != NUMBER_DIGITS) return 0;
    uint64_t number = name[len + 1 + NUMBER_DIGITS] ? 0 : strtoull(name + len + 1, NULL, 10);
    return number < NUMBERS ? number : 0;
}

unsigned keeper_header_level(struct bytes header) {
    static const char start[] = "anneal ";
    size_t at = sizeof start - 1;
    unsigned level = 0;
    if (header.len < at || memcmp(header.data, start, at) != 0) return 0;
    for (; at < header.len && level < UINT16_MAX && header.data[at] >= '0' && header.data[at] <= '9'; at++) level = level * 10 + (header.data[at] - '0');
    return level;
}

const struct keeper_config *keeper_config_of(const struct keeper *k) { return &k->config; }

struct keeper *keeper_new(const struct keeper_config *config) {
    struct keeper *k = mem_zero(1, sizeof *k);
    size_t words = (config->shard_count + 63) / 64;
    k->config = *config;
    if (!config->slice_elements) k->config.slice_elements = REPLAY_SLICE_ELEMENTS;
    if (!config->image_bytes_max) k->config.image_bytes_max = IMAGE_BYTES;
    k->shards = (struct replay){config->shards, config->shard_count, config->replicas, .values = config->values ? &config->values->replay : NULL};
    k->shards.long_bytes = config->batch_bytes && config->batch_bytes / 2 < REPLAY_LONG_BYTES ? config->batch_bytes / 2 + 1 : REPLAY_LONG_BYTES;
    if (!config->batch_bytes || config->batch_bytes > BATCH_BYTES) k->config.batch_bytes = BATCH_BYTES;
    k->log = journal_new(&config->disk);
    journal_count_in(k->log, config->queues);
    if (config->logs) journal_may_pause(k->log, UNWRITTEN_BYTES);
    k->next_number = 1;
    buf_put(&k->cluster, config->cluster, strlen(config->cluster) + 1);
    lock_init(&k->pieces, LOCK_KEEPER_PIECES);
    lock_init(&k->lock, LOCK_KEEPER);
    batches_init(&k->batches, config->shard_count);
    k->changed = mem_zero(words, sizeof *k->changed);
    k->arriving = mem_zero(words, sizeof *k->arriving);
    k->unlogged = mem_zero(config->shard_count, sizeof *k->unlogged);
    backlog_init(&k->backlog, config->shard_count, config->queues);
    k->wal = config->logs ? WAL_ON : WAL_OFF;
    k->log_until_us = INT64_MIN;
    keeper_set_sync(k, config->sync);
    keeper_set_rewrite(k, config->rewrite_percent, config->rewrite_bytes_min);
    k->status.logs = config->logs;
    return k;
}

void keeper_free(struct keeper *k) {
    journal_free(k->log);
    if (k->image) journal_free(k->image);
    replay_slices_fini(&k->slices);
    large_images_drop(k);
    buf_fini(&k->cluster);
    buf_fini(&k->members);
    batches_fini(&k->batches);
    mem_free((void *)k->changed);
    mem_free((void *)k->arriving);
    for (uint32_t s = 0; s < k->config.shard_count; s++) vclock_fini(&k->unlogged[s].since);
    mem_free(k->unlogged);
    backlog_fini(&k->backlog);
    pthread_mutex_destroy(&k->pieces);
    pthread_mutex_destroy(&k->lock);
    mem_free(k);
}

void keeper_set_sync(struct keeper *k, enum keeper_sync sync) { atomic_store(&k->sync, k->config.logs ? (int)sync : SYNC_EVERYSEC); }
void keeper_set_rewrite(struct keeper *k, uint64_t percent, uint64_t bytes_min) {
    atomic_store(&k->rewrite_percent, percent || k->config.logs ? percent : 100);
    atomic_store(&k->rewrite_bytes_min, bytes_min);
}

void keeper_put_header(const struct keeper *k, unsigned level, struct buf *out) {
    buf_printf(out, KEEPER_HEADER, level, (const char *)k->cluster.data, k->config.shard_count);
}

void keeper_add_header(struct keeper *k, struct journal *to) {
    struct buf header = {0};
    keeper_put_header(k, FORMAT_LEVEL, &header);
    journal_add(to, RECORD_HEADER, buf_bytes(&header));
    buf_fini(&header);
}

void keeper_add_members(struct keeper *k, struct journal *to) {
    pthread_mutex_lock(&k->lock);
    if (k->members.len) journal_add(to, RECORD_MEMBERS, buf_bytes(&k->members));
    pthread_mutex_unlock(&k->lock);
}

void keeper_set_members(struct keeper *k, struct bytes table) {
    pthread_mutex_lock(&k->lock);
    buf_set(&k->members, table);
    pthread_mutex_unlock(&k->lock);
}

void keeper_members(struct keeper *k, struct bytes table) {
    keeper_set_members(k, table);
    if (!wal_is_on(k)) return;
    keeper_add_members(k, k->log);
    if (wal_commit(k, true) != STATUS_OK) {}
}

struct bytes keeper_members_found(const struct keeper *k) { return buf_bytes(&k->members); }

/* Deletes files. If that fails, the next checkpoint deletes them. */
void keeper_remove_files(struct keeper *k, const struct buf *names) {
    struct disk_port *disk = &k->config.disk;
    for (size_t at = 0; at < names->len; at += strlen((char *)names->data + at) + 1)
        if (disk->remove(disk->self, (char *)names->data + at) != STATUS_OK) return;
}

bool keeper_secure(struct keeper *k, bool anew, bool may_save) {
    struct keeper_status status;
    if (k->config.logs) return wal_secure(k);
    keeper_status(k, &status);
    if (!status.log_bytes && !status.checkpoint_bytes && !status.saving) return true;
    if (anew && !may_save) keeper_note(k, "old replica ids cost memory and traffic until this node writes its next checkpoint: BGSAVE does that");
    if (anew || (status.saves >= k->securing && status.last_save != STATUS_OK)) k->securing = status.saves + 1 + status.saving;
    if (may_save && status.saves < k->securing && !status.saving) keeper_save(k, true);
    return status.saves >= k->securing;
}

int64_t keeper_step(struct keeper *k, struct now now) {
    if (!k->config.logs && k->wal == WAL_ON && journal_status(k->log) != STATUS_OK) temporary_log_stop(k);
    wal_step(k, now);
    large_images_step(k);
    int64_t wait_us = checkpoint_step(k, now);
    return k->large.left && !wal_is_paused(k) ? REPLAY_PAUSE_US : wait_us;
}

#define X(...) METRIC_ROW(struct keeper_recovery, __VA_ARGS__)
const struct metric_table keeper_recovery_metrics = METRIC_TABLE("recovery_", KEEPER_RECOVERY(X));
#undef X
#define X(...) METRIC_ROW(struct keeper_status, __VA_ARGS__)
const struct metric_table keeper_log_metrics = METRIC_TABLE("aof_", KEEPER_LOG_COUNTS(X));
#undef X

void keeper_status(struct keeper *k, struct keeper_status *out) {
    pthread_mutex_lock(&k->lock);
    *out = k->status;
    out->saving = out->saving || k->wanted;
    pthread_mutex_unlock(&k->lock);
    out->failure = keeper_failure(k);
    out->is_lost = k->is_lost;
    out->log_bytes = wal_bytes(k);
}
