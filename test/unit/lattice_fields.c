/* Expiries of fields: what concurrent writes come to, and when expired fields are removed. */
#include <stdio.h>

#include "lattice/shard.h"
#include "lattice/values/format.h"
#include "test/unit/lattice_cast.h"

#define ABSENT INT64_MIN
#define GRACE_MS 5000

static int begin(void **state) {
    struct cast *c = *state = mem_alloc(sizeof *c);
    cast_init(c, 1 << 20);
    for (int i = 0; i < ALL; i++) shard_set_peers(c->shard[i], true, 0);
    return 0;
}

static int end(void **state) {
    cast_fini(*state);
    mem_free(*state);
    return 0;
}

static void set(struct cast *c, int at, const char *field, const char *value, int64_t until_ms, int64_t now_ms) {
    shard_set_field_until(c->shard[at], ref(c, at, "h"), bytes_str(field), bytes_str(value), until_ms, now_ms);
}

static void expire(struct cast *c, int at, int64_t until_ms, int64_t now_ms) {
    shard_expire_field(c->shard[at], ref(c, at, "h"), bytes_str("f"), until_ms, now_ms);
}

static void count(struct cast *c, int at, int64_t now_ms) {
    shard_increase_field(c->shard[at], ref(c, at, "h"), bytes_str("f"), fixed_from_i64(1), now_ms);
}

static void drop(struct cast *c, int at, int64_t now_ms) {
    assert_true(shard_remove_field(c->shard[at], ref(c, at, "h"), KEY_HASH, bytes_str("f"), now_ms));
}

static void meet(struct cast *c, int64_t now_ms) {
    for (int from = 0; from < ALL; from++)
        for (int to = 0; to < ALL; to++)
            if (applied(c, to, from) < shard_own(c->shard[from])) tell(c, from, to, now_ms);
}

static void shows(struct cast *c, int at, const char *value, int64_t until_ms, int64_t now_ms) {
    struct scratch scratch;
    const struct key *key = shard_find(c->shard[at], ref(c, at, "h"), now_ms);
    const struct field *field = key ? key_field(c->shard[at], key, KEY_HASH, bytes_str("f")) : NULL;
    assert_int_equal(field ? field_expiry(c->shard[at], key, field) : ABSENT, until_ms);
    if (field) assert_true(bytes_equal(field_value(c->shard[at], KEY_HASH, field, &scratch), bytes_str(value)));
}

static void all_show(struct cast *c, const char *value, int64_t until_ms, int64_t now_ms) {
    meet(c, now_ms);
    for (int at = 0; at < ALL; at++) {
        shows(c, at, value, until_ms, now_ms);
        assert_int_equal(shard_digest(c->shard[at]), shard_digest(c->shard[A]));
    }
}

static void sweep(struct cast *c, int at, int64_t now_ms) {
    for (int64_t next_ms = now_ms; next_ms <= now_ms;) shard_expire_due(c->shard[at], now_ms, GRACE_MS, 16, &next_ms);
}

static void confirm(struct cast *c, int at, int64_t now_ms) {
    sweep(c, at, now_ms);
    shard_ask_about_expiries(c->shard[at]);
    shard_confirm_expiries(c->shard[at]);
    sweep(c, at, now_ms);
}

static void a_prolonged_field_comes_back_to_a_node_that_saw_it_expire(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "v", 2000, 1000);
    meet(c, 1000);
    expire(c, B, 9000, 1500);
    sweep(c, A, 8000);
    shows(c, A, "", ABSENT, 8000);
    assert_null(shard_find(c->shard[A], ref(c, A, "h"), 8000));
    set(c, A, "other", "v", EXPIRY_NEVER, 8000);
    all_show(c, "v", 9000, 8000);
    confirm(c, A, 8000);
    all_show(c, "v", 9000, 8000);
}

