/* Members without a disk that were killed and replaced (gossip/members/places.c). */
#define SIDES 33
#define STEP_MS 100
#include "gossip/replication/grace.h"
#include "test/unit/gossip_sides.h"

#define LONG_ENOUGH_MS 80000 /* replaced_ms, and time to tell the others */

static bool with_disk[SIDES];
static char contact[16];

static bool has_disk(void *self) { return with_disk[(struct side *)self - sides]; }

static void tell_disk(struct gossip_config *config) {
    config->has_disk = has_disk;
    config->join = contact;
}

static void join_by(int at) { snprintf(contact, sizeof contact, "%d", at); }

static void start_cluster(int count) {
    now_ms = 1000;
    adjust = tell_disk;
    join_by(0);
    for (int i = 0; i < count; i++) start(i);
    run(15000);
}

static int end(void **state) {
    (void)state;
    kill_all();
    memset(with_disk, 0, sizeof with_disk);
    return 0;
}

/* Its last frames arrive before the next node starts. */
static void kill_slowly(int at) {
    kill_side(&sides[at]);
    run(2 * STEP_MS);
}

static void end_grace(int at) {
    gossip_end_grace(sides[at].gossip, 0, "");
    run(25000);
}

static size_t known_to(int at) { return gossip_members(sides[at].gossip, NULL, 0); }

static void a_replaced_member_is_gone_after_a_minute_and_then_forgotten(void **state) {
    (void)state;
    start_cluster(3);
    write_to(&sides[2], "k");
    run(100);
    kill_slowly(2);
    start(3);
    run(55000);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 1);
    run(30000);
    assert_true(has_logged(&sides[0], "at 2 is gone"));
    end_grace(0);
    start(4);
    run(1000);
    for (int i = 0; i < 5; i++) assert_true(i == 2 || (known_to(i) == 4 && has(&sides[i], "k")));
    assert_false(has_logged(&sides[4], "at 2 is"));
}

static void a_member_whose_address_is_taken_is_gone_once_it_is_down(void **state) {
    (void)state;
    start_cluster(2);
    kill_slowly(1);
    start_as(1, 77);
    run(13000);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 0);
    assert_true(has_logged(&sides[0], "0000000000000002 at 1 is gone"));
}

static void all_nodes_may_be_replaced_within_seconds(void **state) {
    (void)state;
    for (int pause_ms = 500; pause_ms < 5000; pause_ms *= 3) {
        start_cluster(3);
        for (int i = 0; i < 30; i++) {
            kill_slowly(i);
            join_by(i + 2);
            start(i + 3);
            run(pause_ms);
        }
        run(LONG_ENOUGH_MS + 20000);
        end_grace(30);
        for (int i = 30; i < 33; i++) assert_int_equal(known_to(i), 3);
        kill_all();
    }
}

static void a_member_that_is_partitioned_keeps_its_day_while_others_are_replaced(void **state) {
    (void)state;
    start_cluster(5);
    sides[4].cut = true;
    write_to(&sides[4], "k");
    run(LONG_ENOUGH_MS);
    kill_slowly(3);
    start(5);
    run(LONG_ENOUGH_MS);
    start(6); /* as a rolling update does */
    run(30000);
    gossip_leave(sides[2].gossip, now(NULL));
    kill_slowly(2);
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_GONE), 1);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 1);
    sides[4].cut = false;
    run(20000);
    assert_true(has(&sides[0], "k"));
}

static void nodes_that_start_together_do_not_replace_each_other(void **state) {
    (void)state;
    start_cluster(1);
    for (int i = 1; i < 4; i++, run(STEP_MS)) start(i);
    run(5 * STEP_MS);
    sides[1].cut = true;
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 1);
}

static void a_node_that_comes_back_replaces_nobody(void **state) {
    (void)state;
    start_cluster(5);
    kill_slowly(3);
    sides[2].cut = true;
    run(20000);
    sides[4].cut = true;
    run(5000);
    sides[2].cut = false;
    start(3);
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_UP), 3);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 1);
}

