/* Messages between two nodes, and when they are sent: confirmations, long messages, questions, audits, and the numbers that operators see. */
#include "gossip/replication/replication.h"
#include "gossip/services/services.h"
#include "test/unit/gossip_pair.h"

static struct side a, b;

static int meet(void **state) {
    (void)state;
    start_both(&a, &b);
    run(&a, &b, 3000);
    return 0;
}

static int part(void **state) {
    (void)state;
    stop(&a);
    stop(&b);
    return 0;
}

static struct gossip_stats stats_of(struct side *s) {
    struct gossip_stats stats;
    gossip_stats(s->gossip, &stats);
    return stats;
}

static struct member_info peer_of(struct side *s) {
    struct member_info both[2];
    assert_int_equal(gossip_members(s->gossip, both, 2), 2);
    return both[1];
}

static uint64_t hash_of(const char *key) { return shard_ref(a.shards[0], bytes_str(key)).hash; }

static void put_large(uint32_t shard, size_t len) {
    void *zeros = mem_zero(len, 1);
    put(&a, shard, "large", bytes_of(zeros, len));
    mem_free(zeros);
}

/* Gives a node the frame that was sent to it last, as the thread that reads frames does. */
static bool takes_at_once(struct side *s) {
    struct buf *frame = &s->frames[--s->frame_count].bytes;
    bool taken = gossip_urgent(s->gossip, buf_bytes(frame), now(NULL));
    buf_fini(frame);
    return taken;
}

static void writes_are_confirmed_each_half_window(void **state) {
    (void)state;
    uint64_t sent = b.sent;
    for (unsigned i = 0; i < 2 * WINDOW_FRAMES; i++) {
        write_to(&a, 0, "k");
        run(&a, &b, 1);
        assert_true(are_equal(&a, &b));
    }
    assert_in_range(b.sent - sent, 4, 8);
    assert_int_equal(stats_of(&a).peers_left_out + stats_of(&b).broadcasts_lost + stats_of(&b).broadcasts_repeated, 0);
}

static void lost_frames_and_unacknowledged_writes_are_counted(void **state) {
    (void)state;
    run(&a, &b, 100);
    for (int i = 0; i < 4; i++) {
        cut = i < 3;
        assert_int_equal(peer_of(&a).unacked, i);
        assert_int_equal(peer_of(&a).behind, i);
        write_to(&a, 0, "k");
        run(&a, &b, 1);
    }
    assert_int_equal(stats_of(&b).broadcasts_lost, 3);
    assert_int_equal(peer_of(&b).missing, 1);
    run(&a, &b, 2000);
    assert_int_equal(peer_of(&a).unacked + peer_of(&b).missing, 0);
}

static void idle_nodes_send_little_but_heartbeats(void **state) {
    (void)state;
    run(&a, &b, 15000);
    uint64_t sent = a.sent;
    run(&a, &b, 10000);
    assert_in_range(a.sent - sent, 10, 13);
}

static void a_lost_connection_is_shown(void **state) {
    (void)state;
    gossip_step(a.gossip, &(struct gossip_event){.kind = GOSSIP_DOWN, .link = a.gossip->members[0]->link}, now(NULL));
    assert_false(peer_of(&a).connected);
}

static void a_peer_that_was_down_is_dialled_and_trusted_again(void **state) {
    struct gossip_token token;
    (void)state;
    for (int round = 0; round < 2; round++) {
        cut = true;
        run(&a, &b, 12000);
        assert_int_equal(peer_of(&b).status, MEMBER_DOWN);
        assert_int_equal(b.gossip->known[0]->replication->report.point, 0);
        write_to(&a, 0, "k");
        assert_int_equal(gossip_token(a.gossip, now(NULL).mono_us, &token), STATUS_OK);
        cut = false;
        run(&a, &b, 8000);
        assert_true(peer_of(&a).connected && gossip_reaches(b.gossip, &token, 0));
    }
}

static void the_stream_of_a_living_member_is_never_closed(void **state) {
    (void)state;
    stop(&a);
    start(&a, &b, 1, "a", "b");
    a.gossip->config.retire.after_ms = 0; /* that would ask about the stream of its own last process */
    a.has_more = true;
    run(&a, &b, 3000);
    assert_int_equal(peer_of(&a).status, MEMBER_UP);
    assert_int_equal(a.ends, 0);
}

static void a_new_node_has_not_joined_before_it_has_the_data(void **state) {
    (void)state;
    write_to(&a, 0, "k");
    stop(&b);
    latency_ms = 10;
    start(&b, &a, 2, "b", "a");
    while (!gossip_has_joined(b.gossip)) run(&a, &b, 1);
    assert_true(has(&b, 0, "k"));
}

