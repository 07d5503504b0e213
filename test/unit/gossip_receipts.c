/* How peers confirm writes for WAIT (gossip/replication/receipts.c, gossip/services/acks.c). */
#include "test/unit/gossip_played.h"

#define SHOWN (SENT(DELTAS) | SENT(DIGEST) | SENT(RECEIPT))

static void waits_for(uint32_t shard, uint64_t counter) {
    gossip_request_marks(g, &(struct gossip_mark){shard, counter, 1}, 1);
    gossip_flush(g);
}

static uint32_t having(uint32_t shard, uint64_t counter) {
    return gossip_count_acked(g, &(struct gossip_mark){shard, counter, gossip_self(g).incarnation}, 1, false);
}

static void begin_heard(const char *letters) {
    begin(letters, SHOWN);
    for (; *letters; letters++) tells(*letters, .heartbeat = 1);
    skip_all();
}

STORY(the_question_follows_the_write_in_its_message_and_is_asked_once) {
    begin_heard("a");
    writes('m', 1, 1);
    waits_for(1, 1);
    expect("all: deltas 1 1?");
    waits_for(1, 1);
    expect("");
    publishes(0, 1);
    expect("all: deltas 0");
    waits_for(0, 1);
    expect("all: deltas 0?");
}

STORY(a_write_for_which_a_client_waits_does_not_wait_for_its_batch) {
    begin_heard("a");
    for (int i = 0; i < 100; i++) writes('m', 0, 1);
    tick();
    skip_all();
    publishes(0, 1);
    expect("");
    waits_for(0, 101);
    expect("all: deltas 0 0?");
}

STORY(a_large_value_that_is_held_back_is_asked_for_when_it_is_sent) {
    begin_heard("a");
    publishes(0, 100000);
    skip_all();
    writes('m', 0, 1);
    waits_for(0, 2);
    expect("");
    tick();
    pass(11);
    assert_non_null(strstr(take_events(), "all: deltas 0 0?"));
}

STORY(one_batch_after_a_wait_asks_by_itself) {
    begin_heard("a");
    writes('m', 0, 1);
    gossip_flush_expected(g);
    expect("");
    gossip_expect_wait(g);
    gossip_flush_expected(g);
    expect("all: deltas 0 0?");
    waits_for(0, 1);
    expect("");
    publishes(0, 1);
    expect("all: deltas 0");
}

STORY(a_peer_answers_with_what_it_has_applied_in_the_thread_that_reads) {
    begin_heard("a");
    sends('a', a_write_of('a', 1));
    t.urgent = true;
    says('a', DELTAS, "0 1 2 0");
    assert_true(t.taken);
    expect("a: receipt 97 1 1 0 2 1 0");
}

STORY(bad_questions_get_no_answer) {
    begin_heard("a");
    says('a', DELTAS, "0 3 0");
    says('a', DELTAS, "0 1");
    says('a', DELTAS, "0 1 1 1 0");
    expect("");
    assert_counted("messages_malformed 3");
}

STORY(a_receipt_counts_for_its_sender_its_shards_and_this_process) {
    begin_heard("ab");
    says('a', RECEIPT, "%d 1 1 2 0", 'm');
    says('a', RECEIPT, "%d 1 1 1 0", 'm'); /* an older one */
    says('b', RECEIPT, "%d 2 1 2 0", 'm');
    says('b', RECEIPT, "%d 1 1 2 0", 'x');
    assert_int_equal(having(0, 2), 1);
    assert_int_equal(having(0, 3), 0);
    assert_int_equal(having(1, 1), 0);
    assert_int_equal(vclock_get(&member('a')->replication->digests.latest[0], config.self_index), 0);
}

STORY(writes_with_a_receipt_are_not_shown_as_unacknowledged) {
    begin_heard("a");
    publishes(0, 1);
    publishes(0, 1);
    says('a', RECEIPT, "%d 1 1 1 0", 'm');
    assert_int_equal(info_of('a').unacked, 1);
    assert_int_equal(info_of('a').behind, 1);
}

STORY(receipts_end_when_this_node_resyncs) {
    begin_heard("a");
    says('a', RECEIPT, "%d 1 1 2 0", 'm');
    assert_int_equal(having(0, 1), 1);
    gossip_declared_gone(g, gossip_self(g));
    assert_int_equal(having(0, 1), 0);
}

STORY(a_digest_with_ghosts_does_not_count_and_an_older_one_counts_for_its_own_writes_at_most) {
    begin_heard("a");
    for (int i = 0; i < 3; i++) writes('m', 0, 1);
    tells('a', .heartbeat = 2, .shards = "1 0 0 [m1]");
    tells('a', .heartbeat = 4, .flags = LACKS_VALUES, .shards = "1 0 0 [m3]");
    tells('a', .heartbeat = 3, .shards = "1 0 0 [m2]");
    tells('a', .heartbeat = 4, .shards = "1 0 0 [m2]");
    assert_int_equal(having(0, 1), 1);
    assert_int_equal(having(0, 3), 0);
    tells('a', .heartbeat = 5, .shards = "1 0 0 [m3]");
    assert_int_equal(having(0, 3), 1);
}

STORY(bad_questions_and_answers_about_values_are_counted) {
    begin_heard("a");
    says('a', QUERY, "0 3 0");
    says('a', QUERY, "0 0 1 9000");
    says('a', QUERY, "0 0 1 0 1 0 0");
    says('a', HAD, "1 7 1 0 0 0 0");
    says('a', HAD, "0");
    assert_counted("messages_malformed 5");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_question_follows_the_write_in_its_message_and_is_asked_once),
        cmocka_unit_test(a_write_for_which_a_client_waits_does_not_wait_for_its_batch),
        cmocka_unit_test(a_large_value_that_is_held_back_is_asked_for_when_it_is_sent),
        cmocka_unit_test(one_batch_after_a_wait_asks_by_itself),
        cmocka_unit_test(a_peer_answers_with_what_it_has_applied_in_the_thread_that_reads),
        cmocka_unit_test(bad_questions_get_no_answer),
        cmocka_unit_test(a_receipt_counts_for_its_sender_its_shards_and_this_process),
        cmocka_unit_test(writes_with_a_receipt_are_not_shown_as_unacknowledged),
        cmocka_unit_test(receipts_end_when_this_node_resyncs),
        cmocka_unit_test(a_digest_with_ghosts_does_not_count_and_an_older_one_counts_for_its_own_writes_at_most),
        cmocka_unit_test(bad_questions_and_answers_about_values_are_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
