/* Decides what goes into the write-ahead log, and when.
 *
 *   a client writes ----> the shard is dirty --> keeper_commit: the deltas of the thread's dirty shards (batches.c) --> log
 *   a peer writes ------> keeper_deltas: the peer's own message ------------------------------------------------------> log
 *   a pull is answered -> the shard is changed --> within a second: the new writes, or an image of the shard ---------> log
 *
 * A **gather** stops the batches of all threads and logs their writes as one record. It serves whatever needs an order among threads:
 * checkpoints, WAITAOF, images, the backlog, and transactions that overlap.
 *
 * An image may have half of a RENAME, this node's or a peer's. So it forms a group (journal.h) with a gather, and with the peer's
 * message. */
#include <sched.h>

#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/resets.h"
#include "persist/disk/keeper_state.h"

#define SYNC_US 1000000

static _Thread_local bool applies_message;

static void set_bit(_Atomic uint64_t *bits, atomic_bool *any, uint32_t at) {
    uint64_t bit = UINT64_C(1) << (at % 64);
    if (!(atomic_load_explicit(&bits[at / 64], memory_order_relaxed) & bit)) atomic_fetch_or(&bits[at / 64], bit);
    if (!atomic_load(any)) atomic_store(any, true);
}

static bool has_bit(_Atomic uint64_t *bits, uint32_t at) { return atomic_load(&bits[at / 64]) >> (at % 64) & 1; }

static bool take_bit(_Atomic uint64_t *bits, uint32_t at) {
    uint64_t bit = UINT64_C(1) << (at % 64);
    return has_bit(bits, at) && atomic_fetch_and(&bits[at / 64], ~bit) & bit;
}

/* A reset in a delta counts too: after unlogged changes, recovery may find a gap before that delta. */
static void note_resets(struct keeper *k, uint32_t shard) {
    struct unlogged *u = &k->unlogged[shard];
    uint64_t heard = shard_resets_merged(k->config.shards[shard]);
    if (heard == u->resets_merged) return;
    u->resets_merged = heard;
    if (u->has_changes) atomic_store(&u->has_reset, true);
}

void keeper_changed(struct keeper *k, uint32_t shard) { keeper_changed_since(k, shard, NULL); }

void keeper_changed_since(struct keeper *k, uint32_t shard, const struct vclock *before) {
    if (!before || !wal_is_on(k)) answer_records_end(k, shard);
    if (!wal_is_on(k)) return;
    if (before && !k->unlogged[shard].has_changes) answer_records_begin(k, shard, before);
    set_bit(k->changed, &k->any_changed, shard);
    k->unlogged[shard].has_changes = true;
    note_resets(k, shard);
}

bool wal_has_changed(struct keeper *k, uint32_t index) { return has_bit(k->changed, index); }

void wal_note_imaged(struct keeper *k, uint32_t index) {
    take_bit(k->changed, index);
    answer_records_end(k, index);
    k->unlogged[index].has_changes = false;
    atomic_store(&k->unlogged[index].has_reset, false);
}

uint64_t wal_unwritten_bytes_max(const struct keeper *k) { return queues_limit(k->config.queues, QUEUE_DISK, UNWRITTEN_BYTES); }

/* A slow disk slows down the thread that adds records. For peers the node is then a slow member, which catches up later. */
static void write_if_full(struct keeper *k) {
    enum status status = journal_unwritten_bytes(k->log) > wal_unwritten_bytes_max(k) ? journal_write(k->log) : STATUS_OK;
    if (status != STATUS_OK) wal_set_failure(k, status);
}

void wal_open_group(struct keeper *k) {
    if (!k->group.is_open) pthread_mutex_lock(&k->pieces);
    k->group.is_open = k->group.has_new = true;
}

static void close_group(struct keeper *k) {
    assert(k->group.is_open);
    journal_end_group(k->log);
    enum status status = k->group.has_pieces ? journal_write(k->log) : STATUS_OK;
    if (status != STATUS_OK) wal_set_lost(k, status);
    k->group = (struct image_group){0};
    pthread_mutex_unlock(&k->pieces);
    write_if_full(k);
}

/* A group is in memory, so one that is too large is split. */
static void split_group(struct keeper *k) {
    if (k->group.is_open && journal_unwritten_bytes(k->log) > wal_unwritten_bytes_max(k)) close_group(k);
}

