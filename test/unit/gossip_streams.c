/* Lines and announcements (gossip/services/streams.h) between two nodes, whose frames are lost, repeated and late. */
#include "gossip/services/streams.h"
#include "test/unit/counted_memory.h"
#include "test/unit/gossip_pair.h"

/* One end of a line. It fails the test unless it gets the messages 0, 1, 2 ... of message_of, each once. */
struct end {
    struct stream_user user;
    uint64_t stream, node;
    uint32_t sent, got, closings;
};

static struct side a, b;
static struct end at_a, at_b;
static size_t longest;

static struct buf message_of(uint32_t number) {
    struct buf message = {0};
    size_t len = number % 16 == 5 ? longest : number % 7 * 50;
    for (size_t i = 0; i < len; i++) buf_put_byte(&message, (uint8_t)(number + i + i / 251));
    return message;
}

static void on_message(void *arg, uint64_t stream, uint64_t node, struct bytes message) {
    struct end *e = arg;
    struct buf wanted = message_of(e->got++);
    assert_true(bytes_equal(message, buf_bytes(&wanted)));
    buf_fini(&wanted);
    e->stream = stream;
    e->node = node;
}

static void on_closed(void *arg, uint64_t stream) {
    (void)stream;
    ((struct end *)arg)->closings++;
}

static void listens(struct side *s, struct end *e) {
    *e = (struct end){.user = {.message = on_message, .closed = on_closed, .arg = e}};
    gossip_listen(s->gossip, STREAM_RAFT, &e->user);
}

static void sends(struct side *s, struct end *e, uint32_t count) {
    while (count--) {
        struct buf message = message_of(e->sent++);
        gossip_stream_send(s->gossip, e->stream, buf_bytes(&message));
        buf_fini(&message);
    }
    gossip_streams_flush(s->gossip);
}

/* Opens a line from a to b. The first message tells b its number. */
static void open_stream(void) {
    at_a.stream = gossip_stream_open(a.gossip, STREAM_RAFT, 2, &at_a.user);
    sends(&a, &at_a, 1);
    run(&a, &b, 100);
    assert_int_equal(at_b.got, 1);
}

static void say_again(struct side *to) {
    for (size_t i = 0; i < overheard_count; i++)
        gossip_step(to->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&overheard[i])}, now(NULL));
}

static void forget_overheard(void) {
    while (overheard_count) buf_fini(&overheard[--overheard_count]);
}

static int set_up(void **state) {
    (void)state;
    count_memory();
    longest = 3000;
    start_both(&a, &b);
    run(&a, &b, 2000);
    listens(&a, &at_a);
    listens(&b, &at_b);
    return 0;
}

static int tear_down(void **state) {
    (void)state;
    overhears = false;
    forget_overheard();
    stop(&a);
    stop(&b);
    assert_no_leak();
    return 0;
}

static void assert_all_has_arrived(void) {
    assert_int_equal(at_b.got, at_a.sent);
    assert_int_equal(at_a.got, at_b.sent);
    assert_int_equal(gossip_stream_backlog(a.gossip, at_a.stream), 0);
    assert_int_equal(gossip_stream_backlog(b.gossip, at_b.stream), 0);
    assert_int_equal(at_a.closings + at_b.closings, 0);
}

static void messages_arrive_once_and_in_order_whatever_becomes_of_frames(void **state) {
    (void)state;
    open_stream();
    longest = 150000; /* more than a frame takes */
    jitter_ms = 15;
    overhears = true;
    for (int i = 0; i < 2000; i++) {
        cut = rng_below(&rng, 5) == 0;
        if (i % 20 == 0) sends(&a, &at_a, 1);
        if (i % 30 == 0) sends(&b, &at_b, 2);
        run(&a, &b, 1);
        if (i % 50 != 49) continue;
        say_again(&a);
        say_again(&b);
        forget_overheard();
    }
    cut = overhears = false;
    run(&a, &b, 5000);
    assert_all_has_arrived();
    assert_int_equal(at_a.node, 2);
    assert_int_equal(at_b.node, 1);
}

static void a_message_may_be_longer_than_all_that_is_sent_unconfirmed(void **state) {
    (void)state;
    open_stream();
    longest = 5 << 20;
    latency_ms = 10;
    sends(&a, &at_a, 8);
    assert_true(gossip_stream_backlog(a.gossip, at_a.stream) > longest);
    run(&a, &b, 1000);
    assert_all_has_arrived();
}

static void bytes_that_are_only_late_are_not_sent_again(void **state) {
    struct gossip_stats before, after;
    (void)state;
    open_stream();
    gossip_stats(a.gossip, &before);
    longest = 500000;
    latency_ms = 1500;
    sends(&a, &at_a, 8);
    run(&a, &b, 4000);
    assert_all_has_arrived();
    gossip_stats(a.gossip, &after);
    assert_in_range(after.bytes_sent - before.bytes_sent, longest, longest + 20000);
}