static void the_longest_of_concurrent_expiries_counts_and_a_later_one_shortens_it(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "v", 9000, 1000);
    meet(c, 1000);
    expire(c, A, 7000, 1100);
    expire(c, B, 5000, 1200);
    all_show(c, "v", 7000, 1300);
    expire(c, C, 3000, 1400);
    all_show(c, "v", 3000, 1500);
    expire(c, A, EXPIRY_NEVER, 1600);
    expire(c, B, 8000, 1700);
    all_show(c, "v", EXPIRY_NEVER, 1800);
}

static void the_expiry_of_the_winning_value_counts(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "x", 9000, 1000);
    set(c, B, "f", "y", 5000, 1100);
    all_show(c, "y", 5000, 1200);
    set(c, A, "f", "x", 9000, 1300);
    set(c, B, "f", "y", EXPIRY_NEVER, 1400);
    all_show(c, "y", EXPIRY_NEVER, 1500);
}

static void an_expiry_neither_ends_a_newer_value_nor_brings_a_removed_one_back(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "old", EXPIRY_NEVER, 1000);
    meet(c, 1000);
    set(c, A, "f", "new", EXPIRY_NEVER, 1100);
    expire(c, B, 5000, 1200);
    all_show(c, "new", EXPIRY_NEVER, 1300);
    drop(c, A, 1400);
    expire(c, B, 9000, 1500);
    all_show(c, "", ABSENT, 1600);
    count(c, C, 1700);
    all_show(c, "1", EXPIRY_NEVER, 1800);
}

static void a_write_that_keeps_the_expiry_takes_a_concurrent_prolongation(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "old", 3000, 1000);
    meet(c, 1000);
    set(c, A, "f", "new", FIELD_KEEPS_EXPIRY, 1100);
    set(c, A, "f", "newer", FIELD_KEEPS_EXPIRY, 1150);
    expire(c, B, 9000, 1200);
    all_show(c, "newer", 9000, 1300);
}

static void an_increment_that_survives_a_removal_still_ends(void **state) {
    struct cast *c = *state;
    count(c, A, 1000);
    expire(c, A, 5000, 1000);
    meet(c, 1000);
    count(c, B, 1100);
    drop(c, A, 1200);
    all_show(c, "1", 5000, 1300);
    count(c, C, 1400);
    shard_delete(c->shard[A], ref(c, A, "h"), 1500);
    all_show(c, "1", 5000, 1600);
    count(c, D, 4900);
    confirm(c, A, 5000);
    confirm(c, A, 9000);
    all_show(c, "", ABSENT, 9000);
}

/* B prolongs the field. C hears only of that, and flushes. */
static void flush_prolongation(struct cast *c) {
    expire(c, A, 5000, 1000);
    tell(c, A, B, 1000);
    expire(c, B, 6000, 1100);
    tell(c, B, A, 1100);
    tell(c, B, C, 1100);
    shard_flush(c->shard[C], 1200);
    meet(c, 1200);
    for (int at = 0; at < ALL; at++)
        if (shard_has_void(c->shard[at])) shard_remove_void(c->shard[at], 1200, true);
}

static void a_counter_still_ends_if_only_its_prolongation_is_removed(void **state) {
    count(*state, A, 1000);
    flush_prolongation(*state);
    all_show(*state, "1", 5000, 1300);
}

static void a_value_still_ends_if_only_its_prolongation_is_removed(void **state) {
    set(*state, A, "f", "v", EXPIRY_NEVER, 1000);
    flush_prolongation(*state);
    all_show(*state, "v", 6000, 1300);
}

static void an_increment_does_not_undo_a_concurrent_shortening(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "0", 9000, 1000);
    meet(c, 1000);
    expire(c, B, 3000, 1100);
    count(c, A, 1200);
    all_show(c, "1", 3000, 1300);
}

static void a_counter_that_is_made_anew_does_not_end_with_the_old_one(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "0", 2000, 1000);
    meet(c, 1000);
    count(c, A, 1900);
    count(c, B, 2100);
    shows(c, B, "1", EXPIRY_NEVER, 2100);
    all_show(c, "2", EXPIRY_NEVER, 2200);
}

