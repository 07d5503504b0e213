/* Two processes with one node id (gossip/members/duplicate_ids.c). The nodes at 0, 1 and 2 are a cluster, and the one at 1 is copied. */
#define SIDES 8
#define STEP_MS 20
#include "gossip/replication/grace.h"
#include "test/unit/gossip_sides.h"

enum { ORIGINAL = 1, COPY = 3, NODE = ORIGINAL + 1 };

static const char *contact;
static int moved_from; /* the next node has the directory of this one; 0: its own */
static int64_t ahead_ms[SIDES];

static struct now own_clock(void *self) {
    struct now at = now(NULL);
    at.wall_ms += ahead_ms[(struct side *)self - sides];
    return at;
}

static void give_home(struct gossip_config *config) {
    config->home = 1 + (uint64_t)(moved_from ? moved_from : (struct side *)config->arg - sides);
    config->join = contact;
    config->clock.now = own_clock;
    config->clock.self = config->arg;
    moved_from = 0;
}

static void start_cluster(void) {
    now_ms = 1000;
    adjust = give_home;
    contact = "0";
    memset(ahead_ms, 0, sizeof ahead_ms);
    for (int i = 0; i < 3; i++) start(i);
    run(5000);
}

static int end(void **state) {
    (void)state;
    kill_all();
    return 0;
}

static void assert_is_member(int at, const char *key) {
    struct gossip_stats stats;
    write_to(&sides[at], key);
    run(100);
    gossip_stats(sides[at].gossip, &stats);
    assert_int_equal(stats.resets, 0);
    assert_false(sides[at].refused);
    assert_true(has(&sides[0], key));
    assert_true(has(&sides[2], key));
}

static void assert_is_refused(int at) {
    assert_true(sides[at].refused);
    assert_int_equal(gossip_unfit(sides[at].gossip), UNFIT_NODE_ID);
    assert_true(has_logged(&sides[at], "has the same node id, 0000000000000002"));
}

static void a_copy_is_refused_whatever_its_clock_and_whom_it_joins(void **state) {
    (void)state;
    for (int way = 0; way < 4; way++) {
        start_cluster();
        contact = way & 1 ? "1" : "0";
        ahead_ms[COPY] = way & 2 ? 500000 : -500000;
        start_as(COPY, NODE);
        for (int i = 0; i < 200; i++) assert_is_member(ORIGINAL, (char[]){'k', (char)(i + 1), 0});
        assert_is_refused(COPY);
        assert_true(has_logged(&sides[ORIGINAL], "another process claims the node id 0000000000000002, from 3"));
        assert_true(way & 1 || has_logged(&sides[0], "The one at 3 started later"));
        kill_all();
    }
}

static void an_original_that_was_partitioned_gets_its_place_back_with_all_writes(void **state) {
    (void)state;
    for (int64_t cut_ms = 500; cut_ms < 400000; cut_ms *= 3) {
        start_cluster();
        write_to(&sides[ORIGINAL], "before");
        run(100);
        sides[ORIGINAL].cut = true;
        write_to(&sides[ORIGINAL], "original");
        start_as(COPY, NODE);
        run(cut_ms);
        write_to(&sides[COPY], "copy");
        sides[ORIGINAL].cut = false;
        run(15000);
        assert_is_refused(COPY);
        assert_is_member(ORIGINAL, "later");
        for (int i = 0; i < 3; i++) assert_true(has(&sides[i], "original") && has(&sides[i], "copy"));
        kill_all();
    }
}

static void a_restart_is_a_member_at_once_wherever_it_is(void **state) {
    (void)state;
    start_cluster();
    for (int i = 0, at = ORIGINAL; i < 4; i++) {
        kill_side(&sides[at]);
        run(STEP_MS);
        moved_from = i & 1 ? at : 0;
        at = i & 2 ? at : at + 2;
        start_as(at, NODE);
        run(200);
        assert_is_member(at, (char[]){'k', (char)(i + 1), 0});
        run(2000);
        assert_false(has_logged(&sides[0], "node id") || has_logged(&sides[at], "node id"));
    }
}

static void a_refused_copy_does_not_take_over_while_the_original_restarts(void **state) {
    (void)state;
    start_cluster();
    start_as(COPY, NODE);
    run(15000);
    gossip_leave(sides[COPY].gossip, now(NULL));
    kill_side(&sides[ORIGINAL]);
    run(100000);
    start_as(ORIGINAL, NODE);
    run(1000);
    assert_is_member(ORIGINAL, "k");
    assert_is_refused(COPY);
}

