/* The cluster's time to the millisecond: which clocks count, what is passed on, and what is logged (gossip/members/time.c). */
#include "gossip_puppets.h"

#define WALL_MS_MAX (INT64_C(1) << 46)

/* Where the time is from, and how far four times are ahead of the true one: earliest, now, later, latest. */
#define expect_times(wanted) assert_string_equal(times(), wanted)

static const char *times(void) {
    return text_of("%s %d %d %d %d%s", time_from_text(gossip_time_from(g)), (int)(gossip_earliest_ms(g, stage.now_us) - true_ms()),
                   (int)(gossip_now(g, now(NULL)).wall_ms - true_ms()), (int)(gossip_later_ms(g, stage.now_us) - true_ms()),
                   (int)(gossip_latest_ms(g, stage.now_us) - true_ms()), gossip_removes_expired(g) ? "" : " hides");
}

static int64_t ahead_of(int node) { return info_of(node).clock_offset_ms + gossip_now(g, now(NULL)).wall_ms - true_ms(); }
static struct wire_writer table_with_clock(int sender, int node, int64_t wall_ms) {
    return with_sender_info(sender, message_of(MESSAGE_MEMBERS, text_of("0 0 0 0 1 @%d %" PRId64, node, wall_ms)));
}
static void tell_clock(int sender, int node, int64_t ahead_ms) { assert_true(is_taken(sender, table_with_clock(sender, node, true_ms() + ahead_ms))); }
static void answer(int node, uint64_t token, int64_t ahead_ms) { say(node, MESSAGE_CLOCK, "%" PRIu64 " %" PRId64, token, true_ms() + ahead_ms); }

/* A digest, and at once the answer to the question that it may cause. */
static void shows(int node, int64_t ahead_ms) {
    puppets.clock_token = 0;
    digest_from(node, .ahead_ms = ahead_ms);
    if (puppets.clock_token) answer(node, puppets.clock_token, ahead_ms);
}

static void a_node_alone_follows_its_clock_in_steps_of_more_than_10_ms(void **state) {
    (void)state;
    static const struct {
        int clock_ms, time_ms, steps;
    } rows[] = {{10, 0, 0}, {-10, 0, 0}, {11, 11, 0}, {1011, 1011, 0}, {2012, 2012, 1}, {0, 0, 2}};
    g = gossip_new(&config);
    expect_times("own 0 0 0 1000");
    tick();
    watch(LOG);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        stage.ahead_ms = rows[i].clock_ms;
        run(999);
        assert_int_equal(gossip_now(g, now(NULL)).wall_ms - true_ms(), i ? rows[i - 1].time_ms : 0);
        run(1);
        assert_int_equal(gossip_now(g, now(NULL)).wall_ms - true_ms(), rows[i].time_ms);
        assert_int_equal(g->stats.time_steps, rows[i].steps);
        assert_int_equal(ahead_of(SELF), rows[i].clock_ms);
    }
    expect("");
}

