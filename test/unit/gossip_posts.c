/* Messages of PUBLISH that are lost between two nodes are sent again, or reported (gossip/services/post_backlog.h). */
#include "gossip/services/before_stop.h"
#include "gossip/services/services.h"
#include "test/unit/gossip_pair.h"

static struct side a, b;
static int64_t subscribed_ms; /* since when b has subscribers; INT64_MAX: it has none */

static int64_t subscribed_us(void *self) { return (void)self, subscribed_ms == INT64_MAX ? INT64_MAX : subscribed_ms * 1000; }

static uint64_t on_lost(void *self, const struct post *where, int64_t at_us) {
    struct bytes channel = where ? where->channel : bytes_str("all");
    if (at_us < subscribed_us(self)) return 0;
    buf_printf(&((struct side *)self)->posts, "lost %s%.*s ", where && where->sharded ? "s" : "", (int)channel.len,
               (const char *)channel.data);
    return 1;
}

static void subscribe(void) {
    b.gossip->config.subscribed_us = subscribed_us;
    b.gossip->config.posts_lost = on_lost;
    subscribed_ms = now_ms;
}

static int begin(void **state) {
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    latency_ms = 10;
    subscribe();
    return 0;
}

static int end(void **state) {
    (void)state;
    stop(&a);
    stop(&b);
    return 0;
}

static enum status post(bool sharded, const char *channel, struct bytes text) {
    return gossip_post(a.gossip, &(struct post){sharded, bytes_str(channel), text});
}

/* Each message gets a batch of its own. */
static void publish(const char *channel, const char *text) {
    assert_int_equal(post(false, channel, bytes_str(text)), STATUS_OK);
    run(&a, &b, 25);
}

static void publish_in_vain(const char *channel, const char *text) {
    cut = true;
    publish(channel, text);
    cut = false;
}

#define LARGE_FITTING 18 /* so many fit into 16 MB */
static struct bytes large(void) {
    static const uint8_t text[900000];
    return bytes_of(text, sizeof text);
}

static void expect_after(int64_t ms, const char *want) {
    run(&a, &b, ms);
    assert_string_equal(buf_c_string(&b.posts), want);
    b.posts.len = 0;
}

static uint64_t kept_bytes(void) { return a.gossip->services->posts.backlog.memory.bytes; }

static void a_later_message_waits_for_a_lost_one_which_alone_is_sent_again(void **state) {
    (void)state;
    publish("c", "1");
    publish_in_vain("c", "2");
    publish("c", "3");
    publish("c", "4");
    expect_after(50, "c:1 c:2 c:3 c:4 ");
    assert_int_equal(a.gossip->stats.posts_resent, 1);
}

static void the_last_message_arrives_without_a_later_one(void **state) {
    (void)state;
    publish_in_vain("c", "1");
    expect_after(1200, "c:1 ");
}

static void messages_outlast_a_partition_in_which_their_node_is_down(void **state) {
    (void)state;
    cut = true;
    publish("c", "1");
    run(&a, &b, 20000);
    publish("c", "2");
    cut = false;
    expect_after(15000, "c:1 c:2 ");
}

static void a_long_partition_loses_messages_and_names_their_channels(void **state) {
    (void)state;
    publish("before", "1");
    expect_after(2000, "before:1 ");
    cut = true;
    publish("c", "2");
    assert_int_equal(post(true, "d", bytes_str("3")), STATUS_OK);
    run(&a, &b, 62000);
    assert_int_equal(kept_bytes(), 0);
    publish("after", "4");
    cut = false;
    expect_after(15000, "lost c lost sd after:4 ");
}

static void too_many_lost_channels_stand_for_all(void **state) {
    (void)state;
    cut = true;
    for (unsigned i = 0; i <= LOST_CHANNELS_MAX; i++) publish((char[]){(char)('A' + i), 0}, "");
    run(&a, &b, 62000);
    cut = false;
    expect_after(15000, "lost all ");
}

static void the_backlog_has_at_most_16_mb(void **state) {
    (void)state;
    cut = true;
    for (int i = 0; i < 4 + LARGE_FITTING; i++) {
        assert_int_equal(post(false, i < 4 ? "old" : "c", large()), STATUS_OK);
        run(&a, &b, 50);
        assert_true(kept_bytes() <= 16 << 20);
    }
    cut = false;
    expect_after(3000, "lost old c: c: c: c: c: c: c: c: c: c: c: c: c: c: c: c: c: c: ");
    assert_int_equal(kept_bytes(), 0);
}

