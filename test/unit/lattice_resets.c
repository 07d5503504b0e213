/* Resets of counters: no write overtakes them, and they hold as compact floors. */
#include "lattice/replication/floors.h"
#include "lattice/replication/resets.h"
#include "test/unit/lattice_lifetimes.h"

static void add(int at, __int128 by) { shard_increase(node[at], named("k"), by, now); }

static void begin_with(__int128 total) {
    by_pull = false;
    begin();
    add(A, total);
    meet();
}

static void forget_all(int at) {
    for (int pass = 0; pass < 2; pass++) shard_stable(node[at], shard_applied(node[at]));
}

static void compact(int at, uint64_t bytes_max) {
    for (int pass = 0; pass < 2; pass++) shard_forget_among(node[at], &(struct vclock){0});
    shard_compact_resets(node[at], bytes_max);
}

static void an_increment_waits_for_the_set_before_it(void **state) {
    (void)state;
    begin_with(5 * FIXED_ONE);
    shard_set(node[B], named("k"), bytes_str("100"), false, now);
    push(B, A);
    incr(A, "k");
    assert_int_equal(offer(A, C), STATUS_ERR_GAP);
    assert_true(shard_awaits_reset(node[C]));
    assert_int_equal(offer(B, C), STATUS_OK);
    assert_false(shard_awaits_reset(node[C]));
    assert_int_equal(offer(A, C), STATUS_OK);
    has_text(&cast, C, "k", "101");
}

static void a_set_waits_for_a_reset_that_was_forgotten_before_its_node_pulled(void **state) {
    (void)state;
    begin_with(5 * FIXED_ONE);
    del(B, "k");
    forget_all(B);
    pull(B, D);
    shard_set(node[D], named("k"), bytes_str("100"), false, now);
    assert_int_equal(offer(D, C), STATUS_ERR_GAP);
    pull(D, C);
    has_text(&cast, C, "k", "100");
}

static void a_write_waits_for_no_other_writes(void **state) {
    (void)state;
    begin_with(FIXED_ONE);
    del(B, "k");
    meet();
    incr(B, "k");
    pull(B, A);
    incr(A, "k");
    assert_int_equal(offer(A, C), STATUS_OK);
}

static void a_compact_floor_holds_on_every_way_and_goes_when_it_is_stable(void **state) {
    (void)state;
    const __int128 amounts[] = {0, 5 * FIXED_ONE, -5 * FIXED_ONE, FIXED_ONE / 2, FIXED_ONE << 20, FIXED_ONE << 62};
    for (size_t i = 0; i < COUNT(amounts); i++) {
        begin_with(amounts[i]);
        del(B, "k");
        compact(B, UINT64_MAX);
        assert_null(stored(B, "k"));
        add(A, 3 * FIXED_ONE);
        pull(B, C);
        pull(C, D);
        push(A, B);
        pull(A, C);
        pull(D, A);
        pull(A, D);
        for (int at = A; at < ALL; at++) {
            has_text(&cast, at, "k", "3");
            forget_all(at);
            assert_int_equal(floors_bytes(node[at]), 0);
        }
    }
}

static void a_member_that_knows_an_earlier_reset_does_not_undo_a_compact_one(void **state) {
    (void)state;
    begin_with(5 * FIXED_ONE);
    del(B, "k");
    add(A, 2 * FIXED_ONE);
    meet();
    del(B, "k");
    compact(B, 0);
    assert_non_null(stored(B, "k"));
    compact(B, UINT64_MAX);
    incr(A, "k");
    pull(A, B);
    has_text(&cast, B, "k", "1");
}

static void a_pull_from_a_node_with_a_compact_floor_leaves_the_reset(void **state) {
    (void)state;
    begin_with(5 * FIXED_ONE);
    del(B, "k");
    push(B, C);
    compact(B, UINT64_MAX);
    incr(B, "k");
    pull(B, C);
    incr(A, "k");
    push(A, C);
    has_text(&cast, C, "k", "2");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_increment_waits_for_the_set_before_it, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(a_set_waits_for_a_reset_that_was_forgotten_before_its_node_pulled, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(a_write_waits_for_no_other_writes, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(a_compact_floor_holds_on_every_way_and_goes_when_it_is_stable, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(a_member_that_knows_an_earlier_reset_does_not_undo_a_compact_one, nodes_start, nodes_stop),
        cmocka_unit_test_setup_teardown(a_pull_from_a_node_with_a_compact_floor_leaves_the_reset, nodes_start, nodes_stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
