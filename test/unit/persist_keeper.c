/* Tests the disk log: what was committed comes back, even if the disk has failed meanwhile.
 *
 * One node writes at random. After each successful commit, the test remembers the digest of the data. After a crash,
 * the recovered data must have the same digest if nothing was written since. */
#define _GNU_SOURCE /* memmem, RTLD_NEXT */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>
#include <time.h>

#include "core/mem.h"
#include "lattice/values/format.h"
#include "persist/disk/disk_posix.h"
#include "persist/disk/journal.h"
#include "persist/disk/keeper.h"
#include "persist/disk/keeper_files.h"
#include "persist/disk/temporary_log.h"
#include "persist/replay.h"
#include "sim/devices/disk.h"
#include "test/unit/exchange.h"
#include "test/unit/later_type.h"
#include "test/unit/whole_records.h"

enum { SHARDS = 3, KEYS = 12 };

struct world {
    struct rng rng;
    struct disk_sim *sim;
    struct disk_port disk;
    struct replicas *replicas;
    struct shard *shards[SHARDS];
    struct keeper *keeper;
    uint64_t incarnation;
    struct now now;
    struct keeper_recovery recovery;
    enum keeper_sync sync;
    uint64_t image_bytes_max;
    size_t slice_elements;
    bool no_logs;
    struct queues *queues;
};

static enum status try_start(struct world *w) {
    struct buf error = {0};
    uint32_t self;
    w->replicas = replicas_new();
    assert_int_equal(replicas_intern(w->replicas, (struct replica_id){1, ++w->incarnation}, &self), STATUS_OK);
    struct shard_config shard = {.replicas = w->replicas, .self = self, .log_bytes_max = 400}; /* so small that images are needed */
    for (uint32_t s = 0; s < SHARDS; s++) w->shards[s] = shard_new(s, &shard);
    struct keeper_config config = {.disk = w->disk, .shards = w->shards, .shard_count = SHARDS, .replicas = w->replicas, .cluster = "c", .queues = w->queues,
                                   .logs = !w->no_logs, .sync = w->sync, .image_bytes_max = w->image_bytes_max, .slice_elements = w->slice_elements, .rewrite_percent = 100, .rewrite_bytes_min = 3000,
                                   .threads = w->incarnation % 8 ? 1 : 3}; /* starting threads takes time, so few runs use several */
    w->keeper = keeper_new(&config);
    enum status status = keeper_recover(w->keeper, w->now.wall_ms, &w->recovery, &error);
    buf_fini(&error);
    return status;
}

static void start(struct world *w) { assert_int_equal(try_start(w), STATUS_OK); }

static void stop(struct world *w) {
    keeper_free(w->keeper);
    for (int s = 0; s < SHARDS; s++) shard_free(w->shards[s]);
    replicas_free(w->replicas);
}

static void open_world(struct world *w, uint64_t seed, enum keeper_sync sync) {
    *w = (struct world){.now = {1000000, 1000000}, .sync = sync};
    rng_seed(&w->rng, seed);
    w->sim = disk_sim_new(seed);
    disk_sim_holes(w->sim, 50);
    w->disk = disk_sim_port(w->sim);
    start(w);
}

static void restart(struct world *w) {
    stop(w);
    disk_sim_kill(w->sim);
    start(w);
}

/* Restarts the machine: data that was not synced is lost. */
static void restart_machine(struct world *w) {
    stop(w);
    disk_sim_crash(w->sim);
    start(w);
}

static void close_world(struct world *w) {
    stop(w);
    disk_sim_free(w->sim);
}

static uint64_t digest(const struct world *w) {
    uint64_t sum = 0;
    for (uint32_t s = 0; s < SHARDS; s++) {
        uint64_t state = shard_digest(w->shards[s]) ^ (s + 1) * UINT64_C(0x9e3779b97f4a7c15);
        sum += rng_mix(&state);
    }
    return sum;
}

static void write_something(struct world *w) {
    struct shard *shard = w->shards[rng_below(&w->rng, SHARDS)];
    uint64_t number = rng_below(&w->rng, KEYS);
    char name[16], value[64];
    snprintf(name, sizeof name, "k%d", (int)number);
    snprintf(value, sizeof value, "%.*s%d", (int)rng_below(&w->rng, 40), "valuevaluevaluevaluevaluevaluevaluevalue", (int)rng_below(&w->rng, 99));
    struct key_ref ref = shard_ref(shard, bytes_str(name));
    int64_t now = w->now.wall_ms;
    shard_lock(shard);
    switch (rng_below(&w->rng, 9)) {
    case 0: shard_increase(shard, ref, FIXED_ONE * 3, now); break;
    case 1: shard_add_member(shard, ref, bytes_str(value), now); break;
    case 2: shard_set_field(shard, ref, bytes_str("f"), bytes_str(value), now); break;
    case 3: (void)shard_delete(shard, ref, now); break;
    case 4: shard_expire(shard, ref, now + 100000, now); break;
    case 5: if (rng_percent(&w->rng, 10)) shard_flush(shard, now); break;
    case 6: shard_increase_field(shard, ref, bytes_str("n"), FIXED_ONE, now); break;
    default: shard_set(shard, ref, bytes_str(value), rng_percent(&w->rng, 30), now);
    }
    shard_unlock(shard);
    for (uint32_t s = 0; s < SHARDS; s++)
        if (w->shards[s] == shard) keeper_dirty(w->keeper, s);
}

/* Cuts the logs of the shards, as gossip does when no other node needs them. */
static void forget_logs(struct world *w) {
    for (int s = 0; s < SHARDS; s++) {
        shard_lock(w->shards[s]);
        shard_stable(w->shards[s], shard_applied(w->shards[s]));
        shard_unlock(w->shards[s]);
    }
}

static void steps(struct world *w, int count) {
    for (int i = 0; i < count; i++) {
        w->now.mono_us += 150000;
        w->now.wall_ms += 150;
        keeper_step(w->keeper, w->now);
    }
}

static void some_writes(struct world *w) {
    uint64_t many = rng_percent(&w->rng, 5) ? 300 : 6; /* more than the log of a shard can hold */
    for (uint64_t n = rng_below(&w->rng, many); n > 0; n--) write_something(w);
    if (rng_percent(&w->rng, 40)) forget_logs(w);
    if (rng_percent(&w->rng, 40)) steps(w, 1 + (int)rng_below(&w->rng, 4));
}

static void committed_writes_come_back(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 400; seed++) {
        struct world w;
        open_world(&w, seed, seed % 2 ? SYNC_ALWAYS : SYNC_NO);
        for (int round = 0; round < 8; round++) {
            for (int i = 0; i < 30; i++) {
                some_writes(&w);
                assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
            }
            uint64_t before = digest(&w);
            stop(&w);
            if (w.sync == SYNC_ALWAYS)
                disk_sim_crash(w.sim); /* the machine stops */
            else
                disk_sim_kill(w.sim); /* the process is killed */
            start(&w);
            assert_int_equal(digest(&w), before);
            assert_int_equal(w.recovery.gaps + w.recovery.malformed + w.recovery.damaged, 0);
        }
        assert_true(disk_sim_bytes(w.sim) < 100000); /* logs are compacted */
        close_world(&w);
    }
}

/* From the log, then from a checkpoint: a node of a later version has written it. */
static void a_type_that_is_not_known_comes_back(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1, SYNC_ALWAYS);
    assert_int_equal(later_type_arrives(w.shards[0], w.replicas, "later", w.now.wall_ms), STATUS_OK);
    struct wire_writer writer;
    struct buf message = {0};
    wire_init(&writer, w.replicas);
    wire_u64(&writer, 0);
    wire_u64(&writer, 1); /* shard 0 */
    later_type_delta(&writer, w.replicas, "later", w.now.wall_ms);
    wire_u64(&writer, 0);
    wire_finish(&writer, &message);
    wire_fini(&writer);
    keeper_deltas(w.keeper, buf_bytes(&message));
    buf_fini(&message);
    assert_int_equal(keeper_sync(w.keeper), STATUS_OK);
    uint64_t before = digest(&w);
    for (int i = 0; i < 2; i++) {
        restart_machine(&w);
        assert_int_equal(digest(&w), before);
        shard_lock(w.shards[0]);
        const struct key *key = shard_find(w.shards[0], shard_ref(w.shards[0], bytes_str("later")), w.now.wall_ms);
        assert_non_null(key);
        assert_int_equal(key_type(w.shards[0], key), KEY_UNKNOWN);
        shard_unlock(w.shards[0]);
        keeper_save(w.keeper, false);
        steps(&w, 20);
    }
    close_world(&w);
}

