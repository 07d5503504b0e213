/* Backups, scripts and commands in slices show all of a change or nothing. */
#define _GNU_SOURCE
#include "gossip/services/touched.h"
#include "lattice/storage/state.h"
#include "net/tools/backup/take.h"
#include "net/routing/cross_group/redo.h"
#include "test/unit/net_home.h"

enum { PAIRS = 12, LARGE = 8, MANY = 200 };
static struct home *const a = &homes[1], *const b = &homes[2];

static void live_s(int seconds) {
    for (int i = 0; i < 5 * seconds; i++) {
        talk_ms(200);
        for (struct home *h = a; h <= b; h++) {
            redo_tick(&h->host);
            node_expire(h->node, 0, 1);
        }
    }
}

static void open_both(void) {
    for (int number = 1; number <= 2; number++) {
        struct node *node = open_home(number, "")->node;
        for (uint32_t i = 0; i < node->shard_count; i++) node->shards[i]->config.large = LARGE;
    }
    live_s(3);
    ask(a, "PING");
    ask(b, "PING");
}

static void close_both(void) {
    close_home(a);
    close_home(b);
}

/* False: the command still waits. */
static bool goes_on(struct home *h) {
    if (h->session->wait.parked) request_retry(h->session, &h->out);
    worker_flush(&h->worker);
    return !h->session->wait.parked;
}

static void finish(struct home *h) {
    for (int i = 0; !goes_on(h); i++) {
        assert_true(i < 1000);
        talk_ms(100);
    }
}

/* ------------------------------------------------------------------ backups */

static void backup_step(struct taking *t, struct buf *file) {
    struct bytes argv[TAKE_ARGS];
    struct buf query = {0};
    size_t argc = taking_command(t, argv);
    resp_array(&query, argc);
    for (size_t i = 0; i < argc; i++) resp_bulk(&query, argv[i]);
    a->out.len = 0;
    assert_true(resp_client_data(a->client, &(struct bytes){query.data, query.len}, &a->out));
    finish(a);
    assert_int_equal(a->out.data[0], '$');
    size_t len = strtoul((char *)a->out.data + 1, NULL, 10);
    taking_reply(t, bytes_of(a->out.data + a->out.len - 2 - len, len), false, clock_us);
    buf_put_bytes(file, buf_bytes(&t->out));
    buf_fini(&query);
}

static bool read_at(void *file, uint64_t at, size_t len, struct buf *out) {
    buf_put(out, ((struct buf *)file)->data + at, len);
    return true;
}

/* Pair 0 has the keys A0 and A1, of which one exists. */
static void assert_each_once(struct buf *file) {
    struct backup_reader r = {read_at, file, .size = file->len};
    int found[PAIRS] = {0};
    for (struct bytes entries; backup_read(&r, &entries);) {
        struct unpacker u = {entries, false};
        for (struct backup_entry e; backup_entry_unpack(&u, &e);) found[e.name.data[0] - 'A']++;
    }
    assert_true(!r.error && !r.gaps);
    for (int i = 0; i < PAIRS; i++) assert_int_equal(found[i], 1);
    backup_reader_fini(&r);
}

static void move(int turn) {
    int name = 'A' + turn % PAIRS, from = turn / PAIRS % 2, to = !from;
    if (name % 4 == 0) ask(b, "RENAME %c%d %c%d", name, from, name, to);
    if (name % 4 == 1) ask(b, "SMOVE %c%d %c%d m", name, from, name, to);
    if (name % 4 == 2) ask(b, "MULTI\nDEL %c%d\nSADD %c%d m\nEXEC", name, from, name, to);
    if (name % 4 == 3) ask(b, "EVAL \"redis.call('DEL', '%c%d') redis.call('SADD', '%c%d', 'm')\" 0", name, from, name, to);
}