static void a_full_queue_reports_its_channels_before_any_later_message(void **state) {
    (void)state;
    publish("c", "1");
    while (post(false, "f", large()) == STATUS_OK) continue;
    assert_int_equal(post(false, "c", bytes_str("2")), STATUS_OK);
    expect_after(3000, "c:1 lost f f: f: f: f: f: f: f: f: f: f: f: f: f: f: f: f: f: f: c:2 ");
}

static void a_restarted_node_gets_the_messages_since_its_first_subscription(void **state) {
    (void)state;
    publish("c", "1");
    run(&a, &b, 2000);
    publish_in_vain("c", "2");
    stop(&b);
    run(&a, &a, 500);
    start(&b, &a, 2, "b", "a");
    subscribe();
    publish_in_vain("c", "3");
    expect_after(5000, "c:3 ");
}

static void a_node_without_subscribers_asks_for_nothing(void **state) {
    (void)state;
    subscribed_ms = INT64_MAX;
    publish_in_vain("c", "1");
    publish("c", "2");
    expect_after(3000, "c:2 ");
    assert_int_equal(a.gossip->stats.posts_resent, 0);
    assert_int_equal(kept_bytes(), 0);
}

static void restart_a(void) {
    stop(&a);
    start(&a, &b, 1, "a", "b");
}

static void a_publisher_may_restart_and_publish_before_it_has_met_its_peers(void **state) {
    (void)state;
    publish("c", "1");
    restart_a();
    cut = true;
    run(&a, &b, 100);
    publish("c", "2");
    cut = false;
    expect_after(20000, "c:1 c:2 ");
}

static void a_gap_that_dies_with_its_node_is_reported(void **state) {
    (void)state;
    publish_in_vain("c", "1");
    publish("c", "2");
    cut = true;
    expect_after(12000, "lost all ");
}

static void messages_of_a_node_that_knew_no_other_are_reported(void **state) {
    (void)state;
    stop(&a);
    cut = true;
    start(&a, &b, 3, "a", "");
    run(&a, &b, 20000);
    assert_true(atomic_load(&a.gossip->services->posts.unheard));
    publish("c", "1");
    cut = false;
    expect_after(15000, "lost all ");
}

static void a_resync_of_the_publisher_repeats_no_message(void **state) {
    (void)state;
    publish("c", "1");
    gossip_declared_gone(a.gossip, gossip_self(a.gossip));
    publish("c", "2");
    expect_after(15000, "c:1 c:2 ");
}

static void a_node_that_stops_waits_for_its_messages(void **state) {
    (void)state;
    struct before_stop *stop = before_stop_new(a.gossip);
    publish_in_vain("c", "1");
    for (int i = 0; i < 100 && before_stop_look(stop).lagging; i++) run(&a, &b, 5);
    assert_int_equal(before_stop_look(stop).lagging, 0);
    expect_after(0, "c:1 ");
    before_stop_free(stop);
}

static uint64_t frames_in_a_minute(void) {
    uint64_t before = a.sent + b.sent;
    run(&a, &b, 60000);
    return a.sent + b.sent - before;
}

static void confirmed_messages_cost_nothing_more(void **state) {
    (void)state;
    run(&a, &b, 30000);
    uint64_t idle = frames_in_a_minute();
    publish("c", "1");
    run(&a, &b, 3000);
    assert_int_equal(kept_bytes(), 0);
    assert_true(frames_in_a_minute() < idle + 10); /* tables of members go at random. Probes would take 120 */
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void) {
    const struct CMUnitTest tests[] = {TEST(a_later_message_waits_for_a_lost_one_which_alone_is_sent_again),
                                       TEST(the_last_message_arrives_without_a_later_one),
                                       TEST(messages_outlast_a_partition_in_which_their_node_is_down),
                                       TEST(a_long_partition_loses_messages_and_names_their_channels),
                                       TEST(too_many_lost_channels_stand_for_all),
                                       TEST(the_backlog_has_at_most_16_mb),
                                       TEST(a_full_queue_reports_its_channels_before_any_later_message),
                                       TEST(a_restarted_node_gets_the_messages_since_its_first_subscription),
                                       TEST(a_node_without_subscribers_asks_for_nothing),
                                       TEST(a_publisher_may_restart_and_publish_before_it_has_met_its_peers),
                                       TEST(a_gap_that_dies_with_its_node_is_reported),
                                       TEST(messages_of_a_node_that_knew_no_other_are_reported),
                                       TEST(a_resync_of_the_publisher_repeats_no_message),
                                       TEST(a_node_that_stops_waits_for_its_messages),
                                       TEST(confirmed_messages_cost_nothing_more)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
