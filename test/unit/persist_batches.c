/* Several threads write to the write-ahead log at once, while its disk stalls, fails or stops. Each write makes a key of its own. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/lanes.h"
#include "lattice/access/loans.h"
#include "persist/disk/keeper.h"
#include "sim/devices/disk.h"

enum { SHARDS = 70, LANES = 3, THREADS = 5, WRITES = 120 };

struct write {
    uint32_t shards[2]; /* the same one twice, or those of a transaction in ascending order */
    bool is_script, is_acknowledged;
};

static struct world {
    struct disk_sim *sim;
    struct disk_port disk;
    struct keeper_config config;
    struct shard *shards[SHARDS];
    struct keeper *keeper;
    struct keeper_recovery recovery;
    uint64_t starts;
    atomic_bool stalls_next, is_stalled, is_dead;
    atomic_int until_torn; /* appends */
    bool dies_when_torn, has_short_logs;
    uint32_t shards_used, transaction_percent;
    atomic_int running;
    struct write writes[THREADS][WRITES];
} w;

/* ----------------------------------------------- the simulated disk, for threads */

static pthread_mutex_t disk_lock = PTHREAD_MUTEX_INITIALIZER;

static bool lock_disk(void) {
    pthread_mutex_lock(&disk_lock);
    return !w.is_dead;
}

static enum status unlock_disk(enum status status) {
    pthread_mutex_unlock(&disk_lock);
    return status;
}

#define ON_DISK(call) unlock_disk(lock_disk() ? (call) : STATUS_ERR_IO)

static enum status append_or_tear(void *self, int file, struct bytes bytes) {
    if (--w.until_torn) return w.disk.append(self, file, bytes);
    (void)!w.disk.append(self, file, bytes_of(bytes.data, bytes.len / 2));
    w.is_dead = w.dies_when_torn;
    return STATUS_ERR_FULL;
}

/* The pauses let other threads overtake. */
static enum status append(void *self, int file, struct bytes bytes) {
    if (atomic_exchange(&w.stalls_next, false))
        for (w.is_stalled = true; w.is_stalled;) usleep(100);
    if (bytes.len % 2) usleep(1);
    enum status status = ON_DISK(append_or_tear(self, file, bytes));
    if (status != STATUS_OK) usleep(200);
    return status;
}

static enum status sync_file(void *self, int file) {
    enum status status = ON_DISK(w.disk.sync(self, file));
    usleep(1);
    return status;
}

static enum status open_file(void *self, const char *name, int *file) { return ON_DISK(w.disk.open(self, name, file)); }
static void close_file(void *self, int file) { ON_DISK((w.disk.close(self, file), STATUS_OK)); }
static enum status cut(void *self, int file, uint64_t size) { return ON_DISK(w.disk.cut(self, file, size)); }
static enum status rename_file(void *self, const char *from, const char *to) { return ON_DISK(w.disk.rename(self, from, to)); }
static enum status remove_file(void *self, const char *name) { return ON_DISK(w.disk.remove(self, name)); }
static enum status list(void *self, void (*visit)(void *, const char *, uint64_t), void *arg) {
    return ON_DISK(w.disk.list(self, visit, arg));
}

/* --------------------------------------------------------------------- a node */

static void start(void) {
    struct buf error = {0};
    struct shard_config config = {.replicas = w.config.replicas = replicas_new(), .log_bytes_max = w.has_short_logs ? 1 : 1 << 20};
    assert_int_equal(replicas_intern(config.replicas, (struct replica_id){1, ++w.starts}, &config.self), STATUS_OK);
    for (uint32_t s = 0; s < SHARDS; s++) w.shards[s] = shard_new(s, &config);
    w.keeper = keeper_new(&w.config);
    assert_int_equal(keeper_recover(w.keeper, 1, &w.recovery, &error), STATUS_OK);
}

static void stop(void) {
    keeper_free(w.keeper);
    for (uint32_t s = 0; s < SHARDS; s++) shard_free(w.shards[s]);
    replicas_free(w.config.replicas);
}

static void open_world(uint64_t seed, enum keeper_sync sync, bool has_short_logs) {
    w = (struct world){.sim = disk_sim_new(seed), .has_short_logs = has_short_logs};
    w.disk = disk_sim_port(w.sim);
    w.config = (struct keeper_config){.shards = w.shards, .shard_count = SHARDS, .cluster = "c", .logs = true, .sync = sync};
    w.config.disk =
        (struct disk_port){open_file, close_file, append, sync_file, cut, w.disk.read, rename_file, remove_file, list, .self = w.sim};
    w.config.image_bytes_max = has_short_logs ? 1000 : 0;
    start();
}