static void members_that_fall_silent_together_need_as_many_new_nodes(void **state) {
    (void)state;
    start_cluster(4);
    kill_slowly(2);
    kill_slowly(3);
    start(4);
    start_in(5, 6, "abroad");
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 2);
    start(6);
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 0);
}

static void a_member_that_has_got_a_disk_is_expected_back(void **state) {
    (void)state;
    start_cluster(3);
    with_disk[2] = true;
    run(3000);
    kill_slowly(2);
    start_as(2, 77);
    run(LONG_ENOUGH_MS);
    assert_int_equal(count_of(&sides[0], MEMBER_DOWN), 1);
    assert_int_equal(gossip_forget(sides[0].gossip, 3), STATUS_OK);
    run(LONG_ENOUGH_MS);
    start(3);
    run(5000);
    assert_int_equal(count_of(&sides[3], MEMBER_GONE), 1);
}

static void a_member_that_was_taken_for_replaced_brings_its_writes(void **state) {
    (void)state;
    start_cluster(3);
    sides[2].cut = true;
    run(2 * STEP_MS);
    write_to(&sides[2], "k");
    start(3);
    run(LONG_ENOUGH_MS + 10000);
    assert_int_equal(count_of(&sides[0], MEMBER_GONE), 1);
    sides[2].cut = false;
    run(20000);
    assert_true(has(&sides[0], "k"));
    assert_int_equal(count_of(&sides[0], MEMBER_UP), 3);
}

static void a_forgotten_process_that_comes_back_resyncs(void **state) {
    (void)state;
    start_cluster(3);
    sides[2].cut = true;
    run(2 * STEP_MS);
    start(3);
    run(LONG_ENOUGH_MS + 10000);
    end_grace(0);
    assert_int_equal(known_to(0), 3);
    write_to(&sides[0], "k");
    sides[2].cut = false;
    run(20000);
    assert_true(has_logged(&sides[2], "it drops its data, and resyncs"));
    assert_true(has(&sides[2], "k"));
    assert_int_equal(count_of(&sides[0], MEMBER_UP), 3);
}

static void new_nodes_replace_the_members_of_a_stored_table(void **state) {
    struct buf table = {0};
    (void)state;
    start_cluster(3);
    gossip_write_members(sides[0].gossip, &table);
    kill_all();
    join_by(3);
    for (int i = 3; i < 6; i++) gossip_add_members(start(i)->gossip, buf_bytes(&table));
    now_ms += STEP_MS;
    run(LONG_ENOUGH_MS + 20000);
    end_grace(3);
    assert_int_equal(known_to(3), 3);
    buf_fini(&table);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_replaced_member_is_gone_after_a_minute_and_then_forgotten, end),
        cmocka_unit_test_teardown(a_member_whose_address_is_taken_is_gone_once_it_is_down, end),
        cmocka_unit_test_teardown(all_nodes_may_be_replaced_within_seconds, end),
        cmocka_unit_test_teardown(a_member_that_is_partitioned_keeps_its_day_while_others_are_replaced, end),
        cmocka_unit_test_teardown(nodes_that_start_together_do_not_replace_each_other, end),
        cmocka_unit_test_teardown(a_node_that_comes_back_replaces_nobody, end),
        cmocka_unit_test_teardown(members_that_fall_silent_together_need_as_many_new_nodes, end),
        cmocka_unit_test_teardown(a_member_that_has_got_a_disk_is_expected_back, end),
        cmocka_unit_test_teardown(a_member_that_was_taken_for_replaced_brings_its_writes, end),
        cmocka_unit_test_teardown(a_forgotten_process_that_comes_back_resyncs, end),
        cmocka_unit_test_teardown(new_nodes_replace_the_members_of_a_stored_table, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
