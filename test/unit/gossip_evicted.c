/* Evicted values: whom a node asks for them and when, what it answers, and on whom it relies when it evicts (gossip/fetch/fetch.c, elsewhere.c).
 * The numbers of SEEK, and lost keys, are in gossip_lost.c. */
#include "lattice/cache/state.h" /* to see which writes a shard believes to be elsewhere */

#include "gossip_puppets.h"

#define NO_LIMIT "18446744073709551615"
#define DROPS " 18446744073709551615 " /* in MAXMEMORY, before whether some node has dropped a value */

static uint64_t key; /* the hash of a key of shard 1 that node 9 wrote, and that is evicted here */

static void on_fetched(void *arg) { (void)arg, event(CALLS, "fetched"); }

static void start_evicted(int members) {
    struct vclock held = {0};
    struct rng rng;
    config.fetched = on_fetched;
    puppets.hides_seek_numbers = true;
    start_with(members);
    key = write_arrives(9, 1, "k");
    rng_seed(&rng, 1);
    vclock_raise(&held, index_of(9), 1);
    shard_lock(puppets.shards[1]);
    shard_set_elsewhere(puppets.shards[1], &held);
    assert_int_equal(shard_evict(puppets.shards[1], &(struct eviction){.how = EVICT_VALUES, .all_sizes = true}, &rng, 1000, true_ms()), 1);
    shard_unlock(puppets.shards[1]);
    vclock_fini(&held);
    watch(SENT(SEEK) | CALLS);
}

static bool want(uint64_t hash) {
    bool runs = gossip_fetch(g, 1, hash, stage.now_us);
    tick();
    return runs;
}

static const char *asked(int node) { return text_of("n%d: seek 2 %" PRIu64 " 0", node, key); }

static void answer(int node, bool has) {
    struct wire_writer w = message_of(MESSAGE_HELD, text_of("%" PRIu64 " 2 %" PRIu64, g->services->fetches.number, key));
    shard_write_held(has ? puppets.theirs[9][1] : puppets.shards[1], &w, key);
    wire_u64(&w, 0);
    deliver(node, w, 1, true);
}

static void the_nearest_member_is_asked_first_and_the_next_one_if_it_has_nothing(void **state) {
    (void)state;
    start_evicted(0);
    meet_in(8, "us");
    for (int node = 1; node <= 4; node++) meet(node);
    meet(6);
    set_link("n4", false);
    tell_of(6, 6, 1, 1, LEFT);
    member(1)->ack_us = 200, member(2)->ack_us = 100, member(3)->ack_us = 300;
    assert_true(gossip_fetch(g, 1, key, stage.now_us));
    gossip_flush(g);
    static const int order[] = {2, 1, 3, 8};
    for (int i = 0; i < 4; i++) {
        expect(i < 3 ? asked(order[i]) : ""); /* another region is asked by WANT, when no near member is awaited */
        assert_int_equal(g->stats.fetches_sent, i + 1);
        assert_true(want(key));
        answer(order[i], i == 3);
    }
    expect("fetched");
    run(100);
    expect("");
    assert_int_equal(g->stats.fetches_sent, 4);
    assert_int_equal(g->stats.fetches_answered, 1);
    assert_int_equal(g->services->fetches.open.account.bytes, 0);
    assert_int_equal(stage.due_us, START_US + 200 * MS); /* it does not look every few milliseconds any more */
}

static void a_value_that_all_members_lack_is_not_asked_for_again_for_a_second(void **state) {
    (void)state;
    start_evicted(0);
    for (int node = 11; node <= 19; node++) meet(node);
    assert_true(want(key));
    static const int waves[] = {1, 1, 2, 4, 1, 0, 0, 0, 0}; /* how many are asked before each answer */
    for (int i = 0, next = 11; i < 9; i++) {
        const char *wave = "";
        for (int k = 0; k < waves[i]; k++) wave = text_of("%s%s%s", wave, k ? "; " : "", asked(next++));
        expect(wave);
        answer(11 + i, false);
    }
    expect("fetched");
    assert_false(g->services->fetches.any_wanted);
    run_until(999);
    assert_false(want(key));
    expect("");
    run_until(1000);
    for (int client = 0; client < 2; client++) assert_true(gossip_fetch(g, 1, key, stage.now_us));
    tick();
    expect(asked(11));
}