static void a_counter_ends_on_a_node_that_has_not_heard_who_made_it_anew(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "10", 2000, 1000);
    meet(c, 1000);
    count(c, B, 2100);
    expire(c, B, 5000, 2100);
    tell(c, B, A, 2200);
    shard_set_peers(c->shard[A], false, 0); /* so it leaves its former value to B, as earlier releases do */
    count(c, A, 2300);
    tell(c, A, C, 2400);
    shows(c, C, "11", 5000, 2400);
    count(c, C, 2500);
    drop(c, B, 2600);
    all_show(c, "2", 5000, 2700);
}

static void a_loser_without_an_expiry_does_not_take_that_of_the_increments(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "10", EXPIRY_NEVER, 1000);
    set(c, B, "f", "20", 5000, 1100);
    tell(c, B, A, 1200);
    count(c, A, 1200);
    drop(c, B, 1300);
    all_show(c, "11", EXPIRY_NEVER, 1400);
}

static void a_loser_that_shows_again_has_its_expiry(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "x", EXPIRY_NEVER, 1000);
    expire(c, A, 5000, 1000);
    set(c, B, "f", "y", EXPIRY_NEVER, 1100);
    tell(c, B, A, 1200);
    expire(c, A, 9000, 1200);
    drop(c, B, 1300);
    all_show(c, "x", 5000, 1400);
}

static void an_expiry_that_comes_before_its_value_waits_for_it(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "v", 2000, 1000);
    tell(c, A, B, 1000);
    expire(c, B, 9000, 1100);
    tell(c, B, C, 1100);
    sweep(c, C, 8000);
    set(c, C, "other", "v", EXPIRY_NEVER, 8000);
    all_show(c, "v", 9000, 8000);
}

static void a_prolongation_of_increments_counts_for_the_value_that_arrives_later(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "5", 2000, 1000);
    tell(c, A, B, 1000);
    count(c, B, 1100);
    tell(c, B, C, 1100);
    expire(c, C, 9000, 1200);
    all_show(c, "6", 9000, 3000);
}

static void add_numbered(struct cast *c, int fields) {
    for (int i = 0; i < fields; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "%d", i);
        set(c, A, name, "v", 2000 + i / 2, 1000);
    }
}

static void reads_leave_expired_fields_out(void **state) {
    struct cast *c = *state;
    struct rng rng = {0};
    size_t at = 0, walked = 0;
    rng_seed(&rng, 1);
    add_numbered(c, 200);
    const struct key *key = shard_find(c->shard[A], ref(c, A, "h"), 2097);
    assert_int_equal(key_field_count(key, KEY_HASH), 4);
    while (key_field_next(key, KEY_HASH, &at)) walked++;
    assert_int_equal(walked, 4);
    for (int i = 0; i < 50; i++) assert_true(field_expiry(c->shard[A], key, key_field_random(key, KEY_HASH, &rng)) > 2097);
    assert_null(shard_find(c->shard[A], ref(c, A, "h"), 2099));
    shard_add_member(c->shard[A], ref(c, A, "h"), bytes_str("m"), 2099);
    assert_int_equal(key_field_count(shard_find(c->shard[A], ref(c, A, "h"), 1000), KEY_HASH), 0);
}

static void expired_fields_are_removed_by_their_writer_once_that_is_confirmed(void **state) {
    struct cast *c = *state;
    add_numbered(c, 200);
    meet(c, 1000);
    uint64_t writes = shard_own(c->shard[A]);
    sweep(c, A, 3000);
    assert_int_equal(shard_own(c->shard[A]), writes);
    assert_true(shard_has_unconfirmed_expiries(c->shard[A]));
    confirm(c, B, 3000);
    assert_int_equal(shard_own(c->shard[B]), 0);
    confirm(c, A, 3000);
    meet(c, 3000);
    for (int at = 0; at < ALL; at++) assert_int_equal(shard_digest(c->shard[at]), shard_digest(c->shard[A]));
    assert_null(shard_find(c->shard[B], ref(c, B, "h"), 1000));
    assert_int_equal(shard_key_count(c->shard[B]), 0);
}

