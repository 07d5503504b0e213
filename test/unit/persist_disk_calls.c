/* Tests which calls the disk log makes to its disk, what it logs and what it counts, also when a call fails.
 *
 * "append log.1 header members" names the records that were written. Names of files have no "anneal-" and no leading zeros. */
#define _GNU_SOURCE /* FNM_EXTMATCH */
#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

#include "core/log.h"
#include "persist/disk/disk_posix.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper.h"
#include "persist/disk/keeper_files.h"
#include "persist/replay.h"
#include "sim/devices/disk.h"
#include "test/unit/open_files.h"
#include "test/unit/persist_story.h"

enum { SHARDS_MAX = 128, FILES_MAX = 8, MIB = 1 << 20 };
#define CHANGES "@(append|sync|cut|rename|remove) *"

static struct {
    struct disk_sim *sim;
    struct disk_port inner;
    struct {
        char name[KEEPER_NAME_BYTES]; /* "": closed */
        int inner;
    } files[FILES_MAX];
    const char *shown, *failing, *hooked; /* patterns of the shell for calls */
    void (*hook)(void);                   /* runs once during such a call, as another thread could */
    size_t longest_read, largest_window;
    struct keeper_config config;
    struct shard *shards[SHARDS_MAX];
    struct keeper *keeper;
    struct journal *journal;
    uint64_t incarnation;
    int64_t now_ms;
    struct keeper_status status; /* at the last EXPECT */
} w;

static uint8_t zeros[5 * MIB];

/* ---------------------------------------------------------------- the disk */

/* Tells a call, and returns whether it fails. */
static bool fails(const char *call, const char *name, const char *details) {
    char text[400], file[KEEPER_NAME_BYTES];
    assert_true(*name);
    snprintf(text, sizeof text, "%s %s%s", call, shorten(file, bytes_str(name + (strncmp(name, "anneal-", 7) ? 0 : 7))), details);
    bool failing = matches(w.failing, text);
    if (failing || matches(w.shown, text)) tell("%s%s", text, failing ? " FAILS" : "");
    if (matches(w.hooked, text)) {
        w.hooked = NULL;
        w.hook();
    }
    return failing;
}

static enum status on_open(void *self, const char *name, int *file) {
    if (fails("open", name, "")) return STATUS_ERR_IO;
    for (*file = 1; *w.files[*file].name; ++*file) assert_true(*file + 1 < FILES_MAX);
    strcpy(w.files[*file].name, name);
    return w.inner.open(self, name, &w.files[*file].inner);
}

static void on_close(void *self, int file) {
    fails("close", w.files[file].name, "");
    *w.files[file].name = 0;
    w.inner.close(self, w.files[file].inner);
}

static enum status on_append(void *self, int file, struct bytes bytes) {
    static const char *const kinds[] = {" ?", " header", " deltas", " image", " reset", " end", " members", " piece", " last-piece", " answer"};
    char records[256] = "";
    for (const uint8_t *at = bytes.data; at + JOURNAL_HEADER_BYTES <= bytes.data + bytes.len && !memcmp(at, "ANRL", 4) && strlen(records) < 200;) {
        strcat(records, kinds[at[8] < RECORD_KINDS ? at[8] : 0]);
        at += JOURNAL_HEADER_BYTES + (size_t)(at[4] | at[5] << 8 | at[6] << 16 | at[7] << 24);
    }
    return fails("append", w.files[file].name, records) ? STATUS_ERR_FULL : w.inner.append(self, w.files[file].inner, bytes);
}

static enum status on_sync(void *self, int file) { return fails("sync", w.files[file].name, "") ? STATUS_ERR_IO : w.inner.sync(self, w.files[file].inner); }

static enum status on_cut(void *self, int file, uint64_t size) {
    return fails("cut", w.files[file].name, "") ? STATUS_ERR_IO : w.inner.cut(self, w.files[file].inner, size);
}

static enum status on_read(void *self, int file, uint64_t at, size_t len, struct buf *out) {
    if (len > w.longest_read) w.longest_read = len;
    if (out->len > w.largest_window) w.largest_window = out->len;
    return fails("read", w.files[file].name, "") ? STATUS_ERR_IO : w.inner.read(self, w.files[file].inner, at, len, out);
}

static enum status on_rename(void *self, const char *from, const char *to) {
    return fails("rename to", to, "") ? STATUS_ERR_IO : w.inner.rename(self, from, to);
}

static enum status on_remove(void *self, const char *name) { return fails("remove", name, "") ? STATUS_ERR_IO : w.inner.remove(self, name); }

static enum status on_list(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg) {
    return fails("list", "all", "") ? STATUS_ERR_IO : w.inner.list(self, visit, arg);
}

static const char *name_of(const char *what, uint64_t number) {
    static char name[KEEPER_NAME_BYTES];
    keeper_file_name(name, what, number);
    return name;
}
#define LOG(number) name_of(KEEPER_LOG, number)
#define CHECKPOINT(number) name_of(KEEPER_CHECKPOINT, number)

static void put_bytes(const char *name, struct bytes bytes) {
    int file;
    assert_int_equal(w.inner.open(w.inner.self, name, &file), STATUS_OK);
    assert_int_equal(w.inner.append(w.inner.self, file, bytes), STATUS_OK);
    w.inner.close(w.inner.self, file);
}