/* Logs an image of a shard. If that fails, no write is acknowledged. */
void wal_log_image(struct keeper *k, uint32_t index) {
    split_group(k);
    wal_open_group(k);
    enum status status = image_records_write(k, k->log, index);
    if (status != STATUS_OK) wal_set_lost(k, status);
}

static void log_changes(struct keeper *k, uint32_t index) {
    split_group(k);
    if (!answer_records_write(k, index)) wal_log_image(k, index);
}

/* True if the shard has changes that no record describes yet. */
static bool has_unlogged_changes(struct keeper *k, uint32_t index) {
    bool arriving = has_bit(k->arriving, index), changed = take_bit(k->changed, index);
    return arriving || changed;
}

/* True if read_dirty_shards would log an image with the shard's delta. */
bool wal_owes_image(struct keeper *k, uint32_t index) {
    if (atomic_load(&k->unlogged[index].has_reset)) return true;
    return atomic_load(&k->sync) == SYNC_ALWAYS && (has_bit(k->arriving, index) || has_bit(k->changed, index));
}

/* Commits are stopped meanwhile, so they find either the bit or the image. */
static void log_if_changed(struct keeper *k, uint32_t index) {
    assert(k->batches.is_stopped);
    atomic_store(&k->imaging, index + 1);
    if (take_bit(k->changed, index) && wal_is_on(k)) log_changes(k, index);
    atomic_store(&k->imaging, 0);
}

/* Waits until the peer's message that is being applied is in the write-ahead log or the backlog. */
static void await_message(struct keeper *k) {
    uint64_t number = atomic_load(&k->messages);
    while (number % 2 && !applies_message && atomic_load(&k->messages) == number) sched_yield();
}

/* False: a script has written to the shard, and the gather has all earlier writes. It waits for the script only if they need an image. */
static bool borrow_to_read(struct keeper *k, uint32_t index) {
    struct shard *shard = k->config.shards[index];
    if (shard_borrow(shard) != LOAN_HALF_WRITTEN) return true;
    const struct unlogged *u = &k->unlogged[index];
    bool needs_image = !batches_skip_script(&k->batches, index) || u->has_reset || (u->has_changes && k->sync == SYNC_ALWAYS);
    shard_give_back(shard);
    if (needs_image)
        shard_lock(shard);
    else
        await_message(k);
    return needs_image;
}

/* Adds the writes of clients to all dirty shards. Without `waits`, a locked shard stays dirty, and the result is false.
 *
 * If each commit is synced, it also logs an image of shards that have changes from peers which are not logged yet.
 * Example: a peer replaced x by y, which is not logged, and a client deletes the key. The deletion names only y, so
 * after a restart x would be back. The other policies may lose the last second anyway, and log the image at once only if it has
 * a reset: a counter would otherwise come back with a value that it has never had. */
static bool read_dirty_shards(struct keeper *k, bool waits) {
    bool always = atomic_load(&k->sync) == SYNC_ALWAYS, has_all = true;
    for (uint32_t at = 0; at < k->config.shard_count; at += 64)
        for (uint64_t bits = batches_take_marks(&k->batches, at / 64); bits; bits &= bits - 1) {
            uint32_t index = at + (uint32_t)__builtin_ctzll(bits);
            if (!wal_is_on(k)) continue;
            if (always) atomic_store(&k->imaging, index + 1);
            bool changed = always && has_unlogged_changes(k, index);
            if (waits) {
                if (!borrow_to_read(k, index)) continue;
            } else if (!shard_try_lock(k->config.shards[index])) {
                keeper_dirty(k, index);
                has_all = false;
                continue;
            }
            bool reached = batches_gather(k, index);
            shard_give_back(k->config.shards[index]);
            if (!reached)
                wal_log_image(k, index);
            else if (changed)
                log_changes(k, index);
            else if (atomic_load(&k->unlogged[index].has_reset))
                log_if_changed(k, index);
        }
    if (always) atomic_store(&k->imaging, 0);
    return has_all;
}

/* Logs the writes of clients as one record.
 *
 * A pass locks one shard at a time, so it may read half of another thread's RENAME. The next pass reads the other half. With `is_snapshot`,
 * any write causes another pass, so no write is logged without those before it. The passes end, since each writer soon waits in its
 * commit. */
