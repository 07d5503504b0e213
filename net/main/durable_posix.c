#include "net/main/durable_posix.h"

#include <signal.h>

#include "core/log.h"
#include "core/minmax.h"
#include "core/thread_posix.h"
#include "net/main/archiver_posix.h"
#include "net/node/load_limit.h"
#include "net/options/options.h"
#include "net/node/dropped_data.h"
#include "net/main/site_posix.h"
#include "net/node/tier/tier.h"
#include "persist/decided/raft_log_file.h"
#include "persist/disk/disk_posix.h"
#include "persist/disk/keeper.h"

#define WAIT_US INT64_C(100000)      /* while loading, signals are checked this often */
#define REPORT_US INT64_C(2000000)
#define FILES_US INT64_C(2000000)
#define ALIVE_US INT64_C(1000000)
#define SCHEDULE_US INT64_C(1000000) /* the option `save` is looked at this often */
#define SAVE_AGAIN_US INT64_C(5000000) /* after a checkpoint has failed */
#define PATIENCE_US_MIN INT64_C(1000000)
#define OBJECT_US INT64_C(100000) /* a store that works sends an object in this time, and one more microsecond for each byte */

struct durable {
    struct host *host;
    struct disk *disk;
    struct keeper *keeper;
    struct archiver *archiver; /* NULL: there is no object store */
    struct site_watch *site_watch;     /* NULL: there is no object store */
    pthread_t thread;
    uint64_t node_id;
    int64_t files_at_us; /* when dir is next checked for removed files */
    int64_t alive_at_us; /* when the archive is told next which members are alive */
    struct {
        int64_t look_at_us, saved_at_us;
        uint64_t seen, saved; /* node_write_count: as last seen while no checkpoint was being written, and before the last good one began */
    } schedule;
    struct bell bell; /* rings when the store has answered, and when the thread must end */
    atomic_bool stopping;
    int64_t patience_us;    /* how much longer a node with data waits for the store at its start */
    atomic_bool is_flushed; /* archive_is_flushed, for other threads */
};

static void say(void *arg, const char *text) {
    (void)arg;
    log_line(LOG_WARNING, "%s", text);
}

static void report_load(struct durable *d, const char *source, uint64_t loaded_bytes, uint64_t total_bytes) {
    load_progress_report(&d->host->load_progress, source, loaded_bytes, total_bytes, node_now(d->host->node).mono_us);
}

static void report_dir(void *durable, uint64_t loaded_bytes, uint64_t total_bytes) { report_load(durable, "the files in dir", loaded_bytes, total_bytes); }

/* A load keeps the resets of all counters that were deleted since the checkpoint, so a small node needs a short log. */
static uint64_t rewrite_bytes_min(const struct config *config) {
    uint64_t bytes = (uint64_t)config_integer(config, OPTION_REWRITE_MIN_SIZE), most = (uint64_t)config_integer(config, OPTION_MAXMEMORY);
    uint64_t fitting = (UINT64_C(4) << 20) + most / 2;
    return most && fitting < bytes && !config_is_set(config, OPTION_REWRITE_MIN_SIZE) ? fitting : bytes;
}

static void follow_options(struct durable *d) {
    const struct config *config = d->host->config;
    keeper_set_sync(d->keeper, (enum keeper_sync)config_integer(config, OPTION_APPENDFSYNC));
    keeper_set_rewrite(d->keeper, (uint64_t)config_integer(config, OPTION_REWRITE_PERCENTAGE), rewrite_bytes_min(config));
    if (d->archiver) archiver_follow_options(d->archiver);
}

static void ring(void *arg) { bell_ring(&((struct durable *)arg)->bell); }

