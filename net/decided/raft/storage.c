/* Writes the Raft log to the disk: one batch with one sync for all entries that have arrived since the last one.
 *
 * The writer has a thread of its own. It plans a write under the lock, performs it without, and notes the result under the lock again. Raft
 * goes on meanwhile: it may vote again, replace the entries that are being written, or drop the whole log.
 *
 * After an error the file's content is unknown. The voter then leaves Raft, so that another one can lead, and tries each second to replace
 * the file from its memory. A file that was removed is such an error. */
#include "core/log.h"
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define BATCH_BYTES (8U << 20)
#define AGAIN_MS 1000
#define CHECK_MS 1000         /* the interval between checks that the file still exists */
#define SLOWEST_KEPT_MS 10000 /* how long a slow write is remembered */
#define SLOWEST_KEPT_TIMES 4  /* this multiple of the write's duration is added to SLOWEST_KEPT_MS */

static size_t batch_bytes(const struct voter *v) {
    return queues_limit(gossip_queues(v->config.gossip), QUEUE_DISK, 2 * BATCH_BYTES) / 2; /* writing the file copies the batch */
}

static bool owes_batch(const struct voter *v) {
    return raft_is_ready(v) && (v->disk.owes_vote || v->disk.saved < raft_log_last(&v->raft_log));
}
static bool owes_check(const struct voter *v) { return raft_is_ready(v) && v->now_us >= v->disk.check_us; }
static bool replaces(const struct voter *v) { return v->disk.is_outdated || v->disk.is_long; }
static bool owes_rewrite(const struct voter *v) { return replaces(v) && v->now_us >= v->disk.again_us; }

void storage_rewrite(struct voter *v) { v->disk.is_outdated = v->disk.restarts_rewrite = v->disk.write.is_obsolete = true; }

void storage_note_entry(struct voter *v, uint64_t index, size_t bytes) {
    v->disk.saved = min_u64(v->disk.saved, index - 1);
    v->disk.copied = min_u64(v->disk.copied, index - 1);
    v->disk.write.last = min_u64(v->disk.write.last, index - 1);
    v->disk.waiting_bytes += bytes;
}

void storage_drop_later(struct voter *v, struct spool **spool) {
    if (*spool) buf_put(&v->disk.dropped, spool, sizeof(struct spool *));
    *spool = NULL;
}

bool storage_has_work(const struct voter *v) {
    return !v->disk.write.kind && (owes_batch(v) || owes_rewrite(v) || owes_check(v) || v->disk.dropped.len);
}
bool storage_is_congested(const struct voter *v) { return raft_is_ready(v) && v->disk.waiting_bytes > batch_bytes(v); }
int64_t storage_busy_us(const struct voter *v) { return v->disk.write.kind ? v->now_us - v->disk.write.began_us : 0; }
int64_t storage_slowest_us(const struct voter *v) { return v->now_us < v->disk.slowest_until_us ? v->disk.slowest_us : 0; }

/* ----------------------------------------------------------------- planning */

static void pack_batch(struct voter *v, uint64_t after, size_t most) {
    struct disk_write *w = &v->disk.write;
    w->batch.len = 0;
    w->last = raft_log_pack_batch(&v->raft_log, after + 1, most, &w->batch);
    queues_count(gossip_queues(v->config.gossip), QUEUE_RAFT, &w->counted, 2 * w->batch.len);
}

static enum disk_write_kind plan_append(struct voter *v) {
    const struct disk_write *w = &v->disk.write;
    pack_batch(v, v->disk.saved, batch_bytes(v));
    v->disk.waiting_bytes = w->last == raft_log_last(&v->raft_log) ? 0 : sub_or_zero(v->disk.waiting_bytes, w->batch.len);
    return WRITE_APPEND;
}

/* A long Raft log goes to the new file in several batches. The last one also has the entries that have come meanwhile. */
static enum disk_write_kind plan_copy(struct voter *v) {
    uint64_t last = raft_log_last(&v->raft_log);
    v->disk.copy_end = min_u64(v->disk.copy_end, last);
    pack_batch(v, v->disk.copied, min_u64(batch_bytes(v), v->config.log_bytes));
    if (v->disk.write.last < v->disk.copy_end) return WRITE_COPY;
    if (v->disk.write.last < last) pack_batch(v, v->disk.copied, SIZE_MAX);
    v->disk.waiting_bytes = 0;
    return WRITE_END;
}

static enum disk_write_kind plan_rewrite(struct voter *v) {
    if (v->disk.sets_aside) return WRITE_ASIDE;
    if (v->disk.restarts_rewrite) {
        raft_log_file_begin(&v->disk.file, &v->raft_log);
        v->disk.restarts_rewrite = false;
        v->disk.copied = v->raft_log.snapshot.index;
        v->disk.copy_end = UINT64_MAX;
    }
    return raft_log_file_has_parts(&v->disk.file) ? WRITE_PART : plan_copy(v);
}