static void a_value_that_comes_before_the_question_has_left_is_not_asked_for(void **state) {
    (void)state;
    start_evicted(1);
    assert_true(gossip_fetch(g, 1, key, stage.now_us));
    answer(1, true);
    tick();
    expect("fetched");
    assert_false(g->services->fetches.any_wanted);
}

static void silent_members_are_asked_in_rounds_that_take_twice_as_long_each(void **state) {
    (void)state;
    start_evicted(2);
    watch(SENT(SEEK) | CALLS | TIMES);
    assert_true(want(7));
    run(5);
    expect("0 n1: seek 2 7 0; 5 n2: seek 2 7 0");
    for (int round = 0; round < 10; round++) {
        assert_true(want(7));
        run(5 << (round < 7 ? round : 7));
        expect(text_of("%" PRId64 " n1: seek 2 7 0; %" PRId64 " n2: seek 2 7 0", elapsed_ms(), elapsed_ms()));
    }
}

static void a_distant_member_gets_four_round_trips_but_2_s_at_most(void **state) {
    (void)state;
    start_evicted(1);
    member(1)->ack_us = 300 * MS;
    watch(SENT(SEEK) | CALLS | TIMES);
    for (int i = 0; i < 4; i++, run(1000)) assert_true(want(7));
    expect("0 n1: seek 2 7 0; 1205 n1: seek 2 7 0; 3205 n1: seek 2 7 0");
    set_link("n1", false);
    run(2000);
    expect("5205 fetched");
}

static void a_late_refusal_does_not_cut_short_the_wait_for_the_last_member(void **state) {
    (void)state;
    start_evicted(3);
    assert_true(want(key));
    run(5);
    expect(text_of("%s; %s", asked(1), asked(2)));
    answer(1, false);
    expect(asked(3));
    answer(2, false);
    run(4);
    expect("");
    run(1); /* only the silent one is asked again */
    expect(asked(3));
}

static void a_repeated_refusal_does_not_stand_for_a_silent_member(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(want(key));
    answer(1, false);
    answer(1, false);
    run(5);
    expect(text_of("%s; %s; %s", asked(1), asked(2), asked(2)));
    assert_true(want(key));
    answer(2, true);
    expect("fetched");
}

static void a_refusal_of_an_earlier_round_does_not_stand_for_a_silent_member(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(want(key));
    run(10);
    expect(text_of("%s; %s; %s; %s", asked(1), asked(2), asked(1), asked(2)));
    answer(2, false);
    run(10);
    answer(2, false);
    run(20);
    expect(text_of("%s; %s", asked(1), asked(1)));
    assert_true(want(key));
}

static void the_last_refusal_may_be_late(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(want(key));
    run(5);
    watch(SENT(SEEK) | CALLS | TIMES);
    answer(2, false);
    answer(1, false);
    run(100);
    expect("5 fetched");
}

static void a_silent_member_is_given_up_2_s_after_the_last_client_asked(void **state) {
    (void)state;
    for (int late_ms = 0; late_ms < 2; late_ms++) {
        if (late_ms) begin_anew();
        start_evicted(2);
        member(1)->ack_us = member(2)->ack_us = 400 * MS;
        assert_true(want(key));
        run_until(500);
        assert_true(want(key));
        run_until(2500 + late_ms);
        watch(SENT(SEEK) | CALLS);
        answer(2, false);
        run(100);
        expect(late_ms ? "fetched" : "");
        assert_int_equal(want(key), !late_ms);
    }
}