static void put_record(const char *name, uint16_t kind, struct bytes payload) {
    struct journal *j = journal_new(&w.inner);
    assert_int_equal(journal_start(j, name, false), STATUS_OK);
    journal_add(j, kind, payload);
    assert_int_equal(journal_write(j), STATUS_OK);
    journal_free(j);
}

/* Returns the size of a file, which must end with this text. */
static size_t size_of(const char *name, const char *end) {
    struct buf all = {0};
    int file;
    assert_int_equal(w.inner.open(w.inner.self, name, &file), STATUS_OK);
    assert_int_equal(w.inner.read(w.inner.self, file, 0, sizeof zeros, &all), STATUS_OK);
    w.inner.close(w.inner.self, file);
    size_t size = all.len;
    assert_true(size >= strlen(end));
    assert_memory_equal(all.data + size - strlen(end), end, strlen(end));
    buf_fini(&all);
    return size;
}

/* ---------------------------------------------------------------- the node */

static void stop(void) {
    if (!w.keeper) return;
    keeper_free(w.keeper);
    w.keeper = NULL;
    for (uint32_t s = 0; s < w.config.shard_count; s++) shard_free(w.shards[s]);
    replicas_free(w.config.replicas);
}

static uint32_t new_replica(void) {
    uint32_t self;
    assert_int_equal(replicas_intern(w.config.replicas, (struct replica_id){1, ++w.incarnation}, &self), STATUS_OK);
    return self;
}

static struct keeper_status status_now(void) {
    struct keeper_status status;
    keeper_status(w.keeper, &status);
    return status;
}

/* Ends the process, if there is one, and starts the next. */
static void start(void) {
    struct buf error = {0};
    struct keeper_recovery recovery;
    char line[512];
    stop();
    w.config.replicas = replicas_new();
    struct shard_config shard = {.replicas = w.config.replicas, .self = new_replica(), .log_bytes_max = 4000};
    for (uint32_t s = 0; s < w.config.shard_count; s++) w.shards[s] = shard_new(s, &shard);
    w.keeper = keeper_new(&w.config);
    memset(&recovery, 1, sizeof recovery);
    enum status status = keeper_recover(w.keeper, w.now_ms, &recovery, &error);
    if (status != STATUS_OK || error.len) tell("%s '%s'", status_text(status), shorten(line, buf_bytes(&error)));
    tell_counters(&keeper_recovery_metrics, &(struct keeper_recovery){0}, &recovery);
    if (recovery.damaged_bytes || recovery.torn_bytes) tell("%d bytes damaged, %d torn", (int)recovery.damaged_bytes, (int)recovery.torn_bytes);
    w.status = status_now();
    assert_memory_equal(&w.status.recovery, &recovery, sizeof recovery);
    assert_int_equal(w.status.logs, w.config.logs);
    buf_fini(&error);
}

static void start_quietly(void) {
    start();
    forget_story();
}

static void tell_status(void) {
    if (!w.keeper) return;
    struct keeper_status status = status_now();
    tell_counters(&keeper_log_metrics, &w.status, &status);
    if (status.saves != w.status.saves) tell("saves+%d, %s", (int)(status.saves - w.status.saves), status_text(status.last_save));
    if (status.saving) tell("saving");
    if (status.failure != STATUS_OK) tell("[%s]", status_text(status.failure));
    w.status = status;
}
#define EXPECT(text) (tell_status(), assert_story(text, __FILE__, __LINE__))

static void set(uint32_t index, const char *key, size_t len) {
    shard_lock(w.shards[index]);
    shard_set(w.shards[index], shard_ref(w.shards[index], bytes_str(key)), bytes_of(zeros, len), false, w.now_ms);
    shard_unlock(w.shards[index]);
}

static enum status try_write(uint32_t index) {
    set(index, "k", 1);
    keeper_dirty(w.keeper, index);
    return keeper_commit(w.keeper);
}

static void write_to(uint32_t index) { assert_int_equal(try_write(index), STATUS_OK); }

static bool has(uint32_t index, const char *key) {
    shard_lock(w.shards[index]);
    bool found = shard_find(w.shards[index], shard_ref(w.shards[index], bytes_str(key)), w.now_ms) != NULL;
    shard_unlock(w.shards[index]);
    return found;
}

static int64_t step(void) { return keeper_step(w.keeper, (struct now){w.now_ms, w.now_ms * 1000}); }

/* Does all that is due after this time. */
static void after_ms(int64_t ms) {
    w.now_ms += ms;
    for (int64_t steps = 0, due_us; (due_us = step()) <= REPLAY_PAUSE_US; steps += !due_us) assert_true(steps <= SHARDS_MAX);
}

static void save(void) {
    assert_true(keeper_save(w.keeper, false));
    after_ms(0);
}

static void start_over(void) {
    uint32_t self = new_replica();
    keeper_reset_begin(w.keeper);
    for (uint32_t s = 0; s < w.config.shard_count; s++) shard_reset(w.shards[s], self);
    keeper_reset(w.keeper);
}

static void open_story(void) {
    begin_story();
    memset(&w, 0, sizeof w);
    w.sim = disk_sim_new(1);
    w.inner = disk_sim_port(w.sim);
    w.now_ms = 1000;
    w.shown = CHANGES;
    w.config = (struct keeper_config){.disk = {on_open, on_close, on_append, on_sync, on_cut, on_read, on_rename, on_remove, on_list, w.inner.self},
                                      .shards = w.shards, .shard_count = 2, .cluster = "c", .logs = true, .sync = SYNC_ALWAYS, .note = tell_note};
    w.journal = journal_new(&w.config.disk);
}

