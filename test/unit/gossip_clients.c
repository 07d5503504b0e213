/* Messages that a node sends to peers for its clients: missing keys, subscribers, published messages, and keys that clients wait for
 * (gossip/services/asks.c, census.c, posts.c, awaited.c). */
#include "gossip_puppets.h"
#include "lattice/values/past.h"

/* Members 1 to 3 can answer. Of three more, one is suspect, one has no connection, and one has left. */
static void start_mixed(void) {
    start();
    meet(6);
    run(4000);
    for (int node = 1; node <= 4; node++) meet(node);
    set_link("n4", false);
    meet(7);
    tell_of(7, 7, 1, 1, LEFT);
}

/* ------------------------------------------------------------- missing keys */

static const char *outcome(const struct question *q) {
    struct bytes key = bytes_str("unset");
    struct gossip_token by = {{99, 99}, 99};
    struct wire_reader r;
    bool ended = gossip_told(g, q, &key, &by);
    if (!key.len) return ended ? "nothing" : "open";
    assert_true(ended && gossip_told_open(g, key, &r));
    uint64_t first = wire_read_u64(&r);
    wire_close(&r);
    return text_of("%d from %d at %d", (int)first, (int)by.of.node, (int)by.point);
}

static void a_question_goes_once_to_the_members_that_can_answer_in_time(void **state) {
    (void)state;
    start_mixed();
    for (int node = 1; node <= 3; node++) member(node)->ack_us = 100 * node;
    watch(SENT(ASK) | CALLS);
    struct question *a = gossip_ask(g, 0, 70, 200), *b = gossip_ask(g, 1, 80, 199);
    gossip_flush(g);
    expect("n1: ask 2 2 80 1 1 70 0 0; n2: ask 1 1 70 0 0");
    assert_false(g->services->asks.waiting);
    struct question *c = gossip_ask(g, 1, 90, 99);
    gossip_flush(g);
    expect("acked");
    assert_string_equal(outcome(a), "open");
    assert_string_equal(outcome(c), "nothing");
    assert_int_equal(g->stats.asks_sent, 3);
    gossip_ask_end(g, b);
    gossip_ask_end(g, a);
    gossip_ask_end(g, c);
    say(1, MESSAGE_TOLD, "1 1 1");
    expect("");
}

static void a_question_ends_with_the_first_member_that_has_the_key_or_the_last_that_has_not(void **state) {
    (void)state;
    struct wire_reader r;
    start_mixed();
    struct question *a = gossip_ask(g, 0, 70, 100), *b = gossip_ask(g, 0, 80, 100);
    tick();
    watch(CALLS);
    say(3, MESSAGE_TOLD, "1 10 0");
    say(3, MESSAGE_TOLD, "1 10 41"); /* it has answered already */
    say(1, MESSAGE_TOLD, "1 10 0");
    say(4, MESSAGE_TOLD, "1 10 41"); /* it was not asked */
    say_malformed(2, MESSAGE_TOLD, "1 10");
    expect("");
    say(2, MESSAGE_TOLD, "1 10 0");
    expect("acked");
    say(2, MESSAGE_TOLD, "2 20 42");
    say(1, MESSAGE_TOLD, "2 30 43");
    expect("acked");
    assert_string_equal(outcome(a), "nothing");
    assert_string_equal(outcome(b), "42 from 2 at 20");
    assert_int_equal(g->stats.asks_found, 1);
    assert_false(gossip_told_open(g, bytes_str("garbage"), &r));
    gossip_ask_end(g, a);
    gossip_ask_end(g, b);
}

static void a_member_that_has_a_large_key_is_asked_again_if_nobody_sends_it(void **state) {
    (void)state;
    start_with(2);
    struct question *q = gossip_ask(g, 0, 70, 100);
    tick();
    watch(SENT(ASK));
    say(2, MESSAGE_TOLD, "0 1 1 0");
    say_malformed(1, MESSAGE_TOLD, "0 1");
    expect("");
    say(1, MESSAGE_TOLD, "0 1 1 0");
    expect("n2: ask 2 1 70 0 0");
    say(2, MESSAGE_TOLD, "2 20 42");
    assert_string_equal(outcome(q), "42 from 2 at 20");
    gossip_ask_end(g, q);
}