/* While the disk keeps failing, every commit that returned OK must be kept. */
static void only_refused_writes_are_lost_on_a_failing_disk(void **state) {
    (void)state;
    uint64_t refused = 0, healed = 0;
    for (uint64_t seed = 1; seed <= 400; seed++) {
        struct world w;
        open_world(&w, seed, SYNC_ALWAYS);
        bool failing = false;
        for (int i = 0; i < 150; i++) {
            if (rng_percent(&w.rng, 10)) disk_sim_fail(w.sim, (uint32_t)rng_below(&w.rng, 2) * 300000, (uint32_t)rng_below(&w.rng, 2) * 300000);
            if (rng_percent(&w.rng, 5)) disk_sim_limit(w.sim, disk_sim_bytes(w.sim) + rng_below(&w.rng, 200));
            if (rng_percent(&w.rng, 20)) disk_sim_limit(w.sim, UINT64_MAX);
            if (!failing) some_writes(&w);
            bool ok = keeper_commit(w.keeper) == STATUS_OK;
            if (failing && ok) healed++;
            if (!failing && !ok) refused++;
            failing = !ok;
            assert_int_equal(failing, keeper_failure(w.keeper) != STATUS_OK);
            if (failing) steps(&w, 10);
        }
        disk_sim_fail(w.sim, 0, 0);
        disk_sim_limit(w.sim, UINT64_MAX);
        steps(&w, 40);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK); /* the disk works again */
        uint64_t before = digest(&w);
        restart_machine(&w);
        assert_int_equal(digest(&w), before);
        close_world(&w);
    }
    assert_true(refused > 100);
    assert_true(healed > 100);
}

static void count_log(void *count, const char *name, uint64_t size) {
    (void)size;
    *(int *)count += strncmp(name, "anneal-log.", 11) == 0;
}

/* The disk log tries every second whether it can write again, perhaps for days. That must not leave files behind. */
static void a_disk_that_stays_full_gets_no_more_files(void **state) {
    (void)state;
    for (uint64_t room = 0; room <= 100; room += 100) { /* with room for an empty log, or for nothing */
        struct world w;
        int logs = 0;
        open_world(&w, 9, SYNC_ALWAYS);
        for (int i = 0; i < 20; i++) write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        disk_sim_limit(w.sim, disk_sim_bytes(w.sim));
        for (uint64_t before = digest(&w); digest(&w) == before;) write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_ERR_FULL);
        disk_sim_limit(w.sim, disk_sim_bytes(w.sim) + room);
        steps(&w, 200);
        assert_int_equal(keeper_failure(w.keeper), STATUS_ERR_FULL);
        struct keeper_status status;
        keeper_status(w.keeper, &status);
        assert_true(status.commits_failed > 0);
        assert_int_equal(w.disk.list(w.disk.self, count_log, &logs), STATUS_OK);
        assert_in_range(logs, 1, 2);
        disk_sim_limit(w.sim, UINT64_MAX);
        steps(&w, 20);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        uint64_t before = digest(&w);
        restart_machine(&w);
        assert_int_equal(digest(&w), before);
        close_world(&w);
    }
}

static uint64_t piece_records;

static bool count_piece(void *arg, uint16_t kind, struct bytes payload) {
    (void)arg, (void)payload;
    piece_records += kind == RECORD_PIECE;
    return true;
}

static void clients_write_between_the_slices_of_a_checkpoint(void **state) {
    (void)state;
    struct world w;
    struct keeper_status status = {0};
    int pauses = 0;
    open_world(&w, 12, SYNC_ALWAYS);
    w.slice_elements = 2;
    restart(&w);
    for (int i = 0; i < 60; i++) write_something(&w);
    for (keeper_save(w.keeper, false); !status.saves; keeper_status(w.keeper, &status)) {
        pauses += keeper_step(w.keeper, w.now) == REPLAY_PAUSE_US;
        write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    }
    assert_true(pauses > SHARDS);
    uint64_t before = digest(&w);
    restart_machine(&w);
    assert_int_equal(digest(&w), before);
    keeper_save(w.keeper, false);
    while (keeper_step(w.keeper, w.now) != REPLAY_PAUSE_US) {} /* and it ends in the middle of an image */
    close_world(&w);
}

/* Clients decide how large a shard gets. If a log ends after some pieces of an image, they are ignored. */
static void a_shard_too_large_for_a_record_is_written_in_pieces(void **state) {
    (void)state;
    struct world w;
    struct keeper_status status;
    struct journal_report report;
    open_world(&w, 11, SYNC_ALWAYS);
    w.image_bytes_max = 100;
    restart(&w);
    for (int i = 0; i < 60; i++) write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    keeper_save(w.keeper, false);
    steps(&w, 10);
    keeper_status(w.keeper, &status);
    assert_int_equal(status.saves, 1);
    assert_int_equal(status.last_save, STATUS_OK);
    for (int number = 1; number < 9; number++) {
        char name[KEEPER_NAME_BYTES];
        keeper_file_name(name, KEEPER_CHECKPOINT, (uint64_t)number);
        if (disk_sim_has(w.sim, name)) assert_int_equal(journal_read(&w.disk, name, count_piece, NULL, NULL, &report), STATUS_OK);
    }
    assert_true(piece_records > 3);
    uint64_t before = digest(&w);
    restart_machine(&w);
    assert_int_equal(digest(&w), before);
    for (uint32_t s = 0; s < 3; s++) keeper_changed(w.keeper, s); /* writes images to the log */
    write_something(&w);
    steps(&w, 10);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    before = digest(&w);
    restart_machine(&w);
    assert_int_equal(digest(&w), before);
    close_world(&w);
}

static void an_image_counts_only_with_all_its_pieces(void **state) {
    (void)state;
    enum { PIECES = 100 };
    struct world w, other;
    struct replay_pieces writing = {0};
    static struct buf pieces[PIECES];
    size_t count = 0;
    open_world(&w, 11, SYNC_ALWAYS);
    for (int i = 0; i < 60; i++) write_something(&w);
    struct replay from = {w.shards, SHARDS, w.replicas, .values = NULL};
    shard_lock(w.shards[0]);
    do {
        assert_true(count < PIECES);
        replay_write_locked_piece(&from, 0, &writing, 50, &pieces[count++]);
    } while (writing.rest.len);
    shard_unlock(w.shards[0]);
    assert_true(count > 3);
    for (size_t missing = 0; missing <= count; missing++) {
        struct replay_counts counts = {0};
        struct replay_pieces reading = {0};
        open_world(&other, 12, SYNC_ALWAYS);
        restart(&other); /* as another process than the one that wrote */
        struct replay_sink to = {.to = {other.shards, SHARDS, other.replicas, NULL}, .now_ms = 1000, .counts = &counts};
        for (size_t i = 0; i < count; i++)
            if (i != missing) replay_read_piece(&to, &reading, buf_bytes(&pieces[i]), i + 1 == count);
        assert_int_equal(counts.images, missing == count);
        assert_int_equal(counts.malformed, 0);
        assert_int_equal(shard_digest(other.shards[0]) == shard_digest(w.shards[0]), missing == count);
        replay_pieces_fini(&reading);
        close_world(&other);
    }
    while (count) buf_fini(&pieces[--count]);
    replay_pieces_fini(&writing);
    close_world(&w);
}

/* This could be a transaction with five values of 500 MB. */
static void deltas_too_large_for_a_record_are_replaced_by_an_image(void **state) {
    (void)state;
    struct world w;
    struct replay_deltas deltas;
    struct buf message = {0};
    uint64_t after = 0;
    open_world(&w, 11, SYNC_ALWAYS);
    for (uint64_t before = shard_own(w.shards[0]); shard_own(w.shards[0]) < before + 3;) write_something(&w);
    struct replay all = {w.shards, SHARDS, w.replicas, .values = NULL};
    replay_deltas_begin(&deltas, &all);
    deltas.wire.body_bytes_max = 20;
    assert_false(replay_deltas_add(&deltas, &all, 0, FEED_STORE, &after));
    assert_int_equal(after, shard_own(w.shards[0]));
    assert_false(replay_deltas_end(&deltas, &message));
    close_world(&w);
}

