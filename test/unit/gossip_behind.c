/* A node that lacks writes of far members: when it is ready (gossip/replication/joining.c), and how far it is behind (behind.c). */
#include "gossip/replication/behind.h"
#include "gossip/replication/joining.h"
#include "test/unit/gossip_puppets.h"

static int beats;

/* The member sends a digest each second. `write` is its last one in shard 0. */
static void beat(int node, int seconds, const char *write) {
    for (int i = 0; i < seconds; i++) {
        beats++;
        digest_from(node, .heartbeat = beats, .point = beats, .has = {write});
        run(1000);
    }
}

static void start_far(void) {
    config.join = "seed";
    start();
    meet_in(1, "far");
}

static void long_answer_arrives(int seconds) {
    for (int i = 0; i < seconds; i++) {
        deliver(1, message_of(MESSAGE_ANSWER, ""), 2, false);
        beat(1, 1, "@1:1");
    }
}

static struct region_info far(void) {
    struct region_list list;
    gossip_regions(g, &list);
    assert_int_equal(list.count, 1);
    assert_string_equal(list.at[0].name, "far");
    return list.at[0];
}

static void a_copy_that_makes_progress_is_awaited_however_long_it_takes(void **state) {
    (void)state;
    start_far();
    watch(LOG);
    long_answer_arrives(200);
    assert_false(gossip_has_joined(g));
    assert_string_equal(gossip_first_copy(g).word, "writes");
    assert_in_range(count_in(take_events(), "initial sync: 1 of 2 shards copied"), 35, 40);
    write_arrives(1, 0, "k");
    beat(1, 1, "@1:1");
    assert_true(gossip_has_joined(g));
    expect("the initial sync has ended after 200 s");
}

static void a_new_node_does_not_serve_a_part_of_its_copy(void **state) {
    (void)state;
    start_far();
    long_answer_arrives(30);
    beat(1, 200, "@1:1");
    run(200000);
    assert_false(gossip_has_joined(g));
}

static void a_copy_that_has_stalled_ends(void **state) {
    (void)state;
    start_far();
    gossip_recovered(g, (struct bytes){0});
    long_answer_arrives(30);
    beat(1, 58, "@1:1");
    assert_false(gossip_has_joined(g));
    watch(LOG);
    beat(1, 3, "@1:1");
    assert_true(gossip_has_joined(g));
    assert_int_equal(count_in(take_events(), "has stalled"), 1);
}

static void a_time_that_the_user_has_set_counts_from_the_start(void **state) {
    (void)state;
    config.join_follows_progress = false;
    start_far();
    long_answer_arrives(59);
    assert_false(gossip_has_joined(g));
    long_answer_arrives(1);
    assert_true(gossip_has_joined(g));
}

static void a_silent_far_member_is_awaited_until_it_is_down(void **state) {
    (void)state;
    start_far();
    run(config.down_ms - 1);
    assert_false(gossip_has_joined(g));
    run(1);
    assert_true(gossip_has_joined(g));
}

static void a_node_with_a_region_waits_longer_for_a_connection(void **state) {
    (void)state;
    config.region = "here";
    config.join = "seed";
    start();
    run(config.new_cluster_ms - 1);
    assert_false(gossip_has_joined(g));
    run(1);
    assert_true(gossip_has_joined(g));
}

static void a_node_is_behind_from_a_partition_until_it_has_the_writes(void **state) {
    (void)state;
    start_far();
    beat(1, 10, NULL);
    assert_int_equal(far().behind_ms, 0);
    assert_true(far().sent_bytes_per_second && far().received_bytes_per_second);
    run(30000);
    assert_int_equal(far().behind_ms, 30000);
    assert_false(far().nodes_heard || far().sent_bytes_per_second || far().received_bytes_per_second);
    beat(1, 5, "@1:1");
    assert_int_equal(far().behind_ms, 35000);
    write_arrives(1, 0, "k");
    beat(1, 1, "@1:1");
    assert_int_equal(far().behind_ms, 0);
}

static void a_dead_member_a_wrong_clock_and_digests_without_points_are_no_delay(void **state) {
    (void)state;
    start_far();
    meet_in(2, "far");
    meet(3);
    for (int i = 0; i < 30; i++, run(1000)) digest_from(1, .ahead_ms = -50000);
    assert_int_equal(far().behind_ms, 0);
    assert_true(far().nodes == 2 && far().nodes_heard == 1);
}

static void lag_lasts_from_the_end_of_a_partition_until_the_writes_are_here(void **state) {
    (void)state;
    start();
    meet(1);
    beat(1, 10, NULL);
    for (int i = 0; i < 80; i++, run(100)) assert_int_equal(gossip_lag_ms(g), 0);
    beat(1, 5, "@1:1");
    assert_in_range(gossip_lag_ms(g), 11000, 13000);
    write_arrives(1, 0, "k");
    assert_int_equal(gossip_lag_ms(g), 0);
}

static void a_member_that_dies_with_unsent_writes_causes_no_lag(void **state) {
    (void)state;
    start_far();
    beat(1, 10, NULL);
    beat(1, 1, "@1:1");
    for (int i = 0; i < 300; i++, run(100)) assert_int_equal(gossip_lag_ms(g), 0);
}

static void old_digests_from_a_stalled_link_do_not_end_the_lag(void **state) {
    (void)state;
    start_far();
    beat(1, 10, NULL);
    run(8000);
    digest_from(1, .ahead_ms = -8000);
    assert_in_range(gossip_lag_ms(g), 6000, 8000);
    beat(1, 1, NULL);
    assert_int_equal(gossip_lag_ms(g), 0);
}

static void a_clock_that_is_set_back_causes_no_lag(void **state) {
    (void)state;
    start_far();
    beat(1, 10, NULL);
    for (int i = 0; i < 30; i++, run(1000)) {
        digest_from(1, .ahead_ms = -50000);
        assert_int_equal(gossip_lag_ms(g), 0);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_copy_that_makes_progress_is_awaited_however_long_it_takes),
        puppet_test(a_new_node_does_not_serve_a_part_of_its_copy),
        puppet_test(a_copy_that_has_stalled_ends),
        puppet_test(a_time_that_the_user_has_set_counts_from_the_start),
        puppet_test(a_silent_far_member_is_awaited_until_it_is_down),
        puppet_test(a_node_with_a_region_waits_longer_for_a_connection),
        puppet_test(a_node_is_behind_from_a_partition_until_it_has_the_writes),
        puppet_test(a_dead_member_a_wrong_clock_and_digests_without_points_are_no_delay),
        puppet_test(lag_lasts_from_the_end_of_a_partition_until_the_writes_are_here),
        puppet_test(a_member_that_dies_with_unsent_writes_causes_no_lag),
        puppet_test(old_digests_from_a_stalled_link_do_not_end_the_lag),
        puppet_test(a_clock_that_is_set_back_causes_no_lag),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