static void a_key_above_the_limit_is_sent_only_by_its_writer(void **state) {
    (void)state;
    start_with(2);
    uint64_t own = set_key(puppets.shards[1], "own", 3), other = write_arrives(2, 1, "other");
    watch(SENT(TOLD));
    say(1, MESSAGE_ASK, "7 2 %" PRIu64 " 8 2 99 0 5", other);
    expect("n1: told 0 7 1 8 0 0");
    say(1, MESSAGE_ASK, "9 2 %" PRIu64 " 0 5", own);
    assert_non_null(strstr(take_events(), "'own"));
}

static void each_question_is_answered_with_the_key_or_with_nothing(void **state) {
    (void)state;
    start_with(1);
    uint64_t key = set_key(puppets.shards[1], "key", 3);
    watch(SENT(TOLD));
    say(1, MESSAGE_ASK, "7 1 %" PRIu64 " 8 2 99 0 0", key);
    expect("n1: told 0 7 0 8 0 0");
    say(1, MESSAGE_ASK, "9 2 %" PRIu64 " 0 0", key);
    assert_non_null(strstr(take_events(), "'key"));
    set_slow(1, true);
    say(1, MESSAGE_ASK, "9 2 %" PRIu64 " 0 0", key);
    set_slow(1, false);
    expect("n1: told 0 9 0 0");
    say_malformed(1, MESSAGE_ASK, "7 0 99 0 0");
    say_malformed(1, MESSAGE_ASK, "7 3 99 0 0");
    say_malformed(1, MESSAGE_ASK, "7 1 99 0");
    say_malformed(1, MESSAGE_ASK, "7 1");
    expect("");
}

/* -------------------------------------------------------------- subscribers */

/* Returns the number of the census. */
static uint64_t begin_census(bool sharded, struct census **census) {
    uint64_t number = 0;
    watch(SENT(COUNT) | CALLS);
    assert_int_equal(gossip_census(g, sharded, (struct bytes[]){bytes_str("a"), bytes_str("bc")}, 2, census), STATUS_OK);
    const char *events = take_events();
    assert_int_equal(sscanf(events, "n1: count %" SCNu64, &number), 1);
    const char *message = text_of("count %" PRIu64 " %d 2 'a 'bc", number, 1 + sharded);
    assert_string_equal(events, text_of("n1: %s; n2: %s; n3: %s", message, message, message));
    return number;
}

static const char *counted(const struct census *census) {
    uint64_t sums[2] = {99, 99};
    bool ended = gossip_census_ended(g, census, sums);
    return text_of("%d %d%s", (int)sums[0], (int)sums[1], ended ? "" : " so far");
}

static void a_census_adds_up_one_answer_of_each_member(void **state) {
    (void)state;
    struct census *a, *b;
    start_mixed();
    uint64_t first = begin_census(false, &a), second = begin_census(true, &b);
    static const int senders[] = {3, 3, 1, 1, 4};
    for (int i = 0; i < 5; i++) say(senders[i], MESSAGE_COUNTED, "%" PRIu64 " 2 1 10", first);
    say_malformed(1, MESSAGE_COUNTED, "%" PRIu64 " 1 7", second);
    assert_string_equal(counted(a), "2 20 so far");
    assert_string_equal(counted(b), "0 0 so far");
    expect("");
    say(2, MESSAGE_COUNTED, "%" PRIu64 " 2 3 4", first);
    expect("acked");
    assert_string_equal(counted(a), "5 24");
    gossip_census_free(g, a);
    gossip_census_free(g, b);
    for (int node = 2; node <= 3; node++) say(node, MESSAGE_COUNTED, "%" PRIu64 " 2 1 1", second);
    expect("");
}