static void back_up_beside_moves(int64_t patience_us, bool is_whole) {
    struct taking t = {.patience_us = patience_us};
    struct buf file = {0};
    open_both();
    for (int i = 0; i < PAIRS; i++) ask(b, "SADD %c0 m", 'A' + i);
    for (int turn = 0; t.stage < TAKE_DONE; talk_ms(100)) {
        backup_step(&t, &file);
        for (int i = 0; i < PAIRS && goes_on(b); i++) move(turn++);
    }
    assert_int_equal(t.stage, is_whole ? TAKE_DONE : TAKE_FAILED);
    assert_true(goes_on(b) && !a->node->backs_up && !b->node->backs_up);
    if (is_whole) assert_each_once(&file);
    taking_fini(&t);
    buf_fini(&file);
    close_both();
}

TEST(a_backup_has_each_key_once_that_another_node_keeps_moving) { back_up_beside_moves(30000000, true); }
TEST(a_backup_that_may_not_pause_such_moves_fails) { back_up_beside_moves(0, false); }

TEST(a_backup_gives_up_after_two_passes_if_most_keys_are_touched_during_each) {
    static uint32_t ranges[KEY_RANGES / 4 * 3];
    struct taking t = {0};
    struct buf file = {0};
    for (uint32_t i = 0; i < KEY_RANGES / 4 * 3; i++) ranges[i] = i;
    for (open_both(); t.stage < TAKE_DONE; talk_ms(100)) {
        backup_step(&t, &file);
        touched_note(b->node->gossip, ranges, KEY_RANGES / 4 * 3, clock_us);
    }
    assert_int_equal(t.stage, TAKE_FAILED);
    assert_int_equal(t.at.pass, 1);
    taking_fini(&t);
    buf_fini(&file);
    close_both();
}

TEST(an_export_has_each_key_once_that_another_node_keeps_moving) {
    open_both();
    for (int i = 0; i < PAIRS; i++) ask(b, "SADD %c0 m", 'A' + i);
    a->look_us = 1000; /* so a call reads one shard */
    ask(a, "REPLCONF capa eof rdb-only 1\nSYNC");
    for (int turn = 0; !goes_on(a); talk_ms(100))
        for (int i = 0; i < PAIRS && goes_on(b); i++) move(turn++);
    for (int i = 0; i < PAIRS; i++) {
        int found = 0;
        for (size_t at = 0; at + 6 < a->out.len; at++) found += a->out.data[at] == 'A' + i && !memcmp(a->out.data + at + 2, "\1\1m", 3);
        assert_int_equal(found, 1);
    }
    assert_true(goes_on(b) && !a->node->backs_up && !b->node->backs_up);
    close_both();
}

TEST(a_backup_deletes_no_key_that_a_forgotten_member_brings_back) {
    open_home(1, "maxmemory 1mb\nmaxmemory-policy allkeys-lru\nenable-debug-command yes\n");
    open_home(2, "");
    live_s(3);
    for (int i = 0; i < 50; i++) ask(b, "SADD A%d %0300d", i + 1, i);
    live_s(3);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":0\r\n");
    assert_int_equal(info(a, "keys_in_memory"), 0);
    ask(b, "SADD A1 half-there\nSADD A0 whole");
    live_s(1);
    b->cut_off = true;
    live_s(15);
    assert_string_equal(ask(a, "ANNEAL FORGET 2"), "+OK\r\n");
    for (int is_partial = 0; is_partial < 2; is_partial++) {
        struct taking t = {.is_partial = is_partial};
        struct buf file = {0};
        for (live_s(2); t.stage < TAKE_DONE; talk_ms(100)) backup_step(&t, &file);
        assert_int_equal(t.stage, is_partial ? TAKE_DONE : TAKE_FAILED);
        assert_true(t.gaps & BACKUP_LACKS_VALUES);
        assert_true(!is_partial || t.at.counts.keys == 1);
        taking_fini(&t);
        buf_fini(&file);
    }
    b->cut_off = false;
    live_s(40);
    assert_string_equal(await(a, "SCARD A1"), ":2\r\n");
    assert_string_equal(ask(b, "DBSIZE"), ":51\r\n");
    close_both();
}

/* ------------------------------------------------------------------ scripts */

static struct shard *shard_with(const struct home *h, const char *key) { return h->node->shards[node_shard_of(h->node, bytes_str(key))]; }

