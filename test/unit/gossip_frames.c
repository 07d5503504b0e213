/* How messages travel (gossip/members/transfer.c, window.c, relay.c): parts, outboxes, confirmed broadcasts, bundles between regions, and what is refused. */
#include "test/unit/gossip_played.h"

static void send_filler(int to, size_t len) { transfer_send(g, member_of_node(g, (uint64_t)to), filler(len)); }

/* ---------------------------------------------------------------- refusals */

STORY(refused_frames_are_counted_by_their_reason) {
    static const struct {
        size_t at;
        const char *counted;
    } changes[] = {{0, "frames_malformed 1"}, {4, "frames_version 1"}, {5, "frames_cluster 1"}, {40, "frames_key 1"}};
    begin("ag", 0);
    for (size_t i = 0; i < 4; i++) {
        speaks('a');
        assert_true(gossip_can_open(g, buf_bytes(&t.frame)));
        t.frame.data[changes[i].at] ^= 8;
        assert_false(gossip_can_open(g, buf_bytes(&t.frame)));
        frame_arrives();
        assert_counted(changes[i].counted);
    }
    speaks('a');
    t.frame.len = 0;
    frame_seal(&config.keys, &t.sealer, SEAL_VERSION, bytes_of((uint8_t[PART_HEADER]){[30] = 1}, PART_HEADER - 1), &t.frame);
    frame_arrives();
    sends_part('a', (struct header){.count = 0}, harmless(3));
    sends_part('a', (struct header){.index = 2, .count = 2}, harmless(3));
    assert_counted("frames_malformed 3");
    sends('a', bytes_str(""));
    assert_counted("messages_malformed 1");
    introduce('g', "", GONE);
    introduce('l', "", LEFT | ABSENT);
    for (const char *who = "gls"; *who; who++) speaks(*who);
    for (const char *who = "ls"; *who; who++) sends_part(*who, (struct header){.count = 2}, harmless(3));
    assert_counted("frames_stranger 5");
}

STORY(malformed_messages_are_counted_and_not_answered) {
    static const struct {
        enum message_kind kind;
        const char *fields;
    } cases[] = {
        {MESSAGE_KINDS, ""}, {MESSAGE_TAKEN, ""}, {MESSAGE_DELTAS, ""}, {MESSAGE_DELTAS, "3 0"},
        {MESSAGE_DIGEST, "1 257 0 0 0 0 0 1100000 0"}, {MESSAGE_DIGEST, "1 1 0 0 0 0 3 0 0 [] 1 0 [] 1 0 [] 1100000 0"},
        {MESSAGE_DIGEST, "1 1 0 0 0 0 1 2 0 [a1] 1100000 0"}, {MESSAGE_DIGEST, "1 1 0 0 0 0 1 0 0 2 a1"}, {MESSAGE_DIGEST, "1 1 0 0 0 0 0 1100000 0 'far' 0"},
        {MESSAGE_AUDIT, "3 0 0 0"}, {MESSAGE_AUDIT, "1 0"},
        {MESSAGE_PULL, "3 1 [] 0 '' 0"}, {MESSAGE_PULL, "1 1 [a1] 9 '' 0"}, {MESSAGE_PULL, "1 1 [a1] 0"},
        {MESSAGE_ANSWER, "3 1 0 0"}, {MESSAGE_ANSWER, "1 1 4 0"}, {MESSAGE_ANSWER, "1 1 2 0"}, {MESSAGE_ANSWER, "1 1"},
        {MESSAGE_AFTER, "2 [a1] '.\1.'"}, {MESSAGE_AFTER, "0 [a1] ''"}, {MESSAGE_AFTER, "0 [] '.\2.'"}, {MESSAGE_AFTER, "0 [] '.\1'"},
        {MESSAGE_AFTER, "0 [a1]"},
        {MESSAGE_VIEWS, ""}, {MESSAGE_VIEWS, "2 0 0"}, {MESSAGE_VIEWS, "1 2 5"}, {MESSAGE_VIEWS, "1 161 1 2 3 0"},
        {MESSAGE_BUNDLE, "5"}, {MESSAGE_BUNDLE, "5 'hello'"}, {MESSAGE_BUNDLE, "16777217 'hello'"},
    };
    char regions[REGIONS_MAX * GOSSIP_REGION_MAX + 2] = "";
    begin("a", ~0u);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        sends('a', finished(begun(cases[i].kind, "%s", cases[i].fields)));
        assert_counted("messages_malformed 1");
    }
    says('a', DIGEST, "1 0 0 0 0 0 0 1100900 0 '' 0"); /* it lacks the state */
    assert_counted("messages_malformed 1");
    memset(regions, '.', sizeof regions - 1);
    tells('a', .unreached = regions);
    pass(900);
    assert_counted("messages_malformed 1");
    expect("");
    tells('a', .unreached = regions + 1, .flags = 127);
    says('a', AFTER, "1 [a1] '.\1.'");
    assert_counted("");
}