static void the_channels_of_a_census_take_a_megabyte_at_most(void **state) {
    (void)state;
    struct census *census;
    struct bytes channels[] = {filler((1 << 20) - 2 * sizeof(struct bytes) - 1), bytes_str("ab")};
    start();
    assert_int_equal(gossip_census(g, false, channels, 2, &census), STATUS_ERR_TOO_LARGE);
    channels[1].len--;
    assert_int_equal(gossip_census(g, false, channels, 2, &census), STATUS_OK);
    assert_string_equal(counted(census), "0 0");
    gossip_census_free(g, census);
}

static uint64_t subscribers_of(void *self, bool sharded, struct bytes channel) { return (void)self, channel.len + (sharded ? 10 : 0); }

static void a_census_is_answered_unless_it_is_malformed(void **state) {
    (void)state;
    config.subscribers = subscribers_of;
    start_with(1);
    watch(SENT(COUNTED));
    say(1, MESSAGE_COUNT, "7 1 2 'a 'bcd");
    say(1, MESSAGE_COUNT, "8 2 1 'a");
    say_malformed(1, MESSAGE_COUNT, "9 0 1 'a");
    say_malformed(1, MESSAGE_COUNT, "9 3 1 'a");
    say_malformed(1, MESSAGE_COUNT, "9 1 2 'a");
    expect("n1: counted 7 2 1 3; n1: counted 8 1 11");
}

/* ------------------------------------------------------- published messages */

static enum status post(bool sharded, const char *channel, size_t len) { return gossip_post(g, &(struct post){sharded, bytes_str(channel), filler(len)}); }

static void on_posted(void *self, const struct post *p) {
    (void)self;
    event(CALLS, "%s%.*s=%.*s", p->sharded ? "shard " : "", (int)p->channel.len, (const char *)p->channel.data, (int)p->text.len, (const char *)p->text.data);
}

static void messages_leave_in_numbered_batches_of_about_64_kb(void **state) {
    (void)state;
    start_with(1);
    watch(SENT(POSTS));
    assert_int_equal(post(false, "a", 40000), STATUS_OK);
    assert_int_equal(post(true, "b", 40000), STATUS_OK);
    assert_int_equal(post(false, "", 2), STATUS_OK);
    assert_int_equal(post(false, "c", 0), STATUS_OK);
    gossip_flush(g);
    expect("all: posts 1 1 'a #40000 2 'b #40000 0 ' 1 100000000 1; all: posts 2 1 ' 'vv 1 'c ' 0 ' 1 100000000 2");
    set_link("n1", false);
    assert_int_equal(post(false, "lost", 1), STATUS_OK);
    run(200);
    expect("");
    assert_int_equal(g->stats.posts_sent, 4);
}

static void the_queue_of_messages_holds_16_mb(void **state) {
    (void)state;
    size_t quarter = GOSSIP_POST_BYTES_MAX - sizeof(struct post) - 2 * sizeof(void *);
    start();
    assert_int_equal(post(false, "a", GOSSIP_POST_BYTES_MAX), STATUS_ERR_TOO_LARGE);
    assert_int_equal(post(false, "", GOSSIP_POST_BYTES_MAX), STATUS_OK); /* nobody is there, so it does not wait */
    tell_of(1, 1, 1, 1, 0);
    assert_int_equal(post(false, "a", 1), STATUS_OK);
    run(200);
    for (int i = 0; i < 4; i++) assert_int_equal(post(false, "", quarter), STATUS_OK);
    assert_int_equal(post(false, "", 0), STATUS_ERR_BUSY);
    gossip_pause(g, true); /* they are still there when the node ends */
}

static void messages_wait_until_a_peer_confirms_earlier_ones(void **state) {
    (void)state;
    start_with(1);
    while (g->stats.broadcasts_sent < WINDOW_FRAMES - MESSAGE_FRAMES_MAX - 1) {
        gossip_request_acks(g);
        tick();
    }
    watch(SENT(POSTS));
    assert_int_equal(post(false, "a", 70000), STATUS_OK);
    assert_int_equal(post(false, "b", 1), STATUS_OK);
    tick();
    expect("all: posts 1 1 'a #70000 0 ' 1 100000000 1; n1: posts 0 0 ' 1 100000000 1");
    say(1, MESSAGE_TAKEN, "200");
    expect("all: posts 2 1 'b 'v 0 ' 1 100000000 2");
}