/* A sync fails, and the process ends before a new checkpoint has replaced the log. The next process can read the data
 * and sync it without an error, and yet it is not on the disk. So that process must write it again. */
static void data_of_a_failed_sync_is_written_again_by_the_next_process(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct world w;
        bool at_start = seed % 2; /* the sync fails when the next process syncs the logs that it has read */
        open_world(&w, seed, at_start ? SYNC_NO : SYNC_ALWAYS);
        some_writes(&w);
        for (uint64_t empty = digest(&w); digest(&w) == empty;) write_something(&w);
        disk_sim_fail(w.sim, 0, at_start ? 0 : 1000000);
        assert_int_equal(keeper_commit(w.keeper) == STATUS_OK, at_start);
        uint64_t before = digest(&w);
        stop(&w);
        disk_sim_kill(w.sim);
        if (at_start) {
            disk_sim_fail(w.sim, 0, 1000000);
            assert_int_equal(try_start(&w), STATUS_ERR_IO);
            stop(&w);
            disk_sim_kill(w.sim);
        }
        disk_sim_fail(w.sim, 0, 0);
        start(&w);
        assert_int_equal(digest(&w), before);
        assert_int_not_equal(keeper_failure(w.keeper), STATUS_OK);
        steps(&w, 40);
        assert_int_equal(keeper_failure(w.keeper), STATUS_OK);
        restart_machine(&w);
        assert_int_equal(digest(&w), before);
        assert_int_equal(keeper_failure(w.keeper), STATUS_OK);
        close_world(&w);
    }
}

/* The disk fails when a checkpoint begins. The new log must not hide that the old one is incomplete. */
static void a_failed_checkpoint_hides_no_loss(void **state) {
    (void)state;
    uint64_t failed = 0;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct world w;
        struct keeper_status status;
        open_world(&w, seed, SYNC_EVERYSEC);
        for (int i = 0; i < 10; i++) {
            some_writes(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        }
        steps(&w, 40);
        write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK); /* waits for a sync */
        disk_sim_fail(w.sim, (uint32_t)rng_below(&w.rng, 2) * 500000, (uint32_t)rng_below(&w.rng, 2) * 500000);
        keeper_save(w.keeper, false);
        steps(&w, 6);
        keeper_status(w.keeper, &status);
        failed += status.last_save != STATUS_OK;
        disk_sim_fail(w.sim, 0, 0);
        steps(&w, 40);
        assert_int_equal(keeper_failure(w.keeper), STATUS_OK);
        uint64_t before = digest(&w);
        restart_machine(&w);
        assert_int_equal(w.recovery.gaps, 0);
        assert_int_equal(digest(&w), before);
        close_world(&w);
    }
    assert_true(failed > 50);
}

static void damaged_bytes_are_copied_and_the_rest_is_read(void **state) {
    (void)state;
    uint64_t damaged = 0;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct world w;
        open_world(&w, seed, SYNC_ALWAYS);
        for (int i = 0; i < 40; i++) {
            some_writes(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        }
        stop(&w);
        disk_sim_crash(w.sim);
        assert_true(disk_sim_rot(w.sim));
        start(&w);
        damaged += w.recovery.damaged + (w.recovery.torn_bytes > 0);
        write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK); /* the log still works */
        close_world(&w);
    }
    assert_true(damaged > 150);
}

static void sum_damage(void *sum, const char *name, uint64_t size) {
    uint64_t *bytes = sum;
    if (strncmp(name, "anneal-damage.", 14) == 0) *bytes += size;
}