static void close_world(void) {
    stop();
    disk_sim_free(w.sim);
}

static void restart(void (*end)(struct disk_sim *)) {
    stop();
    end(w.sim);
    w.is_dead = false;
    w.until_torn = 0;
    start();
}

static void without_pieces(void) {
    w.config.image_bytes_max = 0;
    restart(disk_sim_kill);
}

static void set_key(struct shard *shard, const struct write *one) {
    uintptr_t key = (uintptr_t)one;
    shard_set(shard, shard_ref(shard, bytes_of(&key, sizeof key)), bytes_str("v"), false, 1);
}

static void run_write(const struct write *one) {
    size_t count = one->shards[0] == one->shards[1] ? 1 : 2;
    for (size_t i = 0; i < count; i++) {
        struct shard *shard = w.shards[one->shards[i]];
        shard_lock(shard);
        shard_mark_own(shard);
        if (one->is_script) keeper_script_writes(w.keeper, &one->shards[i], 1);
        set_key(shard, one);
    }
    if (count > 1) keeper_dirty_together(w.keeper, one->shards, count);
    while (count--) {
        shard_unlock(w.shards[one->shards[count]]);
        keeper_dirty(w.keeper, one->shards[count]);
    }
}

static bool has_part(const struct write *one, size_t part) {
    struct shard *shard = w.shards[one->shards[part]];
    uintptr_t key = (uintptr_t)one;
    shard_lock(shard);
    bool has = shard_find(shard, shard_ref(shard, bytes_of(&key, sizeof key)), 1);
    shard_unlock(shard);
    return has;
}

static void check_writes(void) {
    for (size_t thread = 0; thread < THREADS; thread++)
        for (const struct write *one = w.writes[thread]; one < w.writes[thread] + WRITES; one++) {
            if (one->is_acknowledged) assert_true(has_part(one, 0));
            assert_int_equal(has_part(one, 0), has_part(one, 1));
        }
    assert_int_equal(w.recovery.malformed, 0);
}

/* -------------------------------------------------------------- chosen orders */

static struct write *write_in(unsigned lane, uint32_t first, uint32_t second) {
    lane_of_thread = lane;
    w.writes[lane][0] = (struct write){.shards = {first, second}};
    run_write(w.writes[lane]);
    return w.writes[lane];
}

static void *commit(void *write) {
    struct write *one = write;
    for (lane_of_thread = 0; one != w.writes[lane_of_thread];) lane_of_thread++;
    one->is_acknowledged = keeper_commit(w.keeper) == STATUS_OK;
    return NULL;
}

static pthread_t begin(void *(*run)(void *), void *arg) {
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, run, arg), 0);
    return thread;
}

static pthread_t stall_in_append(struct write *one) {
    w.stalls_next = true;
    pthread_t thread = begin(commit, one);
    while (!w.is_stalled) usleep(100);
    return thread;
}

static void die_in_append(pthread_t thread) {
    w.dies_when_torn = true;
    w.until_torn = 1;
    w.is_stalled = false;
    pthread_join(thread, NULL);
}

static void a_stalled_append_delays_no_write_to_other_shards(void **state) {
    (void)state;
    for (int always = 0; always < 2; always++) {
        open_world(1, always ? SYNC_ALWAYS : SYNC_NO, false);
        pthread_t stalled = stall_in_append(write_in(1, 0, 1));
        commit(write_in(2, 2, 2));
        commit(write_in(3, 3, 69));
        assert_true(w.writes[2]->is_acknowledged && w.writes[3]->is_acknowledged);
        die_in_append(stalled);
        restart(always ? disk_sim_crash : disk_sim_kill);
        check_writes();
        close_world();
    }
}

/* The sleep gives the second thread time to do wrong. */
static void a_write_waits_for_the_append_that_has_its_delta_or_the_one_before(void **state) {
    (void)state;
    for (int is_taken = 0; is_taken < 2; is_taken++) {
        open_world(1, SYNC_NO, false);
        if (is_taken) write_in(2, 5, 5);
        pthread_t stalled = stall_in_append(write_in(1, 5, 5));
        if (!is_taken) write_in(2, 5, 5);
        pthread_t second = begin(commit, w.writes[2]);
        usleep(20000);
        die_in_append(stalled);
        pthread_join(second, NULL);
        assert_false(w.writes[2]->is_acknowledged);
        close_world();
    }
}