static void only_batches_that_are_newer_than_all_before_reach_subscribers(void **state) {
    (void)state;
    config.posted = on_posted;
    start_with(1);
    watch(CALLS);
    say(1, MESSAGE_POSTS, "3 1 'a 'x 2 'b 'y 0"); /* without further fields, as from release 0.5.0, which repeats no batch */
    say(1, MESSAGE_POSTS, "3 1 'a 'again 0");
    say(1, MESSAGE_POSTS, "2 1 'a 'late 0");
    say_malformed(1, MESSAGE_POSTS, "'x");
    say_malformed(1, MESSAGE_POSTS, "4 3 'a 'x 0");
    say_malformed(1, MESSAGE_POSTS, "5 1 'a");
    say_malformed(1, MESSAGE_POSTS, "6 4 ' 'zz 0"); /* a mark for a shard that does not exist */
    say_malformed(1, MESSAGE_POSTS, "7 5 ' 'z 0");
    say_malformed(1, MESSAGE_POSTS, "8 6 ' ' 0");
    puppets.restarts[1] = 1; /* an old table of another process is repeated, and the living one outbids it */
    tell_of(1, 1, 2, 1, 0);
    puppets.restarts[1] = 0;
    tell_of(1, 1, 3, 1, 0);
    say(1, MESSAGE_POSTS, "3 1 'a 'again 0");
    puppets.restarts[1] = 2;
    tell_of(1, 1, 4, 1, 0);
    say(1, MESSAGE_POSTS, "1 1 'a 'new 0");
    expect("a=x; shard b=y; a=new");
    assert_int_equal(g->stats.posts_received, 3);
    assert_int_equal(g->stats.posts_late, 3);
}

/* A node drops the record of a retired process, and with it the number of its last batch. */
static void a_repeated_batch_of_a_retired_process_reaches_no_subscriber(void **state) {
    (void)state;
    struct retired retired = {0};
    config.posted = on_posted;
    start_with(1);
    vclock_raise(&retired.points, index_of(1), 1);
    past_take_step(config.replicas, dot_make(intern((struct replica_id){PAST_NODE, 1}), 1), &retired, 64);
    retired_fini(&retired);
    say(1, MESSAGE_POSTS, "3 1 'a 'again 0");
    assert_int_equal(g->stats.posts_received, 0);
    assert_int_equal(g->stats.posts_late, 1);
}

/* ------------------------------------------------ keys that clients wait for */

static void await(uint64_t key, bool waits) { gossip_await(g, key, waits, stage.now_us); }

static const char *numbers(int first, int last) {
    const char *all = "";
    for (int i = first; i <= last; i++) all = text_of("%s %d", all, i);
    return all;
}

static void awaited_keys_are_told_when_they_change_and_every_5_s(void **state) {
    (void)state;
    start_with(1);
    puppets.talks[1] = true;
    watch(SENT(AWAITED) | TIMES);
    await(20, true);
    gossip_flush(g);
    expect("0 all: awaited 1 20");
    await(20, true);
    await(15, false);
    assert_true(gossip_may_sleep(g));
    await(30, true);
    await(10, true);
    tick();
    run_until(6000);
    expect("100 all: awaited 3 10 20 30; 5100 all: awaited 3 10 20 30");
    await(30, false);
    run(1);
    await(10, false);
    run_until(8000);
    expect("7000 all: awaited 2 10 20; 8000 all: awaited 1 20");
    await(20, false);
    run_until(20000);
    expect("9000 all: awaited 0");
    await(20, true);
    tick();
    expect("20000 all: awaited 1 20");
}

static void awaited_keys_are_told_as_soon_as_a_peer_is_there(void **state) {
    (void)state;
    start();
    watch(SENT(AWAITED) | TIMES);
    await(20, true);
    run(500);
    meet(1);
    expect("500 all: awaited 1 20");
}