/* Asks for a checkpoint when the option `save` says so. */
static void follow_schedule(struct durable *d, int64_t now_us) {
    if (now_us < d->schedule.look_at_us || !config_integer(d->host->config, OPTION_SAVE)) return;
    d->schedule.look_at_us = now_us + SCHEDULE_US;
    d->schedule.seen = node_write_count(d->host->node);
    int64_t due = config_changes_due(d->host->config, OPTION_SAVE, (now_us - d->schedule.saved_at_us) / 1000000);
    if (d->schedule.seen - d->schedule.saved >= (uint64_t)due || write_guards_need_save(d->host)) keeper_save(d->keeper, false);
}

static void note_saved(struct durable *d) {
    d->schedule.saved_at_us = node_now(d->host->node).mono_us;
    d->schedule.saved = d->schedule.seen;
    atomic_store(&d->host->writes_saved, config_integer(d->host->config, OPTION_SAVE) ? d->schedule.saved : node_write_count(d->host->node));
}

static void check_files(struct durable *d, int64_t now_us) {
    if (now_us < d->files_at_us) return;
    d->files_at_us = now_us + FILES_US;
    keeper_check_files(d->keeper);
    disk_keep_node_id(d->disk, d->node_id);
}

/* Also wakes clients that wait in SAVE when a checkpoint is complete. */
static int64_t step_keeper(struct durable *d) {
    struct keeper_status before, after;
    keeper_status(d->keeper, &before);
    struct now now = node_now(d->host->node);
    if (!before.saving) follow_schedule(d, now.mono_us);
    check_files(d, now.mono_us);
    int64_t due_us = keeper_step(d->keeper, now);
    keeper_status(d->keeper, &after);
    if (after.saves == before.saves) return due_us;
    write_guards_note_save(d->host, after.last_save != STATUS_OK);
    if (after.last_save == STATUS_OK) note_saved(d);
    else d->schedule.look_at_us = now.mono_us + SAVE_AGAIN_US;
    if (d->host->ports.wake) d->host->ports.wake(d->host->ports.arg);
    return due_us;
}

/* Ends the process if the archive has stopped because of an error. */
static int64_t step_archive(struct durable *d) {
    struct archive *archive = archiver_archive(d->archiver);
    enum archive_phase before = archive_phase(archive);
    struct now now = node_now(d->host->node);
    if (now.mono_us >= d->alive_at_us) {
        d->alive_at_us = now.mono_us + ALIVE_US;
        node_tell_alive(d->host->node);
    }
    if (!site_watch_holds(d->site_watch, archive_is_quiet(archive))) {
        if (d->host->ports.shutdown) d->host->ports.shutdown(d->host->ports.arg);
        return INT64_MAX;
    }
    int64_t due_us = archive_step(archive, now);
    atomic_store(&d->is_flushed, archive_is_flushed(archive));
    if (archive_phase(archive) == ARCHIVE_STOPPED && before != ARCHIVE_STOPPED && d->host->ports.shutdown) d->host->ports.shutdown(d->host->ports.arg);
    return due_us;
}

static void *run(void *arg) {
    struct durable *d = arg;
    int64_t due_us = 0;
    for (; !atomic_load(&d->stopping); bell_sleep(&d->bell, due_us)) {
        follow_options(d);
        dropped_data_step(d->host->node->dropped_data);
        due_us = step_keeper(d);
        int64_t archive_us = d->archiver ? step_archive(d) : INT64_MAX;
        if (archive_us < due_us) due_us = archive_us;
    }
    return NULL;
}

static void report(const struct keeper_recovery *r, int64_t took_us) {
    if (!r->images && !r->messages && !r->malformed && !r->damaged && !r->torn_bytes) return;
    log_line(LOG_NOTICE, "loaded %llu shard images and %llu batches of writes from %llu checkpoints and %llu write-ahead logs in %.3f s",
             (unsigned long long)r->images, (unsigned long long)r->messages, (unsigned long long)r->checkpoints,
             (unsigned long long)r->logs, (double)took_us / 1e6);
    if (r->torn_bytes) log_line(LOG_NOTICE, "%llu bytes of an incomplete write at the end of the write-ahead log were left out", (unsigned long long)r->torn_bytes);
    if (r->gaps_left || r->malformed || r->damaged)
        log_line(LOG_WARNING, "some data on the disk could not be used: %llu damaged places (%llu bytes), %llu invalid records, %llu deltas whose "
                 "predecessors are missing; peers will send what they have of it", (unsigned long long)r->damaged, (unsigned long long)r->damaged_bytes,
                 (unsigned long long)r->malformed, (unsigned long long)r->gaps_left);
}