static void keys_for_one_member_share_a_message(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(gossip_fetch(g, 1, 7, stage.now_us));
    assert_true(want(8));
    const char *events = take_events();
    assert_true(!strcmp(events, "n1: seek 2 7 2 8 0") || !strcmp(events, "n1: seek 2 8 2 7 0"));
    stage.now_us += 5 * MS;
    assert_true(want(9));
    events = take_events();
    assert_true(strstr(events, "n1: seek 2 9 0") && strstr(events, "n2: seek") && strstr(events, " 2 7 ") && strstr(events, " 2 8 "));
}

static void at_most_4096_values_are_wanted_and_old_failures_are_forgotten(void **state) {
    (void)state;
    start_evicted(1);
    set_link("n1", false); /* it may have the values, so they are not lost */
    for (uint64_t i = 1; i <= 4097; i++) assert_true(gossip_fetch(g, 0, i * UINT64_C(0x9e3779b97f4a7c15), stage.now_us)); /* the last client waits */
    assert_int_equal(g->services->fetches.open.table.count, 4096);
    tick();
    expect("fetched");
    stage.now_us += 995 * MS;
    run(0);
    run(5);
    assert_int_equal(g->services->fetches.open.table.count, 4096);
    run(5);
    assert_int_equal(g->services->fetches.open.account.bytes, 0);
}

static void answers_are_cut_into_messages_of_about_64_kb(void **state) {
    (void)state;
    start_evicted(1);
    uint64_t large = set_key(puppets.shards[0], "large", 40000);
    watch(SENT(HELD));
    say(1, MESSAGE_SEEK, "1 0");
    say(1, MESSAGE_SEEK, "1 1 7 2 8 0");
    expect("n1: held 1 1 7 0 1 0 1 2 8 0 1 1 1 0");
    say(1, MESSAGE_SEEK, "1 1 %" PRIu64 " 0", large);
    const char *one = take_events() + strlen("n1: held 1");
    one = text_of("%.*s", (int)strlen(one) - 2, one);
    assert_non_null(strstr(one, "#4000"));
    say(1, MESSAGE_SEEK, "1 1 %" PRIu64 " 1 %" PRIu64 " 2 8 0", large, large);
    expect(text_of("n1: held 1%s%s 0; n1: held 1 2 8 0 1 0 1 0", one, one));
}

static void a_shard_that_a_slow_script_has_is_skipped(void **state) {
    (void)state;
    start_evicted(1);
    assert_true(want(key));
    watch(SENT(HELD) | CALLS);
    set_slow(1, true);
    say(1, MESSAGE_SEEK, "1 2 8 1 7 0");
    answer(1, true);
    set_slow(1, false);
    expect("n1: held 1 1 7 0 0 0");
    answer(1, true);
    expect("fetched");
}

static void malformed_fetches_and_answers_are_refused(void **state) {
    (void)state;
    start_evicted(1);
    watch(SENT(HELD) | SENT(MAXMEMORY) | CALLS);
    say_malformed(1, MESSAGE_SEEK, "1 3 7 0");
    say_malformed(1, MESSAGE_SEEK, "1 1");
    say_malformed(1, MESSAGE_HELD, "1 3 7 0 0");
    say_malformed(1, MESSAGE_HELD, "1 1 7 'x 0");
    say_malformed(1, MESSAGE_HELD, "1 1 7 99 0");
    say_malformed(1, MESSAGE_MAXMEMORY, "1 1 'x");
    expect("");
}

/* --------------------------------------------------------------------- room */