static void close_story(void) {
    stop();
    journal_free(w.journal);
    for (int i = 0; i < FILES_MAX; i++) assert_string_equal(w.files[i].name, "");
    disk_sim_free(w.sim);
    end_story();
}

/* ----------------------------------------------------------------- the log */

STORY(each_policy_syncs_when_it_says) {
    start();
    write_to(0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    after_ms(0);
    EXPECT("append log.1 header; sync log.1; append log.1 deltas; sync log.1");
    set(1, "k", 1);
    keeper_dirty(w.keeper, 1);
    keeper_flush(w.keeper);
    EXPECT("append log.1 deltas");
    keeper_set_sync(w.keeper, SYNC_EVERYSEC);
    write_to(0);
    after_ms(999);
    EXPECT("append log.1 deltas");
    after_ms(1);
    EXPECT("sync log.1");
    keeper_set_sync(w.keeper, SYNC_NO);
    write_to(0);
    after_ms(1000);
    EXPECT("append log.1 deltas");
    assert_int_equal(keeper_sync(w.keeper), STATUS_OK);
    EXPECT("sync log.1");
}

STORY(changes_of_peers_are_logged_as_one_image) {
    w.config.shard_count = SHARDS_MAX;
    start_quietly();
    keeper_changed(w.keeper, 0);
    keeper_changed(w.keeper, 127);
    after_ms(0);
    after_ms(1000);
    EXPECT("append log.1 end image end end image end; sync log.1");
    keeper_changed(w.keeper, 70);
    write_to(70);
    after_ms(1000);
    EXPECT("append log.1 end image deltas end; sync log.1");
    keeper_arriving(w.keeper, 70);
    write_to(6);
    write_to(70);
    keeper_deltas(w.keeper, bytes_str("of a peer"));
    write_to(70);
    EXPECT("append log.1 deltas; sync log.1; append log.1 end image deltas end; sync log.1; append log.1 deltas deltas; sync log.1");
    keeper_set_sync(w.keeper, SYNC_NO);
    keeper_changed(w.keeper, 1);
    write_to(1);
    assert_int_equal(keeper_close(w.keeper), STATUS_OK);
    EXPECT("append log.1 deltas; append log.1 end image end; sync log.1");
}

STORY(the_logs_of_shards_keep_writes_until_they_are_committed) {
    start_quietly();
    set(1, "k", 1);
    shard_lock(w.shards[1]);
    shard_stable(w.shards[1], shard_applied(w.shards[1]));
    shard_unlock(w.shards[1]);
    write_to(1);
    EXPECT("append log.1 deltas; sync log.1");
}

STORY(a_reset_drops_earlier_images_also_when_threads_read_them) {
    w.config.threads = 2;
    start();
    set(0, "old", 1);
    set(1, "old", 1);
    keeper_changed(w.keeper, 1);
    write_to(1);
    forget_story();
    start_over();
    write_to(1);
    set(0, "new", 1);
    keeper_changed(w.keeper, 0);
    after_ms(0);
    EXPECT("append log.1 reset; sync log.1; append log.1 deltas; sync log.1; append log.1 end image end; sync log.1");
    start();
    EXPECT("sync log.1; append log.2 header; sync log.2; logs+1; images+2; messages+2");
    assert_true(has(0, "new") && has(1, "k") && !has(1, "old"));
}

STORY(without_logs_only_checkpoints_are_written) {
    w.config.logs = false;
    w.config.rewrite_percent = 1;
    start();
    start_over();
    write_to(0);
    keeper_changed(w.keeper, 0);
    keeper_members(w.keeper, bytes_str("m"));
    keeper_flush(w.keeper);
    after_ms(1000);
    assert_int_equal(keeper_close(w.keeper), STATUS_OK);
    assert_int_equal(keeper_sync(w.keeper), STATUS_ERR_NOT_FOUND);
    EXPECT("");
    save();
    w.shown = "@(rename|remove) *.[0-9]";
    save();
    EXPECT("remove log.tmp; remove checkpoint.tmp; append log.tmp header; append checkpoint.tmp header members image; append checkpoint.tmp image; append checkpoint.tmp end; "
           "sync checkpoint.tmp; rename to checkpoint.1; remove log.tmp; rename to checkpoint.2; remove checkpoint.1; saves+2, ok");
}

static void fill_disk(void) {
    start_quietly();
    w.shown = "@(* log*|* doubt|rename *)";
    w.failing = "append log*";
    assert_int_equal(try_write(0), STATUS_ERR_FULL);
    assert_int_equal(try_write(0), STATUS_ERR_FULL);
    keeper_flush(w.keeper);
    EXPECT("append log.1 deltas FAILS; "
           "log 'the write-ahead log cannot be written (no space left): writes are refused until it works again'; commits_failed+2; [no space left]");
}

STORY(a_full_disk_needs_room_only_for_the_unwritten_records) {
    fill_disk();
    after_ms(0);
    after_ms(999);
    EXPECT("open log.2; close log.1; append log.2 deltas deltas header FAILS; cut log.2; [no space left]");
    save();
    EXPECT("append log.2 deltas deltas header FAILS; cut log.2; log 'the checkpoint failed: no space left'; saves+1, no space left; [no space left]");
    w.failing = NULL;
    after_ms(1);
    EXPECT("append log.2 deltas deltas header; sync log.2; log 'the write-ahead log can be written again: writes are accepted'");
    keeper_set_rewrite(w.keeper, 100, MIB);
    after_ms(60000);
    EXPECT("open log.3; close log.2; append log.3 header; sync log.3; rename to checkpoint.3; remove log.1; remove log.2; saves+1, ok");
}

STORY(a_failed_log_is_replaced_once_a_second) {
    fill_disk();
    for (int i = 0; i < 4; i++) keeper_deltas(w.keeper, bytes_of(zeros, sizeof zeros)); /* more than a pause keeps */
    after_ms(0);
    after_ms(1000);
    after_ms(999);
    EXPECT("open doubt; close doubt; open log.2; close log.1; append log.2 header FAILS; cut log.2; remove log.2; log 'the checkpoint failed: no space left'; "
           "saves+1, no space left; [no space left]");
    w.failing = "rename *";
    after_ms(1);
    assert_int_equal(keeper_commit(w.keeper), STATUS_ERR_FULL);
    EXPECT("open log.3; close log.2; append log.3 header; sync log.3; rename to checkpoint.3 FAILS; log 'the checkpoint failed: input/output error'; "
           "commits_failed+1; saves+1, input/output error; [no space left]");
    w.failing = NULL;
    after_ms(1000);
    EXPECT("rename to checkpoint.3; remove log.1; remove doubt; log 'the write-ahead log can be written again: writes are accepted'; saves+1, ok");
}

STORY(a_failed_sync_of_each_second_is_noticed) {
    w.config.sync = SYNC_EVERYSEC;
    start_quietly();
    write_to(0);
    w.failing = "@(sync *|open doubt)";
    after_ms(0);
    after_ms(999);
    EXPECT("append log.1 deltas; sync log.1 FAILS; open doubt FAILS; "
           "log 'anneal-doubt could not be created: do not restart this node before its write-ahead log can be written again'; "
           "log 'the write-ahead log cannot be written (input/output error): writes are refused until it works again'; commits_failed+1; [input/output error]");
}

STORY(the_next_process_refuses_writes_until_it_has_a_checkpoint) {
    put_bytes(KEEPER_DOUBT, bytes_str(""));
    w.shown = "remove doubt";
    start();
    EXPECT("log 'the last process could not write its write-ahead log: writes are refused until a new checkpoint is written'; [input/output error]");
    after_ms(0);
    EXPECT("remove doubt; log 'the write-ahead log can be written again: writes are accepted'; saves+1, ok");
}

STORY(a_large_image_is_written_piece_by_piece) {
    w.config.image_bytes_max = 100;
    start_quietly();
    set(1, "a", 100);
    set(1, "b", 100);
    set(1, "c", 100);
    keeper_changed(w.keeper, 1);
    after_ms(0);
    EXPECT("append log.1 piece; append log.1 piece; append log.1 piece; append log.1 end last-piece end; sync log.1");
    w.failing = "append *last-piece end";
    keeper_changed(w.keeper, 1);
    assert_int_equal(keeper_close(w.keeper), STATUS_ERR_FULL);
    forget_story();
    w.shown = w.failing = NULL;
    assert_int_equal(w.inner.remove(w.inner.self, KEEPER_DOUBT), STATUS_OK);
    start();
    EXPECT("logs+1; images+1");
    w.failing = "append log*";
    keeper_changed(w.keeper, 1);
    step();
    EXPECT("append log.2 piece FAILS; log 'the write-ahead log cannot be written (no space left): writes are refused until it works again'; append log.3 header FAILS; "
           "log 'the checkpoint failed: no space left'; saves+1, no space left; [no space left]");
}

/* ------------------------------------------------------------- checkpoints */

STORY(a_checkpoint_is_written_shard_by_shard) {
    start();
    keeper_members(w.keeper, bytes_str("old"));
    keeper_members(w.keeper, bytes_str("m"));
    forget_story();
    assert_int_equal(keeper_save(w.keeper, false), 1);
    assert_int_equal(keeper_save(w.keeper, false), 0);
    EXPECT("saving");
    assert_int_equal(step(), 0);
    assert_int_equal(keeper_save(w.keeper, false), 0);
    EXPECT("append log.2 header members; sync log.2; remove checkpoint.tmp; saving");
    after_ms(5);
    EXPECT("append checkpoint.tmp header members image; append checkpoint.tmp image; append checkpoint.tmp end; sync checkpoint.tmp; "
           "rename to checkpoint.2; remove log.1; saves+1, ok");
    assert_int_equal(w.status.saved_at_ms, 1005);
    assert_int_equal(w.status.checkpoint_bytes, size_of(CHECKPOINT(2), ""));
    assert_int_equal(w.status.log_bytes, size_of(LOG(2), "m"));
    assert_int_equal(keeper_save(w.keeper, false), 2);
    step();
    assert_int_equal(keeper_save(w.keeper, true), 3);
    after_ms(0);
    after_ms(0);
    write_to(0);
    start();
    assert_int_equal(w.status.checkpoint_bytes, size_of(CHECKPOINT(4), ""));
    assert_int_equal(w.status.log_bytes, size_of(LOG(4), "") + size_of(LOG(5), "m"));
    assert_true(bytes_equal(keeper_members_found(w.keeper), bytes_str("m")));
    save();
    assert_int_equal(status_now().log_bytes, size_of(LOG(6), "m"));
    keeper_save(w.keeper, false);
    step(); /* the process ends during a checkpoint */
}

STORY(a_checkpoint_is_synced_every_four_mebibytes) {
    w.config.shard_count = 3;
    start_quietly();
    w.shown = "@(append|sync) checkpoint*";
    set(1, "k", 4 * MIB);
    save();
    EXPECT("append checkpoint.tmp header image; append checkpoint.tmp image; sync checkpoint.tmp; append checkpoint.tmp image; append checkpoint.tmp end; "
           "sync checkpoint.tmp; saves+1, ok");
    set(1, "k", 1);
    save();
    EXPECT("append checkpoint.tmp header image; append checkpoint.tmp image; append checkpoint.tmp image; append checkpoint.tmp end; sync checkpoint.tmp; "
           "saves+1, ok");
}

static void save_with_failing(const char *calls) {
    next_story();
    start_quietly();
    w.shown = "@(rename|remove) *";
    w.failing = calls;
    save();
    assert_int_equal(status_now().saved_at_ms, status_now().last_save == STATUS_OK ? w.now_ms : 0);
}

STORY(a_checkpoint_that_fails_deletes_no_log) {
    save_with_failing("open log*");
    EXPECT("open log.2 FAILS; log 'the checkpoint failed: input/output error'; remove checkpoint.tmp; saves+1, input/output error");
    save_with_failing("sync log*");
    EXPECT("sync log.2 FAILS; log 'the write-ahead log cannot be written (input/output error): writes are refused until it works again'; "
           "log 'the checkpoint failed: input/output error'; remove checkpoint.tmp; saves+1, input/output error; [input/output error]");
    save_with_failing("remove checkpoint.tmp");
    EXPECT("remove checkpoint.tmp FAILS; log 'the checkpoint failed: input/output error'; remove checkpoint.tmp FAILS; saves+1, input/output error");
    save_with_failing("open checkpoint.tmp");
    EXPECT("remove checkpoint.tmp; open checkpoint.tmp FAILS; log 'the checkpoint failed: input/output error'; remove checkpoint.tmp; "
           "saves+1, input/output error");
    save_with_failing("append checkpoint.tmp*");
    EXPECT("remove checkpoint.tmp; append checkpoint.tmp header image FAILS; log 'the checkpoint failed: no space left'; remove checkpoint.tmp; "
           "saves+1, no space left");
    save_with_failing("sync checkpoint.tmp");
    EXPECT("remove checkpoint.tmp; sync checkpoint.tmp FAILS; log 'the checkpoint failed: input/output error'; remove checkpoint.tmp; "
           "saves+1, input/output error");
    save_with_failing("rename *");
    EXPECT("remove checkpoint.tmp; rename to checkpoint.2 FAILS; log 'the checkpoint failed: input/output error'; remove checkpoint.tmp; "
           "saves+1, input/output error");
    save_with_failing("list *");
    EXPECT("remove checkpoint.tmp; rename to checkpoint.2; list all FAILS; saves+1, ok");
}

STORY(a_checkpoint_is_made_when_the_log_reaches_both_limits) {
    start_quietly();
    w.shown = NULL;
    set(0, "k", 1000);
    after_ms(0);
    keeper_set_rewrite(w.keeper, 50, w.status.log_bytes + 1);
    after_ms(0);
    EXPECT("");
    keeper_set_rewrite(w.keeper, 50, w.status.log_bytes);
    after_ms(0);
    EXPECT("saves+1, ok");
    keeper_deltas(w.keeper, bytes_of(zeros, w.status.checkpoint_bytes / 100 * 50 - w.status.log_bytes - 2 * JOURNAL_HEADER_BYTES));
    after_ms(0);
    EXPECT("");
    keeper_deltas(w.keeper, bytes_str(""));
    w.failing = "open log*";
    after_ms(0);
    after_ms(999);
    EXPECT("open log.3 FAILS; log 'the checkpoint failed: input/output error'; saves+1, input/output error");
    w.failing = NULL;
    after_ms(1);
    EXPECT("saves+1, ok");
}

STORY(a_log_below_the_least_size_gets_no_checkpoint) {
    w.config.rewrite_percent = 1;
    w.config.rewrite_bytes_min = 1000;
    start_quietly();
    after_ms(0);
    EXPECT("");
}

/* --------------------------------------------------------------- the start */

STORY(threads_read_all_images_of_a_checkpoint) {
    w.config.shard_count = 20;
    w.config.threads = 2;
    w.shown = NULL;
    start();
    for (uint32_t s = 0; s < 20; s++) set(s, "k", 1000);
    save();
    start();
    EXPECT("checkpoints+1; logs+1; images+20");
    for (uint32_t s = 0; s < 20; s++) assert_true(has(s, "k"));
}

STORY(files_are_read_in_the_order_of_their_numbers) {
    static const uint64_t numbers[] = {2, 3, 1};
    for (int i = 0; i < 3; i++) {
        put_record(CHECKPOINT(numbers[i]), RECORD_END, bytes_str(""));
        put_record(LOG(numbers[i]), numbers[i] == 2 ? RECORD_KINDS : RECORD_MEMBERS, bytes_str("m"));
    }
    put_bytes(name_of(KEEPER_DAMAGE, 7), bytes_str("?"));
    w.shown = "!(open *|close *)";
    start();
    EXPECT("list all; read checkpoint.1; read checkpoint.2; read checkpoint.3; read log.1; read log.2; read log.3; read checkpoint.1; read checkpoint.2; "
           "read checkpoint.3; read log.1; read log.2; read log.3; sync log.1; sync log.2; sync log.3; append log.8 header members; sync log.8; "
           "remove log.1; remove log.3; checkpoints+3; logs+3; malformed+1");
}

STORY(a_reset_counts_unless_a_later_checkpoint_has_its_effect) {
    start();
    write_to(0);
    save();
    stop();
    put_record(LOG(1), RECORD_RESET, bytes_str(""));
    start();
    assert_true(has(0, "k"));
    stop();
    put_record(LOG(2), RECORD_RESET, bytes_str(""));
    start();
    assert_false(has(0, "k"));
}

STORY(deltas_after_a_lost_log_are_counted) {
    start();
    write_to(0);
    w.failing = "rename *";
    save();
    write_to(0);
    assert_int_equal(w.inner.remove(w.inner.self, LOG(1)), STATUS_OK);
    forget_story();
    start();
    EXPECT("sync log.2; append log.3 header; sync log.3; logs+1; messages+1; gaps+1");
}

static void start_with_failing(const char *calls) {
    next_story();
    put_bytes(LOG(1), bytes_str("bad"));
    put_record(LOG(1), RECORD_MEMBERS, bytes_str("m"));
    put_record(LOG(2), RECORD_MEMBERS, bytes_str("m"));
    w.shown = "@(remove *|open doubt)";
    w.failing = calls;
    start();
}

STORY(a_start_says_which_call_failed) {
    start_with_failing("list *");
    EXPECT("list all FAILS; input/output error 'cannot list the directory'");
    start_with_failing("read log.2");
    EXPECT("read log.2 FAILS; input/output error 'cannot read anneal-log.2: input/output error; "
           "make it readable (a copy by dd conv=noerror,sync has what the disk still gives), or move it away to start without what it holds'");
    start_with_failing("sync log.1");
    EXPECT("log '3 damaged bytes of anneal-log.1 were left out; they are in anneal-damage.1'; sync log.1 FAILS; open doubt; "
           "input/output error 'cannot sync a log: input/output error'; logs+2; damaged+1; 3 bytes damaged, 0 torn");
    start_with_failing("open log.3");
    EXPECT("log '3 damaged bytes of anneal-log.1 were left out; they are in anneal-damage.1'; open log.3 FAILS; "
           "input/output error 'cannot begin a log: input/output error'; logs+2; damaged+1; 3 bytes damaged, 0 torn");
    start_with_failing("open damage.1");
    EXPECT("open damage.1 FAILS; log '3 damaged bytes of anneal-log.1 were left out, and could not be copied to another file: input/output error'; "
           "remove log.2; logs+2; damaged+1; 3 bytes damaged, 0 torn");
    start_with_failing("append damage.1");
    EXPECT("append damage.1 FAILS; log '3 damaged bytes of anneal-log.1 were left out, and could not be copied to another file: no space left'; "
           "remove log.2; logs+2; damaged+1; 3 bytes damaged, 0 torn");
    start_with_failing("sync damage.1");
    EXPECT("sync damage.1 FAILS; log '3 damaged bytes of anneal-log.1 were left out, and could not be copied to another file: input/output error'; "
           "remove log.2; logs+2; damaged+1; 3 bytes damaged, 0 torn");
}

static void fail_opens(void) { w.failing = "open log.1"; }

STORY(a_log_that_can_no_longer_be_opened_ends_the_start) {
    for (int i = 0; i < 2; i++) {
        put_bytes(LOG(1), bytes_str("bad"));
        put_record(LOG(1), RECORD_MEMBERS, bytes_str("m"));
    }
    w.hooked = "sync damage.1";
    w.hook = fail_opens;
    start();
    EXPECT("append damage.1; sync damage.1; log '3 damaged bytes of anneal-log.1 were left out; they are in anneal-damage.1'; open log.1 FAILS; "
           "log '3 damaged bytes of anneal-log.1 were left out, and could not be copied to another file: input/output error'; open log.1 FAILS; "
           "input/output error 'cannot sync a log: input/output error'; logs+1; damaged+2; 6 bytes damaged, 0 torn");
}

STORY(all_headers_are_checked_before_anything_is_read) {
    put_record(CHECKPOINT(1), RECORD_END, bytes_str(""));
    put_record(LOG(2), RECORD_HEADER, bytes_str("another\n"));
    start();
    EXPECT("belongs to another cluster 'the files here are of \"another\", this is \"anneal 3, cluster c, 2 shards\"'");
    put_record(CHECKPOINT(2), RECORD_HEADER, bytes_str(""));
    start();
    EXPECT("belongs to another cluster 'the files here are of \"\", this is \"anneal 3, cluster c, 2 shards\"'");
}

STORY(damage_is_copied_a_mebibyte_at_a_time) {
    put_bytes(name_of(KEEPER_DAMAGE, 1), bytes_str("of an earlier start"));
    put_record(LOG(1), RECORD_MEMBERS, bytes_str("m"));
    put_bytes(LOG(1), bytes_of(zeros, MIB));
    put_bytes(LOG(1), bytes_str("one"));
    put_record(LOG(1), RECORD_MEMBERS, bytes_str("m"));
    put_bytes(LOG(1), bytes_str("two"));
    put_record(LOG(1), RECORD_MEMBERS, bytes_str("m"));
    start();
    EXPECT("cut damage.1; append damage.1; append damage.1; sync damage.1; log '1048579 damaged bytes of anneal-log.1 were left out; "
           "they are in anneal-damage.1'; append damage.1; sync damage.1; log '3 damaged bytes of anneal-log.1 were left out; "
           "they are in anneal-damage.1'; sync log.1; append log.2 header members; sync log.2; logs+1; damaged+2; 1048582 bytes damaged, 0 torn");
    assert_int_equal(size_of(name_of(KEEPER_DAMAGE, 1), "onetwo"), MIB + 6);
    assert_int_equal(w.longest_read, MIB);
}

STORY(an_unfinished_record_is_damage_only_in_a_checkpoint) {
    put_record(CHECKPOINT(1), RECORD_END, bytes_str(""));
    put_bytes(CHECKPOINT(2), bytes_str("ANR"));
    put_bytes(LOG(2), bytes_str("ANRL?"));
    start();
    EXPECT("log 'anneal-checkpoint.2 ends too early: the missing part is lost unless peers have it'; sync log.2; append log.3 header; sync log.3; "
           "checkpoints+2; logs+1; damaged+1; 3 bytes damaged, 5 torn");
}

static void only_names_with_twenty_digits_have_a_number(void **state) {
    (void)state;
    static const char *const others[] = {"log", "log.1", "log-00000000000000000001", "lag.00000000000000000001", "log.00000000000000000001x",
                                         "log.0000000000000000001x", "log.09223372036854775807"};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) assert_int_equal(keeper_file_number(others[i], "log"), 0);
    assert_int_equal(keeper_file_number("log.09223372036854775806", "log"), INT64_MAX - 1);
}

