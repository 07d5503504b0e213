/* When a node has all that another one had: for the tokens of clients, and when it joins (gossip/services/tokens.c, points.c, joining.c). */
#include "gossip/services/catch_up.h"
#include "gossip_puppets.h"

static bool reaches_within(int node, uint64_t point, int64_t ms) {
    return gossip_reaches(g, &(struct gossip_token){id_of(node), point}, stage.now_us + ms * MS);
}
static bool reaches(int node, uint64_t point) { return reaches_within(node, point, 0); }

/* The first token of the node that is not reached. */
static uint64_t reached(int node) {
    uint64_t point = 0;
    while (point < 100 && reaches(node, point)) point++;
    return point;
}

static void the_next_digest_has_a_later_point_and_all_writes_before_a_token(void **state) {
    (void)state;
    struct gossip_token token;
    start_with(1);
    own_write(1, 1);
    assert_int_equal(gossip_token(g, 0, &token), STATUS_OK);
    assert_int_equal(token.point, stage.digest.point);
    assert_true(gossip_reaches(g, &token, 0));
    assert_false(reaches_within(1, 0, 1)); /* this sends a digest before the write has left */
    assert_int_equal(stage.digest.point, token.point + 1);
    assert_int_equal(stage.digest.own[1], 1);
}

static void a_digest_that_leaves_out_held_writes_has_no_point(void **state) {
    (void)state;
    start_with(1);
    run_until(1995);
    for (int i = 0; i < 2; i++) {
        own_write(1, 100000); /* the second one is held for 10 ms */
        tick();
    }
    run_until(2000);
    assert_int_equal(stage.digest.point, 0);
    digest_from(1, .flags = WANTS_ANSWER);
    assert_int_not_equal(stage.digest.point, 0);
    assert_int_equal(stage.digest.own[1], 2);
}

static void a_point_is_reached_when_its_writes_are_here_although_later_digests_have_more(void **state) {
    (void)state;
    start_with(2);
    digest_from(1, .point = 3);
    digest_from(1, .point = 5, .has = {"@1:1", "@1:1"});
    digest_from(1, .point = 7, .has = {"@1:2"});
    digest_from(1, .point = 6);
    assert_int_equal(reached(1), 3);
    write_arrives(1, 0, "k");
    assert_int_equal(reached(1), 3);
    write_arrives(1, 1, "k");
    assert_int_equal(reached(1), 5);
    write_arrives(1, 0, "k");
    assert_int_equal(reached(1), 7);
    digest_from(1, .point = 9, .since = 1, .reached = "@2:4"); /* the digest before it is missing */
    say_malformed(1, MESSAGE_DIGEST, "0 0 0 0 1 1 0 1000000 0 ' 9 1 2 @2:4");
    assert_int_equal(reached(1), 7);
    assert_int_equal(reached(2), 0);
}

static void the_points_that_a_member_has_reached_count_when_its_writes_are_here(void **state) {
    (void)state;
    start_with(1);
    digest_from(1, .point = 2, .has = {"@1:1"}, .reached = "@9:3");
    digest_from(1, .point = 3, .has = {"@1:2"}, .reached = "@9:4");
    write_arrives(1, 0, "k");
    assert_int_equal(reached(1), 2);
    assert_true(reached(9) < 4);
    write_arrives(1, 0, "k");
    run(11000); /* nobody has asked until the member is absent */
    assert_int_equal(reached(9), 4);
    watch(SENT(DIGEST));
    meet(2);
    expect("n2: digest whole @1:3 @9:4");
    digest_from(1, .point = 8, .has = {"@1:3", "@1:1"}, .reached = "@9:6");
    assert_int_equal(reached(9), 4);
}

static void a_node_that_starts_over_has_reached_nothing(void **state) {
    (void)state;
    struct gossip_token token;
    start_with(2);
    write_arrives(1, 0, "k");
    digest_from(1, .point = 3, .has = {"@1:1"});
    digest_from(2, .point = 3, .has = {"@1:1", "@2:1"});
    assert_int_equal(reached(1), 3);
    gossip_declared_gone(g, id_of(SELF));
    write_arrives(2, 1, "k");
    assert_int_equal(reached(1), 0);
    assert_int_equal(reached(2), 0);
    assert_int_equal(gossip_token(g, stage.now_us - 1, &token), STATUS_ERR_STALE);
    assert_int_equal(gossip_token(g, stage.now_us, &token), STATUS_ERR_STALE);
    assert_int_equal(gossip_token(g, stage.now_us + 1, &token), STATUS_OK);
}