static void a_node_tells_the_least_room_that_it_ever_had(void **state) {
    (void)state;
    start_with(1);
    watch(SENT(MAXMEMORY) | WAKES | TIMES);
    say(1, MESSAGE_MAXMEMORY, "100 0 0 0" DROPS "0");
    say(1, MESSAGE_MAXMEMORY, "100 1 0 0" DROPS "0");
    run_until(1050);
    expect("0 n1: room " NO_LIMIT " 0 0 0" DROPS "0");
    for (int i = 0; i < 2; i++) {
        assert_true(gossip_may_sleep(g));
        gossip_evicts(g, 500);
        expect(i ? "" : "1050 wake");
        say(1, MESSAGE_MAXMEMORY, "100 1 0 0" DROPS "0");
        expect(i ? "" : "1050 all: room 500 1 0 0" DROPS "0");
    }
    gossip_awake(g);
    puppets.talks[1] = true;
    gossip_evicts(g, 300);
    gossip_evicts(g, 900);
    gossip_too_small(g, true);
    run_until(3100);
    digest_from(1, .has = {"@1:1"});
    expect("2050 all: room 300 1 1 0" DROPS "0; 3050 all: room 300 1 1 0" DROPS "0");
}

static void drops_are_passed_on_once(void **state) {
    (void)state;
    start_with(1);
    watch(SENT(MAXMEMORY));
    say(1, MESSAGE_MAXMEMORY, NO_LIMIT " 0 0 0");
    say(1, MESSAGE_MAXMEMORY, "100 0 0 0" DROPS "0");
    assert_false(gossip_has_met_drops(g));
    say(1, MESSAGE_MAXMEMORY, "100 0 0 0" DROPS "1");
    say(1, MESSAGE_MAXMEMORY, "100 0 0 0" DROPS "0");
    assert_true(gossip_has_met_drops(g));
    run_until(1050);
    expect("n1: room " NO_LIMIT " 0 0 0" DROPS "1");
}

static void a_member_is_too_small_for_3_s_after_it_said_so(void **state) {
    (void)state;
    start_with(2);
    for (int node = 1; node <= 2; node++) say(node, MESSAGE_MAXMEMORY, "100 0 1 0");
    say(2, MESSAGE_MAXMEMORY, "100 0 0 0");
    run(2999);
    assert_true(info_of(1).too_small);
    assert_false(info_of(2).too_small);
    run(1);
    assert_false(info_of(1).too_small);
}

static uint64_t elsewhere(uint32_t shard, int node) { return vclock_get(&cache_of(puppets.shards[shard])->elsewhere, index_of(node)); }

static void a_node_relies_on_those_with_more_room_and_the_largest_ones_on_all(void **state) {
    (void)state;
    static const int nodes[] = {2, 8};
    static const struct {
        int room[2], flags; /* 0: not told; -1: no limit. This node has 500 */
        bool relied_on[2];
        enum company company;
    } rows[] = {
        {{501, 499}, 0, {true, false}, COMPANY_HEARD},   {{499, 501}, 0, {false, true}, COMPANY_HEARD},
        {{500, 500}, 0, {true, true}, COMPANY_LARGEST}, {{499, 500}, 0, {true, true}, COMPANY_LARGEST},
        {{499, 0}, 0, {false, false}, COMPANY_HEARD},    {{501, 501}, LACKS_VALUES, {true, true}, COMPANY_HEARD}, /* all evict */
        {{501, -1}, 0, {true, true}, COMPANY_HEARD},     {{501, -1}, LACKS_VALUES, {false, false}, COMPANY_HEARD},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start();
        tell_of(3, 3, 1, 1, LEFT);
        for (int k = 0; k < 2; k++) {
            meet(nodes[k]);
            if (rows[i].room[k]) say(nodes[k], MESSAGE_MAXMEMORY, "%" PRIu64 " 0 0 0", (uint64_t)rows[i].room[k]);
            digest_from(nodes[k], .flags = rows[i].flags, .has = {NULL, k ? "@11:7" : "@10:7"});
            assert_int_equal(elsewhere(1, 10 + k), 0);
        }
        gossip_evicts(g, 500);
        if (rows[i].room[1] < 0) say(nodes[1], MESSAGE_MAXMEMORY, NO_LIMIT " 0 0 0");
        tick();
        assert_int_equal(gossip_company(g), rows[i].company);
        for (int k = 0; k < 2; k++) {
            assert_int_equal(elsewhere(0, nodes[k]), rows[i].relied_on[k] ? DOT_COUNTER_MAX : 0);
            assert_int_equal(elsewhere(1, 10 + k), rows[i].relied_on[k] ? 7 : 0);
            digest_from(nodes[k], .flags = rows[i].flags, .has = {NULL, k ? "@11:9" : "@10:9"});
            assert_int_equal(elsewhere(1, 10 + k), rows[i].relied_on[k] ? 9 : 0);
        }
    }
}