/* ------------------------------------------------------------------- parts */

/* Sends ten bytes of a message that asks for the node's view. The answer shows that the message was complete. */
static void part(int who, uint64_t number, uint64_t index, uint64_t count) {
    uint8_t bytes[10] = {index ? 0xc1 : 0, MESSAGE_VIEWS};
    sends_part(who, (struct header){.number = number, .index = index, .count = count}, bytes_of(bytes, sizeof bytes));
}

STORY(repeated_parts_and_those_of_older_messages_are_dropped) {
    begin("a", SENT(VIEWS));
    part('a', 10, 0, 4), part('a', 10, 1, 4), part('a', 10, 3, 4);
    assert_counted("");
    part('a', 10, 1, 4), part('a', 10, 3, 4), part('a', 9, 2, 4), part('a', 10, 2, 5);
    assert_counted("parts_dropped 4");
    expect("");
    part('a', 10, 2, 4);
    expect("a: views 1 0 0");
    part('a', 10, 0, 4);
    assert_counted("parts_dropped 1");
    part('a', 11, 0, 4), part('a', 11, 1, 4);
    assert_counted("");
    part('a', 12, 1, 2), part('a', 12, 0, 2);
    assert_counted("parts_dropped 2");
    expect("a: views 1 0 0");
    assert_int_equal(g->transfer.inbox_bytes, 0);
}

STORY(sixteen_parts_may_come_too_early) {
    begin("a", SENT(VIEWS));
    for (uint64_t i = 0; i < 34; i++) part('a', 10, i < 17 ? 16 - i : 50 - i, 34);
    expect("a: views 1 0 0");
    assert_counted("");
    for (uint64_t i = 0; i < 18; i++) part('a', 11, 17 - i, 18);
    expect("");
    assert_int_equal(g->transfer.inbox_bytes, 0);
}

STORY(incomplete_messages_share_their_memory_and_give_it_back) {
    config.message_bytes_max = 300, config.down_ms = 10000;
    begin("ab", SENT(VIEWS));
    for (uint64_t i = 0; i < 28; i++) part('a', 10, i, 30);
    part('b', 10, 0, 2), part('b', 10, 1, 2);
    expect("b: views 1 0 0");
    for (uint64_t i = 0; i < 3; i++) part('b', 11, i, 3);
    assert_counted("parts_dropped 3");
    assert_int_equal(g->transfer.inbox_bytes, 280);
    pass(9000);
    t.peers['a'].number = 20;
    speaks('a');
    pass(1000);
    assert_counted("parts_dropped 28");
    assert_int_equal(g->transfer.inbox_bytes, 0);
    part('a', 30, 0, 2);
    happens(GOSSIP_DOWN, 'a');
    assert_int_equal(g->transfer.inbox_bytes, 0);
}

STORY(a_message_that_peers_would_refuse_is_not_sent) {
    config.message_bytes_max = 300;
    begin("a", SENT(POSTS) | SENT(DELTAS));
    for (size_t len = 300; len <= 301; len++) {
        send_filler('a', len);
        transfer_broadcast(g, filler(len));
        transfer_send_link(g, t.peers['a'].link, filler(len));
    }
    publishes(0, 400);
    expect("a: posts; all: posts; a: posts");
    assert_string_equal(t.note, "a message of 301 bytes is larger than peers accept");
    assert_counted("");
}