/* ------------------------------------------------------------- the journal */

static void add_end(void) { journal_add(w.journal, RECORD_END, bytes_str("")); }

static void write_and_fail_syncs(void) {
    add_end();
    assert_int_equal(journal_write(w.journal), STATUS_OK);
    w.failing = "sync *";
}

STORY(records_that_wait_when_a_journal_fails_are_lost) {
    assert_int_equal(journal_start(w.journal, "a", false), STATUS_OK);
    add_end();
    w.failing = w.hooked = "append a*";
    w.hook = add_end;
    assert_int_equal(journal_write(w.journal), STATUS_ERR_FULL);
    assert_int_equal(journal_start(w.journal, "b", true), STATUS_OK);
    assert_int_equal(journal_bytes(w.journal), 0);
    assert_int_equal(journal_sync(w.journal), STATUS_ERR_FULL);
    EXPECT("append a end FAILS; cut a");
}

STORY(a_new_file_does_not_hide_a_failed_sync_of_the_old_one) {
    assert_int_equal(journal_start(w.journal, "a", false), STATUS_OK);
    add_end();
    w.hooked = "sync a";
    w.hook = write_and_fail_syncs;
    assert_int_equal(journal_start(w.journal, "b", false), STATUS_ERR_IO);
    EXPECT("append a end; sync a; append a end; sync a FAILS");
}