static void evict(struct home *h, const char *key) {
    struct shard *shard = shard_with(h, key);
    struct rng rng;
    rng_seed(&rng, 1);
    shard_lock(shard);
    shard_add_elsewhere(shard, shard_applied(shard));
    while (shard_evict(shard, &(struct eviction){.all_sizes = true}, &rng, UINT64_MAX, node_now(h->node).wall_ms)) continue;
    shard_unlock(shard);
}

TEST(a_script_that_cannot_get_an_undeclared_key_writes_nothing) {
    static const char script[] = "EVAL \"local n = redis.call('INCR', 'n') redis.call('APPEND', 'page' .. n, 'x') return n\" 0";
    open_both();
    ask(b, "SET page3 %0200d", 0);
    live_s(1);
    evict(a, "page3");
    a->cut_off = true;
    assert_string_equal(ask(a, "%s\n%s\nGET page2", script, script), ":1\r\n:2\r\n$1\r\nx\r\n");
    assert_like(ask(a, "%s", script), "-TRYAGAIN~");
    assert_string_equal(ask(a, "GET n"), "$1\r\n2\r\n");
    close_both();
}

/* Stands for another thread, which hears of a purge just when a client pushes an item. */
static void purge_meanwhile(void *arg, uint64_t hash, enum key_type type, uint32_t writer) {
    struct shard *shard = a->node->shards[a->node->purges.shard];
    int64_t now_ms = node_now(a->node).wall_ms;
    (void)arg, (void)hash, (void)type, (void)writer;
    assert_true(shard_try_lock(shard));
    shard_purge(shard, bytes_str("t"), PURGE_HARD, now_ms, now_ms);
    shard_unlock(shard);
}

static void ignore_removal(void *arg, uint64_t hash) { (void)arg, (void)hash; }

TEST(a_purge_of_another_client_comes_after_a_transaction_or_script) {
    static const struct shard_listener listener = {.added = purge_meanwhile, .gone = ignore_removal};
    open_both();
    shard_lock(shard_with(a, "p"));
    shard_listen(shard_with(a, "p"), &listener);
    shard_unlock(shard_with(a, "p"));
    assert_like(ask(a, "SET p v TAG t\nMULTI\nEXISTS p\nRPUSH {p}1 x\nEXISTS p\nEXEC\nEXISTS p"), "~*3\r\n:1\r\n:1\r\n:1\r\n:0\r\n");
    assert_string_equal(ask(a, "SET p v TAG t\nEVAL \"local c = redis.call c('GET', 'p') c('RPUSH', '{p}2', 'x') "
                               "return c('EXISTS', 'p')\" 0\nEXISTS p"),
                        "+OK\r\n:1\r\n:0\r\n");
    assert_like(ask(a, "SET p v TAG t\nMULTI\nEXISTS p\nPURGE t\nEXISTS p\nEXEC"), "~*3\r\n:1\r\n~:0\r\n");
    close_both();
}

/* ------------------------------------------------------------------- slices */

/* Node b gets only the first slices. */
static void cut_off_during(const char *add, const char *command) {
    open_both();
    for (int i = 0; i < MANY; i++) ask(a, "%s %d", add, i);
    live_s(1);
    ask(a, "%s", command);
    for (int i = 0; i < 3; i++) {
        talk_ms(100);
        assert_false(goes_on(a));
    }
    a->cut_off = true;
}

static void heal(void) {
    finish(a);
    a->cut_off = false;
    live_s(8);
    assert_int_equal(gossip_digest(a->node->gossip, -1), gossip_digest(b->node->gossip, -1));
}

TEST(a_delete_of_counters_that_stops_leaves_no_part) {
    cut_off_during("ZINCRBY z 1", "DEL z");
    assert_string_equal(await(b, "ZCARD z"), ":0\r\n");
    ask(b, "ZINCRBY z 1 new");
    heal();
    assert_string_equal(ask(a, "ZCARD z\nTTL z"), ":1\r\n:-1\r\n");
    close_both();
}