static void find_raft_log(void *is_found, const char *name, uint64_t size) { *(bool *)is_found |= size && strcmp(name, RAFT_LOG_FILE) == 0; }

static bool has_raft_log(const struct durable *d) {
    struct disk_port dir = disk_port(d->disk);
    bool is_found = false;
    return config_bool(d->host->config, OPTION_VOTER) && dir.list(dir.self, find_raft_log, &is_found) == STATUS_OK && is_found;
}

static bool recover(struct durable *d, bool *any, struct buf *error) {
    struct keeper_recovery recovery;
    struct now began = node_now(d->host->node);
    if (keeper_recover(d->keeper, began.wall_ms, &recovery, error) != STATUS_OK) return false;
    report(&recovery, node_now(d->host->node).mono_us - began.mono_us);
    *any = recovery.images || recovery.messages;
    d->host->has_own_data = *any || has_raft_log(d);
    node_keep(d->host->node, d->keeper, *any);
    struct disk_port dir = disk_port(d->disk);
    dropped_data_save_to(d->host->node->dropped_data, &dir);
    for (unsigned database = 0; options_voter_only(d->host->config) && database < DATABASES_MAX; database++)
        if (node_database_counts(d->host->node, database).keys)
            return BUF_FAIL(error, "a node with voter only holds no merged keys, and dir has some: start this node as before. "
                                   "Start the new voter with an empty dir, and send ANNEAL VOTER REPLACE");
    if (!gossip_fits_stored(d->host->node->gossip, error)) return false;
    d->schedule.seen = node_write_count(d->host->node);
    note_saved(d);
    return true;
}

/* Waits until the values of the ghosts that were read are found in the files on the SSD. */
static bool find_values(struct durable *d, bool any, bool (*interrupted)(void *arg), void *arg, struct buf *error) {
    struct node *node = d->host->node;
    struct disk_port dir = disk_port(d->disk);
    if (!marker_files_check(&dir, node, error)) return false;
    if (node->tier) tier_loaded(node->tier, any);
    for (uint64_t read, total; node->tier && any && !tier_has_claimed(node->tier, &read, &total); bell_sleep(&d->bell, WAIT_US / 10)) {
        if (interrupted(arg)) return BUF_FAIL(error, "stopped while loading");
        report_load(d, "the files in ssd-dir", read, total);
    }
    return true;
}

/* ---------------------------------------------------------- the object store */

static void report_reading(const struct archive_status *s, int64_t took_us, bool over) {
    log_line(LOG_NOTICE, "object store: %s, %llu objects (%.1f MB) in %.1f s, %llu to go", over ? "read" : archive_phase_text(s->phase),
             (unsigned long long)s->read_objects, (double)s->read_bytes / 1e6, (double)took_us / 1e6, (unsigned long long)s->to_read);
    if (over && (s->read_damaged || s->gaps_left))
        log_line(LOG_WARNING, "object store: some data could not be used: %llu damaged objects or records, %llu deltas whose predecessors are missing; "
                 "peers will send what they have of it, and the next checkpoint repairs the store", (unsigned long long)s->read_damaged, (unsigned long long)s->gaps_left);
}

/* Sleeps until the archive has work. The time counts against the patience while the store owes an answer, and objects that have come since
 * `before` earn it back. So a long download goes on, and a store that answers slowly counts as failing. */