STORY(a_journal_keeps_only_small_buffers) {
    assert_int_equal(journal_start(w.journal, "a", false), STATUS_OK);
    add_end();
    assert_int_equal(journal_write(w.journal), STATUS_OK);
    long with_buffer = heap.blocks;
    journal_add(w.journal, RECORD_IMAGE, bytes_of(zeros, MIB));
    assert_int_equal(journal_write(w.journal), STATUS_OK);
    assert_int_equal(heap.blocks, with_buffer - 1);
}

static pthread_t other;
static atomic_bool other_is_done;
static enum status (*other_call)(struct journal *j);

static void *call_journal(void *arg) {
    other_is_done = other_call(w.journal) == STATUS_OK;
    return arg;
}

/* The sleep gives the other thread time to do wrong. The test passes however slow that thread is. */
static void start_other(void) {
    other_is_done = false;
    assert_int_equal(pthread_create(&other, NULL, call_journal, NULL), 0);
    usleep(10000);
    assert_false(other_is_done);
}

STORY(a_thread_waits_for_the_write_or_sync_of_another) {
    assert_int_equal(journal_start(w.journal, "a", false), STATUS_OK);
    add_end();
    w.hook = start_other;
    for (int sync = 0; sync < 2; sync++) {
        w.hooked = "*";
        other_call = sync ? journal_sync : journal_write;
        assert_int_equal(other_call(w.journal), STATUS_OK);
        pthread_join(other, NULL);
        assert_true(other_is_done);
    }
    EXPECT("append a end; sync a");
}