/* While a slow script has one of its shards, a node's digests have no point (tokens.c). */
static void a_new_node_joins_a_peer_that_tells_no_point(void **state) {
    (void)state;
    struct member *peer = b.gossip->members[0];
    vclock_fini(&b.gossip->replication->points.reached);
    peer->replication->report.point = 0;
    b.gossip->own.joined = b.gossip->own.has_writes = b.gossip->own.has_values = false;
    assert_true(gossip_has_joined(b.gossip));
    vclock_raise(&peer->replication->digests.latest[1], peer->replica, 1);
    b.gossip->own.joined = b.gossip->own.has_writes = b.gossip->own.has_values = false;
    assert_false(gossip_has_joined(b.gossip));
}

static void a_disk_that_works_again_is_believed(void **state) {
    (void)state;
    for (int round = 0; round < 4; round++) {
        b.unsure = !b.unsure;
        run(&a, &b, 2000);
        assert_int_equal(a.gossip->members[0]->replication->digests.not_durable, b.unsure);
    }
}

static void a_write_is_applied_by_the_thread_that_reads_it(void **state) {
    (void)state;
    write_to(&a, 0, "k");
    gossip_flush(a.gossip);
    assert_true(takes_at_once(&b));
    assert_true(has(&b, 0, "k"));
}

static void a_malformed_delta_is_counted(void **state) {
    struct wire_writer w;
    (void)state;
    wire_init(&w, a.replicas);
    wire_u64(&w, MESSAGE_DELTAS);
    wire_u64(&w, 1);
    wire_dot(&w, dot_make(shard_self(a.shards[0]), 0)); /* it ends where it begins */
    for (int i = 0; i < 8; i++) wire_u64(&w, 0);
    transfer_broadcast(a.gossip, &w);
    run(&a, &b, 1);
    assert_int_equal(stats_of(&b).messages_malformed, 1);
}

/* Here the second node counts a write as applied that it never got. */
static void equal_writes_with_other_content_are_noticed(void **state) {
    (void)state;
    write_to(&a, 1, "k");
    vclock_raise((struct vclock *)shard_applied(b.shards[1]), b.gossip->members[0]->replica, 1);
    gossip_shard_changed(b.gossip, 1);
    run(&a, &b, 3000);
    assert_true(stats_of(&a).audit_mismatches + stats_of(&b).audit_mismatches > 0);
    assert_true(are_equal(&a, &b));
}

static void a_value_is_fetched_again_only_when_its_answer_is_late(void **state) {
    (void)state;
    cut = true;
    assert_true(gossip_fetch(b.gossip, 0, hash_of("k"), now(NULL).mono_us));
    gossip_flush(b.gossip);
    assert_false(atomic_load(&b.gossip->services->fetches.any_wanted));
    run(&a, &b, 4);
    assert_int_equal(stats_of(&b).fetches_sent, 1);
    run(&a, &b, 20);
    assert_in_range(stats_of(&b).fetches_sent, 2, 3);
}

static void the_only_peer_answers_a_question(void **state) {
    struct bytes key;
    struct gossip_token by;
    (void)state;
    write_to(&a, 0, "k");
    struct question *question = gossip_ask(b.gossip, 0, hash_of("k"), 1000000);
    run(&a, &b, 5);
    assert_true(gossip_told(b.gossip, question, &key, &by));
    assert_true(key.len > 0 && by.of.node == 1);
    gossip_ask_end(b.gossip, question);
}

/* The first node has begun to send a value of 20 frames. */
static void begin_long_answer(void) {
    run(&a, &b, 100);
    put_large(0, 5 << 20);
    step(&a);
    assert_true(gossip_fetch(b.gossip, 0, hash_of("large"), now(NULL).mono_us));
    gossip_flush(b.gossip);
    assert_true(gossip_may_sleep(a.gossip));
    a.wakes = 0;
    assert_true(takes_at_once(&a));
}

static void a_small_write_overtakes_a_long_answer(void **state) {
    (void)state;
    begin_long_answer();
    assert_int_equal(a.wakes, 1); /* the thread of gossip sends the rest */
    write_to(&a, 1, "small");
    run(&a, &b, 1);
    assert_true(has(&b, 1, "small"));
    assert_int_equal(stats_of(&b).fetches_answered, 0);
    run(&a, &b, 1);
    assert_int_equal(stats_of(&b).fetches_answered, 1);
}

static void a_peer_whose_long_answer_comes_slowly_is_not_suspected(void **state) {
    (void)state;
    begin_long_answer();
    cut = true;
    for (size_t i = 0; i < b.frame_count; i++) b.frames[i].at_ms = now_ms + 1000 * (int64_t)i;
    for (; b.frame_count; now_ms += 100) step(&b);
    assert_int_equal(peer_of(&b).status, MEMBER_UP);
}