static void of_256_awaited_keys_the_served_ones_make_room(void **state) {
    (void)state;
    start_with(1);
    watch(SENT(AWAITED));
    await(1, true);
    await(1, false);
    for (uint64_t key = 2; key <= 256; key++) await(key, true);
    tick();
    expect(text_of("all: awaited 256%s", numbers(1, 256)));
    await(257, true);
    await(258, true);
    run(200);
    expect(text_of("all: awaited 256%s", numbers(2, 257)));
}

static int64_t turn_us(uint64_t key, uint64_t writer) { return gossip_turn_us(g, key, SELF, writer, stage.now_us); }

static void the_writer_of_an_item_comes_first_by_three_round_trips(void **state) {
    (void)state;
    static const int64_t trips_us[][2] = {{0, 1000}, {400, 1200}, {200000, 500000}};
    start_with(1);
    for (int i = 0; i < 3; i++) {
        member(1)->ack_us = trips_us[i][0];
        say(1, MESSAGE_AWAITED, "256%s", numbers(1, 256));
        for (uint64_t key = 0; key <= 257; key++) {
            assert_int_equal(turn_us(key, 1), key % 257 ? trips_us[i][1] : 0);
            assert_int_equal(turn_us(key, SELF), 0);
        }
    }
    say(1, MESSAGE_AWAITED, "1 300");
    say_malformed(1, MESSAGE_AWAITED, "257%s", numbers(1, 257));
    say_malformed(1, MESSAGE_AWAITED, "2 7 7");
    say_malformed(1, MESSAGE_AWAITED, "2 8 7");
    say_malformed(1, MESSAGE_AWAITED, "2 7");
    assert_int_equal(turn_us(7, 1), 0);
    run(15000);
    assert_int_equal(turn_us(300, 1), 500000);
    run(1);
    assert_int_equal(turn_us(300, 1), 0);
}

/* Nodes of all versions must find the same order. */
static void other_nodes_take_turns_by_a_hash_of_key_and_node(void **state) {
    (void)state;
    start_with(4);
    for (int node = 1; node <= 4; node++) say(node, MESSAGE_AWAITED, "20%s", numbers(1, 20));
    say(4, MESSAGE_AWAITED, "0");
    for (uint64_t key = 1; key <= 20; key++) {
        int64_t before = 0;
        for (uint64_t node = 1; node <= 3; node++) before += rng_mix(&(uint64_t){key ^ node}) < rng_mix(&(uint64_t){key ^ SELF});
        assert_int_equal(turn_us(key, 9), before * 1000);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_question_goes_once_to_the_members_that_can_answer_in_time),
        puppet_test(a_question_ends_with_the_first_member_that_has_the_key_or_the_last_that_has_not),
        puppet_test(a_member_that_has_a_large_key_is_asked_again_if_nobody_sends_it),
        puppet_test(a_key_above_the_limit_is_sent_only_by_its_writer),
        puppet_test(each_question_is_answered_with_the_key_or_with_nothing),
        puppet_test(a_census_adds_up_one_answer_of_each_member),
        puppet_test(the_channels_of_a_census_take_a_megabyte_at_most),
        puppet_test(a_census_is_answered_unless_it_is_malformed),
        puppet_test(messages_leave_in_numbered_batches_of_about_64_kb),
        puppet_test(the_queue_of_messages_holds_16_mb),
        puppet_test(messages_wait_until_a_peer_confirms_earlier_ones),
        puppet_test(only_batches_that_are_newer_than_all_before_reach_subscribers),
        puppet_test(a_repeated_batch_of_a_retired_process_reaches_no_subscriber),
        puppet_test(awaited_keys_are_told_when_they_change_and_every_5_s),
        puppet_test(awaited_keys_are_told_as_soon_as_a_peer_is_there),
        puppet_test(of_256_awaited_keys_the_served_ones_make_room),
        puppet_test(the_writer_of_an_item_comes_first_by_three_round_trips),
        puppet_test(other_nodes_take_turns_by_a_hash_of_key_and_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