static uint64_t awaited_member(struct catch_up *c) { return gossip_catch_up(g, c, g->now, stage.now_us); }

static void a_catch_up_ends_although_a_member_has_restarted_since_its_token(void **state) {
    (void)state;
    struct catch_up c = {0};
    start_with(1);
    assert_int_equal(awaited_member(&c), 1);
    run(3100);
    digest_from(1, .point = 3);
    assert_int_equal(awaited_member(&c), 1);
    assert_int_equal(c.tokens.len, sizeof(struct gossip_token));
    puppets.restarts[1]++;
    tell_of(1, 1, 2, 1, 0);
    set_link("n1", true);
    digest_from(1, .point = 1);
    assert_int_equal(awaited_member(&c), 1);
    digest_from(1, .point = 2);
    assert_int_equal(awaited_member(&c), 0);
    buf_fini(&c.tokens);
}

static void a_member_is_asked_again_after_four_round_trips_while_a_client_waits(void **state) {
    (void)state;
    start_with(2);
    digest_from(1, .point = 3);
    member(1)->ack_us = 5 * MS;
    watch(SENT(DIGEST) | WAKES | CALLS | TIMES);
    assert_true(gossip_may_sleep(g));
    assert_true(reaches_within(1, 2, 75));
    expect("");
    assert_false(reaches_within(1, 3, 75));
    assert_false(reaches_within(1, 3, 10));
    expect("0 n1: digest asks; 0 wake");
    tick();
    run(200);
    expect("25 n1: digest asks; 50 n1: digest asks");
    assert_false(reaches(1, 3));
    gossip_pause(g, true);
    assert_false(reaches_within(1, 3, 75));
    expect("");
}

static void a_flush_wakes_gossip_in_time_to_ask_again(void **state) {
    (void)state;
    config.flushed_by_writers = true;
    start_with(1);
    watch(WAKES);
    assert_true(gossip_may_sleep(g));
    assert_false(reaches_within(1, 3, 75));
    gossip_flush(g);
    expect("wake");
}

static void a_member_is_asked_until_it_has_told_the_latest_point_that_clients_want(void **state) {
    (void)state;
    start_with(1);
    assert_false(reaches_within(1, 50, 1)); /* this client gives up */
    run(1);
    assert_false(reaches_within(1, 3, 500));
    assert_false(reaches_within(1, 6, 500));
    assert_false(reaches_within(1, 4, 500));
    watch(SENT(DIGEST));
    digest_from(1);
    expect("");
    digest_from(1, .point = 6);
    expect("n1: digest asks");
    digest_from(1, .point = 7, .has = {"@1:1"});
    expect("");
    watch(SENT(DIGEST) | CALLS);
    run(100);
    expect("");
    write_arrives(1, 0, "k");
    tick();
    run(300);
    expect("acked");
}

static void one_call_makes_a_node_ask_for_3_s_at_most(void **state) {
    (void)state;
    start_with(1);
    run(1000);
    member(1)->ack_us = 200 * MS;
    watch(SENT(DIGEST));
    assert_false(reaches_within(1, 3, 60000));
    run(8000);
    assert_int_equal(count_in(take_events(), "asks"), 4); /* every 805 ms */
}

/* ------------------------------------------------------------------ joining */

static void start_joining(int members) {
    config.join = "seed";
    config.join_patience_ms = 20000;
    config.join_follows_progress = false;
    start_with(members);
}

static void joins_at(int64_t ms) {
    run_until(ms - 1);
    assert_false(gossip_has_joined(g));
    run_until(ms);
    assert_true(gossip_has_joined(g));
}

static void a_node_that_finds_nobody_waits_3_s_from_its_first_step(void **state) {
    (void)state;
    config.join = "seed";
    g = gossip_new(&config);
    stage.now_us += 5000 * MS;
    assert_false(gossip_has_joined(g)); /* the node has been loading */
    tick();
    run(2999);
    assert_false(gossip_has_joined(g));
    stage.now_us += MS;
    assert_true(gossip_has_joined(g));
}

static void a_process_that_stood_still_has_not_waited(void **state) {
    (void)state;
    config.join = "seed";
    g = gossip_new(&config);
    gossip_recovered(g, (struct bytes){0});
    tick();
    stage.now_us += 20000 * MS;
    assert_false(gossip_has_joined(g));
    tick();
    run(2999);
    assert_false(gossip_has_joined(g));
    run(1);
    assert_true(gossip_has_joined(g));
}