static void a_stream_opens_although_a_round_trip_outlasts_its_silence(void **state) {
    (void)state;
    latency_ms = STREAM_SILENCE_MS * 3 / 5;
    run(&a, &b, 40000); /* until the round trip is measured */
    at_a.stream = gossip_stream_open(a.gossip, STREAM_RAFT, 2, &at_a.user);
    sends(&a, &at_a, 3);
    run(&a, &b, 5 * latency_ms);
    assert_all_has_arrived();
}

static void a_stream_opens_although_its_first_frames_are_lost(void **state) {
    (void)state;
    cut = true;
    at_a.stream = gossip_stream_open(a.gossip, STREAM_RAFT, 2, &at_a.user);
    sends(&a, &at_a, 3);
    run(&a, &b, 500);
    assert_int_equal(at_b.got, 0);
    cut = false;
    run(&a, &b, 1000);
    assert_all_has_arrived();
}

static void an_idle_stream_stays_open_and_a_silent_one_closes_at_both_ends(void **state) {
    (void)state;
    open_stream();
    run(&a, &b, 3 * STREAM_SILENCE_MS);
    assert_all_has_arrived();
    cut = true;
    run(&a, &b, STREAM_SILENCE_MS + 1100);
    assert_int_equal(at_a.closings, 1);
    assert_int_equal(at_b.closings, 1);
    cut = false;
    sends(&a, &at_a, 1);
    run(&a, &b, 3000);
    assert_int_equal(at_b.got, 1);
}

static void closing_sends_what_waits_and_tells_only_the_other_end(void **state) {
    (void)state;
    open_stream();
    struct buf last = message_of(at_a.sent++);
    gossip_stream_send(a.gossip, at_a.stream, buf_bytes(&last));
    buf_fini(&last);
    gossip_stream_close(a.gossip, at_a.stream);
    sends(&a, &at_a, 1);
    run(&a, &b, 100);
    assert_int_equal(at_b.got, 2);
    assert_int_equal(at_b.closings, 1);
    assert_int_equal(at_a.closings, 0);
}

static void the_frames_of_a_closed_stream_deliver_nothing_again(void **state) {
    (void)state;
    overhears = true;
    open_stream();
    sends(&a, &at_a, 9);
    run(&a, &b, 100);
    overhears = false;
    gossip_stream_close(b.gossip, at_b.stream);
    run(&a, &b, 100);
    assert_int_equal(at_a.closings, 1);
    say_again(&b);
    run(&a, &b, 100);
    assert_int_equal(at_b.got, 10);
}

static void a_stream_to_a_port_without_listener_or_to_an_unknown_node_closes(void **state) {
    (void)state;
    at_a.stream = gossip_stream_open(a.gossip, STREAM_DECIDER, 2, &at_a.user);
    sends(&a, &at_a, 1);
    run(&a, &b, 100);
    assert_int_equal(at_a.closings, 1);
    at_a.stream = gossip_stream_open(a.gossip, STREAM_RAFT, 3, &at_a.user);
    sends(&a, &at_a, 1);
    run(&a, &b, 100);
    assert_int_equal(at_a.closings, 2);
    assert_int_equal(at_b.got, 0);
}

static void a_user_that_leaves_is_not_called_any_more(void **state) {
    (void)state;
    open_stream();
    sends(&a, &at_a, 3);
    gossip_streams_leave(b.gossip, &at_b.user);
    run(&a, &b, 100);
    assert_int_equal(at_b.got, 1);
    assert_int_equal(at_b.closings, 0);
    assert_int_equal(at_a.closings, 1);
}

static void a_stream_ends_with_its_peers_process_and_the_next_process_gets_none_of_it(void **state) {
    (void)state;
    open_stream();
    sends(&a, &at_a, 3);
    stop(&b);
    start(&b, &a, 2, "b", "a");
    listens(&b, &at_b);
    run(&a, &b, STREAM_SILENCE_MS + 1100);
    assert_int_equal(at_a.closings, 1);
    assert_int_equal(at_b.got, 0);
    listens(&a, &at_a);
    open_stream();
    sends(&b, &at_b, 4);
    run(&a, &b, 100);
    assert_all_has_arrived();
}

static void a_stream_to_the_own_node_needs_no_network(void **state) {
    (void)state;
    cut = true;
    longest = 5 << 20;
    listens(&a, &at_b);
    at_a.stream = gossip_stream_open(a.gossip, STREAM_RAFT, 1, &at_a.user);
    sends(&a, &at_a, 8);
    run(&a, &b, 100);
    sends(&a, &at_b, 3);
    run(&a, &b, 100);
    assert_int_equal(at_b.got, 8);
    assert_int_equal(at_a.got, 3);
    assert_int_equal(at_b.node, 1);
    assert_int_equal(gossip_stream_backlog(a.gossip, at_a.stream), 0);
}

/* ---------------------------------------------------------------- announcements */

/* The last announcement of each node, which is one byte that must grow. */
struct heard {
    uint8_t last[3];
    unsigned count;
};

static void hear(void *arg, uint64_t node, struct bytes announcement) {
    struct heard *h = arg;
    assert_int_equal(announcement.len, 1);
    assert_true(announcement.data[0] > h->last[node]);
    h->last[node] = announcement.data[0];
    h->count++;
}