TEST(a_write_wins_over_a_delete_in_slices) {
    for (int is_timed = 0; is_timed < 2; is_timed++) {
        open_both();
        for (int i = 0; i < MANY; i++) ask(a, "ZINCRBY z 1 %d", i);
        if (is_timed) ask(a, "EXPIRE z 999");
        live_s(1);
        ask(b, "ZINCRBY z 1 new");
        ask(a, "DEL z");
        heal();
        assert_like(ask(a, "ZCARD z\nTTL z"), is_timed ? ":1\r\n:9#\r\n" : ":1\r\n:-1\r\n");
        close_both();
    }
}

TEST(a_flush_or_delete_of_the_first_slices_leaves_the_copy_whole) {
    static const char *const removals[] = {"FLUSHALL", "DEL new", "MULTI\nSELECT 1\nSET {new} 1\nSELECT 0\nFLUSHDB\nEXEC"};
    for (size_t i = 0; i < sizeof removals / sizeof *removals; i++) {
        cut_off_during("SADD old", "RENAME old new");
        assert_string_equal(ask(b, "SCARD new"), "");
        finish(b);
        ask(b, "%s", removals[i]);
        finish(b);
        heal();
        assert_string_equal(ask(a, "SCARD new"), ":200\r\n");
        close_both();
    }
}

TEST(a_trim_that_stops_is_a_shorter_trim) {
    cut_off_during("RPUSH list", "LTRIM list 0 0");
    assert_in_range(strtol(ask(b, "LLEN list") + 1, NULL, 10), 2, MANY - 1);
    assert_string_equal(ask(b, "LINDEX list 1"), "$1\r\n1\r\n");
    heal();
    close_both();
}

TEST(a_copy_whose_clock_was_hours_ahead_blocks_its_key_for_seconds) {
    open_both();
    struct shard *shard = shard_with(a, "new");
    int64_t ahead_ms = node_now(a->node).wall_ms + 3600000;
    shard_lock(shard);
    shard_add_member(shard, shard_ref(shard, bytes_str("new")), bytes_str("m"), ahead_ms);
    shard_keep_filling(shard, shard_ref(shard, bytes_str("new")), ahead_ms);
    node_unlock(a->node, node_shard_of(a->node, bytes_str("new")));
    live_s(2);
    assert_string_equal(await(b, "SCARD new"), ":0\r\n");
    assert_string_equal(await(a, "SCARD new"), ":0\r\n");
    close_both();
}

/* ------------------------------------------------------ a crash in a copy */

static void interrupt(const char *add, const char *command, int slices) {
    open_both();
    for (int i = 0; i < MANY; i++) ask(a, "%s old 1 %d\n%s new 1 x%d", add, i, add, i / 2);
    ask(a, "SELECT 1\nSET new v\nSELECT 0");
    live_s(1);
    ask(a, "%s", command);
    do talk_ms(100);
    while (slices-- && !goes_on(a));
    a->cut_off = true;
}

/* The node gets its data back from its peer. */
static void restart(void) {
    close_home(a);
    open_home(1, "");
    live_s(12);
    assert_int_equal(gossip_digest(a->node->gossip, -1), gossip_digest(b->node->gossip, -1));
    assert_int_equal(shard_database_counts(shard_with(b, "old"), DATABASE_SETTINGS).keys, 0);
}

TEST(a_crash_after_any_slice_leaves_the_old_target_or_the_new_one) {
    for (int has_counters = 0; has_counters < 2; has_counters++)
        for (int slices = 0; slices < 110; slices += slices < 3 || (slices > 48 && slices < 53) || slices > 97 ? 1 : 23) {
            interrupt(has_counters ? "ZINCRBY" : "ZADD", "RENAME old new", slices);
            restart();
            assert_string_equal(ask(b, "ZCARD old\nZCARD new\nTTL new"), slices ? ":0\r\n:200\r\n:-1\r\n" : ":200\r\n:100\r\n:-1\r\n");
            close_both();
        }
}