static void a_commit_logs_the_whole_transactions_that_share_its_shards(void **state) {
    (void)state;
    for (uint32_t last = 3; last <= 4; last++) {
        open_world(1, SYNC_NO, false);
        write_in(1, 1, 2);
        write_in(2, 2, 3);
        commit(write_in(3, 3, last));
        restart(disk_sim_kill);
        assert_true(has_part(w.writes[1], 0));
        check_writes();
        close_world();
    }
}

static void a_commit_logs_what_its_commands_have_read_and_what_background_threads_have_written(void **state) {
    (void)state;
    const uint32_t both[] = {1, 2};
    open_world(1, SYNC_NO, false);
    struct write *background = write_in(0, 0, 0), *source = write_in(1, 1, 1), *copy = write_in(2, 2, 2);
    for (size_t i = 0; i < 2; i++) shard_lock(w.shards[both[i]]);
    shard_mark_own(w.shards[1]);
    keeper_dirty_together(w.keeper, both, 2);
    for (size_t i = 0; i < 2; i++) shard_unlock(w.shards[both[i]]);
    commit(copy);
    restart(disk_sim_kill);
    assert_true(has_part(background, 0) && has_part(source, 0));
    close_world();
}

/* Holds the first shards, and writes the first of those. */
static void run_wide_command(unsigned lane, uint32_t held, uint32_t written) {
    uint32_t shards[SHARDS];
    lane_of_thread = lane;
    for (uint32_t s = 0; s < held; s++) {
        shards[s] = s;
        shard_lock(w.shards[s]);
        shard_mark_own(w.shards[s]);
    }
    w.writes[lane][0] = (struct write){.shards = {0, written - 1}};
    for (uint32_t s = 0; s < written; s++) set_key(w.shards[s], w.writes[lane]);
    keeper_dirty_together(w.keeper, shards, held);
    for (uint32_t s = 0; s < held; s++) shard_unlock(w.shards[s]);
}

/* Without a SWAPDB, the later write would come back in another database. */
static void a_commit_logs_earlier_commands_that_held_all_shards(void **state) {
    (void)state;
    for (uint32_t written = 1; written <= 2; written++) {
        open_world(1, SYNC_NO, false);
        run_wide_command(1, SHARDS, written);
        commit(write_in(2, 5, 5));
        restart(disk_sim_kill);
        assert_true(has_part(w.writes[1], 0));
        check_writes();
        close_world();
    }
}

static void a_transaction_of_any_width_is_one_record(void **state) {
    (void)state;
    for (uint32_t width = 2; width <= SHARDS; width++) {
        open_world(1, SYNC_NO, false);
        run_wide_command(1, width, width);
        commit(w.writes[1]);
        restart(disk_sim_kill);
        assert_int_equal(w.recovery.messages, 1);
        check_writes();
        close_world();
    }
}

static void a_sync_covers_the_writes_of_all_threads(void **state) {
    (void)state;
    open_world(1, SYNC_NO, false);
    commit(write_in(1, 1, 1));
    write_in(2, 2, 2)->is_acknowledged = true;
    lane_of_thread = 3;
    assert_int_equal(keeper_sync(w.keeper), STATUS_OK);
    restart(disk_sim_crash);
    check_writes();
    close_world();
}

static void *begin_checkpoint(void *arg) {
    keeper_save(w.keeper, false);
    keeper_step(w.keeper, (struct now){1, 0});
    return arg;
}

static void a_new_log_does_not_part_the_pieces_of_an_image(void **state) {
    (void)state;
    open_world(1, SYNC_NO, true);
    keeper_step(w.keeper, (struct now){1, 0});
    lane_of_thread = 1;
    for (size_t i = 0; i < WRITES; i++) run_write(&w.writes[1][i]);
    pthread_t stalled = stall_in_append(w.writes[1]), keeper = begin(begin_checkpoint, NULL);
    usleep(20000);
    bool has_new_log = disk_sim_has(w.sim, "anneal-log.00000000000000000002");
    w.is_stalled = false;
    pthread_join(stalled, NULL);
    pthread_join(keeper, NULL);
    assert_false(has_new_log);
    restart(disk_sim_kill);
    assert_int_equal(w.recovery.logs, 2);
    assert_true(has_part(w.writes[1], 0));
    close_world();
}

static void a_commit_logs_the_writes_that_its_thread_has_seen(void **state) {
    (void)state;
    open_world(1, SYNC_ALWAYS, false);
    const struct write *seen = write_in(1, 1, 1);
    lane_of_thread = 2;
    shard_lock(w.shards[1]);
    keeper_read(w.keeper, 1);
    shard_unlock(w.shards[1]);
    commit(write_in(2, 2, 2));
    restart(disk_sim_crash);
    assert_true(has_part(seen, 0));
    close_world();
}