static void each_shard_waits_only_for_its_own_large_value(void **state) {
    (void)state;
    put_large(0, 2000000); /* 200 ms */
    put_large(1, 100000);  /* 10 ms */
    run(&a, &b, 2);
    write_to(&a, 0, "small");
    write_to(&a, 1, "small");
    run(&a, &b, 20);
    assert_true(has(&b, 1, "small"));
    assert_false(has(&b, 0, "small"));
}

static void push_job(size_t len) {
    static const char job[20000];
    shard_lock(a.shards[0]);
    shard_push_items(a.shards[0], shard_ref(a.shards[0], bytes_str("queue")), true, &(struct bytes){(const uint8_t *)job, len}, 1, now(NULL).wall_ms);
    shard_unlock(a.shards[0]);
    gossip_dirty(a.gossip, 0);
}

/* A wait for the first 200 kB would make each further delta twice as long, until one fits into no message. */
static void large_items_of_a_queue_do_not_wait(void **state) {
    (void)state;
    for (int ms = 0; ms < 200; ms++) {
        for (int i = 0; i < (ms ? 1 : 10); i++) push_job(20000);
        run(&a, &b, 1);
        if (ms % 50 == 49) assert_in_range(run_until_equal(&a, &b), 0, 3);
    }
    assert_int_equal(stats_of(&b).pulls_sent, 0);
}

/* Digests go at once, and deltas in batches. So each digest has more than the peer. */
static void a_peer_that_keeps_up_with_a_queue_does_not_pull(void **state) {
    (void)state;
    for (int ms = 0; ms < 1000; ms++) {
        for (int i = 0; i < 100; i++) push_job(10);
        shard_view_changed(a.gossip, 0);
        atomic_store(&a.gossip->replication->digests.ask_acks, true);
        run(&a, &b, 1);
    }
    run_until_equal(&a, &b);
    assert_true(are_equal(&a, &b));
    assert_int_equal(stats_of(&b).pulls_sent, 0);
}

static void a_lost_last_delta_of_a_queue_is_pulled(void **state) {
    a_peer_that_keeps_up_with_a_queue_does_not_pull(state);
    cut = true;
    push_job(10);
    run(&a, &b, 5);
    cut = false;
    assert_in_range(run_until_equal(&a, &b), 1, 1500);
    assert_int_equal(stats_of(&b).pulls_sent, 1);
}

static void as_many_addresses_to_join_as_fit_are_dialled(void **state) {
    struct buf join = {0};
    int dialled = 0;
    (void)state;
    for (int i = 0; i < GOSSIP_JOINS_MAX; i++) buf_printf(&join, "address%d,", i);
    buf_put_byte(&join, 0);
    stop(&a);
    start(&a, &b, 1, "a", (char *)join.data);
    step(&a);
    for (int link = 0; link < GOSSIP_LINKS; link++) dialled += a.dialled[link];
    assert_int_equal(dialled, GOSSIP_JOINS_MAX);
    write_to(&a, 0, "k");
    run(&a, &b, 5000);
    assert_true(has(&b, 0, "k"));
    buf_fini(&join);
}

int main(void) {
#define TEST(name) cmocka_unit_test_setup_teardown(name, meet, part)
    const struct CMUnitTest tests[] = {
        TEST(writes_are_confirmed_each_half_window),
        TEST(lost_frames_and_unacknowledged_writes_are_counted),
        TEST(idle_nodes_send_little_but_heartbeats),
        TEST(a_lost_connection_is_shown),
        TEST(a_peer_that_was_down_is_dialled_and_trusted_again),
        TEST(the_stream_of_a_living_member_is_never_closed),
        TEST(a_new_node_has_not_joined_before_it_has_the_data),
        TEST(a_new_node_joins_a_peer_that_tells_no_point),
        TEST(a_disk_that_works_again_is_believed),
        TEST(a_write_is_applied_by_the_thread_that_reads_it),
        TEST(a_malformed_delta_is_counted),
        TEST(equal_writes_with_other_content_are_noticed),
        TEST(a_value_is_fetched_again_only_when_its_answer_is_late),
        TEST(the_only_peer_answers_a_question),
        TEST(a_small_write_overtakes_a_long_answer),
        TEST(a_peer_whose_long_answer_comes_slowly_is_not_suspected),
        TEST(each_shard_waits_only_for_its_own_large_value),
        TEST(large_items_of_a_queue_do_not_wait),
        TEST(a_peer_that_keeps_up_with_a_queue_does_not_pull),
        TEST(a_lost_last_delta_of_a_queue_is_pulled),
        TEST(as_many_addresses_to_join_as_fit_are_dialled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