STORY(an_outbox_takes_sixty_four_messages_or_eight_megabytes) {
    begin("a", 0);
    t.peers['a'].busy = true, t.peers['a'].frames = 0;
    for (int i = 0; i < 65; i++) send_filler('a', 10);
    assert_counted("outbox_dropped 1");
    assert_int_equal(info_of('a').outbox_bytes, 640);
    has_room_again('a');
    assert_int_equal(t.peers['a'].frames, 64);
    t.peers['a'].busy = true;
    send_filler('a', OUTBOX_BYTES_MAX - 10), send_filler('a', 11), send_filler('a', 10);
    assert_counted("outbox_dropped 1");
    assert_int_equal(info_of('a').outbox_bytes, OUTBOX_BYTES_MAX);
    happens(GOSSIP_DOWN, 'a');
    send_filler('a', 10);
    assert_int_equal(info_of('a').outbox_bytes, 0);
}

STORY(a_long_message_is_sent_some_parts_at_a_time) {
    config.flushed_by_writers = true;
    begin("ba", SENT(POSTS));
    t.peers['a'].frames = 0;
    send_filler('a', 16 * PART);
    assert_int_equal(t.peers['a'].frames, 7);
    assert_true(gossip_may_sleep(g));
    writes('m', 0, 1);
    gossip_flush(g);
    expect("woken");
    assert_true(gossip_may_sleep(g));
    assert_false(gossip_urgent(g, bytes_str(""), now(NULL)));
    expect("woken");
    tick();
    assert_int_equal(t.peers['a'].frames, 15);
    assert_int_equal(pass(100), 1);
    expect("0 a: posts");
    assert_int_equal(t.peers['a'].arriving.len, 16 * PART);
}

STORY(the_bytes_of_each_peer_are_counted_while_it_is_connected) {
    begin("b", 0);
    transfer_broadcast(g, filler(1000));
    meet("a", "");
    meet("x", "far");
    uint64_t before = info_of('a').bytes_received - t.peers['a'].bytes_from;
    transfer_broadcast(g, filler(200));
    happens(GOSSIP_DOWN, 'a');
    transfer_broadcast(g, filler(30));
    happens(GOSSIP_UP, 'a');
    transfer_broadcast(g, filler(4));
    broadcasts('a', 1, harmless(50));
    speaks('a');
    assert_int_equal(info_of('a').bytes_sent, t.peers['a'].bytes_to + 204);
    assert_int_equal(info_of('x').bytes_sent, t.peers['x'].bytes_to);
    assert_int_equal(info_of('a').bytes_received, t.peers['a'].bytes_from + before);
}

/* -------------------------------------------------------------- the window */

static void send_frames(int count) {
    while (count--) transfer_broadcast(g, filler(3));
}
static void confirms_all_but(int who, int count) { says(who, TAKEN, "%d", (int)t.peers[0].frames - count); }

STORY(writes_wait_from_a_full_window_until_half_of_it_is_confirmed) {
    begin("a", SENT(DELTAS));
    send_frames(223);
    publishes(0, 1);
    publishes(1, 1);
    expect("all: deltas 0");
    pass(5);
    confirms_all_but('a', -1);
    confirms_all_but('a', 113);
    expect("");
    tells('a', .taken = 112);
    expect("all: deltas 1");
    says('a', TAKEN, "1"); /* comes late */
    publishes(0, 1);
    expect("all: deltas 0");
    send_frames(110);
    publishes(0, 1);
    pass(100);
    expect("20 all: deltas 0");
}

STORY(a_peer_that_confirms_nothing_is_left_out_until_it_confirms_or_connects_again) {
    begin("a", SENT(DELTAS));
    for (int round = 0; round < 3; round++) {
        publishes(1, 1);
        send_frames(255);
        publishes(0, 1);
        pass(100);
        publishes(1, 1);
        expect("all: deltas 1; 20 all: deltas 0; all: deltas 1");
        assert_counted("peers_left_out 1 deltas_sent 3");
        if (round) happens(GOSSIP_UP, 'a');
        else confirms_all_but('a', 0);
    }
}