static void the_time_is_the_median_if_most_clocks_are_within_a_second_of_it(void **state) {
    (void)state;
    static const struct {
        int members, known, ahead_ms[4];
        const char *times;
    } rows[] = {
        {1, 0, {0}, "own 0 0 0 1000 hides"},
        {1, 1, {1000}, "majority 0 0 1000 2000"},
        {1, 1, {1001}, "undecided 0 0 1001 2001"},
        {1, 1, {-1000}, "majority -1000 -1000 0 1000"},
        {1, 1, {-1001}, "undecided -1001 -1001 0 1000"},
        {2, 1, {50}, "majority 0 0 50 1050"},
        {2, 2, {5000, -5000}, "undecided -5000 -5000 5000 6000"},
        {2, 2, {-5100, -5000}, "majority -5100 -5000 -5000 1000"},
        {2, 2, {9000, -50}, "majority -50 0 0 10000"},
        {3, 1, {50}, "undecided 0 0 50 1050 hides"},
        {3, 3, {5000, 5000, 0}, "undecided 0 0 5000 6000"},
        {3, 3, {300, -100, 200}, "majority -100 0 200 1300"},
        {4, 4, {7000, -9000, 7200, 7100}, "majority -9000 7000 7000 8200"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start_with(rows[i].members);
        run(1);
        for (int k = 0; k < rows[i].known; k++) shows(k + 1, rows[i].ahead_ms[k]);
        expect_times(rows[i].times);
        for (int k = 0; k < rows[i].members; k++) assert_int_equal(info_of(k + 1).clock_known, k < rows[i].known);
    }
}

static void a_clock_counts_when_it_is_heard_after_the_newest_member_was_found(void **state) {
    (void)state;
    start_with(1);
    run(100);
    meet(2);
    shows(1, -5000);
    run(100);
    shows(2, -5000);
    expect_times("undecided -5000 -5000 0 1000");
    shows(1, -5000);
    expect_times("majority -5000 -5000 -5000 1000");
    run(20000); /* both are down, and their time stays */
    expect_times("majority -5000 -5000 -5000 1000");
    for (int node = 1; node <= 2; node++) tell_of(node, node, 1, 1, LEFT);
    expect_times("own -5000 0 0 1000");
}

/* Member 2 may be this node's former id. */
static void a_told_clock_counts_only_beside_one_at_first_hand(void **state) {
    (void)state;
    start_with(2);
    run(100);
    tell_clock(1, 2, 0);
    expect_times("own 0 0 0 1000 hides");
    shows(1, -5000);
    expect_times("undecided -5000 -5000 0 1000");
}

static void shards_know_of_members_before_the_first_pass_over_expired_keys(void **state) {
    (void)state;
    struct shard *shard = puppets.shards[0];
    struct key_ref ref = shard_ref(shard, bytes_str("k"));
    start_with(1);
    run(1);
    shard_lock(shard);
    shard_set_until(shard, ref, bytes_str("v"), true_ms() + 1, true_ms());
    size_t removed = shard_expire_due(shard, true_ms() + 1, 0, 1, &(int64_t){0});
    shard_unlock(shard);
    assert_int_equal(removed, 0);
}

static void the_clock_of_a_member_that_is_down_only_counts_for_the_extremes(void **state) {
    (void)state;
    start_with(2);
    run(100);
    shows(1, -5000);
    puppets.talks[2] = true;
    run(10000);
    watch(SENT(MEMBERS) | CLOCKS);
    shows(2, -4900);
    expect_times("undecided -5000 -4900 0 1000");
    say_table(2, "1 0 0 0");
    expect("n2: table n2-4900");
    puppets.talks[2] = false;
    run(11000);
    expect_times("own -5000 0 0 1000 hides");
}

static void any_message_raises_a_clock_and_only_a_new_answer_lowers_it(void **state) {
    (void)state;
    start_with(1);
    digest_from(1, .ahead_ms = 500);
    digest_from(1, .ahead_ms = 700);
    digest_from(1, .ahead_ms = 690);
    assert_int_equal(puppets.clock_token, 0);
    digest_from(1, .ahead_ms = 20);
    run(30);
    answer(1, puppets.clock_token + 1, 20);
    answer(1, 1, 20);
    assert_int_equal(ahead_of(1), 700);
    answer(1, puppets.clock_token, 20);
    assert_int_equal(ahead_of(1), 50);
    answer(1, puppets.clock_token, -9000);
    run(1);
    puppets.messages--; /* a repeated frame */
    digest_from(1, .ahead_ms = 9000);
    assert_int_equal(ahead_of(1), 50);
    puppets.restarts[1]++; /* its machine keeps the clock */
    tell_of(1, 1, 2, 1, 0);
    assert_int_equal(ahead_of(1), 50);
}

static void others_tell_the_clock_of_a_member_that_has_not_told_it_for_20_s(void **state) {
    (void)state;
    start_with(2);
    puppets.talks[1] = puppets.talks[2] = true;
    tell_clock(1, 9, 100);
    tell_clock(1, 2, 5000);
    expect_times("undecided 0 0 5000 6000");
    digest_from(1, .ahead_ms = 30);
    watch(SENT(MEMBERS) | CLOCKS);
    say_table(1, "1 0 0 0");
    shows(2, 400);
    say_table(1, "1 0 0 0");
    expect("n1: table n1+30; n1: table n1+30 n2+400");
    run_until(19999);
    tell_clock(1, 2, 600);
    assert_int_equal(ahead_of(2), 400);
    run_until(20000);
    tell_clock(1, 2, 600);
    assert_int_equal(ahead_of(2), 600);
}

static void absurd_clocks_are_neither_sent_nor_taken(void **state) {
    (void)state;
    start_with(1);
    assert_false(is_taken(1, table_with_clock(1, 1, WALL_MS_MAX + 1)));
    say_malformed(1, MESSAGE_DIGEST, "0 0 0 0 1 1 0 %" PRId64 " 0 ' 0 1", WALL_MS_MAX + 1);
    assert_false(info_of(1).clock_known);
    for (int count = MEMBERS_MAX; count <= MEMBERS_MAX + 1; count++) {
        struct wire_writer w = message_of(MESSAGE_MEMBERS, text_of("0 0 0 0 %d", count));
        for (int i = 0; i < count; i++) put_items(&w, text_of("@9 %" PRId64, WALL_MS_MAX));
        assert_int_equal(is_taken(1, with_sender_info(1, w)), count == MEMBERS_MAX);
    }
    stage.ahead_ms = -2 * START_MS;
    run(1000);
    assert_int_equal(stage.digest.wall_ms, 0);
    stage.ahead_ms = WALL_MS_MAX;
    run(1000);
    assert_int_equal(stage.digest.wall_ms, WALL_MS_MAX);
}

#define OWN_CLOCK(how) "the clock of this node is " how " those of the other members: TTLs follow the cluster time"

static void a_wrong_clock_is_logged_when_it_has_changed_enough(void **state) {
    (void)state;
    static const struct {
        int ahead_ms;
        const char *line;
    } rows[] = {{1000, ""}, {2000, OWN_CLOCK("2.0 s ahead of")}, {3200, ""}, {3201, OWN_CLOCK("3.2 s ahead of")}, {-1100, OWN_CLOCK("1.1 s behind")},
                {-501, ""}, {-500, "the clock of this node agrees with those of the other members"}, {0, ""}};
    start_with(2);
    run(1);
    watch(LOG);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        digest_from(1);
        digest_from(2);
        stage.ahead_ms = rows[i].ahead_ms;
        run(1000);
        expect(rows[i].line);
    }
}