static void another_node_removes_expired_fields_if_their_writer_does_not(void **state) {
    struct cast *c = *state;
    add_numbered(c, 4);
    meet(c, 1000);
    confirm(c, B, 3000);
    assert_int_equal(shard_key_count(c->shard[B]), 1);
    sweep(c, B, 9000);
    assert_int_equal(shard_key_count(c->shard[B]), 0);
}

static void a_pull_that_brings_nothing_new_does_not_delay_the_removal(void **state) {
    struct cast *c = *state;
    set(c, A, "f", "v", 2000, 1000);
    meet(c, 1000);
    count(c, B, 1100);
    meet(c, 1100);
    confirm(c, C, 3000);
    take_all(c, A, C);
    sweep(c, C, 9000);
    assert_int_equal(shard_key_count(c->shard[C]), 0);
}

static void held_fields_go_early_when_memory_is_short(void **state) {
    struct cast *c = *state;
    size_t unconfirmed;
    add_numbered(c, 4);
    sweep(c, A, 2000);
    assert_int_equal(shard_expire_early(c->shard[A], UINT32_MAX, 2000, &unconfirmed), 2);
    assert_int_equal(unconfirmed, 2);
    assert_int_equal(key_field_count(shard_find(c->shard[A], ref(c, A, "h"), 500), KEY_HASH), 2);
}

static void a_watcher_notices_the_expiry_of_a_field_but_not_its_removal(void **state) {
    struct cast *c = *state;
    struct watch before, after;
    set(c, A, "f", "v", 2000, 1000);
    set(c, A, "other", "v", EXPIRY_NEVER, 1000);
    shard_watch(c->shard[A], ref(c, A, "h"), 1500, &before);
    assert_false(shard_watch_broken(c->shard[A], ref(c, A, "h"), &before, 1999));
    assert_true(shard_watch_broken(c->shard[A], ref(c, A, "h"), &before, 2000));
    shard_watch(c->shard[A], ref(c, A, "h"), 2500, &after);
    confirm(c, A, 3000);
    assert_false(shard_watch_broken(c->shard[A], ref(c, A, "h"), &after, 3000));
    shard_unwatch(c->shard[A], ref(c, A, "h"));
    shard_unwatch(c->shard[A], ref(c, A, "h"));
}

int main(void) {
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(a_prolonged_field_comes_back_to_a_node_that_saw_it_expire),
        TEST(the_longest_of_concurrent_expiries_counts_and_a_later_one_shortens_it),
        TEST(the_expiry_of_the_winning_value_counts),
        TEST(an_expiry_neither_ends_a_newer_value_nor_brings_a_removed_one_back),
        TEST(a_write_that_keeps_the_expiry_takes_a_concurrent_prolongation),
        TEST(an_increment_that_survives_a_removal_still_ends),
        TEST(a_counter_still_ends_if_only_its_prolongation_is_removed),
        TEST(a_value_still_ends_if_only_its_prolongation_is_removed),
        TEST(an_increment_does_not_undo_a_concurrent_shortening),
        TEST(a_counter_that_is_made_anew_does_not_end_with_the_old_one),
        TEST(a_counter_ends_on_a_node_that_has_not_heard_who_made_it_anew),
        TEST(a_loser_without_an_expiry_does_not_take_that_of_the_increments),
        TEST(a_loser_that_shows_again_has_its_expiry),
        TEST(an_expiry_that_comes_before_its_value_waits_for_it),
        TEST(a_prolongation_of_increments_counts_for_the_value_that_arrives_later),
        TEST(reads_leave_expired_fields_out),
        TEST(expired_fields_are_removed_by_their_writer_once_that_is_confirmed),
        TEST(another_node_removes_expired_fields_if_their_writer_does_not),
        TEST(a_pull_that_brings_nothing_new_does_not_delay_the_removal),
        TEST(held_fields_go_early_when_memory_is_short),
        TEST(a_watcher_notices_the_expiry_of_a_field_but_not_its_removal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