static bool read_on(void *arg, uint16_t kind, struct bytes payload) {
    (void)arg;
    (void)payload;
    return kind == RECORD_IMAGE;
}

STORY(a_reader_holds_little_of_a_file_and_trusts_no_damaged_length) {
    struct journal_report report = {0};
    put_bytes("a", bytes_of("ANRL\0\0\0\1\3\0checks", 16));
    for (int i = 0; i < 20; i++) put_record("a", RECORD_IMAGE, bytes_of(zeros, 200000));
    w.shown = "*";
    assert_int_equal(journal_read(&w.config.disk, "a", read_on, NULL, NULL, &report), STATUS_OK);
    EXPECT("open a; read a; read a; read a; read a; close a");
    assert_int_equal(report.bytes, 20 * (JOURNAL_HEADER_BYTES + 200000));
    assert_int_equal(w.longest_read, MIB);
    assert_in_range(w.largest_window, 0, 2 * MIB);
}

/* -------------------------------------------------------- a real directory */

static void on_log(enum log_level level, const char *line) {
    assert_int_equal(level, LOG_WARNING);
    tell("%s", line);
}

static void on_file(void *arg, const char *name, uint64_t size) {
    (void)arg;
    tell("%s has %d bytes", name, (int)size);
}

static void remove_both(void *disk, const char *name, uint64_t size) {
    (void)name;
    (void)size;
    tell("one of two files");
    assert_int_equal(disk_port(disk).remove(disk, "a"), STATUS_OK);
    assert_int_equal(disk_port(disk).remove(disk, "b"), STATUS_OK);
}