TEST(a_copy_that_is_redone_undoes_no_write) {
    static const char *const stories[][3] = {
        {"RENAME old new", "PING", ":0\r\n:200\r\n~"},
        {"RENAME old new", "ZADD new 1 m", ":200\r\n:1\r\n~"},
        {"RENAME old new", "DEL new", ":200\r\n:0\r\n~"},
        {"RENAME old new", "REVOKE new EX 999", ":200\r\n:0\r\n~"},
        {"RENAME old new", "ZADD old 1 m", ":201\r\n:201\r\n~"},
        {"RENAME old new", "ZREM old 1", ":0\r\n:199\r\n~"},
        {"RENAME old new", "DEL old\nZADD old 1 m", ":1\r\n:0\r\n~"},
        {"RENAME old new", "FLUSHALL", ":0\r\n:0\r\n~"},
        {"COPY old new REPLACE", "PING", ":200\r\n:200\r\n~"},
        {"COPY old new DB 1 REPLACE", "PING", ":200\r\n:100\r\n+OK\r\n:200\r\n:0\r\n"},
        {"MOVE old 1", "PING", ":200\r\n:100\r\n~:0\r\n"},
    };
    for (size_t i = 0; i < sizeof stories / sizeof *stories; i++) {
        interrupt("ZADD", stories[i][0], 3);
        live_s(8);
        ask(b, "%s", stories[i][1]);
        finish(b);
        restart();
        assert_like(ask(b, "ZCARD old\nZCARD new\nSELECT 1\nZCARD new\nZCARD old"), stories[i][2]);
        close_both();
    }
}

TEST(a_peer_redoes_a_copy_only_when_its_writer_cannot_return) {
    interrupt("ZADD", "RENAME old new", 3);
    live_s(15);
    assert_string_equal(ask(b, "ANNEAL FORGET 1"), "+OK\r\n");
    live_s(15);
    assert_string_equal(ask(b, "ZCARD old\nANNEAL FORGET 1 FINAL"), ":200\r\n+OK\r\n");
    live_s(3);
    assert_string_equal(ask(b, "ZCARD old\nZCARD new"), ":0\r\n:200\r\n");
    close_both();
}

TEST(a_delete_of_the_target_leaves_the_copy_of_a_partitioned_writer_whole) {
    interrupt("ZADD", "EXPIRE old 999\nRENAME old new", 3);
    for (int i = 0; i < 8; i++, live_s(1)) assert_false(goes_on(a));
    assert_string_equal(ask(b, "DEL new"), ":0\r\n");
    heal();
    assert_like(ask(b, "ZCARD new\nTTL new"), ":200\r\n:9#\r\n");
    close_both();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_backup_has_each_key_once_that_another_node_keeps_moving),
        cmocka_unit_test(a_backup_deletes_no_key_that_a_forgotten_member_brings_back),
        cmocka_unit_test(a_backup_that_may_not_pause_such_moves_fails),
        cmocka_unit_test(a_backup_gives_up_after_two_passes_if_most_keys_are_touched_during_each),
        cmocka_unit_test(a_script_that_cannot_get_an_undeclared_key_writes_nothing),
        cmocka_unit_test(a_purge_of_another_client_comes_after_a_transaction_or_script),
        cmocka_unit_test(a_delete_of_counters_that_stops_leaves_no_part),
        cmocka_unit_test(a_write_wins_over_a_delete_in_slices),
        cmocka_unit_test(a_flush_or_delete_of_the_first_slices_leaves_the_copy_whole),
        cmocka_unit_test(a_trim_that_stops_is_a_shorter_trim),
        cmocka_unit_test(a_copy_whose_clock_was_hours_ahead_blocks_its_key_for_seconds),
        cmocka_unit_test(an_export_has_each_key_once_that_another_node_keeps_moving),
        cmocka_unit_test(a_crash_after_any_slice_leaves_the_old_target_or_the_new_one),
        cmocka_unit_test(a_copy_that_is_redone_undoes_no_write),
        cmocka_unit_test(a_peer_redoes_a_copy_only_when_its_writer_cannot_return),
        cmocka_unit_test(a_delete_of_the_target_leaves_the_copy_of_a_partitioned_writer_whole),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