static void log_dirty_shards(struct keeper *k, bool is_snapshot) {
    atomic_store(&k->gathering, true);
    if (atomic_exchange(&k->backlogged, false) || batches_has_marks(&k->batches)) {
        size_t waiting = backlog_bytes(&k->backlog); /* the patches before these messages have marked their shards by now */
        bool has_all;
        do has_all = read_dirty_shards(k, is_snapshot || !k->is_lazy);
        while ((is_snapshot && batches_has_marks(&k->batches)) || !batches_end_gather(k));
        if (waiting && has_all) backlog_write(&k->backlog, waiting, k->log, RECORD_DELTAS);
    }
    atomic_store(&k->gathering, false);
}

void wal_gather_locked(struct keeper *k, bool is_snapshot) {
    assert(k->batches.is_stopped);
    do {
        if (k->group.has_new || is_snapshot) await_message(k);
        k->group.has_new = false;
        log_dirty_shards(k, is_snapshot);
    } while (k->group.has_new);
    if (k->group.is_open) close_group(k);
}

/* A thread that comes while another one gathers waits for it. Otherwise it could believe that its write is logged before it is. */
void wal_gather(struct keeper *k) {
    if (!atomic_load(&k->backlogged) && batches_are_logged(&k->batches)) return;
    batches_stop(&k->batches);
    wal_gather_locked(k, false);
    batches_resume(&k->batches);
}

static enum status make_durable(struct keeper *k, bool sync) {
    if (k->is_lazy) {
        write_if_full(k);
        return STATUS_OK;
    }
    enum status status = sync ? journal_sync(k->log) : journal_write(k->log);
    if (status == STATUS_OK) status = keeper_failure(k);
    if (status != STATUS_OK && k->config.logs) {
        wal_set_failure(k, status);
        pthread_mutex_lock(&k->lock);
        k->status.commits_failed++;
        pthread_mutex_unlock(&k->lock);
    }
    return status;
}

enum status wal_commit(struct keeper *k, bool sync) {
    wal_gather(k);
    return make_durable(k, sync);
}

/* With a backlog, all threads are committed, since a client may have overwritten a value from a waiting message. */
static enum status commit_own(struct keeper *k, bool sync) {
    if (k->is_lazy || backlog_bytes(&k->backlog)) return wal_commit(k, sync);
    batches_commit(k);
    return backlog_bytes(&k->backlog) ? wal_commit(k, sync) : make_durable(k, sync);
}

enum status keeper_commit(struct keeper *k) {
    if (!wal_is_on(k)) return STATUS_OK;
    batches_mark_seen(&k->batches);
    enum status status = commit_own(k, atomic_load(&k->sync) == SYNC_ALWAYS);
    return k->config.logs ? status : STATUS_OK;
}

/* A thread whose clients have only read takes no lock here. */
void keeper_flush(struct keeper *k) {
    if (!wal_is_on(k) || keeper_failure(k) != STATUS_OK) return;
    bool of_peers = atomic_load(&k->unwritten) && atomic_exchange(&k->unwritten, false);
    if (!of_peers && !batches_has_own_marks(&k->batches)) return;
    enum status status = commit_own(k, false);
    (void)status; /* keeper_failure reports the error */
}

enum status keeper_sync(struct keeper *k) { return k->config.logs ? wal_commit(k, true) : STATUS_ERR_NOT_FOUND; }

static void wait_for_image(struct keeper *k, uint32_t shard) {
    keeper_dirty(k, shard);
    backlog_hold(&k->backlog);
}

static void set_applying(struct keeper *k, bool applies) {
    applies_message = applies;
    if (atomic_load(&k->messages) % 2 != applies) atomic_fetch_add(&k->messages, 1);
}

/* Emptying the backlog takes the locks of shards, for which gossip must not wait. So while it is full, images replace further messages. */
void keeper_arriving(struct keeper *k, uint32_t shard) {
    if (k->message == MESSAGE_NONE) set_applying(k, true);
    if (k->message == MESSAGE_NONE) k->message = backlog_bytes(&k->backlog) > wal_unwritten_bytes_max(k) ? MESSAGE_DROPPED : MESSAGE_LOGGED;
    if (k->message == MESSAGE_DROPPED)
        keeper_changed(k, shard);
    else if (atomic_load(&k->unlogged[shard].has_reset))
        wait_for_image(k, shard);
    note_resets(k, shard);
    if (wal_is_on(k) && backlog_note(&k->backlog, shard, shard_last_patch(k->config.shards[shard]))) keeper_dirty(k, shard);
    if (k->config.logs && atomic_load_explicit(&k->sync, memory_order_relaxed) == SYNC_ALWAYS)
        set_bit(k->arriving, &k->any_arriving, shard);
}