static void *commit_and_end(void *write) {
    commit(write);
    w.running = 0;
    return NULL;
}

static void a_commit_passes_a_script_and_has_none_of_its_writes(void **state) {
    (void)state;
    for (int writes = 0; writes < 2; writes++) {
        open_world(1, SYNC_ALWAYS, false);
        struct write *before = write_in(1, 0, 1), *of_script = w.writes[2];
        shard_lock(w.shards[0]);
        if (writes) keeper_script_writes(w.keeper, of_script->shards, 1);
        if (writes) set_key(w.shards[0], of_script);
        shard_set_slow(w.shards[0], true);
        w.running = 1;
        pthread_t thread = begin(commit_and_end, before);
        for (; w.running; usleep(100)) shard_lend(w.shards[0], writes);
        pthread_join(thread, NULL);
        shard_unlock(w.shards[0]);
        restart(disk_sim_crash);
        assert_true(before->is_acknowledged && !has_part(of_script, 0));
        check_writes();
        close_world();
    }
}

/* --------------------------------------------------------------------- images */

static void note_first_log(void *bytes, const char *name, uint64_t size) {
    if (strcmp(name, "anneal-log.00000000000000000001") == 0) *(uint64_t *)bytes = size;
}

/* The log has the write, and has all or nothing of it wherever its last bytes are cut off. */
static void check_each_end_of_log(const struct write *one) {
    uint64_t bytes = 0;
    int file;
    restart(disk_sim_kill);
    assert_true(has_part(one, 0) && has_part(one, 1));
    assert_int_equal(w.disk.list(w.sim, note_first_log, &bytes), STATUS_OK);
    while (has_part(one, 0)) {
        assert_int_equal(w.disk.open(w.sim, "anneal-log.00000000000000000001", &file), STATUS_OK);
        assert_int_equal(w.disk.cut(w.sim, file, bytes -= 8), STATUS_OK);
        w.disk.close(w.sim, file);
        restart(disk_sim_kill);
        assert_int_equal(has_part(one, 0), has_part(one, 1));
        assert_int_equal(w.recovery.damaged + w.recovery.malformed, 0);
    }
    close_world();
}

static void *log_image_of_first_shard(void *arg) {
    shard_lock(w.shards[0]);
    keeper_changed(w.keeper, 0);
    shard_unlock(w.shards[0]);
    keeper_step(w.keeper, (struct now){1, 0});
    return arg;
}

static void an_image_counts_only_with_the_rest_of_a_transaction(void **state) {
    (void)state;
    open_world(1, SYNC_NO, false);
    check_each_end_of_log(log_image_of_first_shard(write_in(1, 0, 1)));
    for (int has_pieces = 0; has_pieces < 2; has_pieces++) {
        open_world(1, SYNC_NO, true);
        for (size_t i = 0; has_pieces && i < WRITES; i++) run_write(&w.writes[2][i]);
        commit(write_in(1, 0, 1));
        check_each_end_of_log(w.writes[1]);
    }
}

static void an_image_counts_only_with_the_message_of_a_peer(void **state) {
    (void)state;
    open_world(1, SYNC_NO, false);
    struct shard_config config = {.replicas = w.config.replicas, .log_bytes_max = 1 << 20};
    assert_int_equal(replicas_intern(config.replicas, (struct replica_id){2, 1}, &config.self), STATUS_OK);
    struct shard *shards[] = {shard_new(0, &config), shard_new(1, &config)};
    struct replay peer = {shards, 2, config.replicas, .values = NULL}, here = {w.shards, SHARDS, config.replicas, .values = NULL};
    struct replay_deltas deltas;
    struct buf message = {0};
    w.writes[1][0] = (struct write){.shards = {0, 1}};
    replay_deltas_begin(&deltas, &peer);
    for (uint32_t s = 0; s < 2; s++) {
        set_key(shards[s], w.writes[1]);
        assert_true(replay_deltas_add_locked(&deltas, &peer, s, FEED_PEERS, &(uint64_t){0}));
        shard_free(shards[s]);
    }
    assert_true(replay_deltas_end(&deltas, &message));
    replay_read_deltas(&(struct replay_sink){.to = here, .now_ms = 1, .counts = &(struct replay_counts){0}}, buf_bytes(&message));
    for (uint32_t s = 0; s < 2; s++) keeper_arriving(w.keeper, s);
    pthread_t keeper = begin(log_image_of_first_shard, NULL);
    usleep(20000);
    keeper_deltas(w.keeper, buf_bytes(&message));
    pthread_join(keeper, NULL);
    keeper_flush_peers(w.keeper);
    buf_fini(&message);
    check_each_end_of_log(w.writes[1]);
}

