/* How the parts of a node work together, with a clock that stands still: its disk log and object store, its locks, and its room. */
#define _GNU_SOURCE
#include <glob.h>
#include <sys/stat.h>

#include "net/main/archiver_posix.h"
#include "net/main/durable_posix.h"
#include "net/frontend/http/site.h"
#include "net/main/jobs_posix.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "test/unit/net_home.h"
#include "test/unit/remove_tree.h"

static struct home *const a = &homes[1], *const b = &homes[2];

/* ----------------------------------------------------- disk and object store */

static const char *_Atomic broken; /* files whose path has this text cannot be synced */
static atomic_int syncs;

int fsync(int fd) {
    char link[32], path[512] = "";
    const char *part = broken;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    syncs++;
    return part && readlink(link, path, sizeof path - 1) > 0 && strstr(path, part) ? (errno = EIO, -1) : 0;
}
int fdatasync(int fd) { return fsync(fd); }

static char folder[256];
static struct durable *durable;
static struct buf error;
static int resources_before;

static void enter_folder(void) {
    snprintf(folder, sizeof folder, "%s/anneal-node-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
    assert_true(mkdtemp(folder) && !chdir(folder));
    capture_log(LOG_NOTICE);
    resources_before = resources();
}

static void leave_folder(void) {
    broken = NULL;
    assert_true(remove_tree(folder));
    assert_int_equal(resources(), resources_before);
}

static struct archive_status archive_now(void) {
    struct archive_status status = {0};
    if (a->node->archive) archive_status(a->node->archive, clock_us, &status);
    return status;
}

/* Called while the node loads. Time passes once the store has failed. */
static bool is_interrupted(void *arg) {
    hurried = archive_now().failures;
    return arg;
}

#define STORE "object-store-connections 1\nobject-store-timeout-ms 3600000\nobject-store file:///proc/self/cwd/bucket\n"

static void boot(const char *options) {
    mkdir("dir", 0700);
    assert_non_null(durable = durable_open(&open_home(1, options)->host, "dir", "c", is_interrupted, NULL, &error));
    hurried = false;
    sleep_ms(0);
}

static bool halt(void) {
    bool well = durable_close(durable, false, clock_us + 5000000).well;
    hurried = false;
    assert_true(!a->node->keeper && !a->node->archive);
    close_home(a);
    return well;
}

static const char *page(const char *path) {
    static char text[50000];
    struct site *site = site_new(&a->host);
    struct site_answer answer;
    site_answer(site, &(struct site_request){.method = "GET", .path = path, .local = true}, &answer);
    snprintf(text, sizeof text, "%.*s", (int)answer.body.len, (const char *)answer.body.data);
    site_free(site);
    return text;
}

static long long saves_after_ms(int64_t ms) { return sleep_ms(ms), info(a, "rdb_saves"); }

TEST(checkpoints_follow_the_option_save) {
    enter_folder();
    boot("save 10 2");
    assert_string_equal(logged(), "");
    assert_true(durable_keeps(durable));
    ask(a, "INCR k\nINCR k");
    assert_int_equal(saves_after_ms(9500), 0);
    assert_int_equal(saves_after_ms(500), 0); /* the option is looked at once a second */
    assert_int_equal(a->wakes, 0);
    assert_int_equal(saves_after_ms(500), 1);
    assert_int_equal(a->wakes, 1);
    assert_int_equal(info(a, "rdb_last_save_time"), node_now(a->node).wall_ms / 1000);
    ask(a, "INCR k");
    assert_int_equal(saves_after_ms(20000), 1);
    ask(a, "INCR k");
    broken = "anneal-checkpoint";
    assert_int_equal(saves_after_ms(1000), 2);
    assert_like(ask(a, "INFO persistence"), "~rdb_last_bgsave_status:err~");
    broken = NULL;
    assert_int_equal(saves_after_ms(4900), 2);
    assert_int_equal(saves_after_ms(100), 3);
    ask(a, "INCR k\nINCR k");
    assert_int_equal(saves_after_ms(9000), 3);
    logged();
    assert_true(halt());
    assert_like(logged(), "writing a last checkpoint\n~");
    boot("save 10 2");
    assert_like(logged(), "loaded # shard images and 0 batches of writes from 1 checkpoints and 0 write-ahead logs in 0.000 s\n");
    assert_string_equal(ask(a, "GET k"), "$1\r\n6\r\n");
    assert_int_equal(saves_after_ms(20000), 0); /* loading is no writing */
    broken = "anneal-checkpoint";
    assert_false(halt());
    leave_folder();
}

TEST(the_log_follows_its_options_and_its_state_is_shown) {
    enter_folder();
    boot("appendonly yes\nappendfsync always");
    for (int always = 1; always >= 0; always--) {
        syncs = 0;
        ask(a, "INCR k");
        assert_int_equal(syncs, always);
        ask(a, "CONFIG SET appendfsync no");
        sleep_ms(100);
    }
    assert_true(info(a, "aof_current_size") > 0 && info(a, "aof_base_size") == 0);
    assert_like(ask(a, "BGSAVE\nINFO persistence"), "~rdb_bgsave_in_progress:1~");
    assert_int_equal(saves_after_ms(100), 1);
    assert_in_range(info(a, "aof_base_size"), 1, info(a, "aof_current_size"));
    assert_like(page("/state.json"), "~,'log':true,'log_well':true,'log_bytes':#}");
    gossip_step(a->node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(a->node));
    assert_like(page("/readyz"), "ok\n");
    ask(a, "CONFIG SET appendfsync always");
    sleep_ms(100);
    logged();
    broken = "anneal-log";
    assert_like(ask(a, "INCR k"), "-MISCONF ~");
    assert_like(logged(), "# ~\n# ~\n");
    assert_like(page("/readyz"), "disk: ~");
    assert_like(page("/state.json"), "~,'log_well':false,~");
    halt();
    assert_like(logged(), "~# the last writes are not on the disk: ~");
    leave_folder();
}

/* Overwrites a byte of the last file that matches, so many bytes before its end. 0 appends one. */
static void spoil(const char *pattern, long before_end) {
    glob_t found;
    assert_int_equal(glob(pattern, 0, NULL, &found), 0);
    FILE *file = fopen(found.gl_pathv[found.gl_pathc - 1], "r+");
    fseek(file, -before_end, SEEK_END);
    int old = fgetc(file);
    fseek(file, -before_end, SEEK_END);
    fputc(old ^ 1, file);
    fclose(file);
    globfree(&found);
}

TEST(damage_is_reported_at_the_start) {
    enter_folder();
    boot("appendonly yes");
    for (int i = 0; i < 20; i++) ask(a, "INCR k");
    halt();
    assert_string_equal(logged(), "");
    spoil("dir/anneal-log.*", 0);
    boot("");
    assert_like(logged(), "loaded 0 shard images and 20 batches of writes from 0 checkpoints and 1 write-ahead logs in 0.000 s\n"
                          "1 bytes of an incomplete write at the end of the write-ahead log were left out\n");
    halt();
    spoil("dir/anneal-log.*", 300);
    boot("");
    assert_like(logged(), "~\n# some data on the disk could not be used: 1 damaged places ~");
    halt();
    assert_null(durable_open(&a->host, "missing", "c", is_interrupted, NULL, &error));
    buf_fini(&error);
    leave_folder();
}

static void await_stored(void) {
    do sleep_ms(10);
    while (archive_now().behind_us);
}

TEST(writes_reach_the_store_after_the_interval_or_at_the_end) {
    enter_folder();
    boot(STORE);
    assert_like(logged(), "object store: read, 0 objects (0.0 MB) in 0.0 s, 0 to go\n");
    ask(a, "CONFIG SET segment-interval-ms 30");
    sleep_ms(100);
    ask(a, "INCR k");
    await_stored();
    archive_save(a->node->archive);
    while (!archive_now().manifest) sleep_ms(100);
    assert_int_equal(info(a, "object_store_manifest"), 1);
    assert_like(page("/state.json"), "~,'store':'streaming','store_behind_ms':0,'store_error':''}");
    ask(a, "CONFIG SET segment-interval-ms 100000");
    sleep_ms(100);
    ask(a, "INCR k");
    assert_true(halt());
    assert_int_equal(a->shutdowns, 0);
    assert_null(strstr(logged(), "last writes"));
    boot(STORE "appendonly yes");
    assert_like(logged(), "object store: read, # objects (0.0 MB) in 0.0 s, 0 to go\n");
    halt();
    boot(""); /* the disk has got what was read from the store, and the id of the process */
    assert_string_equal(ask(a, "GET k"), "$1\r\n2\r\n");
    assert_int_equal(gossip_previous_process(a->node->gossip).node, 1);
    halt();
    leave_folder();
}

TEST(a_store_that_fails_is_waited_for_a_while) {
    enter_folder();
    boot(STORE "appendonly yes");
    broken = "/bucket";
    ask(a, "INCR k");
    archive_save(a->node->archive);
    while (!archive_now().failures || !archive_now().checkpointing) sleep_ms(100);
    assert_true(info(a, "object_store_behind_ms") > 0 && info(a, "object_store_checkpoint_in_progress"));
    assert_like(ask(a, "INFO persistence"), "~object_store_state:streaming~object_store_last_error:~Input/output error~");
    int64_t began_us = clock_us;
    hurried = true;
    assert_true(halt());
    assert_in_range(clock_us - began_us, 5000000, 5100000);
    assert_like(logged(), "~# object store: ~# the last writes are not in the object store: it did not answer in time: ~error\n");
    began_us = clock_us;
    boot(STORE "object-store-patience-ms 5000");
    assert_in_range(clock_us - began_us, 5000000, 5100000);
    assert_like(logged(), "~error\nobject store: probing the store, 0 objects (0.0 MB) in 2.# s, 0 to go\n"
                "object store: probing the store, 0 objects (0.0 MB) in 4.# s, 0 to go\n"
                "# the object store does not answer; starting with what the disk has: ~");
    hurried = true;
    halt();
    leave_folder();
}

static void lose_disk(void) {
    halt();
    assert_true(remove_tree("dir"));
}

/* Time passes for gossip and for the store. */
static void live_ms(int ms) {
    talk_ms(ms);
    sleep_ms(0);
}

TEST(the_store_has_the_members_but_a_restored_cluster_has_only_the_data_of_its_time) {
    char options[500], targets[3][80] = {"", "", ""}; /* after the first write, after the second, and the latest */
    enter_folder();
    boot(STORE "segment-interval-ms 10");
    open_home(2, "");
    live_ms(2200);
    for (int i = 0; i < 2; i++) {
        ask(a, "INCR k");
        await_stored();
        int64_t ms = node_now(a->node).wall_ms + 1;
        size_t len = strftime(targets[i], 40, "restore-to %FT%T", gmtime(&(time_t){ms / 1000}));
        sprintf(targets[i] + len, ".%03dZ", (int)(ms % 1000));
        live_ms(800);
    }
    close_home(b);
    halt();
    boot(STORE);
    assert_int_equal(info(a, "peers"), 1);
    lose_disk();
    for (size_t i = 0; i < COUNT(targets); i++) {
        snprintf(options, sizeof options, "object-store file:///proc/self/cwd/new%zu\nrestore-from file:///proc/self/cwd/bucket\n%s", i, targets[i]);
        boot(options);
        assert_string_equal(ask(a, "GET k"), i ? "$1\r\n2\r\n" : "$1\r\n1\r\n");
        assert_int_equal(info(a, "peers"), 0);
        lose_disk();
    }
    assert_null(archiver_open(&open_home(1, "object-store x:\nrestore-from file:///proc/self/cwd/bucket")->host, ".", "c", NULL, (struct waker){home_wake, a}, &error));
    buf_fini(&error);
    close_home(a);
    leave_folder();
}

TEST(the_writes_of_a_peer_are_stored_when_it_has_died) {
    enter_folder();
    boot(STORE);
    ask(open_home(2, ""), "SET k v");
    for (int i = 0; i < 30; i++) live_ms(1000);
    assert_int_equal(archive_now().tails, 0);
    close_home(b);
    while (!archive_now().tails) live_ms(1000);
    halt();
    leave_folder();
}

TEST(the_disk_gets_what_peers_send_and_who_they_are) {
    enter_folder();
    ask(open_home(2, ""), "SET early 1\nSWAPDB 0 1\nSCRIPT LOAD 'return 1'");
    talk_ms(5000);
    boot("appendonly yes");
    uint64_t changes = a->node->code.changes;
    talk_ms(3000);
    assert_true(a->node->code.changes > changes);
    assert_string_equal(ask(a, "SELECT 1\nEXISTS early"), "+OK\r\n:1\r\n");
    sleep_ms(1000);
    changes = a->node->code.changes;
    ask(b, "SCRIPT LOAD 'return 2'");
    talk_ms(100);
    assert_int_equal(a->node->code.changes, changes + 1);
    ask(b, "SET late 1");
    talk_ms(100);
    close_home(b);
    halt();
    boot("");
    assert_string_equal(ask(a, "EXISTS late\nSELECT 1\nEXISTS early"), ":1\r\n+OK\r\n:1\r\n");
    assert_int_equal(info(a, "peers"), 1);
    changes = a->node->code.changes;
    node_was_closed(a->node, gossip_self(a->node->gossip));
    talk_ms(100);
    assert_true(a->node->code.changes > changes && databases_stored(&a->node->databases, 0) == 0);
    halt();
    leave_folder();
}

/* ------------------------------------------------------------ locks and jobs */

static atomic_bool is_held, was_waited_for;
static atomic_uint held_shard;

/* A thread looks at the clock before it waits for a lock. */
static struct now now_of_waiter(void *h) {
    was_waited_for = true;
    return (struct now){home_now(h).wall_ms, 0};
}

static void *hold(void *also_growing) {
    if (also_growing) pthread_mutex_lock(&a->node->growing);
    node_lock(a->node, held_shard);
    is_held = true;
    UNTIL(was_waited_for);
    node_unlock(a->node, held_shard);
    if (also_growing) pthread_mutex_unlock(&a->node->growing);
    return NULL;
}

TEST(several_shards_are_locked_all_or_none) {
    static const uint32_t shards[] = {0, 1, 2};
    struct node *node = open_home(1, "")->node;
    for (int i = 0; i < 20; i++) ask(a, "SETRANGE k%d 5000 x", i);
    uint64_t bytes = node_mem_bytes(node, NULL), writes = node_write_count(node);
    node->clock.now = now_of_waiter;
    for (uint32_t i = 0; i < 12; i++) {
        bool slow = i & 1, growing = i & 2;
        pthread_t holder;
        held_shard = i / 4;
        is_held = was_waited_for = false;
        assert_int_equal(pthread_create(&holder, NULL, hold, growing ? node : NULL), 0);
        UNTIL(is_held);
        if (slow) node_set_slow(node, held_shard, true);
        node_set_slow_growing(node, slow && growing);
        assert_int_equal(node->slow_count, slow);
        assert_int_equal(node_enter_several(node, shards, 3), !slow);
        for (uint32_t k = 3; !slow && k--;) assert_false(node_unlock(node, k));
        assert_in_range(node_mem_bytes(node, NULL), bytes - MEM_STEP, bytes + MEM_STEP);
        assert_int_equal(node_write_count(node), writes);
        if (slow && growing) assert_false(node_grow(node));
        if (slow) node_set_slow(node, held_shard, false);
        was_waited_for = true;
        pthread_join(holder, NULL);
        assert_int_equal(pthread_mutex_trylock(&node->growing), 0);
        assert_true(node_enter_several(node, shards, 3)); /* free shards do not need that lock */
        for (uint32_t k = 3; k--;) node_unlock(node, k);
        pthread_mutex_unlock(&node->growing);
    }
    close_home(a);
}

TEST(unlocking_tells_whether_there_was_a_write_since_locking) {
    struct node *node = open_home(1, "")->node;
    struct key_ref key;
    uint32_t shard = node_locate(node, bytes_str("k"), &key);
    for (int i = 0; i < 8; i++) {
        if (i / 2 == 1) node_lock(node, shard);
        else assert_true(i / 2 == 2 ? node_wait(node, shard) : node_try_lock(node, shard));
        if (i % 2) shard_set(node->shards[shard], key, bytes_str("v"), false, 1);
        assert_int_equal(node_unlock(node, shard), i % 2);
    }
    close_home(a);
}

TEST(the_place_of_a_key_depends_on_its_tag_and_on_the_name_of_the_cluster) {
    struct hash_seed seed = cluster_seed(bytes_str("c"));
    struct key_ref ref;
    open_home(1, "");
    for (char key[] = "{tag}a"; key[5] < 'z'; key[5]++) {
        assert_int_equal(node_locate(a->node, bytes_str(key), &ref), node_shard_of(a->node, bytes_str("tag")));
        assert_int_equal(ref.hash, hash_key(&seed, bytes_str(key)));
    }
    close_home(a);
}

TEST(expired_keys_go_in_portions) {
    ask(open_home(1, ""), "EVAL \"for i = 1, 8300 do redis.call('SET', '{a}' .. i, 1, 'PX', 5) end\" 0");
    clock_us += 10000;
    struct expire_round round = {0};
    size_t removed = 0;
    do {
        size_t portion = expire_slice(a->node, 0, 1, &round);
        assert_in_range(portion, 0, 1200);
        removed += portion;
    } while (round.goes_on);
    assert_int_equal(removed, 8300);
    close_home(a);
}

TEST(a_thread_that_comes_back_late_removes_more_expired_keys) {
    struct expire_round round = {0};
    ask(open_home(1, ""), "EVAL \"for i = 1, 8300 do redis.call('SET', '{a}' .. i, 1, 'PX', 5) end\" 0");
    clock_us += 10000;
    size_t first = expire_slice(a->node, 0, 1, &round);
    clock_us += 100000;
    assert_int_equal(expire_slice(a->node, 0, 1, &round), 8300 - first);
    assert_false(round.goes_on);
    close_home(a);
}

TEST(a_large_write_leaves_some_of_its_evictions_for_later) {
    uint64_t most;
    ask(open_home(1, ""), "EVAL \"redis.call('SET', 'l', string.rep('v', 2^24), 'KEEPTTL') for i = 1, 12000 do redis.call('SET', i, 1, 'EX', 99) end\" 0");
    talk_ms(2000);
    room_set(a->node, most = node_mem_about(a->node) + 1000, ROOM_VOLATILE_RANDOM);
    talk_ms(2000);
    ask(a, "SETRANGE new 300000 v");
    assert_true(room_make(a->node));
    assert_in_range(a->node->room.evicted, 2048, 2600);
    assert_in_range(node_mem_about(a->node), most + 1, most + most / 32);
    while (room_shrinks(a->node)) room_shrink(a->node), room_follow(a->node);
    assert_true(node_mem_about(a->node) <= most);
    close_home(a);
}

TEST(a_node_gets_to_a_lower_maxmemory_in_steps_and_takes_writes_meanwhile) {
    ask(open_home(1, ""), "EVAL \"for i = 1, 3000 do redis.call('SET', i, string.rep('v', 1000)) end\" 0");
    room_set(a->node, 1 << 20, ROOM_ALLKEYS_RANDOM);
    talk_ms(2000);
    for (bool shrinks = true; shrinks; room_shrink(a->node)) {
        uint64_t before = node_mem_about(a->node);
        shrinks = room_shrinks(a->node);
        assert_true(room_make(a->node));
        assert_in_range(before - node_mem_about(a->node), 1, 200 << 10);
        assert_false(room_is_short(a->node));
    }
    assert_in_range(node_mem_about(a->node), 900 << 10, 1 << 20);
    close_home(a);
}

static atomic_bool jobs_may_end;
static void work(struct job *job) {
    UNTIL(jobs_may_end && job);
}

TEST(only_16_jobs_run_at_a_time) {
    struct jobs jobs;
    struct job all[JOBS_MAX + 2];
    int before = resources();
    a->wakes = 0;
    jobs_init(memset(&jobs, 0xff, sizeof jobs), home_wake, a);
    fail_next("pthread_create", EAGAIN);
    for (size_t i = 0; i < COUNT(all); i++) {
        all[i] = (struct job){.refs = 1, .run = work};
        assert_int_equal(jobs_run(&jobs, &all[i]), i > 0 && i <= JOBS_MAX);
    }
    jobs_may_end = true;
    jobs_fini(&jobs);
    for (size_t i = 0; i < COUNT(all); i++) assert_true(all[i].refs == 1 && all[i].done == (i > 0 && i <= JOBS_MAX));
    assert_int_equal(a->wakes, JOBS_MAX);
    assert_int_equal(resources(), before);
}

/* -------------------------------------------------------------------- room */

/* Keys such as p1, p2 ... If they expire, those with greater numbers do so later. */
static void fill(struct home *h, const char *prefix, int count, int bytes, bool expiring) {
    for (int i = 1; i <= count; i++) ask(h, expiring ? "SET %s%d %0*d EX %d" : "SET %s%d x%0*d", prefix, i, bytes, 0, 1000 + i);
}

static int existing(struct home *h, const char *prefix, int first, int last) {
    int count = 0;
    for (int i = first; i <= last; i++) count += atoi(ask(h, "EXISTS %s%d", prefix, i) + 1);
    return count;
}

static void limit(struct home *h, uint64_t bytes, enum room_policy policy) {
    room_set(h->node, bytes, policy);
    talk_ms(2000);
    node_expire(h->node, 0, 1);
}

TEST(each_policy_evicts_its_keys_and_no_more_than_needed) {
    for (enum room_policy policy = 0; policy < ROOM_NOEVICTION; policy++) {
        bool by_use = policy != ROOM_VOLATILE_RANDOM && policy != ROOM_VOLATILE_TTL && policy != ROOM_ALLKEYS_RANDOM;
        limit(open_home(1, ""), 1 << 30, policy);
        fill(a, "p", 40, 1000, false), fill(a, "v", 120, 1000, true);
        for (int i = 0; i < 100; i++) ask(a, "STRLEN v%d", 1 + i % 20);
        talk_ms(2000);
        uint64_t most = node_mem_about(a->node) - 50000;
        limit(a, most, policy);
        assert_true(room_make(a->node));
        assert_in_range(node_mem_about(a->node), most - 4000, most);
        assert_int_equal(info(a, "evicted_keys"), 160 - existing(a, "p", 1, 40) - existing(a, "v", 1, 120));
        assert_int_equal(existing(a, "p", 1, 40) == 40, policy <= ROOM_VOLATILE_TTL);
        assert_int_equal(existing(a, "v", 1, 20) == 20, by_use);
        assert_int_equal(existing(a, "v", 1, 20) < 6, policy == ROOM_VOLATILE_TTL);
        uint64_t watching = node_mem_bytes(a->node, NULL);
        room_set(a->node, 0, policy);
        node_expire(a->node, 0, 1);
        assert_int_equal(node_mem_bytes(a->node, NULL) < watching, by_use);
        close_home(a);
    }
}

TEST(shards_with_more_keys_lose_more) {
    open_home(1, "");
    for (char prefix[] = "{a}"; prefix[1] < 'z'; prefix[1]++) {
        uint32_t shard = node_shard_of(a->node, bytes_str(prefix));
        if (!shard_key_count(a->node->shards[shard])) fill(a, prefix, shard ? 100 : 300, 2000, false);
    }
    limit(a, 1 << 30, ROOM_ALLKEYS_RANDOM);
    while (a->node->room.evicted < 200) {
        room_set(a->node, node_mem_about(a->node) - 1, ROOM_ALLKEYS_RANDOM);
        assert_true(room_make(a->node));
    }
    assert_in_range(300 - shard_key_count(a->node->shards[0]), 65, 110); /* it is one of two in 7 of 16 cases */
    close_home(a);
}

TEST(a_small_limit_makes_the_sum_of_memory_more_exact) {
    static const uint64_t steps[][2] = {{1, 1}, {25600, 100}, {1 << 30, MEM_STEP}, {0, MEM_STEP}};
    open_home(1, "");
    for (size_t i = 0; i < COUNT(steps); i++) {
        room_set(a->node, steps[i][0], ROOM_NOEVICTION);
        assert_int_equal(a->node->memory.step, steps[i][1]);
        assert_int_equal(a->node->purges.most, PURGES_MOST);
    }
    room_set(a->node, 25600, ROOM_ALLKEYS_RANDOM);
    assert_true(a->node->purges.most < PURGES_MOST); /* purges must fit into the room, too */
    fill(a, "p", 10, 1000, false);
    for (uint64_t over = 0; over < 2; over++) {
        room_set(a->node, node_mem_about(a->node) - over, ROOM_NOEVICTION);
        assert_int_equal(room_make(a->node), !over);
        assert_int_equal(room_warns(a->node), over);
    }
    clock_us += 59999999;
    assert_false(room_warns(a->node));
    clock_us++;
    assert_true(room_warns(a->node));
    close_home(a);
}

TEST(a_node_where_nothing_can_go_tries_less_and_less_often) {
    fill(open_home(1, ""), "p", 20, 1000, false);
    limit(a, 10000, ROOM_VOLATILE_RANDOM);
    uint64_t before = a->node->room.rounds;
    for (int64_t i = 0, began_us = clock_us; clock_us - began_us < 6000000; i++, clock_us++) {
        int64_t pause_us = 5000 + (clock_us - began_us) / 16;
        assert_false(room_make(a->node));
        clock_us += (pause_us < 320000 ? pause_us : 320000) - 1;
        assert_false(room_make(a->node));
        assert_int_equal(a->node->room.rounds, before + (uint64_t)i + 1);
        assert_true(room_is_short(a->node)); /* no peer can make room */
    }
    for (uint64_t most = 10000; most; most -= 5000) {
        room_set(a->node, most, ROOM_ALLKEYS_RANDOM);
        assert_int_equal(room_is_short(a->node), most == 10000);
        assert_true(room_make(a->node));
    }
    close_home(a);
}

static void two_with_keys(int count) {
    open_home(1, ""), open_home(2, "");
    talk_ms(1000);
    fill(b, "p", count, 300, false);
    talk_ms(2000);
}

TEST(only_the_largest_node_deletes_keys_that_others_have) {
    for (int largest = 0; largest < 2; largest++) {
        two_with_keys(0);
        fill(b, "p", 400, 2000, false); /* large enough to become ghosts where all evict */
        talk_ms(2000);
        limit(b, largest ? 10000 : 1 << 30, ROOM_ALLKEYS_RANDOM);
        limit(a, 100000, ROOM_ALLKEYS_RANDOM);
        assert_true(room_make(a->node));
        assert_in_range(info(a, "evicted_values"), 300, 400);
        limit(a, node_mem_about(a->node) - 3000, ROOM_ALLKEYS_RANDOM);
        assert_true(room_make(a->node));
        assert_int_equal(info(a, "evicted_values") < 250, largest); /* ghosts may take a sixteenth of the room */
        talk_ms(1000);
        assert_int_equal(existing(b, "p", 1, 400) < 400, largest);
        if (!largest) limit(a, 100, ROOM_ALLKEYS_RANDOM), assert_false(room_make(a->node));
        talk_ms(1000);
        assert_in_range(existing(b, "p", 1, 400), largest ? 100 : 400, 400);
        close_home(a), close_home(b);
    }
}

TEST(a_node_that_is_cut_off_deletes_only_its_own_keys) {
    two_with_keys(50);
    limit(a, 1 << 30, ROOM_ALLKEYS_RANDOM);
    a->cut_off = true;
    fill(a, "own", 50, 300, false);
    talk_ms(10000);
    limit(a, 100, ROOM_ALLKEYS_RANDOM);
    assert_false(room_make(a->node));
    a->cut_off = false;
    talk_ms(5000);
    assert_int_equal(existing(b, "p", 1, 50), 50);
    assert_int_equal(existing(b, "own", 1, 50), 0);
    close_home(a), close_home(b);
}

TEST(a_full_node_asks_whether_others_have_its_newest_values) {
    two_with_keys(0);
    limit(a, 1 << 30, ROOM_ALLKEYS_RANDOM);
    fill(a, "own", 50, 1000, false);
    talk_ms(100);
    room_set(a->node, 20000, ROOM_ALLKEYS_RANDOM);
    assert_false(room_make(a->node));
    talk_ms(200);
    assert_true(room_make(a->node));
    close_home(a), close_home(b);
}

TEST(a_full_node_that_was_frozen_still_waits_for_what_others_have) {
    two_with_keys(0);
    limit(a, 1 << 30, ROOM_ALLKEYS_RANDOM);
    fill(a, "own", 50, 1000, false);
    room_set(a->node, 20000, ROOM_ALLKEYS_RANDOM);
    assert_false(room_make(a->node));
    clock_us += 10000000;
    for (int i = 0; i <= 40; i++, clock_us += 100000) {
        assert_false(room_make(a->node));
        assert_int_equal(room_is_coming(a->node), i < 40);
    }
    close_home(a), close_home(b);
}

TEST(evicted_values_come_back_when_there_is_room) {
    two_with_keys(800);
    limit(a, 50000, ROOM_ALLKEYS_RANDOM);
    room_follow(a->node);
    talk_ms(2000);
    assert_in_range(info(a, "evicted_values"), 700, 800);
    assert_int_equal(info(a, "gossip_fetches_sent"), 0);
    long long ghosts = info(a, "evicted_values");
    limit(a, 1 << 30, ROOM_ALLKEYS_RANDOM);
    room_follow(a->node);
    talk_ms(2000);
    assert_int_equal(info(a, "evicted_values"), 0);
    assert_int_equal(info(a, "gossip_fetches_sent"), ghosts);
    close_home(a), close_home(b);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(checkpoints_follow_the_option_save),
        cmocka_unit_test(the_log_follows_its_options_and_its_state_is_shown),
        cmocka_unit_test(damage_is_reported_at_the_start),
        cmocka_unit_test(writes_reach_the_store_after_the_interval_or_at_the_end),
        cmocka_unit_test(a_store_that_fails_is_waited_for_a_while),
        cmocka_unit_test(the_store_has_the_members_but_a_restored_cluster_has_only_the_data_of_its_time),
        cmocka_unit_test(the_writes_of_a_peer_are_stored_when_it_has_died),
        cmocka_unit_test(the_disk_gets_what_peers_send_and_who_they_are),
        cmocka_unit_test(several_shards_are_locked_all_or_none),
        cmocka_unit_test(unlocking_tells_whether_there_was_a_write_since_locking),
        cmocka_unit_test(the_place_of_a_key_depends_on_its_tag_and_on_the_name_of_the_cluster),
        cmocka_unit_test(expired_keys_go_in_portions),
        cmocka_unit_test(a_thread_that_comes_back_late_removes_more_expired_keys),
        cmocka_unit_test(a_large_write_leaves_some_of_its_evictions_for_later),
        cmocka_unit_test(a_node_gets_to_a_lower_maxmemory_in_steps_and_takes_writes_meanwhile),
        cmocka_unit_test(only_16_jobs_run_at_a_time),
        cmocka_unit_test(each_policy_evicts_its_keys_and_no_more_than_needed),
        cmocka_unit_test(shards_with_more_keys_lose_more),
        cmocka_unit_test(a_small_limit_makes_the_sum_of_memory_more_exact),
        cmocka_unit_test(a_node_where_nothing_can_go_tries_less_and_less_often),
        cmocka_unit_test(only_the_largest_node_deletes_keys_that_others_have),
        cmocka_unit_test(a_node_that_is_cut_off_deletes_only_its_own_keys),
        cmocka_unit_test(a_full_node_asks_whether_others_have_its_newest_values),
        cmocka_unit_test(a_full_node_that_was_frozen_still_waits_for_what_others_have),
        cmocka_unit_test(evicted_values_come_back_when_there_is_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