static void a_node_judges_itself_by_the_most_room_that_it_ever_had(void **state) {
    (void)state;
    start_with(2);
    say(1, MESSAGE_MAXMEMORY, "600 0 0 0");
    say(2, MESSAGE_MAXMEMORY, NO_LIMIT " 0 0 0");
    gossip_evicts(g, 700);
    gossip_evicts(g, 500);
    tick();
    assert_int_equal(elsewhere(0, 2), 0); /* it may have got a limit, too */
    say(2, MESSAGE_MAXMEMORY, NO_LIMIT " 0 0 0");
    tick();
    assert_int_equal(elsewhere(0, 1), 0);
    assert_int_equal(elsewhere(0, 2), DOT_COUNTER_MAX);
}

static void a_node_that_is_cut_off_goes_by_what_it_heard_last(void **state) {
    (void)state;
    config.join = "seed";
    start();
    gossip_evicts(g, 500);
    tick();
    assert_int_equal(gossip_company(g), COMPANY_UNKNOWN);
    run(3000);
    assert_int_equal(gossip_company(g), COMPANY_ALONE);
    meet(1);
    say(1, MESSAGE_MAXMEMORY, "600 0 0 0");
    run(12000);
    assert_int_equal(gossip_company(g), COMPANY_CUT_OFF);
    assert_int_equal(elsewhere(1, 1), DOT_COUNTER_MAX);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(the_nearest_member_is_asked_first_and_the_next_one_if_it_has_nothing),
        puppet_test(a_value_that_all_members_lack_is_not_asked_for_again_for_a_second),
        puppet_test(a_value_that_comes_before_the_question_has_left_is_not_asked_for),
        puppet_test(silent_members_are_asked_in_rounds_that_take_twice_as_long_each),
        puppet_test(a_distant_member_gets_four_round_trips_but_2_s_at_most),
        puppet_test(a_late_refusal_does_not_cut_short_the_wait_for_the_last_member),
        puppet_test(a_repeated_refusal_does_not_stand_for_a_silent_member),
        puppet_test(a_refusal_of_an_earlier_round_does_not_stand_for_a_silent_member),
        puppet_test(the_last_refusal_may_be_late),
        puppet_test(a_silent_member_is_given_up_2_s_after_the_last_client_asked),
        puppet_test(keys_for_one_member_share_a_message),
        puppet_test(at_most_4096_values_are_wanted_and_old_failures_are_forgotten),
        puppet_test(answers_are_cut_into_messages_of_about_64_kb),
        puppet_test(a_shard_that_a_slow_script_has_is_skipped),
        puppet_test(malformed_fetches_and_answers_are_refused),
        puppet_test(a_node_tells_the_least_room_that_it_ever_had),
        puppet_test(drops_are_passed_on_once),
        puppet_test(a_member_is_too_small_for_3_s_after_it_said_so),
        puppet_test(a_node_relies_on_those_with_more_room_and_the_largest_ones_on_all),
        puppet_test(a_node_judges_itself_by_the_most_room_that_it_ever_had),
        puppet_test(a_node_that_is_cut_off_goes_by_what_it_heard_last),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