/* -------------------------------------------------------------- random orders */

struct client {
    pthread_t thread;
    unsigned number;
    struct rng rng;
};

static void *write_batches(void *client) {
    struct client *c = client;
    struct write *writes = w.writes[c->number];
    lane_of_thread = c->number; /* the last thread shares lane 0 */
    for (size_t at = 0, committed = 0; at < WRITES && !w.is_dead; at++) {
        uint32_t first = SHARDS - 2 - (uint32_t)rng_below(&c->rng, w.shards_used), second = first;
        if (rng_percent(&c->rng, w.transaction_percent)) second += 1 + (uint32_t)rng_below(&c->rng, SHARDS - 1 - first);
        writes[at] = (struct write){.shards = {first, second}, .is_script = w.transaction_percent && at % 4 == 0};
        run_write(&writes[at]);
        if (rng_percent(&c->rng, 10)) usleep(1);
        if (rng_percent(&c->rng, 60)) continue;
        bool is_logged = keeper_commit(w.keeper) == STATUS_OK;
        while (committed <= at) writes[committed++].is_acknowledged = is_logged;
        while (!w.is_dead && keeper_failure(w.keeper) != STATUS_OK) usleep(100);
    }
    w.running--;
    return NULL;
}

static void run_clients(struct rng *rng) {
    struct client clients[THREADS];
    w.running = THREADS;
    for (unsigned i = 0; i < THREADS; i++) {
        clients[i].number = i;
        rng_seed(&clients[i].rng, rng_below(rng, UINT32_MAX));
        clients[i].thread = begin(write_batches, &clients[i]);
    }
    for (int64_t now_us = 0; w.running; now_us += 50000) {
        if (rng_percent(rng, 2)) keeper_save(w.keeper, false);
        if (keeper_step(w.keeper, (struct now){1, now_us})) usleep(100);
    }
    for (unsigned i = 0; i < THREADS; i++) pthread_join(clients[i].thread, NULL);
}

/* With short replication logs, images replace deltas. Several images in pieces are no group, so runs with pieces have no transactions. */
static void acknowledged_writes_and_whole_transactions_survive_crashes_and_torn_appends(void **state) {
    (void)state;
    lane_of_thread = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        open_world(seed, seed % 2 ? SYNC_ALWAYS : SYNC_NO, seed % 5 == 0);
        w.shards_used = rng_percent(&rng, 50) ? 8 : SHARDS - 1;
        if (seed % 15) without_pieces();
        w.transaction_percent = w.config.image_bytes_max ? 0 : 10 * (uint32_t)rng_below(&rng, 3);
        w.dies_when_torn = rng_percent(&rng, 80);
        w.until_torn = 1 + (int)rng_below(&rng, 250);
        run_clients(&rng);
        restart(seed % 2 ? disk_sim_crash : disk_sim_kill);
        check_writes();
        if (w.dies_when_torn && seed % 2 == 0) assert_int_equal(w.recovery.gaps_left + w.recovery.damaged, 0);
        close_world();
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stalled_append_delays_no_write_to_other_shards),
        cmocka_unit_test(a_write_waits_for_the_append_that_has_its_delta_or_the_one_before),
        cmocka_unit_test(a_commit_logs_the_whole_transactions_that_share_its_shards),
        cmocka_unit_test(a_commit_logs_what_its_commands_have_read_and_what_background_threads_have_written),
        cmocka_unit_test(a_commit_logs_earlier_commands_that_held_all_shards),
        cmocka_unit_test(a_transaction_of_any_width_is_one_record),
        cmocka_unit_test(a_sync_covers_the_writes_of_all_threads),
        cmocka_unit_test(a_new_log_does_not_part_the_pieces_of_an_image),
        cmocka_unit_test(a_commit_logs_the_writes_that_its_thread_has_seen),
        cmocka_unit_test(a_commit_passes_a_script_and_has_none_of_its_writes),
        cmocka_unit_test(an_image_counts_only_with_the_rest_of_a_transaction),
        cmocka_unit_test(an_image_counts_only_with_the_message_of_a_peer),
        cmocka_unit_test(acknowledged_writes_and_whole_transactions_survive_crashes_and_torn_appends),
    };
    alarm(600); /* ends a deadlock */
    lanes_plan(LANES);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