/* A node that starts many times copies the same damage only once, until a checkpoint replaces the damaged file. */
static void the_same_damage_is_copied_once(void **state) {
    (void)state;
    uint64_t before = 0, places = 0;
    struct world w;
    for (uint64_t seed = 1; !before; seed++) { /* looks for a seed that damages the middle of a file */
        open_world(&w, seed, SYNC_ALWAYS);
        for (int i = 0; i < 20; i++) {
            write_something(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        }
        stop(&w);
        disk_sim_kill(w.sim);
        assert_true(disk_sim_rot(w.sim));
        start(&w);
        places = w.recovery.damaged;
        assert_int_equal(w.disk.list(w.disk.self, sum_damage, &before), STATUS_OK);
        if (!before) close_world(&w);
    }
    for (int i = 0; i < 3; i++) {
        uint64_t after = 0;
        restart(&w);
        assert_int_equal(w.recovery.damaged, places);
        assert_int_equal(w.disk.list(w.disk.self, sum_damage, &after), STATUS_OK);
        assert_int_equal(after, before);
    }
    close_world(&w);
}

static void files_of_another_cluster_are_refused(void **state) {
    (void)state;
    struct world w;
    struct buf error = {0};
    open_world(&w, 1, SYNC_ALWAYS);
    write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    struct keeper_config config = {.disk = w.disk, .shards = w.shards, .shard_count = SHARDS - 1, .replicas = w.replicas, .cluster = "c", .logs = true};
    struct keeper *other = keeper_new(&config);
    assert_int_equal(keeper_recover(other, 0, &w.recovery, &error), STATUS_ERR_CLUSTER);
    assert_non_null(memmem(error.data, error.len, "3 shards", 8));
    keeper_free(other);
    buf_fini(&error);
    close_world(&w);
}

static void commit_a_change(struct world *w) {
    for (uint64_t before = digest(w); digest(w) == before;) write_something(w);
    assert_int_equal(keeper_commit(w->keeper), STATUS_OK);
}

/* The log has only a header. */
static void put_log_of_level(struct world *w, uint64_t number, unsigned level) {
    char name[KEEPER_NAME_BYTES];
    struct buf header = {0};
    struct journal *log = journal_new(&w->disk);
    keeper_file_name(name, KEEPER_LOG, number);
    assert_int_equal(journal_start(log, name, false), STATUS_OK);
    buf_printf(&header, KEEPER_HEADER, level, "c", SHARDS);
    journal_add(log, RECORD_HEADER, buf_bytes(&header));
    assert_int_equal(journal_sync(log), STATUS_OK);
    journal_free(log);
    buf_fini(&header);
}

static void files_of_an_unknown_level_are_refused(void **state) {
    (void)state;
    struct world w;
    struct buf error = {0};
    open_world(&w, 1, SYNC_ALWAYS);
    commit_a_change(&w);
    put_log_of_level(&w, 2, FORMAT_LEVEL + 1);
    struct keeper_config config = {.disk = w.disk, .shards = w.shards, .shard_count = SHARDS, .replicas = replicas_new(), .cluster = "c", .logs = true};
    struct keeper *other = keeper_new(&config);
    assert_int_equal(keeper_recover(other, 0, &w.recovery, &error), STATUS_ERR_VERSION);
    buf_put_byte(&error, 0);
    assert_non_null(strstr((char *)error.data, "has format level 4, and this release reads levels 1 to 3"));
    keeper_free(other);
    replicas_free(config.replicas);
    buf_fini(&error);
    close_world(&w);
}

static void a_checkpoint_leaves_one_file_and_an_empty_log(void **state) {
    (void)state;
    struct world w;
    struct keeper_status status;
    open_world(&w, 5, SYNC_EVERYSEC);
    for (int i = 0; i < 20; i++) write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    uint64_t number = keeper_save(w.keeper, false);
    assert_int_equal(number, 1);
    keeper_status(w.keeper, &status);
    assert_true(status.saving);
    assert_int_equal(keeper_save(w.keeper, false), 0);
    assert_int_equal(keeper_save(w.keeper, true), 1);
    steps(&w, 2);
    assert_int_equal(keeper_save(w.keeper, true), 2);
    steps(&w, 20);
    keeper_status(w.keeper, &status);
    assert_int_equal(status.saves, 2);
    assert_int_equal(status.last_save, STATUS_OK);
    assert_in_range(status.saved_at_ms, 1000001, w.now.wall_ms);
    uint64_t before = digest(&w);
    restart(&w);
    assert_int_equal(digest(&w), before);
    assert_int_equal(w.recovery.checkpoints, 1);
    assert_int_equal(w.recovery.logs, 1);
    assert_int_equal(w.recovery.images, SHARDS);
    assert_int_equal(w.recovery.messages, 0);
    close_world(&w);
}

/* After a file with the greatest number there would be no number for the next log. */
static void a_stray_file_with_the_greatest_number_hides_no_log(void **state) {
    (void)state;
    static const char *const names[] = {"anneal-log.18446744073709551615", "anneal-log.99999999999999999999", "anneal-checkpoint.18446744073709551614",
                                        "anneal-damage.18446744073709551613"};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        struct world w;
        int file;
        open_world(&w, 12, SYNC_ALWAYS);
        assert_int_equal(w.disk.open(w.disk.self, names[i], &file), STATUS_OK);
        w.disk.close(w.disk.self, file);
        for (int round = 0; round < 3; round++) {
            for (uint64_t before = digest(&w); digest(&w) == before;) write_something(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
            uint64_t before = digest(&w);
            restart(&w);
            assert_int_equal(digest(&w), before);
        }
        close_world(&w);
    }
}

/* Each process has its own log. Each may be too short to need a checkpoint, but all together are long enough. */
static void logs_of_many_processes_are_compacted_like_one_log(void **state) {
    (void)state;
    struct world w;
    struct keeper_status status = {0};
    open_world(&w, 10, SYNC_ALWAYS);
    for (int i = 0; i < 30 && !status.saves; i++) {
        for (int n = 0; n < 5; n++) write_something(&w);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        steps(&w, 1);
        keeper_status(w.keeper, &status);
        assert_true(status.log_bytes <= disk_sim_bytes(w.sim));
        if (status.saving) steps(&w, 10);
        else restart(&w);
        keeper_status(w.keeper, &status);
    }
    assert_int_equal(status.saves, 1);
    assert_true(disk_sim_bytes(w.sim) < 3 * 3000);
    steps(&w, 40);
    keeper_status(w.keeper, &status);
    assert_int_equal(status.saves, 1); /* logs that the checkpoint replaced no longer count */
    assert_true(status.log_bytes < 500);
    close_world(&w);
}

/* A checkpoint without data is deleted. So it must not change how logs are read: with or without it, the result is
 * the same. */
static void an_empty_checkpoint_covers_no_log(void **state) {
    (void)state;
    struct world w;
    int file;
    open_world(&w, 6, SYNC_ALWAYS);
    uint64_t nothing = digest(&w);
    for (int i = 0; i < 20; i++) write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    assert_int_not_equal(digest(&w), nothing);
    keeper_reset_begin(w.keeper);
    keeper_reset(w.keeper);
    assert_int_equal(w.disk.open(w.disk.self, "anneal-checkpoint.00000000000000000009", &file), STATUS_OK);
    w.disk.close(w.disk.self, file);
    for (int i = 0; i < 2; i++) {
        restart(&w);
        assert_int_equal(w.recovery.checkpoints, i == 0);
        assert_int_equal(digest(&w), nothing);
    }
    close_world(&w);
}

/* A node drops its data and starts over. After a restart, the data must not come back from an older log or
 * checkpoint. */
static void dropped_data_stays_dropped_when_the_machine_stops(void **state) {
    (void)state;
    for (int checkpoint = 0; checkpoint < 2; checkpoint++) {
        struct world w;
        open_world(&w, 21, SYNC_NO);
        uint64_t nothing = digest(&w);
        while (digest(&w) == nothing) write_something(&w);
        assert_int_equal(keeper_sync(w.keeper), STATUS_OK);
        if (checkpoint) {
            assert_int_equal(keeper_save(w.keeper, false), 1);
            steps(&w, 8);
        }
        keeper_reset_begin(w.keeper);
        keeper_reset(w.keeper);
        restart_machine(&w);
        assert_int_equal(w.recovery.checkpoints, checkpoint);
        assert_int_equal(digest(&w), nothing);
        close_world(&w);
    }
}

static void the_table_of_members_survives_the_machine(void **state) {
    (void)state;
    static const char *const tables[] = {"a longer table", "another"};
    struct world w;
    open_world(&w, 22, SYNC_NO);
    for (size_t i = 0; i < 2; i++) {
        keeper_members(w.keeper, bytes_str(tables[i]));
        restart_machine(&w);
        assert_true(bytes_equal(keeper_members_found(w.keeper), bytes_str(tables[i])));
    }
    close_world(&w);
}

static void a_regular_stop_loses_nothing(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 23, SYNC_NO);
    uint64_t nothing = digest(&w);
    while (digest(&w) == nothing) write_something(&w);
    uint64_t before = digest(&w);
    assert_int_equal(keeper_close(w.keeper), STATUS_OK);
    restart_machine(&w);
    assert_int_equal(digest(&w), before);
    shard_lock(w.shards[1]); /* like data from a pull, which is not marked as dirty */
    shard_set(w.shards[1], shard_ref(w.shards[1], bytes_str("of others")), bytes_str("v"), false, w.now.wall_ms);
    shard_unlock(w.shards[1]);
    keeper_changed(w.keeper, 1);
    before = digest(&w);
    assert_int_equal(keeper_close(w.keeper), STATUS_OK);
    restart_machine(&w);
    assert_int_equal(digest(&w), before);
    close_world(&w);
}

/* Data that a starting node has read survives the machine, even if all processes before were killed without a sync. */
static void data_that_a_start_has_read_survives_the_machine(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct world w;
        open_world(&w, seed, SYNC_NO);
        for (int i = 0; i < 4; i++) {
            for (uint64_t before = digest(&w); digest(&w) == before;) write_something(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
            restart(&w);
        }
        uint64_t before = digest(&w);
        restart_machine(&w);
        assert_int_equal(digest(&w), before);
        close_world(&w);
    }
}

static void checkpoints_come_back_without_logs(void **state) {
    (void)state;
    struct world w = {.now = {1000000, 1000000}, .no_logs = true};
    rng_seed(&w.rng, 24);
    w.sim = disk_sim_new(24);
    w.disk = disk_sim_port(w.sim);
    start(&w);
    for (int i = 0; i < 3; i++) {
        for (uint64_t before = digest(&w); digest(&w) == before;) write_something(&w);
        uint64_t before = digest(&w);
        assert_int_equal(keeper_save(w.keeper, false), 1);
        steps(&w, 8);
        restart_machine(&w);
        assert_int_equal(w.recovery.checkpoints, 1);
        assert_int_equal(digest(&w), before);
    }
    close_world(&w);
}

/* Such a file could be a copy that an operator made. */
static void a_checkpoint_deletes_no_foreign_files(void **state) {
    (void)state;
    static const char *const names[] = {"anneal-log.00000000000000000001.bak", "anneal-log.0000000000000000001", "anneal-checkpoint.000000000000000000001",
                                        "anneal-log", "anneal-logs.00000000000000000001", "anneal-damage.00000000000000000001"};
    struct world w;
    open_world(&w, 25, SYNC_ALWAYS);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        int file;
        assert_int_equal(w.disk.open(w.disk.self, names[i], &file), STATUS_OK);
        w.disk.close(w.disk.self, file);
    }
    restart(&w);
    write_something(&w);
    assert_int_equal(keeper_save(w.keeper, false), 1);
    steps(&w, 8);
    assert_false(disk_sim_has(w.sim, "anneal-log.00000000000000000001"));
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) assert_true(disk_sim_has(w.sim, names[i]));
    close_world(&w);
}

/* A disk on which one file cannot be opened, or no file can be read beyond a certain size. */
struct reluctant {
    struct disk_port disk;
    const char *name;
    uint64_t bytes;
};

static enum status reluctant_open(void *self, const char *name, int *file) {
    const struct reluctant *r = self;
    return strcmp(name, r->name) == 0 ? STATUS_ERR_IO : r->disk.open(r->disk.self, name, file);
}
static void reluctant_close(void *self, int file) {
    const struct reluctant *r = self;
    r->disk.close(r->disk.self, file);
}
static enum status reluctant_read(void *self, int file, uint64_t at, size_t len, struct buf *out) {
    const struct reluctant *r = self;
    if (at < r->bytes && r->disk.read(r->disk.self, file, at, len < r->bytes - at ? len : (size_t)(r->bytes - at), out) != STATUS_OK) return STATUS_ERR_IO;
    return at + len <= r->bytes ? STATUS_OK : STATUS_ERR_IO;
}
static enum status reluctant_list(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg) {
    const struct reluctant *r = self;
    return r->disk.list(r->disk.self, visit, arg);
}