static void await_store(struct durable *d, const struct archive_status *before, const struct archive_status *now, int64_t due_us) {
    int64_t most_us = max_i64(config_integer(d->host->config, OPTION_OBJECT_STORE_PATIENCE_MS) * 1000, PATIENCE_US_MIN);
    int64_t earned_us = (int64_t)(now->read_objects - before->read_objects) * OBJECT_US + (int64_t)(now->read_bytes - before->read_bytes);
    int64_t began_us = node_now(d->host->node).mono_us;
    bell_sleep(&d->bell, min_i64(due_us, WAIT_US));
    d->patience_us = min_i64(d->patience_us + earned_us, most_us) - (now->is_asking ? node_now(d->host->node).mono_us - began_us : 0);
}

/* Reads the object store. Returns true as well if the store fails or does not answer in time, and the node has data of its own. */
static bool read_store(struct durable *d, bool any, bool (*interrupted)(void *arg), void *arg, struct buf *error) {
    struct archive *archive = archiver_archive(d->archiver);
    struct archive_status status = {0};
    int64_t began_us = node_now(d->host->node).mono_us, reported_us = began_us, failed_by_us = began_us + d->patience_us;
    for (;;) {
        struct archive_status before = status;
        archiver_follow_options(d->archiver);
        int64_t due_us = archive_step(archive, node_now(d->host->node)), now_us = node_now(d->host->node).mono_us;
        archive_status(archive, now_us, &status);
        if (status.failures > before.failures || status.read_objects > before.read_objects)
            archiver_tell_wait(d->host, status.failures > before.failures ? status.why : "");
        if (status.phase == ARCHIVE_STOPPED) return BUF_FAIL(error, "object store: %s", status.why);
        if (status.phase >= ARCHIVE_READING && !site_watch_fits(d->site_watch, error)) return false;
        if (status.phase == ARCHIVE_STREAMING) break;
        if (!any && status.invalid_lists)
            return BUF_FAIL(error, "object store: it cannot be listed, so nothing can be restored from it: %s", status.why);
        report_load(d, "the object store", status.read_bytes, status.bytes_to_read ? status.read_bytes + status.bytes_to_read : 0);
        if (now_us - reported_us >= REPORT_US && !status.bytes_to_read) {
            report_reading(&status, now_us - began_us, false);
            reported_us = now_us;
        }
        if (d->host->has_own_data && (d->patience_us <= 0 || (status.failures && now_us >= failed_by_us))) {
            log_line(LOG_WARNING, "the object store does not answer; starting with what the disk has: %s", *status.why ? status.why : "its answers take too long");
            archive_serves(archive);
            return true;
        }
        if (interrupted(arg)) return BUF_FAIL(error, "stopped while loading");
        await_store(d, &before, &status, due_us);
    }
    report_reading(&status, node_now(d->host->node).mono_us - began_us, true);
    return true;
}

static bool open_archive(struct durable *d, const char *dir, const char *cluster, bool any, bool (*interrupted)(void *arg), void *arg, struct buf *error) {
    if (!archiver_wanted(d->host->config) || options_voter_only(d->host->config)) return true;
    struct archiver_folders folders;
    d->patience_us = max_i64(config_integer(d->host->config, OPTION_OBJECT_STORE_PATIENCE_MS) * 1000, PATIENCE_US_MIN);
    report_load(d, "the object store", 0, 0);
    d->site_watch = site_watch_open(&(struct site_watch_config){d->host, dir, any, interrupted, arg, &d->patience_us}, &folders, error);
    if (d->site_watch) d->archiver = archiver_open(d->host, dir, cluster, &folders, (struct waker){ring, d}, error);
    if (!d->archiver) return false;
    if (any && archiver_restores(d->archiver))
        return BUF_FAIL(error, "restore-from needs an empty directory, and %s already has data", dir);
    node_stream(d->host->node, archiver_archive(d->archiver));
    return read_store(d, any, interrupted, arg, error);
}