void keeper_deltas(struct keeper *k, struct bytes message) {
    bool logs = wal_is_on(k) && k->message != MESSAGE_DROPPED;
    k->message = MESSAGE_NONE;
    if (logs && backlog_takes(&k->backlog, message))
        atomic_store(&k->backlogged, true);
    else if (logs)
        journal_add(k->log, RECORD_DELTAS, message);
    set_applying(k, false);
    if (logs) write_if_full(k);
    if (wal_is_on(k) && !atomic_load(&k->unwritten)) atomic_store(&k->unwritten, true);
    if (!atomic_exchange(&k->any_arriving, false)) return;
    for (uint32_t at = 0; at < k->config.shard_count; at += 64) atomic_store(&k->arriving[at / 64], 0);
}

bool keeper_lags(struct keeper *k, uint32_t shard) {
    bool lags = has_bit(k->changed, shard) || atomic_load(&k->imaging) == shard + 1 || backlog_bytes(&k->backlog);
    if (lags) atomic_store(&k->is_awaited, true);
    return lags;
}

void keeper_flush_peers(struct keeper *k) {
    if (!k->config.logs || keeper_failure(k) != STATUS_OK) return;
    enum status status = atomic_load(&k->sync) == SYNC_ALWAYS ? journal_sync(k->log) : journal_write(k->log);
    if (status != STATUS_OK) wal_set_failure(k, status);
}

void keeper_reset_begin(struct keeper *k) {
    batches_stop(&k->batches); /* until keeper_reset */
    batches_set_resetting(&k->batches, true);
}

void keeper_reset(struct keeper *k) {
    for (uint32_t s = 0; s < k->config.shard_count; s++) {
        shard_lock(k->config.shards[s]);
        batches_set_position(&k->batches, s, 0);
        answer_records_end(k, s);
        shard_unlock(k->config.shards[s]);
    }
    batches_set_resetting(&k->batches, false);
    atomic_store(&k->large.is_broken, true);
    backlog_clear(&k->backlog, k->config.shard_count);
    if (wal_is_on(k)) journal_add(k->log, RECORD_RESET, (struct bytes){0});
    batches_resume(&k->batches);
    if (wal_commit(k, true) != STATUS_OK) {
    } /* commit has recorded the failure, and a new checkpoint will follow */
}

/* True if an image is left to large_images.c, which also waits for a script without holding up commits. */
static bool is_for_later(struct keeper *k, uint32_t index, bool large_too, bool *has_answer) {
    struct shard *shard = k->config.shards[index];
    bool is = shard_borrow(shard) == LOAN_HALF_WRITTEN || (!large_too && (shard_is_merging(shard) || shard_is_large(shard)));
    *has_answer = k->unlogged[index].since.count;
    shard_give_back(shard);
    return is;
}

bool wal_log_changed(struct keeper *k, bool large_too) {
    bool has_large = false, has_answer;
    if (!atomic_exchange(&k->any_changed, false)) return false;
    for (uint32_t at = 0; at < k->config.shard_count; at++) {
        if (!has_bit(k->changed, at)) continue;
        bool is_later = is_for_later(k, at, large_too, &has_answer) && wal_is_on(k);
        if (is_later && !has_answer) {
            has_large = true;
            continue;
        }
        batches_stop(&k->batches);
        if (is_later)
            has_large |= !answer_records_write(k, at);
        else
            log_if_changed(k, at);
        wal_gather_locked(k, false);
        batches_resume(&k->batches);
    }
    if (has_large) atomic_store(&k->any_changed, true);
    return has_large;
}

static void log_changed_soon(struct keeper *k) {
    if (wal_log_changed(k, false) && !k->large.left) large_images_begin(k);
}

enum status keeper_close(struct keeper *k) {
    if (k->wal != WAL_ON) return STATUS_OK;
    wal_resume(k);
    wal_log_changed(k, true);
    return wal_commit(k, true);
}