/* Its broadcast may overtake the whole vectors that it sends to a newcomer. */
static void the_news_of_a_member_do_not_tell_what_it_has(void **state) {
    (void)state;
    start_joining(1);
    digest_from(1, .point = 7, .since = 5);
    assert_false(gossip_has_joined(g));
    digest_from(1, .point = 8);
    assert_true(gossip_has_joined(g));
}

static void one_member_that_has_joined_is_enough(void **state) {
    (void)state;
    start_joining(3);
    digest_from(2, .point = 1, .joining = true, .flags = WANTS_ANSWER);
    assert_false(gossip_has_joined(g) || stage.digest.joined & 1);
    digest_from(1, .point = 1);
    digest_from(3, .point = 1, .has = {"@3:1"}, .flags = WANTS_ANSWER);
    assert_true(gossip_has_joined(g) && stage.digest.joined & 1);
    assert_int_equal(gossip_joining_left(g), 0);
}

static void nodes_that_start_together_wait_for_each_other_but_not_for_the_dead(void **state) {
    (void)state;
    start_joining(2);
    gossip_recovered(g, (struct bytes){0});
    say_table(1, "0 0 1 3 @3 'n3 1 1 %d @4 'n4 1 1 %d @5 'n5 1 0 0", ABSENT, LEFT);
    digest_from(1, .point = 1, .joining = true);
    assert_false(gossip_has_joined(g));
    digest_from(2, .point = 1, .joining = true);
    joins_at(2000); /* for two heartbeats, a link to node 3 might still show that nobody can dial this node (one_way.c) */
}

static void a_node_that_lacks_writes_waits_as_long_as_its_patience(void **state) {
    (void)state;
    start_joining(3);
    assert_int_equal(gossip_joining_left(g), 0);
    digest_from(1, .point = 1, .has = {"@1:1"});
    digest_from(2, .point = 1, .has = {"@1:1", "@2:1"});
    digest_from(3, .point = 1);
    assert_int_equal(gossip_joining_left(g), 2);
    puppets.talks[1] = true;
    joins_at(20000);
}

static void a_node_joins_although_the_others_go_on_writing(void **state) {
    (void)state;
    start_joining(1);
    digest_from(1, .point = 1, .has = {"@1:1"});
    write_arrives(1, 0, "k");
    digest_from(1, .point = 2, .has = {"@1:2"});
    assert_true(gossip_has_joined(g));
}

static void a_member_that_tells_no_point_is_judged_by_its_vectors(void **state) {
    (void)state;
    start_joining(1);
    say(1, MESSAGE_DIGEST, "0 0 0 0 1 1 1 1 0 1 @1:1 1000000 0 ' 0 1");
    assert_false(gossip_has_joined(g));
    write_arrives(1, 1, "k");
    assert_true(gossip_has_joined(g));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(the_next_digest_has_a_later_point_and_all_writes_before_a_token),
        puppet_test(a_digest_that_leaves_out_held_writes_has_no_point),
        puppet_test(a_point_is_reached_when_its_writes_are_here_although_later_digests_have_more),
        puppet_test(the_points_that_a_member_has_reached_count_when_its_writes_are_here),
        puppet_test(a_node_that_starts_over_has_reached_nothing),
        puppet_test(a_catch_up_ends_although_a_member_has_restarted_since_its_token),
        puppet_test(a_member_is_asked_again_after_four_round_trips_while_a_client_waits),
        puppet_test(a_flush_wakes_gossip_in_time_to_ask_again),
        puppet_test(a_member_is_asked_until_it_has_told_the_latest_point_that_clients_want),
        puppet_test(one_call_makes_a_node_ask_for_3_s_at_most),
        puppet_test(a_node_that_finds_nobody_waits_3_s_from_its_first_step),
        puppet_test(a_process_that_stood_still_has_not_waited),
        puppet_test(the_news_of_a_member_do_not_tell_what_it_has),
        puppet_test(one_member_that_has_joined_is_enough),
        puppet_test(nodes_that_start_together_wait_for_each_other_but_not_for_the_dead),
        puppet_test(a_node_that_lacks_writes_waits_as_long_as_its_patience),
        puppet_test(a_node_joins_although_the_others_go_on_writing),
        puppet_test(a_member_that_tells_no_point_is_judged_by_its_vectors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