/* Sends the last writes to the store. Those of peers that have stopped meanwhile are among them. */
static void close_archive(struct durable *d, int64_t deadline_us, struct durable_end *end) {
    struct node *node = d->host->node;
    struct archive *archive = archiver_archive(d->archiver);
    struct archive_status store;
    node_tell_alive(node);
    archive_flush(archive);
    do {
        int64_t due_us = archive_step(archive, node_now(node));
        if (!archive_is_flushed(archive)) bell_sleep(&d->bell, min_i64(due_us, WAIT_US));
    } while (!archive_is_flushed(archive) && node_now(node).mono_us < deadline_us);
    archive_status(archive, node_now(node).mono_us, &store);
    end->well = store.phase != ARCHIVE_STOPPED;
    end->store_lacks = end->well && archive_lacks_writes(archive, &end->unstored);
    end->stored = end->well && (archive_is_flushed(archive) ? !store.unreadable : store.phase == ARCHIVE_STREAMING && !end->store_lacks);
    end->behind_us = store.behind_us;
    if (!archive_is_flushed(archive))
        log_line(LOG_WARNING, "the last writes are not in the object store: it did not answer in time%s%s", *store.why ? ": " : "", store.why);
}

/* ------------------------------------------------------------- opening, closing */

static void free_durable(struct durable *d) {
    dropped_data_save_to(d->host->node->dropped_data, NULL);
    node_keep(d->host->node, NULL, false);
    node_stream(d->host->node, NULL);
    (void)gossip_self(d->host->node->gossip); /* takes the lock of gossip, so no thread in there still uses keeper or archive */
    if (d->archiver) archiver_close(d->archiver);
    if (d->site_watch) site_watch_close(d->site_watch);
    keeper_free(d->keeper);
    disk_close(d->disk);
    bell_fini(&d->bell);
    mem_free(d);
}

struct durable *durable_open(struct host *host, const char *dir, const char *cluster, bool (*interrupted)(void *arg), void *arg, struct buf *error) {
    struct disk *disk = disk_open(dir, error);
    bool any;
    if (!disk) return NULL;
    struct durable *d = mem_zero(1, sizeof *d);
    d->host = host;
    d->disk = disk;
    d->node_id = gossip_self(host->node->gossip).node;
    struct keeper_config config = {
        .disk = disk_port(disk), .shards = host->node->shards, .shard_count = host->node->shard_count,
        .replicas = host->node->replicas, .cluster = cluster, .logs = config_bool(host->config, OPTION_APPENDONLY),
        .batch_bytes = atomic_load(&host->node->room.most) / 16,
        .threads = host->node->threads, .values = node_kept_values(host->node), .queues = &host->node->queues, .note = say,
        .loading = report_dir, .arg = d};
    d->keeper = keeper_new(&config);
    bell_init(&d->bell);
    follow_options(d);
    room_begin_replay(&host->node->room);
    if (recover(d, &any, error) && find_values(d, any, interrupted, arg, error) && open_archive(d, dir, cluster, any, interrupted, arg, error) &&
        node_finish_load(host->node, error)) {
        room_end_replay(&host->node->room);
        load_progress_end(&host->load_progress);
        archiver_tell_wait(host, "");
        marker_files_end_warm(&config.disk, d->keeper, config.logs || config_integer(host->config, OPTION_SAVE));
        if (thread_start(&d->thread, run, d)) return d;
        buf_put_str(error, "cannot start a thread");
    }
    return NULL; /* d is not freed: clients that call INFO may still use it until the process ends */
}

static bool saves_at_end(const struct durable *d) { return config_integer(d->host->config, OPTION_SAVE) && !atomic_load(&d->host->no_last_save); }