/* The parts of a snapshot take turns with new entries. */
int64_t storage_plan(struct voter *v) {
    struct disk_write *w = &v->disk.write;
    bool appends = owes_batch(v) && (w->kind == WRITE_PART || w->kind == WRITE_END || !owes_rewrite(v));
    *w = (struct disk_write){.term = v->raft_log.term, .vote = v->raft_log.vote, .began_us = v->now_us};
    w->kind = appends ? plan_append(v) : owes_rewrite(v) ? plan_rewrite(v) : WRITE_NONE;
    w->checks_file = w->kind <= WRITE_APPEND && owes_check(v);
    if (w->checks_file) v->disk.check_us = v->now_us + CHECK_MS * MS;
    buf_pour(&v->disk.dropped, &w->dropped);
    return w->kind || w->checks_file || w->dropped.len ? v->now_us : replaces(v) ? v->disk.again_us : INT64_MAX;
}

/* --------------------------------------------------------------- performing */

static enum status perform(struct raft_log_file *f, enum disk_write_kind kind, struct bytes batch) {
    switch (kind) {
    case WRITE_APPEND:
        return raft_log_file_append(f, batch);
    case WRITE_ASIDE:
        return raft_log_file_set_aside(f);
    case WRITE_PART:
        return raft_log_file_write_part(f);
    case WRITE_COPY:
        return raft_log_file_write_batch(f, batch);
    case WRITE_END:
        return raft_log_file_end(f, batch);
    case WRITE_NONE:
        break;
    }
    return STATUS_OK;
}

static void drop_spools(struct buf *list) {
    struct spool **spools = (struct spool **)(void *)list->data;
    for (size_t i = 0; i < list->len / sizeof(struct spool *); i++) spool_drop(spools[i]);
    buf_fini(list);
}

static void drop_batch(struct voter *v) {
    drop_spools(&v->disk.write.dropped);
    buf_fini(&v->disk.write.batch);
    queues_count(gossip_queues(v->config.gossip), QUEUE_RAFT, &v->disk.write.counted, 0);
}

enum status storage_perform(struct voter *v) {
    bool is_removed = v->disk.write.checks_file && raft_log_file_is_removed(&v->disk.file);
    if (is_removed) log_line(LOG_WARNING, "voter: %s was removed from dir; never delete it while the node runs", RAFT_LOG_FILE);
    enum status status = is_removed ? STATUS_ERR_NOT_FOUND : perform(&v->disk.file, v->disk.write.kind, buf_bytes(&v->disk.write.batch));
    drop_batch(v);
    return status;
}

void storage_close(struct voter *v) {
    drop_batch(v);
    drop_spools(&v->disk.dropped);
    raft_log_file_close(&v->disk.file);
}

/* --------------------------------------------------------------- completing */

static void fail(struct voter *v, enum status status) {
    v->disk.again_us = v->now_us + (v->disk.write.checks_file && status == STATUS_ERR_NOT_FOUND ? 0 : AGAIN_MS * MS);
    v->disk.restarts_rewrite = true;
    if (v->disk.write.kind == WRITE_PART && !v->disk.is_outdated) {
        if (!v->disk.snapshot_failed)
            log_line(LOG_WARNING, "voter: cannot write a snapshot (%s); dir needs room for a second %s", status_text(status),
                     RAFT_LOG_FILE);
        v->disk.snapshot_failed = true;
        return;
    }
    if (!v->disk.has_failed)
        log_line(LOG_WARNING, "voter: cannot write %s (%s); this node does not vote until it can", RAFT_LOG_FILE, status_text(status));
    v->disk.has_failed = true;
    consensus_stop(v);
    storage_rewrite(v);
}

static void end_rewrite(struct voter *v) {
    if (v->disk.has_failed || v->disk.snapshot_failed) log_line(LOG_NOTICE, "voter: %s can be written again", RAFT_LOG_FILE);
    v->disk.is_outdated = v->disk.is_long = v->disk.has_failed = v->disk.snapshot_failed = false;
    if (v->raft_log.stage == RAFT_LOG_MEMBER && !v->raft.runs && !v->member.is_broken) consensus_start(v);
}

static void note_saved(struct voter *v) {
    const struct disk_write *w = &v->disk.write;
    if (v->disk.owes_vote) timeouts_note_vote(v);
    v->disk.saved = w->last;
    v->disk.owes_vote = w->term != v->raft_log.term || w->vote != v->raft_log.vote;
    if (w->kind == WRITE_END) end_rewrite(v);
    if (raft_is_ready(v)) consensus_saved(v);
}

static void note_duration(struct voter *v) {
    int64_t took_us = storage_busy_us(v);
    if (2 * took_us < storage_slowest_us(v)) return;
    v->disk.slowest_us = took_us;
    v->disk.slowest_until_us = v->now_us + SLOWEST_KEPT_MS * MS + SLOWEST_KEPT_TIMES * min_i64(took_us, VOTERS_SYNC_MS_MAX * MS);
}

bool storage_complete(struct voter *v, enum status status) {
    const struct disk_write *w = &v->disk.write;
    bool is_routine = status == STATUS_OK && w->kind == WRITE_APPEND && !v->disk.owes_vote && !v->offer.is_there;
    if (!w->kind && status == STATUS_OK) return false;
    note_duration(v);
    if (status != STATUS_OK)
        fail(v, status);
    else if (w->kind == WRITE_ASIDE)
        v->disk.sets_aside = false;
    else if (w->kind == WRITE_COPY)
        v->disk.copied = w->last;
    else if (w->kind != WRITE_PART && !w->is_obsolete)
        note_saved(v);
    return !is_routine;
}