static void the_log_tells_how_the_time_is_found_and_when_it_jumps(void **state) {
    (void)state;
    start_with(2);
    puppets.talks[1] = puppets.talks[2] = true;
    watch(LOG);
    run(2000);
    expect("the clocks of 1 of 3 members are known: without a majority, expired keys are hidden and not removed");
    shows(1, -5000);
    run(2000);
    expect("the clocks of the members differ by 5.0 s, and no majority agrees: keys expire by the earlier one, and TTLs count from the later "
           "one; the cluster time is known: expired keys are removed again");
    digest_from(2);
    run(2000);
    expect("the clocks of the members agree, or a majority does");
    stage.ahead_ms = -5000;
    run(2000);
    expect("the clocks of most members were set 5.0 s back, and TTLs follow them");
    stage.ahead_ms = 0;
    run(2000);
    expect("the clocks of most members were set 5.0 s forward, and TTLs follow them");
}

static void a_node_that_leaves_tells_the_clocks_of_that_moment(void **state) {
    (void)state;
    start_with(1);
    digest_from(1, .ahead_ms = 30);
    watch(SENT(MEMBERS) | CLOCKS);
    stage.now_us += 500 * MS;
    gossip_leave(g, now(NULL));
    expect("n1: table n1+30");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_node_alone_follows_its_clock_in_steps_of_more_than_10_ms),
        puppet_test(the_time_is_the_median_if_most_clocks_are_within_a_second_of_it),
        puppet_test(a_clock_counts_when_it_is_heard_after_the_newest_member_was_found),
        puppet_test(a_told_clock_counts_only_beside_one_at_first_hand),
        puppet_test(shards_know_of_members_before_the_first_pass_over_expired_keys),
        puppet_test(the_clock_of_a_member_that_is_down_only_counts_for_the_extremes),
        puppet_test(any_message_raises_a_clock_and_only_a_new_answer_lowers_it),
        puppet_test(others_tell_the_clock_of_a_member_that_has_not_told_it_for_20_s),
        puppet_test(absurd_clocks_are_neither_sent_nor_taken),
        puppet_test(a_wrong_clock_is_logged_when_it_has_changed_enough),
        puppet_test(the_log_tells_how_the_time_is_found_and_when_it_jumps),
        puppet_test(a_node_that_leaves_tells_the_clocks_of_that_moment),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