/* Returns false if the checkpoint has failed. The keeper has logged why. */
static bool save_now(struct durable *d) {
    struct keeper_status status;
    uint64_t number = keeper_save(d->keeper, true);
    log_line(LOG_NOTICE, "writing a last checkpoint");
    for (int64_t due_us = 0; keeper_status(d->keeper, &status), status.saves < number; due_us = keeper_step(d->keeper, node_now(d->host->node)))
        bell_sleep(&d->bell, due_us);
    return status.last_save == STATUS_OK;
}

/* For a node whose next start needs this checkpoint. Redis does not exit either while it cannot save. */
static bool save_last(struct durable *d) {
    sigset_t interrupt;
    sigemptyset(&interrupt);
    sigaddset(&interrupt, SIGINT);
    while (!save_now(d)) {
        write_guards_note_save(d->host, true);
        if (!write_guards_need_save(d->host) || config_bool(d->host->config, OPTION_APPENDONLY)) return false;
        log_line(LOG_WARNING, "the node does not stop before its data are saved: make room in dir, or send SIGINT to discard them");
        if (sigtimedwait(&interrupt, NULL, &(struct timespec){.tv_sec = SAVE_AGAIN_US / 1000000}) == SIGINT) return false;
    }
    return true;
}

static bool has_files(struct durable *d) {
    struct keeper_status status;
    keeper_status(d->keeper, &status);
    return status.logs || status.log_bytes || status.checkpoint_bytes;
}

/* The files on an SSD are of no use without their ghosts. So such a node writes a last checkpoint, unless its log has them. */
static bool stays_warm(const struct durable *d) {
    return d->host->node->tier && !config_bool(d->host->config, OPTION_APPENDONLY) && !atomic_load(&d->host->no_last_save);
}

bool durable_keeps(struct durable *d) { return has_files(d) || saves_at_end(d) || stays_warm(d); }

void durable_hurry(struct durable *d) {
    if (!d->archiver) return;
    node_tell_alive(d->host->node);
    archive_flush(archiver_archive(d->archiver));
    atomic_store(&d->is_flushed, false);
    bell_ring(&d->bell);
}

bool durable_is_uploading(struct durable *d) { return d->archiver && !atomic_load(&d->is_flushed); }

bool durable_has_all(struct durable *d) {
    struct keeper_status disk;
    struct archive_status store;
    keeper_status(d->keeper, &disk);
    if ((disk.logs && disk.failure == STATUS_OK) || saves_at_end(d)) return true;
    if (!d->archiver) return false;
    archive_status(archiver_archive(d->archiver), node_now(d->host->node).mono_us, &store);
    return store.phase == ARCHIVE_STREAMING && !store.behind_us;
}

struct durable_end durable_close(struct durable *d, bool only_here, int64_t deadline_us) {
    struct durable_end end = {.well = true};
    struct keeper_status disk;
    atomic_store(&d->stopping, true);
    bell_ring(&d->bell);
    pthread_join(d->thread, NULL);
    if (d->archiver && !site_watch_holds(d->site_watch, true)) {
        end.well = false;
    } else if (d->archiver) {
        close_archive(d, deadline_us, &end);
    }
    keeper_status(d->keeper, &disk);
    bool rescues = only_here && !end.stored && !disk.logs && durable_keeps(d) && !atomic_load(&d->host->no_last_save);
    struct disk_port dir = disk_port(d->disk);
    bool is_warm = stays_warm(d) && (saves_at_end(d) || has_files(d) || marker_files_set_warm(&dir));
    if (saves_at_end(d) || rescues || is_warm) {
        end.on_disk = end.stored || gossip_has_left(d->host->node->gossip) ? save_now(d) : save_last(d);
        end.well = end.well && end.on_disk;
    }
    if (!keeper_check_files(d->keeper) && !save_now(d)) end.well = false;
    enum status status = keeper_close(d->keeper);
    if (status != STATUS_OK) log_line(LOG_WARNING, "the last writes are not on the disk: %s", status_text(status));
    end.on_disk = end.on_disk || (disk.logs && status == STATUS_OK);
    free_durable(d);
    return end;
}