#define SECOND_CHECKPOINT "anneal-checkpoint.00000000000000000002"

static void open_world_with_checkpoint(struct world *w, uint64_t seed) {
    open_world(w, seed, SYNC_ALWAYS);
    for (int i = 0; i < 20; i++) write_something(w);
    assert_int_equal(keeper_save(w->keeper, false), 1);
    steps(w, 8);
    assert_true(disk_sim_has(w->sim, SECOND_CHECKPOINT));
}

/* Checks that the node refuses to start if a file cannot be read, since the next checkpoint would delete it. When the
 * file is readable again, all data comes back. */
static void check_start_is_refused(uint64_t seed, const char *name, uint64_t bytes) {
    struct world w;
    open_world_with_checkpoint(&w, seed);
    uint64_t before = digest(&w), size = disk_sim_bytes(w.sim);
    struct reluctant r = {.disk = w.disk, .name = name, .bytes = bytes};
    stop(&w);
    disk_sim_kill(w.sim);
    w.disk = (struct disk_port){.open = reluctant_open, .close = reluctant_close, .read = reluctant_read, .list = reluctant_list, .self = &r};
    assert_int_equal(try_start(&w), STATUS_ERR_IO);
    assert_int_equal(disk_sim_bytes(w.sim), size);
    stop(&w);
    w.disk = r.disk;
    start(&w);
    assert_int_equal(digest(&w), before);
    close_world(&w);
}

static void a_file_that_cannot_be_opened_ends_the_start(void **state) {
    (void)state;
    check_start_is_refused(7, SECOND_CHECKPOINT, UINT64_MAX);
}

/* Unreadable data does not count as lost, since it may be readable later, or in a copy. */
static void a_file_that_cannot_be_read_to_its_end_ends_the_start(void **state) {
    (void)state;
    for (uint64_t bytes = 0; bytes < 200; bytes += 50) check_start_is_refused(9, "", bytes);
}

/* A checkpoint is complete before it gets its name. So a short one is damaged, not unfinished. */
static void a_checkpoint_that_ends_early_is_damage(void **state) {
    (void)state;
    for (uint64_t size = 0; size <= 100; size += 50) {
        struct world w;
        int file;
        open_world_with_checkpoint(&w, 8);
        stop(&w);
        disk_sim_kill(w.sim);
        assert_int_equal(w.disk.open(w.disk.self, SECOND_CHECKPOINT, &file), STATUS_OK);
        assert_int_equal(w.disk.cut(w.disk.self, file, size), STATUS_OK);
        w.disk.close(w.disk.self, file);
        start(&w);
        assert_int_equal(w.recovery.damaged, 1);
        assert_int_equal(w.recovery.torn_bytes, 0);
        close_world(&w);
    }
}

static void *commit(void *keeper) {
    assert_int_equal(keeper_commit(keeper), STATUS_OK);
    return NULL;
}

static int entries_left = -1; /* how many entries can still be read before readdir fails; -1: it does not fail */

/* Replaces the function of libc. */
struct dirent *readdir(DIR *directory) {
    if (entries_left == 0) {
        errno = EIO;
        return NULL;
    }
    if (entries_left > 0) entries_left--;
    struct dirent *(*original)(DIR *);
    *(void **)&original = dlsym(RTLD_NEXT, "readdir");
    struct dirent *entry = original(directory);
    if (entry && strcmp(entry->d_name, "vanishes") == 0) unlinkat(dirfd(directory), entry->d_name, 0);
    return entry;
}

/* Files that are not listed would not be read, but the next checkpoint would delete them. */
static void an_incomplete_list_of_the_directory_ends_the_start(void **state) {
    (void)state;
    struct world w = {.now = {1000000, 1000000}, .sync = SYNC_ALWAYS};
    struct buf error = {0};
    char dir[] = "/tmp/anneal-keeper-XXXXXX", command[64];
    assert_non_null(mkdtemp(dir));
    struct disk *disk = disk_open(dir, &error);
    assert_non_null(disk);
    w.disk = disk_port(disk);
    rng_seed(&w.rng, 4);
    start(&w);
    write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    for (entries_left = 2; entries_left >= 0;) {
        int left = entries_left;
        stop(&w);
        assert_int_equal(try_start(&w), STATUS_ERR_IO);
        entries_left = left - 1;
    }
    stop(&w);
    start(&w);
    stop(&w);
    disk_close(disk);
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
    buf_fini(&error);
}

/* Another thread writes and commits while the node starts over. Uses a real disk, since the threads are real. */
static void writes_during_a_start_over_come_back(void **state) {
    (void)state;
    struct world w = {.now = {1000000, 1000000}, .sync = SYNC_ALWAYS};
    struct buf error = {0};
    char dir[] = "/tmp/anneal-keeper-XXXXXX", command[64];
    assert_non_null(mkdtemp(dir));
    struct disk *disk = disk_open(dir, &error);
    assert_non_null(disk);
    w.disk = disk_port(disk);
    rng_seed(&w.rng, 3);
    start(&w);
    for (int i = 0; i < 50; i++) write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    uint32_t self;
    pthread_t client;
    assert_int_equal(replicas_intern(w.replicas, (struct replica_id){1, ++w.incarnation}, &self), STATUS_OK);
    keeper_reset_begin(w.keeper);
    for (uint32_t s = 0; s < SHARDS; s++) {
        shard_lock(w.shards[s]);
        shard_reset(w.shards[s], self);
        shard_unlock(w.shards[s]);
    }
    for (int i = 0; i < 10; i++) write_something(&w);
    assert_int_equal(pthread_create(&client, NULL, commit, w.keeper), 0);
    nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
    keeper_reset(w.keeper);
    pthread_join(client, NULL);
    uint64_t before = digest(&w);
    stop(&w);
    start(&w);
    assert_int_equal(digest(&w), before);
    assert_int_equal(w.recovery.gaps + w.recovery.malformed + w.recovery.damaged, 0);
    stop(&w);
    disk_close(disk);
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
    buf_fini(&error);
}

/* One shard pulls from the other what it lacks. */
static void pull(struct shard *to, struct replicas *to_replicas, struct shard *from, struct replicas *from_replicas, int64_t now_ms) {
    struct shard_summary asked, heard;
    struct wire_writer writer;
    struct wire_reader reader;
    struct buf bytes = {0};
    shard_summarise(to, true, &asked);
    exchange_summary(to_replicas, &asked, from_replicas, &heard);
    wire_init(&writer, from_replicas);
    assert_int_equal(shard_write_answer(from, &writer, &heard), STATUS_OK);
    wire_finish(&writer, &bytes);
    wire_fini(&writer);
    assert_int_equal(wire_open(&reader, buf_bytes(&bytes), to_replicas), STATUS_OK);
    assert_int_equal(shard_read_answer(to, &reader, &asked, now_ms), STATUS_OK);
    wire_close(&reader);
    buf_fini(&bytes);
    shard_summary_fini(&asked);
    shard_summary_fini(&heard);
}

static struct key_ref key_named(struct world *w, const char *name) { return shard_ref(w->shards[0], bytes_str(name)); }

static void set_key(struct world *w, struct shard *shard, const char *value) {
    shard_set(shard, key_named(w, "k"), bytes_str(value), false, w->now.wall_ms);
}

/* A peer replaces "old" by "new", and a client of this node deletes the key. After a restart, "old" must not come
 * back. */