STORY(the_slowest_peer_is_awaited_for_three_round_trips_or_a_second) {
    begin("abc", SENT(DELTAS));
    answers_after('a', 30), answers_after('b', 400);
    send_frames(224);
    confirms_all_but('b', 0);
    publishes(0, 1);
    pass(100);
    expect("90 all: deltas 0");
    send_frames(224);
    publishes(0, 1);
    pass(1500);
    expect("1000 all: deltas 0");
}

STORY(eight_megabytes_fill_the_window) {
    begin("a", SENT(DELTAS));
    for (int i = 0; i < 64; i++) transfer_broadcast(g, filler((128 << 10) - 2));
    publishes(0, 200);
    publishes(1, 1);
    pass(100);
    expect("all: deltas 0; 20 all: deltas 1");
}

STORY(broadcasts_are_confirmed_after_128_frames_or_a_megabyte) {
    begin("a", SENT(TAKEN));
    for (uint64_t number = 1001; number <= 1256; number++) broadcasts('a', number, harmless(3));
    expect("a: taken 1128; a: taken 1256");
    for (uint64_t number = 1257; number <= 1290; number++) broadcasts('a', number, harmless(128 << 10));
    expect("a: taken 1264; a: taken 1272; a: taken 1280; a: taken 1288");
    assert_counted("");
    for (uint64_t i = 0; i < 3; i++) broadcasts('a', 1294 - i / 2, harmless(3));
    assert_counted("broadcasts_lost 3 broadcasts_repeated 2");
    happens(GOSSIP_DOWN, 'a');
    broadcasts('a', 1500, harmless(3));
    happens(GOSSIP_UP, 'a');
    broadcasts('a', 1501, harmless(3));
    expect("a: taken 1501");
}

/* ----------------------------------------------------------------- regions */

STORY(a_relay_sends_what_its_region_broadcasts_to_the_first_node_of_each_other) {
    begin("n", SENT(BUNDLE));
    meet("yx", "east");
    meet("z", "west");
    publishes(0, 1);
    expect("x: bundle m; z: bundle m");
    pass(3);
    broadcasts('n', 1, harmless(300));
    broadcasts('n', 1, harmless(3));
    sends_part('n', (struct header){.broadcast = 2, .count = 1 | STAYS}, harmless(3));
    broadcasts('y', 1, harmless(3));
    speaks('n');
    pass(3);
    publishes(0, 1);
    pass(5);
    expect("4 x: bundle nm; 4 z: bundle nm");
    assert_counted("broadcasts_repeated 1 bundles_sent 4 deltas_sent 2");
    happens(GOSSIP_DOWN, 'x');
    broadcasts('n', 3, harmless((192 << 10) - 4 - PART_HEADER));
    expect("y: bundle n; z: bundle n");
    pass(100);
    expect("");
}

STORY(a_relay_that_loses_all_regions_drops_what_it_has_collected) {
    begin("n", SENT(BUNDLE));
    meet("x", "east");
    publishes(0, 1);
    publishes(0, 1);
    happens(GOSSIP_DOWN, 'x');
    publishes(0, 1);
    happens(GOSSIP_UP, 'x');
    pass(100);
    broadcasts('n', 1, harmless(3));
    expect("x: bundle m; x: bundle n");
    publishes(0, 1);
    happens(GOSSIP_UP, 'x'); /* it stays a relay, and keeps the write */
    pass(100);
    expect("10 x: bundle m");
}

STORY(a_node_relays_only_to_regions_that_no_earlier_neighbour_reaches) {
    static const struct {
        const char *unreached, *sent; /* NULL: the neighbour is silent */
    } beats[] = {{"", ""}, {"north.west.", "1000 z: bundle m"}, {"east.", "1000 x: bundle m"}, {"northeast.", ""}, {NULL, ""},
                 {NULL, "1000 x: bundle m; 1000 z: bundle m"}, {"", ""}};
    begin("na", SENT(BUNDLE));
    meet("x", "east");
    meet("z", "west");
    for (size_t i = 0; i < sizeof beats / sizeof *beats; i++) {
        speaks('n'), speaks('x'), speaks('z');
        if (beats[i].unreached) tells('a', .unreached = beats[i].unreached);
        pass(1000);
        expect(beats[i].sent);
    }
}