STORY(a_directory_reports_errors_and_closes_its_files) {
    char path[] = "/tmp/anneal-disk-XXXXXX";
    struct buf error = {0};
    struct rlimit limit;
    int file, before = open_files();
    log_to(on_log, LOG_DEBUG);
    assert_null(disk_open("/dev/null", &error));
    assert_true(bytes_equal(buf_bytes(&error), bytes_str("cannot open the directory /dev/null: Not a directory")));
    assert_non_null(mkdtemp(path));
    struct disk *disk = disk_open(path, &error);
    struct disk_port port = disk_port(disk);
    assert_int_equal(port.open(disk, "a", &file), STATUS_OK);
    assert_int_equal(port.append(disk, file, bytes_str("12345")), STATUS_OK);
    assert_int_equal(port.cut(disk, file, 3), STATUS_OK);
    port.close(disk, file);
    assert_int_equal(port.list(disk, on_file, NULL), STATUS_OK);
    assert_int_equal(port.cut(disk, -1, 0), STATUS_ERR_IO);
    assert_int_equal(port.rename(disk, "b", "c"), STATUS_ERR_NOT_FOUND);
    getrlimit(RLIMIT_NOFILE, &limit);
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max});
    enum status listed = port.list(disk, on_file, NULL);
    setrlimit(RLIMIT_NOFILE, &limit);
    assert_int_equal(listed, STATUS_ERR_IO);
    assert_int_equal(port.open(disk, "b", &file), STATUS_OK);
    port.close(disk, file);
    assert_int_equal(port.list(disk, remove_both, disk), STATUS_OK);
    disk_close(disk);
    rmdir(path);
    log_to(NULL, LOG_DEBUG);
    buf_fini(&error);
    assert_int_equal(open_files(), before);
    EXPECT("a has 3 bytes; cannot truncate the write-ahead log: Bad file descriptor; cannot rename b: No such file or directory; "
           "cannot list the directory: Too many open files; one of two files");
}