static void overwrite_value_of_peer(void (*came)(struct keeper *k, uint32_t shard)) {
    struct world w;
    struct replicas *replicas = replicas_new();
    uint32_t self;
    open_world(&w, 1, SYNC_ALWAYS);
    assert_int_equal(replicas_intern(replicas, (struct replica_id){2, 1}, &self), STATUS_OK);
    struct shard *other = shard_new(0, &(struct shard_config){.replicas = replicas, .self = self, .log_bytes_max = 400});
    set_key(&w, w.shards[0], "old");
    keeper_dirty(w.keeper, 0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    restart(&w);
    pull(other, replicas, w.shards[0], w.replicas, w.now.wall_ms);
    set_key(&w, other, "new");
    pull(w.shards[0], w.replicas, other, replicas, w.now.wall_ms);
    came(w.keeper, 0);
    assert_true(shard_delete(w.shards[0], key_named(&w, "k"), w.now.wall_ms));
    keeper_dirty(w.keeper, 0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    uint64_t before = digest(&w);
    restart(&w);
    assert_null(shard_find(w.shards[0], key_named(&w, "k"), w.now.wall_ms));
    assert_int_equal(digest(&w), before);
    shard_free(other);
    replicas_free(replicas);
    close_world(&w);
}
static void a_write_is_logged_with_the_value_that_it_replaced(void **state) {
    (void)state;
    overwrite_value_of_peer(keeper_changed);
    overwrite_value_of_peer(keeper_arriving); /* the process is killed before it logs the message of the peer */
}

/* Applies the writes of a peer's shard 0, and logs them, as gossip does. */
static void hear_peer(struct world *w, struct world *peer, uint64_t *position) {
    struct replay from = {peer->shards, SHARDS, peer->replicas, .values = NULL};
    struct replay_counts counts = {0};
    struct replay_deltas deltas;
    struct buf message = {0};
    replay_deltas_begin(&deltas, &from);
    assert_true(replay_deltas_add(&deltas, &from, 0, FEED_PEERS, position));
    assert_true(replay_deltas_end(&deltas, &message));
    replay_read_deltas(&(struct replay_sink){.to = {w->shards, SHARDS, w->replicas, NULL}, .counts = &counts}, buf_bytes(&message));
    keeper_arriving(w->keeper, 0);
    keeper_deltas(w->keeper, buf_bytes(&message));
    buf_fini(&message);
}

enum { PULLED_KEYS = 20000 };

static struct key_ref pulled_key(struct world *w, const int *number) { return shard_ref(w->shards[0], bytes_of(number, sizeof *number)); }

/* Kills the node after so many steps, between which clients delete keys and the peer writes. True if the image was logged by then. */
static bool log_large_image(int steps, bool loses_power) {
    struct world w, peer;
    struct replay_counts counts = {0};
    struct buf image = {0};
    uint64_t position = PULLED_KEYS;
    open_world(&peer, 1, SYNC_NO);
    peer.incarnation = 100;
    restart(&peer);
    open_world(&w, 2, SYNC_EVERYSEC);
    keeper_set_rewrite(w.keeper, 0, 0);
    for (int i = 0; i < PULLED_KEYS; i++) shard_set(peer.shards[0], pulled_key(&w, &i), bytes_str("v"), false, w.now.wall_ms);
    replay_write_image(&(struct replay){peer.shards, SHARDS, peer.replicas, .values = NULL}, 0, &image, NULL);
    replay_read_image(&(struct replay_sink){.to = {w.shards, SHARDS, w.replicas, NULL}, .counts = &counts}, buf_bytes(&image));
    keeper_changed(w.keeper, 0);
    for (int step = 0; step < steps; step++) {
        keeper_step(w.keeper, w.now);
        for (int i = 10 * step; i < 10 * step + 10; i++) assert_true(shard_delete(w.shards[0], pulled_key(&w, &i), w.now.wall_ms));
        shard_set(peer.shards[0], pulled_key(&w, &(int){PULLED_KEYS + step}), bytes_str("v"), false, w.now.wall_ms);
        hear_peer(&w, &peer, &position);
        keeper_dirty(w.keeper, 0);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    }
    bool is_logged = !keeper_lags(w.keeper, 0);
    uint64_t before = digest(&w);
    if (loses_power) {
        restart_machine(&w);
        assert_in_range(shard_key_count(w.shards[0]), PULLED_KEYS - 10 * steps, PULLED_KEYS);
    } else {
        restart(&w);
        assert_int_equal(shard_key_count(w.shards[0]), is_logged ? PULLED_KEYS - 9 * steps : 0);
        assert_int_equal(digest(&w) == before, is_logged);
    }
    buf_fini(&image);
    close_world(&w);
    close_world(&peer);
    return is_logged;
}

static void a_large_image_is_logged_in_steps_and_counts_only_as_a_whole(void **state) {
    (void)state;
    assert_false(log_large_image(2, false));
    assert_true(log_large_image(8, false));
}

static void a_large_image_is_synced_when_it_is_whole(void **state) {
    (void)state;
    assert_true(log_large_image(8, true));
}

static void a_patch_is_logged_before_the_delete_of_a_peer_that_has_met_it(void **state) {
    (void)state;
    struct world w, peer;
    struct replay_counts counts = {0};
    struct buf image = {0};
    uint64_t position = 0;
    open_world(&peer, 1, SYNC_NO);
    peer.incarnation = 100;
    restart(&peer);
    open_world(&w, 2, SYNC_EVERYSEC);
    struct key_ref ref = shard_ref(w.shards[0], bytes_str("k"));
    shard_patch(w.shards[0], ref, 2000, bytes_str("base"), w.now.wall_ms);
    keeper_dirty(w.keeper, 0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    replay_write_image(&(struct replay){w.shards, SHARDS, w.replicas, .values = NULL}, 0, &image, NULL);
    replay_read_image(&(struct replay_sink){.to = {peer.shards, SHARDS, peer.replicas, NULL}, .counts = &counts}, buf_bytes(&image));
    assert_true(shard_delete(peer.shards[0], ref, w.now.wall_ms));
    shard_patch(w.shards[0], ref, 5, bytes_str("patch"), w.now.wall_ms);
    hear_peer(&w, &peer, &position);
    shard_set(peer.shards[0], shard_ref(w.shards[0], bytes_str("next")), bytes_str("v"), false, w.now.wall_ms);
    hear_peer(&w, &peer, &position);
    keeper_dirty(w.keeper, 0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    uint64_t before = digest(&w);
    restart(&w);
    assert_int_equal(w.recovery.gaps, 0);
    assert_int_equal(shard_key_count(w.shards[0]), 2);
    assert_int_equal(digest(&w), before);
    buf_fini(&image);
    close_world(&w);
    close_world(&peer);
}

static void open_nodes(struct world *nodes, unsigned count, uint64_t seed) {
    for (unsigned i = 0; i < count; i++) {
        open_world(&nodes[i], seed, SYNC_EVERYSEC);
        nodes[i].incarnation = UINT64_C(100) * (i + 1);
        restart(&nodes[i]);
    }
}

static void pull_from(struct world *to, struct world *from) {
    pull(to->shards[0], to->replicas, from->shards[0], from->replicas, to->now.wall_ms);
    keeper_changed(to->keeper, 0);
}

/* A peer resets a counter, all forget that, and a SET follows. A delta with the reset is a gap in the log, since it follows a pull. */
static void set_after_unlogged_reset(bool is_pulled, bool is_own) {
    struct world nodes[3], *w = &nodes[0], *peer = &nodes[1], *setter = is_own ? w : &nodes[2];
    uint64_t position = 0;
    open_nodes(nodes, 3, 1);
    shard_increase(peer->shards[0], key_named(w, "k"), FIXED_ONE, w->now.wall_ms);
    hear_peer(w, peer, &position);
    shard_increase(peer->shards[0], key_named(w, "k"), FIXED_ONE, w->now.wall_ms);
    pull_from(w, peer);
    position++;
    assert_true(shard_delete(peer->shards[0], key_named(w, "k"), w->now.wall_ms));
    if (is_pulled) pull_from(w, peer);
    else hear_peer(w, peer, &position);
    if (!is_own) pull_from(setter, peer);
    for (int pass = 0; pass < 2; pass++) shard_stable(setter->shards[0], shard_applied(setter->shards[0]));
    set_key(w, setter->shards[0], "100");
    if (is_own) keeper_dirty(w->keeper, 0);
    else hear_peer(w, setter, &(uint64_t){0});
    assert_int_equal(keeper_commit(w->keeper), STATUS_OK);
    uint64_t before = digest(w);
    restart(w);
    assert_int_equal(digest(w), before);
    assert_int_equal(w->recovery.images, 1);
    for (unsigned i = 0; i < 3; i++) close_world(&nodes[i]);
}

static void no_write_is_logged_without_the_resets_before_it(void **state) {
    (void)state;
    for (int i = 0; i < 4; i++) set_after_unlogged_reset(i & 1, i & 2);
}

static void a_file_that_is_removed_while_the_directory_is_listed_is_left_out(void **state) {
    (void)state;
    char dir[] = "/tmp/anneal-keeper-XXXXXX";
    struct disk *disk = disk_open(mkdtemp(dir), &(struct buf){0});
    struct disk_port port = disk_port(disk);
    int file;
    assert_int_equal(port.open(port.self, "vanishes", &file), STATUS_OK);
    port.close(port.self, file);
    assert_int_equal(port.list(port.self, NULL, NULL), STATUS_OK);
    disk_close(disk);
    assert_int_equal(rmdir(dir), 0);
}

static struct disk_port whole_disk;
static int empty_reads;

/* The damaged bytes are gone when they are read for the copy. */
static enum status shrinking_read(void *self, int file, uint64_t at, size_t len, struct buf *out) {
    if (len != strlen("damage")) return whole_disk.read(self, file, at, len, out);
    assert_int_equal(++empty_reads, 1);
    return STATUS_OK;
}

static void a_file_that_shrinks_while_its_damage_is_copied_does_not_hold_up_the_start(void **state) {
    (void)state;
    struct world w;
    int file;
    open_world(&w, 5, SYNC_ALWAYS);
    assert_int_equal(w.disk.open(w.disk.self, "anneal-log.00000000000000000001", &file), STATUS_OK);
    assert_int_equal(w.disk.append(w.disk.self, file, bytes_str("damage")), STATUS_OK);
    w.disk.close(w.disk.self, file);
    keeper_members(w.keeper, bytes_str("a record behind it"));
    whole_disk = w.disk;
    w.disk.read = shrinking_read;
    restart(&w);
    assert_int_equal(empty_reads, 1);
    close_world(&w);
}

/* Messages of a peer, which wait behind a patch in the second round; then images in the log and in a checkpoint. */
static void unwritten_records_stay_within_the_budget_of_a_full_node(void **state) {
    (void)state;
    static const uint8_t value[200000];
    for (int patches = 0; patches < 2; patches++) {
        struct mem_total memory = {.bytes = 1000};
        struct queues queues = {.memory = &memory, .maxmemory = 1000};
        struct world w, peer;
        uint64_t position = 0;
        open_world(&peer, 1, SYNC_NO);
        peer.incarnation = 100;
        restart(&peer);
        open_world(&w, 2, SYNC_EVERYSEC);
        w.queues = &queues;
        restart(&w);
        for (int i = 0; i < 2 * patches; i++) shard_patch(w.shards[0], shard_ref(w.shards[0], bytes_str("long")), 2000, bytes_str("x"), w.now.wall_ms);
        for (uint8_t i = 0; i < 30; i++) {
            shard_set(peer.shards[0], shard_ref(w.shards[0], bytes_of(&i, 1)), bytes_of(value, sizeof value), false, w.now.wall_ms);
            hear_peer(&w, &peer, &position);
        }
        uint64_t before = digest(&w);
        assert_int_equal(keeper_close(w.keeper), STATUS_OK);
        restart(&w);
        assert_int_equal(digest(&w), before);
        keeper_save(w.keeper, false);
        steps(&w, 20);
        restart(&w);
        assert_int_equal(w.recovery.checkpoints, 1);
        assert_int_equal(digest(&w), before);
        assert_in_range(queues.peak, 1 << 20, 5 << 20);
        assert_int_equal(queues.sum, 0);
        close_world(&w);
        close_world(&peer);
    }
}

static void a_write_is_left_out_if_a_hole_has_the_reset_before_it(void **state) {
    (void)state;
    char padding[2000];
    memset(padding, 'p', sizeof padding);
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct world nodes[2], *w = &nodes[0], *peer = &nodes[1];
        struct scratch scratch;
        uint64_t position = 0;
        open_nodes(nodes, 2, seed);
        shard_increase(peer->shards[0], key_named(w, "k"), FIXED_ONE, w->now.wall_ms);
        hear_peer(w, peer, &position);
        assert_int_equal(keeper_sync(w->keeper), STATUS_OK);
        assert_true(shard_delete(peer->shards[0], key_named(w, "k"), w->now.wall_ms));
        for (int round = 0; round < 2; round++) {
            shard_set(peer->shards[0], key_named(w, "pad"), bytes_of(padding, sizeof padding), false, w->now.wall_ms);
            hear_peer(w, peer, &position);
            for (int pass = 0; pass < 2; pass++) shard_stable(w->shards[0], shard_applied(w->shards[0]));
            set_key(w, w->shards[0], "100");
            keeper_dirty(w->keeper, 0);
            assert_int_equal(keeper_commit(w->keeper), STATUS_OK);
        }
        restart_machine(w);
        const struct key *key = shard_find(w->shards[0], key_named(w, "k"), w->now.wall_ms);
        assert_false(key && bytes_equal(key_string(w->shards[0], key, &scratch), bytes_str("101")));
        close_world(w);
        close_world(peer);
    }
}

static void open_without_log(struct world *w, uint64_t seed) {
    open_world(w, seed, SYNC_NO);
    w->no_logs = true;
    restart(w);
}

/* The log begins, fails and ends at random, amid writes. */
static void a_temporary_log_has_all_writes_once_it_is_synced(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct world w;
        open_without_log(&w, seed);
        for (int round = 0; round < 60 || keeper_sync_any_log(w.keeper) != STATUS_OK; round++) {
            assert_in_range(round, 0, 500);
            if (round >= 60 || rng_percent(&w.rng, 10)) keeper_log_until(w.keeper, w.now.mono_us + 1000000);
            if (round < 60 && rng_percent(&w.rng, 5)) disk_sim_fail(w.sim, seed % 2, !(seed % 2));
            some_writes(&w);
            assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
            assert_int_equal(keeper_failure(w.keeper), STATUS_OK);
        }
        uint64_t synced = digest(&w);
        disk_sim_fail(w.sim, 0, 0);
        restart_machine(&w);
        assert_int_equal(digest(&w), synced);
        close_world(&w);
    }
}

static void a_temporary_log_does_not_count_without_its_checkpoint(void **state) {
    (void)state;
    struct world w;
    open_without_log(&w, 1);
    uint64_t empty = digest(&w);
    assert_int_equal(keeper_log_until(w.keeper, INT64_MAX), STATUS_ERR_BUSY);
    steps(&w, 1);
    for (int i = 0; i < 10; i++) write_something(&w);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    assert_int_equal(keeper_sync_any_log(w.keeper), STATUS_ERR_BUSY);
    restart(&w);
    assert_int_equal(digest(&w), empty);
    close_world(&w);
}

/* Writes between all steps of a checkpoint. Returns how many digests the data has had meanwhile. */
static size_t write_during_checkpoint(struct world *w, uint64_t *digests, size_t room) {
    struct keeper_status status = {0};
    size_t count = 0;
    for (uint64_t number = keeper_save(w->keeper, true); status.saves < number; keeper_status(w->keeper, &status)) {
        assert_in_range(count, 0, room - 1);
        for (int i = 0; i < 5; i++) write_something(w);
        digests[count++] = digest(w);
        steps(w, 1);
    }
    assert_int_equal(status.last_save, STATUS_OK);
    return count;
}

static void a_checkpoint_has_all_shards_as_of_one_moment(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct world w;
        uint64_t digests[100];
        if (seed % 2) open_without_log(&w, seed);
        else open_world(&w, seed, SYNC_NO);
        size_t count = write_during_checkpoint(&w, digests, 100);
        restart_machine(&w);
        while (count && digests[count - 1] != digest(&w)) count--;
        assert_int_not_equal(count, 0);
        close_world(&w);
    }
}

static void set_locked(struct world *w, uint32_t shard, const char *value) {
    shard_set(w->shards[shard], shard_ref(w->shards[shard], bytes_str("k")), bytes_str(value), false, w->now.wall_ms);
}

static void lock_when_logged(struct shard *shard) {
    for (;; sched_yield()) {
        if (!shard_try_lock(shard)) continue;
        if (shard_paths(shard)->deltas_encoded) return;
        shard_unlock(shard);
    }
}

static void log_padding(struct world *w, uint32_t shard) {
    char padding[2000];
    memset(padding, 'p', sizeof padding);
    shard_set(w->shards[shard], key_named(w, "pad"), bytes_of(padding, sizeof padding), false, w->now.wall_ms);
    keeper_dirty(w->keeper, shard);
    assert_int_equal(keeper_commit(w->keeper), STATUS_OK);
}

static void a_hole_before_one_half_of_a_write_leaves_out_the_other_half(void **state) {
    (void)state;
    const uint32_t both[] = {0, 1};
    unsigned left_out = 0;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct world w;
        open_world(&w, seed, SYNC_NO);
        log_padding(&w, seed % 2);
        for (uint32_t s = 0; s < 2; s++) shard_lock(w.shards[s]), set_locked(&w, s, "v");
        keeper_dirty_together(w.keeper, both, 2);
        for (uint32_t s = 0; s < 2; s++) shard_unlock(w.shards[s]);
        assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
        log_padding(&w, 2); /* so that the file's torn end is seldom in the write */
        restart_machine(&w);
        struct key_ref key = key_named(&w, "k");
        assert_int_equal(!shard_find(w.shards[0], key, w.now.wall_ms), !shard_find(w.shards[1], key, w.now.wall_ms));
        left_out += w.recovery.gaps == 2;
        close_world(&w);
    }
    assert_true(left_out);
}