STORY(nodes_of_other_regions_are_asked_up_to_the_first_that_answers) {
    begin("", SENT(DIGEST));
    meet("uv", "east");
    meet("xyz", "west");
    pass(500);
    speaks('u');
    pass(500);
    skip_all();
    speaks('y');
    pass(1000);
    expect("1000 all: digest 1-2 misses; 1000 u: digest 2-2 asks misses; 1000 x: digest 2-2 asks misses");
    pass(1000);
    expect("1000 all: digest 2-3 misses no east; 1000 u: digest 3-3 asks misses no east; 1000 v: digest 3-3 asks misses no east; "
                "1000 x: digest 3-3 asks misses no east; 1000 y: digest 3-3 asks misses no east");
    for (const char *who = "xyz"; *who; who++) introduce(*who, "west", LEFT);
    speaks('u');
    pass(1000);
    expect("1000 all: digest 3-4 misses; 1000 u: digest 4-4 asks misses");
}

STORY(a_bundle_has_at_most_sixteen_megabytes) {
    begin("", 0);
    meet("x", "east");
    struct bytes bytes = harmless((1 << 20) - 4);
    for (int i = 0; i < 17; i++) {
        struct buf *bundle = relay_take(g, bytes.len);
        if (bundle) buf_put_bytes(bundle, bytes);
    }
    assert_counted("bundles_dropped 1");
}

static struct buf parts;

static void collect(int who, struct header h, struct bytes message) {
    uint8_t length[4];
    put_big_endian(length, PART_HEADER + message.len, 4);
    buf_put(&parts, length, 4);
    put_part(&parts, who, h, message);
}

static struct bytes bundled(void) {
    struct buf packed = {0};
    struct wire_writer *w = begun(MESSAGE_BUNDLE, "%zu", parts.len);
    compress_bytes(buf_bytes(&parts), &packed);
    wire_bytes(w, buf_bytes(&packed));
    buf_fini(&packed), buf_fini(&parts);
    return finished(w);
}

static const struct header to_all = {.broadcast = 1, .count = 1};

STORY(a_bundle_from_another_region_is_applied_and_passed_on_to_the_neighbours) {
    begin("n", SENT(BUNDLE));
    meet("xy", "east");
    uint64_t received = info_of('y').bytes_received;
    collect('x', to_all, a_write_of('x', 0));
    collect('y', to_all, a_write_of('y', 1));
    sends('x', bundled());
    expect("near: bundle xy");
    collect('y', to_all, a_write_of('y', 1));
    sends('n', bundled());
    pass(100);
    expect("");
    assert_counted("bundles_received 2 deltas_received 3");
    send_frames(224); /* the neighbour is slow */
    tick();
    skip_all();
    collect('y', to_all, a_write_of('y', 1));
    sends('x', bundled());
    expect("");
    assert_counted("bundles_received 1 bundles_dropped 1 deltas_received 1");
    assert_int_equal(applied('y', 1), 3);
    assert_int_equal(info_of('y').bytes_received, received);
}

STORY(a_node_that_is_only_heard_through_a_relay_gets_no_bundles) {
    begin("", SENT(BUNDLE));
    meet("xy", "east");
    pass(4000);
    assert_false(info_of('x').heard);
    assert_false(info_of('x').connected); /* a silent region is dialled anew */
    happens(GOSSIP_UP, 'x'), happens(GOSSIP_UP, 'y');
    collect('x', to_all, harmless(3));
    sends('y', bundled());
    skip_all();
    pass(1000);
    assert_true(info_of('x').heard);
    expect("1000 y: bundle m");
}