static void posts(struct side *s, uint8_t number) { gossip_announce(s->gossip, TOPIC_VOTERS, bytes_of(&number, 1)); }

static void an_announcement_never_follows_a_later_one_and_reaches_its_own_node(void **state) {
    struct heard by_a = {0}, by_b = {0};
    (void)state;
    gossip_on_announcement(a.gossip, TOPIC_VOTERS, hear, &by_a);
    gossip_on_announcement(b.gossip, TOPIC_VOTERS, hear, &by_b);
    jitter_ms = 20;
    overhears = true;
    for (uint8_t number = 1; number <= 100; number++) {
        posts(&a, number);
        run(&a, &b, 2);
    }
    run(&a, &b, 100);
    say_again(&b);
    assert_int_equal(by_a.count, 100);
    assert_int_equal(by_b.last[1], 100);
    assert_in_range(by_b.count, 10, 99); /* some were overtaken */
}

static void the_announcements_of_a_new_process_count_from_its_first(void **state) {
    struct heard by_a = {0};
    (void)state;
    gossip_on_announcement(a.gossip, TOPIC_VOTERS, hear, &by_a);
    for (uint8_t number = 1; number <= 5; number++) {
        posts(&b, number);
        run(&a, &b, 2);
    }
    stop(&b);
    start(&b, &a, 2, "b", "a");
    run(&a, &b, STREAM_SILENCE_MS);
    posts(&b, 6);
    posts(&b, 7); /* replaces the one that waits */
    run(&a, &b, 2);
    assert_int_equal(by_a.last[2], 7);
    assert_int_equal(by_a.count, 6);
}

static bool is_node(const void *wanted, uint64_t node) { return node == *(const uint64_t *)wanted; }

static void the_last_announcement_of_each_node_stays_until_it_expires(void **state) {
    const uint64_t senders[] = {7, 3, 9, 5, 3};
    struct announcements all = {0};
    (void)state;
    for (int i = 0; i < 5; i++) announcements_put(&all, senders[i], i, &i, sizeof i);
    assert_int_equal(all.count, 4);
    for (size_t i = 0; i < 4; i++) assert_int_equal(all.at[i].node, 3 + 2 * i);
    assert_int_equal(*(int *)announcements_find(&all, 3)->content, 4);
    announcements_expire(&all, 3, is_node, &senders[0]);
    assert_int_equal(all.count, 3);
    assert_null(announcements_find(&all, 9));
    announcements_expire(&all, INT64_MAX, NULL, NULL);
    assert_null(all.at);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static bool is_full(void *arg) { return arg; }

static void a_full_receiver_makes_the_sender_wait_and_misses_nothing(void **state) {
    (void)state;
    open_stream();
    at_b.user.is_full = is_full;
    sends(&a, &at_a, 50);
    run(&a, &b, 2 * STREAM_SILENCE_MS);
    assert_int_equal(at_b.got, 1);
    at_b.user.is_full = NULL;
    run(&a, &b, 2000);
    assert_all_has_arrived();
}

static void streams_of_a_mesh_and_its_group_are_numbered_in_order(void **state) {
    uint64_t last = 0;
    (void)state;
    gossip_bridge(a.gossip, b.gossip);
    for (unsigned i = 0; i < 4; i++) {
        struct gossip *carrier = i % 2 ? b.gossip : a.gossip;
        uint64_t stream = gossip_stream_open(carrier, STREAM_RAFT, 3, &at_a.user);
        assert_true(stream > last);
        gossip_stream_send(a.gossip, stream, bytes_str("x"));
        assert_int_equal(gossip_stream_backlog(carrier, stream), 2);
        last = stream;
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(messages_arrive_once_and_in_order_whatever_becomes_of_frames),
        CASE(a_message_may_be_longer_than_all_that_is_sent_unconfirmed),
        CASE(bytes_that_are_only_late_are_not_sent_again),
        CASE(a_stream_opens_although_a_round_trip_outlasts_its_silence),
        CASE(a_stream_opens_although_its_first_frames_are_lost),
        CASE(an_idle_stream_stays_open_and_a_silent_one_closes_at_both_ends),
        CASE(closing_sends_what_waits_and_tells_only_the_other_end),
        CASE(the_frames_of_a_closed_stream_deliver_nothing_again),
        CASE(a_stream_to_a_port_without_listener_or_to_an_unknown_node_closes),
        CASE(a_user_that_leaves_is_not_called_any_more),
        CASE(a_stream_ends_with_its_peers_process_and_the_next_process_gets_none_of_it),
        CASE(a_stream_to_the_own_node_needs_no_network),
        CASE(an_announcement_never_follows_a_later_one_and_reaches_its_own_node),
        CASE(the_announcements_of_a_new_process_count_from_its_first),
        cmocka_unit_test(the_last_announcement_of_each_node_stays_until_it_expires),
        CASE(a_full_receiver_makes_the_sender_wait_and_misses_nothing),
        CASE(streams_of_a_mesh_and_its_group_are_numbered_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