static void a_commit_of_another_thread_logs_both_halves_of_a_write(void **state) {
    (void)state;
    struct world w;
    pthread_t thread;
    const uint32_t both[] = {0, 1};
    open_world(&w, 1, SYNC_ALWAYS);
    for (uint32_t s = 0; s < 2; s++) shard_lock(w.shards[s]), set_locked(&w, s, "old");
    keeper_dirty_together(w.keeper, both, 2);
    shard_unlock(w.shards[0]);
    assert_int_equal(pthread_create(&thread, NULL, commit, w.keeper), 0);
    lock_when_logged(w.shards[0]);
    for (uint32_t s = 0; s < 2; s++) set_locked(&w, s, "new");
    keeper_dirty_together(w.keeper, both, 2);
    for (uint32_t s = 0; s < 2; s++) shard_unlock(w.shards[s]);
    assert_int_equal(pthread_join(thread, NULL), 0);
    uint64_t whole = digest(&w);
    restart_machine(&w);
    assert_int_equal(digest(&w), whole);
    close_world(&w);
}

static void begin_saving(struct world *w) {
    w->no_logs = true;
    restart(w);
    keeper_save(w->keeper, true);
    steps(w, 1);
}

static void a_checkpoint_makes_no_commit_wait_for_the_disk_or_a_script(void **state) {
    (void)state;
    struct world w;
    open_world(&w, 1, SYNC_NO);
    begin_saving(&w);
    steps(&w, SHARDS);
    uint64_t bytes = disk_sim_bytes(w.sim);
    for (uint32_t s = 0; s < 2; s++) set_locked(&w, s, "v"), keeper_dirty(w.keeper, s);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    assert_int_equal(disk_sim_bytes(w.sim), bytes);
    shard_lock(w.shards[0]);
    set_locked(&w, 0, "locked");
    keeper_dirty(w.keeper, 0);
    assert_int_equal(keeper_commit(w.keeper), STATUS_OK);
    shard_unlock(w.shards[0]);
    uint64_t whole = digest(&w);
    steps(&w, 10);
    restart_machine(&w);
    assert_int_equal(digest(&w), whole);
    close_world(&w);
}