static void a_process_that_overlaps_with_the_one_before_takes_its_place(void **state) {
    (void)state;
    start_cluster();
    start_as(COPY, NODE);
    run(3000);
    assert_is_refused(COPY);
    kill_side(&sides[ORIGINAL]);
    run(12000);
    assert_is_member(COPY, "k");
}

static void of_copies_that_start_together_one_stays(void **state) {
    (void)state;
    start_cluster();
    kill_side(&sides[ORIGINAL]);
    for (int i = COPY; i < SIDES; i++) {
        contact = i & 1 ? "0" : "2";
        start_as(i, NODE);
    }
    run(30000);
    int serving = 0;
    for (int i = COPY; i < SIDES; i++) {
        serving += !sides[i].refused;
        if (!sides[i].refused) assert_is_member(i, "k");
    }
    assert_int_equal(serving, 1);
}

static void a_directory_that_the_cluster_has_gone_on_without_is_logged(void **state) {
    (void)state;
    for (int copied = 0; copied < 2; copied++) {
        struct buf table = {0};
        start_cluster();
        write_to(&sides[ORIGINAL], "k");
        run(100);
        gossip_write_members(sides[ORIGINAL].gossip, &table);
        kill_side(&sides[ORIGINAL]);
        if (copied) start_as(COPY, NODE);
        run(70000);
        for (int i = 0; i < 3; i += 2) gossip_end_grace(sides[i].gossip, 0, "");
        run(100000);
        kill_side(&sides[COPY]);
        gossip_recovered(start_as(ORIGINAL, NODE)->gossip, buf_bytes(&table));
        run(100000);
        assert_is_member(ORIGINAL, "later");
        assert_int_equal(has_logged(&sides[ORIGINAL], "has continued with another process of the node id"), copied);
        buf_fini(&table);
        kill_all();
    }
}

static void a_copy_gets_no_grace_period_where_hearsay_ends_it(void **state) {
    (void)state;
    struct buf table = {0};
    start_cluster();
    sides[ORIGINAL].cut = true;
    run(4000);
    start_as(COPY, NODE);
    run(2000);
    sides[2].cut = true;
    sides[ORIGINAL].cut = false;
    run(15000);
    assert_is_refused(COPY);
    kill_side(&sides[COPY]);
    gossip_write_members(sides[0].gossip, &table);
    gossip_add_members(sides[2].gossip, buf_bytes(&table));
    buf_fini(&table);
    sides[2].cut = false;
    run(100000);
    assert_is_member(ORIGINAL, "k");
    assert_int_equal(gossip_count_in_grace(sides[2].gossip), 0);
}

static void a_copy_does_not_end_the_grace_period_of_the_original(void **state) {
    (void)state;
    start_cluster();
    sides[ORIGINAL].cut = true;
    write_to(&sides[ORIGINAL], "original");
    run(15000);
    assert_int_equal(gossip_forget(sides[0].gossip, NODE), STATUS_OK);
    run(5000);
    start_as(COPY, NODE);
    run(200000);
    for (int i = 0; i < 3; i += 2) assert_int_equal(gossip_count_in_grace(sides[i].gossip), 1);
    sides[ORIGINAL].cut = false;
    run(15000);
    assert_is_refused(COPY);
    assert_is_member(ORIGINAL, "later");
    assert_true(has(&sides[0], "original"));
    assert_int_equal(gossip_count_in_grace(sides[0].gossip), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_copy_is_refused_whatever_its_clock_and_whom_it_joins, end),
        cmocka_unit_test_teardown(an_original_that_was_partitioned_gets_its_place_back_with_all_writes, end),
        cmocka_unit_test_teardown(a_restart_is_a_member_at_once_wherever_it_is, end),
        cmocka_unit_test_teardown(a_refused_copy_does_not_take_over_while_the_original_restarts, end),
        cmocka_unit_test_teardown(a_process_that_overlaps_with_the_one_before_takes_its_place, end),
        cmocka_unit_test_teardown(of_copies_that_start_together_one_stays, end),
        cmocka_unit_test_teardown(a_directory_that_the_cluster_has_gone_on_without_is_logged, end),
        cmocka_unit_test_teardown(a_copy_gets_no_grace_period_where_hearsay_ends_it, end),
        cmocka_unit_test_teardown(a_copy_does_not_end_the_grace_period_of_the_original, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