STORY(a_bundle_holds_only_whole_broadcast_parts) {
    const struct header headers[] = {{.count = 1}, {.broadcast = 1, .count = 1 | STAYS}, {.broadcast = 1}, to_all, to_all, to_all};
    begin("n", 0);
    meet("x", "east");
    for (int i = 0; i < 6; i++) {
        collect('x', headers[i], harmless(5));
        if (i == 3) parts.len--;
        if (i == 4) buf_put_byte(&parts, 0);
        if (i == 5) collect('x', to_all, bundled());
        sends('n', bundled());
        assert_counted("messages_malformed 1 bundles_received 1");
    }
}

STORY(a_region_whose_nodes_are_gone_gets_no_bundles) {
    begin("", SENT(BUNDLE));
    meet("x", "east");
    meet("z", "west");
    introduce('z', "west", GONE);
    pass(1000);
    expect("1000 x: bundle m");
}

STORY(a_relay_serves_sixty_four_regions) {
    begin("", 0);
    for (int i = 0; i < 65; i++) {
        char who[2] = {(char)('0' + i + ('0' + i >= 'm'))};
        struct wire_writer *w = begun(MESSAGE_MEMBERS, "0 0 0 1");
        wire_dot(w, dot_make(replica_of(*who), 0));
        wire_bytes(w, bytes_of((char[]){*who, '/', *who}, 3));
        put_fields(w, (char[]){"1 0 0"});
        sends_table(*who, w);
        speaks(*who);
        happens(GOSSIP_UP, *who);
    }
    publishes(0, 1);
    assert_counted("bundles_sent 64 deltas_sent 1");
}

STORY(a_long_batch_goes_in_several_bundles) {
    begin("", SENT(BUNDLE));
    meet("x", "east");
    writes('m', 0, 200000);
    publishes(1, 200000);
    expect("x: bundle m; x: bundle m");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refused_frames_are_counted_by_their_reason),
        cmocka_unit_test(malformed_messages_are_counted_and_not_answered),
        cmocka_unit_test(repeated_parts_and_those_of_older_messages_are_dropped),
        cmocka_unit_test(sixteen_parts_may_come_too_early),
        cmocka_unit_test(incomplete_messages_share_their_memory_and_give_it_back),
        cmocka_unit_test(a_message_that_peers_would_refuse_is_not_sent),
        cmocka_unit_test(an_outbox_takes_sixty_four_messages_or_eight_megabytes),
        cmocka_unit_test(a_long_message_is_sent_some_parts_at_a_time),
        cmocka_unit_test(the_bytes_of_each_peer_are_counted_while_it_is_connected),
        cmocka_unit_test(writes_wait_from_a_full_window_until_half_of_it_is_confirmed),
        cmocka_unit_test(a_peer_that_confirms_nothing_is_left_out_until_it_confirms_or_connects_again),
        cmocka_unit_test(the_slowest_peer_is_awaited_for_three_round_trips_or_a_second),
        cmocka_unit_test(eight_megabytes_fill_the_window),
        cmocka_unit_test(broadcasts_are_confirmed_after_128_frames_or_a_megabyte),
        cmocka_unit_test(a_relay_sends_what_its_region_broadcasts_to_the_first_node_of_each_other),
        cmocka_unit_test(a_relay_that_loses_all_regions_drops_what_it_has_collected),
        cmocka_unit_test(a_node_relays_only_to_regions_that_no_earlier_neighbour_reaches),
        cmocka_unit_test(nodes_of_other_regions_are_asked_up_to_the_first_that_answers),
        cmocka_unit_test(a_bundle_has_at_most_sixteen_megabytes),
        cmocka_unit_test(a_bundle_from_another_region_is_applied_and_passed_on_to_the_neighbours),
        cmocka_unit_test(a_node_that_is_only_heard_through_a_relay_gets_no_bundles),
        cmocka_unit_test(a_bundle_holds_only_whole_broadcast_parts),
        cmocka_unit_test(a_region_whose_nodes_are_gone_gets_no_bundles),
        cmocka_unit_test(a_relay_serves_sixty_four_regions),
        cmocka_unit_test(a_long_batch_goes_in_several_bundles),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