static void a_catch_up_adds_one_image_to_a_checkpoint(void **state) {
    (void)state;
    struct world nodes[2], *w = &nodes[0], *peer = &nodes[1];
    open_nodes(nodes, 2, 1);
    begin_saving(w);
    for (int i = 0; i < SHARDS; i++) {
        set_key(w, peer->shards[0], "v");
        pull_from(w, peer);
        w->now.mono_us += 1000000;
        steps(w, 1);
    }
    uint64_t whole = digest(w);
    steps(w, 10);
    restart_machine(w);
    assert_int_equal(digest(w), whole);
    assert_int_equal(w->recovery.images, SHARDS + 1);
    close_world(w);
    close_world(peer);
}

static void a_pull_at_the_end_of_a_checkpoint_is_not_reported_as_a_loss(void **state) {
    (void)state;
    struct world nodes[2], *w = &nodes[0], *peer = &nodes[1];
    open_nodes(nodes, 2, 1);
    begin_saving(w);
    steps(w, SHARDS);
    set_key(w, peer->shards[0], "pulled");
    pull(w->shards[0], w->replicas, peer->shards[0], peer->replicas, w->now.wall_ms); /* as if too late for its image */
    uint64_t position = shard_own(peer->shards[0]);
    set_key(w, peer->shards[0], "heard");
    hear_peer(w, peer, &position);
    steps(w, 10);
    restart_machine(w);
    assert_int_equal(w->recovery.gaps, 1);
    assert_int_equal(w->recovery.gaps_left, 0);
    close_world(w);
    close_world(peer);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(committed_writes_come_back),
        cmocka_unit_test(a_checkpoint_has_all_shards_as_of_one_moment),
        cmocka_unit_test(a_hole_before_one_half_of_a_write_leaves_out_the_other_half),
        cmocka_unit_test(a_commit_of_another_thread_logs_both_halves_of_a_write),
        cmocka_unit_test(a_checkpoint_makes_no_commit_wait_for_the_disk_or_a_script),
        cmocka_unit_test(a_catch_up_adds_one_image_to_a_checkpoint),
        cmocka_unit_test(a_pull_at_the_end_of_a_checkpoint_is_not_reported_as_a_loss),
        cmocka_unit_test(only_refused_writes_are_lost_on_a_failing_disk),
        cmocka_unit_test(a_disk_that_stays_full_gets_no_more_files),
        cmocka_unit_test(clients_write_between_the_slices_of_a_checkpoint),
        cmocka_unit_test(a_shard_too_large_for_a_record_is_written_in_pieces),
        cmocka_unit_test(deltas_too_large_for_a_record_are_replaced_by_an_image),
        cmocka_unit_test(an_image_counts_only_with_all_its_pieces),
        cmocka_unit_test(data_of_a_failed_sync_is_written_again_by_the_next_process),
        cmocka_unit_test(a_failed_checkpoint_hides_no_loss),
        cmocka_unit_test(damaged_bytes_are_copied_and_the_rest_is_read),
        cmocka_unit_test(no_write_is_logged_without_the_resets_before_it),
        cmocka_unit_test(a_temporary_log_has_all_writes_once_it_is_synced),
        cmocka_unit_test(a_temporary_log_does_not_count_without_its_checkpoint),
        cmocka_unit_test(a_write_is_logged_with_the_value_that_it_replaced),
        cmocka_unit_test(the_same_damage_is_copied_once),
        cmocka_unit_test(files_of_another_cluster_are_refused),
        cmocka_unit_test(files_of_an_unknown_level_are_refused),
        cmocka_unit_test(a_checkpoint_leaves_one_file_and_an_empty_log),
        cmocka_unit_test(a_stray_file_with_the_greatest_number_hides_no_log),
        cmocka_unit_test(logs_of_many_processes_are_compacted_like_one_log),
        cmocka_unit_test(an_empty_checkpoint_covers_no_log),
        cmocka_unit_test(dropped_data_stays_dropped_when_the_machine_stops),
        cmocka_unit_test(the_table_of_members_survives_the_machine),
        cmocka_unit_test(a_regular_stop_loses_nothing),
        cmocka_unit_test(data_that_a_start_has_read_survives_the_machine),
        cmocka_unit_test(checkpoints_come_back_without_logs),
        cmocka_unit_test(a_checkpoint_deletes_no_foreign_files),
        cmocka_unit_test(a_file_that_cannot_be_opened_ends_the_start),
        cmocka_unit_test(a_file_that_cannot_be_read_to_its_end_ends_the_start),
        cmocka_unit_test(a_checkpoint_that_ends_early_is_damage),
        cmocka_unit_test(an_incomplete_list_of_the_directory_ends_the_start),
        cmocka_unit_test(writes_during_a_start_over_come_back),
        cmocka_unit_test(a_type_that_is_not_known_comes_back),
        cmocka_unit_test(a_large_image_is_logged_in_steps_and_counts_only_as_a_whole),
        cmocka_unit_test(a_large_image_is_synced_when_it_is_whole),
        cmocka_unit_test(a_patch_is_logged_before_the_delete_of_a_peer_that_has_met_it),
        cmocka_unit_test(a_file_that_is_removed_while_the_directory_is_listed_is_left_out),
        cmocka_unit_test(a_file_that_shrinks_while_its_damage_is_copied_does_not_hold_up_the_start),
        cmocka_unit_test(unwritten_records_stay_within_the_budget_of_a_full_node),
        cmocka_unit_test(a_write_is_left_out_if_a_hole_has_the_reset_before_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