void wal_hold_feeds(struct keeper *k) {
    for (uint32_t s = 0; s < k->config.shard_count; s++) {
        shard_lock(k->config.shards[s]);
        feed_hold(k->config.shards[s], FEED_DISK, 0);
        note_resets(k, s);
        shard_unlock(k->config.shards[s]);
    }
}

void wal_follow_feeds(struct keeper *k, bool holds) {
    for (uint32_t s = 0; s < k->config.shard_count; s++) {
        struct shard *shard = k->config.shards[s];
        batches_stop(&k->batches);
        shard_borrow(shard);
        batches_set_position(&k->batches, s, shard_own(shard));
        answer_records_end(k, s);
        k->unlogged[s].has_changes = false;
        atomic_store(&k->unlogged[s].has_reset, false);
        note_resets(k, s);
        if (holds)
            feed_hold(shard, FEED_DISK, shard_own(shard));
        else
            feed_skip(shard, FEED_DISK);
        shard_give_back(shard);
        batches_resume(&k->batches);
    }
}

/* Begins a new log. `lose`: the old log has failed and a checkpoint will replace it, see journal_start. No write is
 * acknowledged then, so if the new log fails as well, it is deleted. Otherwise a disk that is full for a day would
 * get a new file every second. */
enum status wal_start(struct keeper *k, bool lose) {
    struct disk_port *disk = &k->config.disk;
    char name[KEEPER_NAME_BYTES];
    uint64_t number = k->next_number++;
    keeper_file_name(name, KEEPER_LOG, number);
    pthread_mutex_lock(&k->pieces);
    enum status status = journal_start(k->log, name, lose);
    pthread_mutex_unlock(&k->pieces);
    if (status == STATUS_OK) {
        k->log_number = number;
        keeper_add_header(k, k->log);
        keeper_add_members(k, k->log); /* each log begins with the members, so the last log has the newest table */
        status = journal_sync(k->log);
    }
    if (status != STATUS_OK && lose && disk->remove(disk->self, name) != STATUS_OK) {
    } /* harmless: the next checkpoint deletes the file */
    return status;
}

/* The images are from different moments: a key that was renamed between two of them is in neither. The write-ahead log brings them all to
 * this moment. */
enum status wal_catch_up(struct keeper *k) {
    wal_log_changed(k, true);
    batches_stop(&k->batches);
    wal_gather_locked(k, true);
    k->log_end = journal_bytes(k->log);
    batches_resume(&k->batches);
    enum status status = k->wal == WAL_STARTING ? journal_write(k->log) : journal_sync(k->log);
    if (k->wal != WAL_STARTING) k->log_copied = k->log_end;
    if (status != STATUS_OK) wal_set_failure(k, status);
    return status;
}

uint64_t wal_bytes(struct keeper *k) { return atomic_load(&k->found_bytes) + journal_bytes(k->log); }

bool wal_secure(struct keeper *k) {
    batches_stop(&k->batches); /* an image may be on its way into the write-ahead log */
    bool waits = false;
    for (uint32_t s = 0; s < k->config.shard_count; s++) waits = waits || has_bit(k->changed, s);
    batches_resume(&k->batches);
    return !waits && keeper_sync(k) == STATUS_OK;
}

void wal_step(struct keeper *k, struct now now) {
    if (backlog_bytes(&k->backlog)) wal_gather(k);
    if (wal_is_paused(k) && now.mono_us >= k->retry_at_us) {
        wal_resume(k);
        k->retry_at_us = now.mono_us + RETRY_US;
    }
    if (wal_is_paused(k)) return; /* images would soon fill the buffer of the paused log */
    if (now.mono_us >= k->hurry_at_us && atomic_exchange(&k->is_awaited, false)) {
        k->hurry_at_us = now.mono_us + STEP_US;
        log_changed_soon(k);
    }
    if (k->wal == WAL_ON && now.mono_us >= k->sync_at_us) {
        k->sync_at_us = now.mono_us + SYNC_US;
        log_changed_soon(k);
        if (keeper_failure(k) == STATUS_OK && wal_commit(k, atomic_load(&k->sync) != SYNC_NO) != STATUS_OK)
            k->retry_at_us = now.mono_us + RETRY_US;
    }
}