STORY(images_of_more_than_32_mb_are_read_in_several_batches) {
    w.config.shard_count = 2;
    w.config.threads = 2;
    w.shown = NULL;
    start();
    for (uint32_t i = 0; i < 10; i++) set(i % 2, &"0123456789"[i], 4 * MIB);
    save();
    start();
    for (uint32_t i = 0; i < 10; i++) assert_true(has(i % 2, &"0123456789"[i]));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_policy_syncs_when_it_says),
        cmocka_unit_test(changes_of_peers_are_logged_as_one_image),
        cmocka_unit_test(the_logs_of_shards_keep_writes_until_they_are_committed),
        cmocka_unit_test(a_reset_drops_earlier_images_also_when_threads_read_them),
        cmocka_unit_test(without_logs_only_checkpoints_are_written),
        cmocka_unit_test(a_full_disk_needs_room_only_for_the_unwritten_records),
        cmocka_unit_test(a_failed_log_is_replaced_once_a_second),
        cmocka_unit_test(a_failed_sync_of_each_second_is_noticed),
        cmocka_unit_test(the_next_process_refuses_writes_until_it_has_a_checkpoint),
        cmocka_unit_test(a_large_image_is_written_piece_by_piece),
        cmocka_unit_test(a_checkpoint_is_written_shard_by_shard),
        cmocka_unit_test(a_checkpoint_is_synced_every_four_mebibytes),
        cmocka_unit_test(a_checkpoint_that_fails_deletes_no_log),
        cmocka_unit_test(a_checkpoint_is_made_when_the_log_reaches_both_limits),
        cmocka_unit_test(a_log_below_the_least_size_gets_no_checkpoint),
        cmocka_unit_test(threads_read_all_images_of_a_checkpoint),
        cmocka_unit_test(files_are_read_in_the_order_of_their_numbers),
        cmocka_unit_test(a_reset_counts_unless_a_later_checkpoint_has_its_effect),
        cmocka_unit_test(deltas_after_a_lost_log_are_counted),
        cmocka_unit_test(a_start_says_which_call_failed),
        cmocka_unit_test(a_log_that_can_no_longer_be_opened_ends_the_start),
        cmocka_unit_test(all_headers_are_checked_before_anything_is_read),
        cmocka_unit_test(damage_is_copied_a_mebibyte_at_a_time),
        cmocka_unit_test(an_unfinished_record_is_damage_only_in_a_checkpoint),
        cmocka_unit_test(only_names_with_twenty_digits_have_a_number),
        cmocka_unit_test(records_that_wait_when_a_journal_fails_are_lost),
        cmocka_unit_test(a_new_file_does_not_hide_a_failed_sync_of_the_old_one),
        cmocka_unit_test(a_journal_keeps_only_small_buffers),
        cmocka_unit_test(a_thread_waits_for_the_write_or_sync_of_another),
        cmocka_unit_test(a_reader_holds_little_of_a_file_and_trusts_no_damaged_length),
        cmocka_unit_test(a_directory_reports_errors_and_closes_its_files),
        cmocka_unit_test(images_of_more_than_32_mb_are_read_in_several_batches),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
