/* The queues of a node with maxmemory (core/queues.h). With 64 MB, their budget is 12 MB. */
#include "test/unit/gossip_played.h"

#define MB (1 << 20)

static struct mem_total memory;
static struct queues queues;

static void begin_limited(const char *letters, uint64_t shown) {
    memset(&memory, 0, sizeof memory);
    memset(&queues, 0, sizeof queues);
    queues.memory = &memory;
    queues_set_maxmemory(&queues, 64 * MB);
    config.queues = &queues;
    begin(letters, shown);
}

static uint64_t counted(enum queue_kind kind) {
    pass(10);
    tick();
    return queues.bytes[kind];
}

static void send_filler(int to, size_t len) { transfer_send(g, member_of_node(g, (uint64_t)to), filler(len)); }
static void confirms_all(int who) { says(who, TAKEN, "%d", (int)t.peers[0].frames); }

STORY(frozen_peers_share_one_limit_and_leave_room_for_the_others) {
    begin_limited("abc", 0);
    for (const char *who = "abc"; *who; who++) {
        t.peers[(int)*who].busy = true;
        for (int i = 0; i < 8; i++) send_filler(*who, MB / 2);
        assert_int_equal(info_of(*who).outbox_bytes, *who == 'a' ? 3 * MB : MB);
    }
    send_filler('c', 10);
    assert_int_equal(info_of('c').outbox_bytes, MB + 10);
    assert_int_equal(counted(QUEUE_OUTBOXES), 5 * MB);
    assert_int_equal(memory.bytes, 0);
}

STORY(bytes_beyond_the_budget_count_as_used_memory_up_to_half_of_the_limit) {
    begin_limited("a", 0);
    t.peers['a'].busy = true;
    send_filler('a', 15 * MB);
    assert_int_equal(counted(QUEUE_OUTBOXES), 15 * MB);
    assert_int_equal(memory.bytes, 3 * MB);
    queues_set_maxmemory(&queues, 2 * MB);
    assert_int_equal(memory.bytes, MB);
    happens(GOSSIP_DOWN, 'a');
    assert_int_equal(memory.bytes, 0);
    assert_int_equal(queues.peak, 15 * MB);
}

STORY(a_full_window_stops_a_pass_over_the_shards_and_the_next_shard_goes_first) {
    begin_limited("a", SENT(DELTAS));
    transfer_broadcast(g, filler(3 * MB - 1000));
    writes('m', 0, 70000);
    publishes(1, 1);
    expect("all: deltas 0");
    writes('m', 0, 1);
    pass(10);
    expect("");
    confirms_all('a');
    tick();
    expect("all: deltas 1; all: deltas 0");
}

STORY(fetched_values_wait_as_names_while_the_outbox_is_full) {
    begin_limited("a", SENT(HELD));
    publishes(0, MB);
    struct wire_writer *w = begun(MESSAGE_SEEK, "1");
    for (int i = 0; i < 10; i++) {
        wire_u64(w, 1);
        wire_u64(w, shard_ref(shard_of('m', 0), bytes_str("m0")).hash);
    }
    wire_u64(w, 0);
    t.peers['a'].busy = true;
    t.peers['a'].bytes_to = 0;
    sends('a', finished(w));
    assert_int_equal(counted(QUEUE_OUTBOXES), MB);
    has_room_again('a');
    pass(10);
    assert_int_equal(t.peers['a'].bytes_to / MB, 10);
}

STORY(the_pieces_of_an_answer_follow_the_limit) {
    begin_limited("a", 0);
    for (int i = 0; i < 12; i++) writes('m', 0, MB / 4);
    struct wire_writer *w = begun(MESSAGE_PULL, "1 7");
    shard_write_summary(w, &(struct shard_summary){0});
    wire_bytes(w, (struct bytes){0});
    wire_u64(w, 0);
    t.peers['a'].busy = true;
    sends('a', finished(w));
    assert_int_equal(counted(QUEUE_OUTBOXES), 3 * MB / 2);
}

STORY(few_large_shards_are_pulled_a_few_at_a_time) {
    char shards[600] = "32";
    config.shard_count = 32;
    begin_limited("a", SENT(PULL));
    for (int s = 0; s < 32; s++) sprintf(shards + strlen(shards), " %d 0 [a1]", s);
    tells('a', .shards = shards);
    pass(155);
    assert_counted("pulls_sent 6");
    skip_all();
}

STORY(published_messages_take_half_of_the_budget) {
    static const uint8_t text[MB - 100];
    begin_limited("a", 0);
    for (int i = 0; i < 7; i++)
        assert_int_equal(gossip_post(g, &(struct post){.text = bytes_of(text, sizeof text)}), i < 6 ? STATUS_OK : STATUS_ERR_BUSY);
    assert_int_equal(queues.bytes[QUEUE_PUBSUB], 6 * MB - QUEUE_STEP_BYTES);
    tick();
    confirms_all('a');                                      /* the window has no room for all of them */
    assert_in_range(counted(QUEUE_PUBSUB), 5 * MB, 6 * MB); /* they are sent, and kept until the peer confirms them */
    says('a', HEARD, "%d 6 0 0", (int)g->config.self.incarnation);
    assert_int_equal(counted(QUEUE_PUBSUB), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frozen_peers_share_one_limit_and_leave_room_for_the_others),
        cmocka_unit_test(bytes_beyond_the_budget_count_as_used_memory_up_to_half_of_the_limit),
        cmocka_unit_test(a_full_window_stops_a_pass_over_the_shards_and_the_next_shard_goes_first),
        cmocka_unit_test(fetched_values_wait_as_names_while_the_outbox_is_full),
        cmocka_unit_test(the_pieces_of_an_answer_follow_the_limit),
        cmocka_unit_test(few_large_shards_are_pulled_a_few_at_a_time),
        cmocka_unit_test(published_messages_take_half_of_the_budget),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
