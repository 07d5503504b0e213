/* Which concurrent writes are noted as conflicts, and what is noted of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "lattice/replication/conflicts.h"
#include "lattice/values/score.h"
#include "lattice/shard.h"

enum { A, B, ALL };
#define NOW 1700000000000

static struct replicas *replicas[ALL];
static struct shard *shards[ALL];
static struct conflicts *conflicts[ALL];

static void start(void) {
    for (int i = 0; i < ALL; i++) {
        struct shard_config config = {.log_bytes_max = 1 << 20, .replicas = replicas[i] = replicas_new(), .conflicts = conflicts[i] = conflicts_new()};
        assert_int_equal(replicas_intern(config.replicas, (struct replica_id){(uint64_t)i + 1, 7}, &config.self), STATUS_OK);
        shards[i] = shard_new(0, &config);
    }
}

static void stop(void) {
    for (int i = 0; i < ALL; i++) {
        shard_free(shards[i]);
        conflicts_free(conflicts[i]);
        replicas_free(replicas[i]);
    }
}

static void write_at(int at, const char *key, const char *value, int64_t now_ms) {
    shard_set(shards[at], shard_ref(shards[at], bytes_str(key)), bytes_str(value), false, now_ms);
}

/* Sends all writes of one node to the other. */
static void tell(int from, int to) {
    uint64_t upto;
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    wire_init(&w, replicas[from]);
    assert_int_equal(shard_write_delta(shards[from], &w, 0, &upto), STATUS_OK);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), replicas[to]), STATUS_OK);
    assert_int_equal(shard_read_delta(shards[to], &r, NOW + 100), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
}

static void is_text(const struct conflict_text *text, const char *want) {
    assert_int_equal(text->len, strlen(want));
    assert_memory_equal(text->data, want, strlen(want));
}

static void the_newest_value_comes_first(void **state) {
    (void)state;
    start();
    struct conflict last[CONFLICTS_KEPT];
    write_at(A, "greeting", "hello", NOW);
    write_at(B, "greeting", "hallo", NOW + 5);
    tell(B, A);
    tell(A, B);
    for (int i = 0; i < ALL; i++) {
        assert_int_equal(conflicts_last(conflicts[i], last, CONFLICTS_KEPT), 1);
        is_text(&last->key, "greeting");
        is_text(&last->field, "");
        is_text(&last->shown, "hallo");
        assert_int_equal(last->value_count, 2);
        is_text(&last->values[0].text, "hallo");
        assert_int_equal(last->values[0].writer.node, 2);
        assert_int_equal(last->values[0].clock >> 16, NOW + 5);
        is_text(&last->values[1].text, "hello");
        assert_int_equal(last->values[1].writer.node, 1);
    }
    stop();
}

static void writes_that_know_of_each_other_are_no_conflict(void **state) {
    (void)state;
    start();
    write_at(A, "k", "1", NOW);
    tell(A, B);
    write_at(B, "k", "2", NOW);
    tell(B, A);
    assert_int_equal(conflicts_count(conflicts[A]) + conflicts_count(conflicts[B]), 0);
    stop();
}

static void writes_that_all_count_are_no_conflict(void **state) {
    (void)state;
    start();
    for (int i = 0; i < ALL; i++) {
        shard_increase(shards[i], shard_ref(shards[i], bytes_str("n")), (__int128)1 << 60, NOW);
        shard_add_member(shards[i], shard_ref(shards[i], bytes_str("set")), bytes_str("m"), NOW);
        shard_expire(shards[i], shard_ref(shards[i], bytes_str("set")), NOW + 100000 * (i + 1), NOW);
        write_at(i, "same", "x", NOW + i);
    }
    tell(A, B);
    assert_int_equal(conflicts_count(conflicts[B]), 0);
    stop();
}

static void fields_and_scores_are_named(void **state) {
    (void)state;
    start();
    struct conflict last[CONFLICTS_KEPT];
    for (int i = 0; i < ALL; i++) {
        uint8_t score[SCORE_BYTES_MAX];
        struct key_ref hash = shard_ref(shards[i], bytes_str("h")), zset = shard_ref(shards[i], bytes_str("z"));
        shard_set_field(shards[i], hash, bytes_str("city"), bytes_str(i ? "Paris" : "Rome"), NOW + i);
        shard_write_field(shards[i], zset, KEY_ZSET, bytes_str("m"), score_pack(i + 1.5, score), NOW + i);
    }
    tell(B, A);
    assert_int_equal(conflicts_last(conflicts[A], last, CONFLICTS_KEPT), 2);
    assert_int_equal(last[0].type, KEY_ZSET);
    is_text(&last[0].field, "m");
    is_text(&last[0].shown, "2.5");
    is_text(&last[0].values[1].text, "1.5");
    assert_int_equal(last[1].type, KEY_HASH);
    is_text(&last[1].field, "city");
    is_text(&last[1].shown, "Paris");
    stop();
}

static void long_texts_are_cut(void **state) {
    (void)state;
    start();
    struct conflict last;
    char text[5000] = {0};
    memset(text, 'x', sizeof text - 1);
    write_at(A, text, text, NOW);
    write_at(B, text, "y", NOW + 1);
    tell(A, B);
    assert_int_equal(conflicts_last(conflicts[B], &last, 1), 1);
    assert_int_equal(last.key.len, sizeof text - 1);
    assert_int_equal(conflict_text_bytes(&last.key).len, CONFLICT_BYTES_MAX);
    assert_int_equal(last.values[1].text.len, sizeof text - 1);
    stop();
}

/* So that merging many conflicts takes hardly longer. */
static void of_very_many_only_some_are_kept(void **state) {
    (void)state;
    start();
    struct conflict last[CONFLICTS_KEPT];
    for (int i = 0; i < 1000; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        write_at(A, key, "a", NOW);
        write_at(B, key, "b", NOW);
    }
    tell(A, B);
    assert_int_equal(conflicts_count(conflicts[B]), 1000);
    assert_in_range(conflicts_last(conflicts[B], last, CONFLICTS_KEPT), 1, CONFLICTS_KEPT);
    stop();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_newest_value_comes_first),
        cmocka_unit_test(writes_that_know_of_each_other_are_no_conflict),
        cmocka_unit_test(writes_that_all_count_are_no_conflict),
        cmocka_unit_test(fields_and_scores_are_named),
        cmocka_unit_test(long_texts_are_cut),
        cmocka_unit_test(of_very_many_only_some_are_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
