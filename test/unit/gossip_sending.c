/* When a node sends its writes and wakes its thread, and what it tells of the cluster (gossip/gossip.c, publish.c, views.c). */
#include "lattice/cache/state.h" /* to mark a write as one that removes tags */
#include "test/unit/gossip_played.h"

static void on_arriving(void *self, uint32_t shard) { (void)self, show_next(), append("arriving %u", shard); }
static void on_deltas(void *self, struct bytes message) { (void)self, show_next(), append("logged"), show_message(0, message); }
static void on_members(void *self, struct bytes table) { (void)self, (void)table, show_next(), append("saved"); }
static void before_send(void *self, uint32_t shard) { (void)self, show_next(), append("sending %u", shard); }
static void on_acked(void *arg) { (void)arg, show_next(), append("acked"); }
static bool is_closed(void *self, struct replica_id id, bool close, bool for_good) { return (void)self, (void)id, (void)close, (void)for_good, true; }

/* ------------------------------------------------------------------ deltas */

static void publishes_batch(int count) {
    while (count--) writes('m', 0, 1);
    tick();
    expect("all: deltas 0");
}

static void spends_its_credit(void) { publishes_batch(32); }

STORY(without_credit_the_next_batch_waits_the_longer_the_more_writes_the_last_one_had) {
    static const struct {
        int writes;
        const char *sent;
    } cases[] = {{1, "all: deltas 1"}, {2, "0.1 all: deltas 1"}, {4, "0.3 all: deltas 1"}, {10, "0.4 all: deltas 1"}, {20, "0.5 all: deltas 1"},
                 {100, "2 all: deltas 1"}};
    begin("a", SENT(DELTAS));
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        spends_its_credit();
        publishes_batch(cases[i].writes);
        publishes(1, 1);
        pass(10);
        expect(cases[i].sent);
    }
}

STORY(writes_between_short_pipelines_do_not_wait) {
    begin("a", SENT(DELTAS));
    spends_its_credit();
    for (int ms = 0; ms < 20; ms++) {
        publishes_batch(20);
        if (ms >= 2) publishes_batch(1); /* the credit is back */
        pass(1);
        expect("");
    }
}

STORY(a_stream_of_single_writes_earns_no_credit) {
    begin("a", SENT(DELTAS));
    for (int i = 0; i < 50; i++, stage.now_us += 150) publishes_batch(1);
    publishes_batch(2);
    publishes(1, 1);
    pass(1);
    expect("0.1 all: deltas 1");
}

static void sends_slowly(void *self, uint32_t shard) { (void)self, (void)shard, stage.now_us += 3 * MS; }

STORY(sending_leaves_time_for_the_frames_that_arrive) {
    config.before_send = sends_slowly, config.shard_count = 5;
    begin("a", 0);
    for (uint32_t s = 0; s < 5; s++) writes('m', s, 70000);
    tick();
    assert_int_equal(g->stats.deltas_sent, 2);
    for (int ms = 0; ms <= 12; ms++, stage.now_us += MS) {
        says('a', DELTAS, "0");
        assert_int_equal(g->stats.deltas_sent, ms < 12 ? 2 : 4);
    }
    tick();
    assert_int_equal(g->stats.deltas_sent, 5);
}

STORY(a_node_without_peers_keeps_no_log_and_looks_seldom) {
    begin("", ~0u);
    publishes(0, 1);
    assert_false(shard_remembers(shard_of('m', 0)));
    publishes(0, 1);
    assert_int_equal(stage.due_us - stage.now_us, 20 * MS);
    pass(2000);
    assert_int_equal(gossip_post(g, &(struct post){.channel = bytes_str("c")}), STATUS_OK);
    assert_true(gossip_may_sleep(g));
    gossip_awake(g);
    expect("");
    meet("a", "");
    publishes(0, 1);
    expect("all: deltas 0");
    happens(GOSSIP_DOWN, 'a');
    publishes(1, 1);
    expect("");
    assert_true(shard_remembers(shard_of('m', 1)));
}

static int64_t pause_ms_after(int count) {
    for (int i = 0; i < count; i++) writes('m', 0, 1);
    stage.now_us = g->pace.not_before_us > stage.now_us ? g->pace.not_before_us : stage.now_us;
    tick();
    return (g->pace.not_before_us - stage.now_us) / MS;
}

STORY(a_moderate_load_gets_longer_pauses_until_a_peer_appears) {
    begin("", ~0u);
    assert_int_equal(pause_ms_after(400), 20);
    assert_int_equal(pause_ms_after(399), 100);
    assert_int_equal(pause_ms_after(1999), 100);
    assert_int_equal(pause_ms_after(2000), 20);
    assert_int_equal(pause_ms_after(2), 100);
    publishes(1, 1);
    meet("a", "");
    assert_int_equal(g->replication->shards[1].published, 1);
    publishes(0, 1);
    expect("all: deltas 0");
}

STORY(a_node_with_a_store_keeps_its_log_before_its_first_step) {
    config.stream_closed = is_closed;
    create(0);
    writes('m', 0, 1);
    gossip_flush(g);
    assert_true(shard_remembers(shard_of('m', 0)));
}

STORY(deltas_share_messages_of_about_64_kilobytes) {
    config.shard_count = 70;
    begin("a", SENT(DELTAS));
    for (uint32_t s = 61; s < 66; s++) writes('m', s, 40000);
    tick();
    expect("all: deltas 61 62; all: deltas 63 64; all: deltas 65");
    pass(1);
    writes('m', 0, 4 << 20); /* peers pull this one */
    publishes(69, 1);
    expect("all: deltas 69");
    assert_counted("deltas_sent 6");
}

STORY(a_shard_without_new_writes_is_in_no_message) {
    config.before_send = before_send, config.shard_count = 64;
    begin("a", SENT(DELTAS) | SENT(DIGEST));
    publishes(63, 1);
    expect("sending 63; all: deltas 63");
    pass(1000);
    skip_all();
    gossip_dirty(g, 63);
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 1-1 answers");
    gossip_shard_changed(g, 63);
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 1-1 answers 63[m1]");
}

STORY(after_a_large_value_its_shard_waits_as_for_ten_megabytes_a_second) {
    config.shard_count = 3;
    begin("a", SENT(DELTAS));
    publishes(0, 200000), publishes(1, 100000), publishes(2, 300000);
    skip_all();
    for (uint32_t s = 0; s < 3; s++) publishes(s, 1);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(pass(i ? 9 : 10), 0);
        expect("");
        assert_int_equal(pass(1), 1);
        assert_non_null(strstr(take_events(), (const char *[]){"deltas 1", "deltas 0", "deltas 2"}[i]));
    }
    pass(1000);
    assert_int_not_equal(stage.digest.point, 0); /* nothing is held back any more */
}

STORY(writes_behind_a_slow_script_are_tried_every_ten_milliseconds) {
    begin("a", SENT(DELTAS));
    writes('m', 0, 1);
    set_slow(0, true);
    publishes(1, 1);
    assert_int_equal(pass(25), 2);
    set_slow(0, false);
    pass(100);
    expect("all: deltas 1; 5 all: deltas 0");
}

STORY(held_writes_are_sent_although_their_time_is_long_past) {
    begin("a", SENT(DELTAS));
    publishes(0, 100000), publishes(0, 1);
    stage.now_us += 50 * MS; /* the thread wakes late */
    tick();
    expect("all: deltas 0; all: deltas 0");
}

STORY(only_deltas_that_were_applied_are_logged) {
    config.applied.arriving = on_arriving, config.applied.deltas = on_deltas;
    begin("a", SENT(PULL));
    answers_after('a', 30);
    set_slow(0, true);
    writes('a', 0, 1);
    sends('a', a_write_of('a', 1));
    expect("arriving 1; logged deltas 1");
    assert_counted("deltas_received 2");
    says('a', DELTAS, "1 'x' 0");
    set_slow(0, false);
    says('a', DELTAS, "1 'x' 0");
    assert_counted("messages_malformed 2 deltas_received 2");
    sends('a', a_write_of('a', 0));
    pass(100);
    expect("30 a: pull 0[]");
    assert_counted("deltas_received 1 deltas_gap 1 pulls_sent 1");
}

STORY(a_delta_that_removes_tags_is_sent_apart_with_its_vector) {
    begin("a", SENT(DELTAS) | SENT(AFTER));
    sends('a', a_write_of('a', 1));
    writes('m', 0, 1);
    cache_of(shard_of('m', 1))->sweep.untagged = true;
    publishes(1, 1);
    expect("all: after 1[m1a1] deltas 1; all: deltas 0");
}

static void sends_after(int who, const char *vector) {
    struct bytes deltas = a_write_of(who, 1);
    struct wire_writer *w = begun(MESSAGE_AFTER, "1 %s", vector);
    wire_bytes(w, deltas);
    sends(who, finished(w));
}

STORY(a_delta_that_removes_tags_needs_all_that_its_sender_had) {
    begin("ab", SENT(PULL));
    sends('b', a_write_of('b', 1));
    sends_after('a', "[a1b1]");
    assert_counted("deltas_received 2");
    sends_after('a', "[a2b2]");
    assert_counted("deltas_gap 1 pulls_sent 1");
    expect("a: pull 1[a1b1]");
}

/* ------------------------------------------------------- the gossip thread */

STORY(a_writer_wakes_the_thread_only_for_writes_that_must_wait) {
    config.flushed_by_writers = true;
    begin("a", SENT(DELTAS));
    assert_true(gossip_may_sleep(g));
    spends_its_credit();
    writes('m', 0, 1), writes('m', 0, 1);
    gossip_flush(g);
    expect("all: deltas 0");
    writes('m', 1, 1);
    gossip_flush(g);
    expect("woken");
    tick();
    assert_false(gossip_may_sleep(g));
    gossip_flush(g); /* the thread knows already */
    expect("");
    stage.now_us += 100;
    gossip_flush(g);
    expect("all: deltas 1");
    pthread_mutex_lock(&g->lock);
    gossip_flush(g);
    expect("");
    writes('m', 0, 1);
    gossip_flush(g);
    assert_false(gossip_urgent(g, buf_bytes(&t.frame), now(NULL)));
    pthread_mutex_unlock(&g->lock);
    expect("woken");
}

STORY(questions_of_clients_go_out_with_a_flush_or_a_step) {
    begin("a", SENT(SEEK) | SENT(ASK));
    answers_after('a', 1);
    for (int flushes = 0; flushes < 2; flushes++) {
        struct question *question = gossip_ask(g, 0, 7, 100 * MS);
        assert_true(gossip_fetch(g, 0, 7u + (unsigned)flushes, stage.now_us));
        if (flushes) gossip_flush(g);
        else tick();
        expect("a: seek; a: ask");
        gossip_ask_end(g, question);
    }
    pass(12);
    expect("10 a: seek");
}

STORY(frames_for_which_clients_wait_are_taken_by_any_thread) {
    begin("a", SENT(PULL));
    pass(50);
    assert_true(gossip_may_sleep(g));
    t.urgent = true;
    for (enum message_kind kind = 0; kind < MESSAGE_KINDS; kind++) {
        sends('a', finished(begun(kind, "0")));
        assert_int_equal(t.taken, (SENT(DELTAS) | SENT(POSTS) | SENT(SEEK) | SENT(HELD) | SENT(RECEIPT) | SENT(STREAM)) >> kind & 1);
    }
    assert_int_equal(info_of('a').silent_ms, 0);
    says('s', DELTAS, "0");
    assert_false(t.taken);
    sends_part('a', (struct header){.count = 2}, a_write_of('a', 0));
    assert_false(t.taken);
    sends('a', bytes_str("\1"));
    assert_false(t.taken);
    pthread_mutex_lock(&g->lock);
    says('a', DELTAS, "0");
    pthread_mutex_unlock(&g->lock);
    assert_false(t.taken);
    pass(800); /* the thread plans to wake for the next digest */
    sends('a', a_write_of('a', 1));
    expect("");
    sends('a', a_write_of('a', 0));
    tick();
    expect("woken; a: pull 0[]");
}

STORY(a_client_with_a_token_is_served_as_soon_as_possible) {
    config.acked = on_acked;
    begin("a", SENT(DIGEST));
    assert_false(gossip_reaches(g, &(struct gossip_token){{'a', 1}, 3}, stage.now_us + 100 * MS));
    tick();
    pass(6);
    expect("a: digest 0-0 asks 0[] 1[]; 5 a: digest 0-0 asks 0[] 1[]");
    tells('a', .shards = "1 0 0 [a1]", .point = 4, .flags = IS_ANSWER);
    expect("acked");
    t.urgent = true;
    sends('a', a_write_of('a', 0));
    expect("acked");
}

STORY(a_flush_sends_by_the_time_of_the_call) {
    config.flushed_by_writers = true;
    begin("a", SENT(DELTAS));
    publishes(0, 100000);
    stage.now_us += 11 * MS;
    writes('m', 0, 1);
    gossip_flush(g);
    expect("all: deltas 0; all: deltas 0");
}

STORY(a_node_that_ends_frees_what_still_waits) {
    begin("a", 0);
    sends('a', a_write_of('q', 0)); /* of a node that is no member */
    tells('a', .point = 1);
    pass(200);
    gossip_await(g, 7, true, stage.now_us);
    assert_int_equal(gossip_post(g, &(struct post){.channel = bytes_str("c")}), STATUS_OK);
    assert_true(gossip_fetch(g, 0, 7, stage.now_us));
}

STORY(a_pause_drops_waiting_messages_and_ends_with_whole_digests) {
    begin("ab", ~0u);
    gossip_pause(g, false);
    tick();
    t.peers['a'].busy = true;
    says('a', VIEWS, "0");
    gossip_pause(g, true);
    has_room_again('a');
    publishes(0, 1);
    gossip_flush(g);
    gossip_leave(g, now(NULL));
    assert_false(gossip_has_left(g));
    assert_int_equal(pass(300), 3);
    assert_false(gossip_may_sleep(g));
    expect("");
    gossip_pause(g, false);
    tick();
    expect("woken; all: deltas 0; a: digest 0-0 answers 0[m1] 1[] points[]; b: digest 0-0 answers 0[m1] 1[] points[]");
}

STORY(a_node_that_leaves_sends_its_writes_and_saves_its_table_before_it_says_so) {
    config.applied.members = on_members;
    begin("abc", SENT(DELTAS) | SENT(MEMBERS));
    happens(GOSSIP_DOWN, 'b');
    publishes(1, 100000);
    publishes(1, 1);
    skip_all();
    gossip_leave(g, now(NULL));
    expect("all: deltas 1; saved; a: table; c: table");
    assert_true(gossip_has_left(g));
}

STORY(the_table_is_saved_as_soon_as_it_changes) {
    config.applied.members = on_members, config.down_ms = config.gone_ms = 4000;
    begin("a", SENT(DELTAS));
    writes('m', 0, 1);
    introduce('b', "", 0);
    expect("saved; all: deltas 0");
    pass(3000);
    speaks('a');
    pass(1500);
    expect("1000 saved"); /* b is gone */
    gossip_declared_gone(g, gossip_self(g));
    expect("saved");
}

STORY(members_from_a_table_count_from_when_it_was_read) {
    struct buf table = {0};
    begin("a", 0);
    gossip_write_members(g, &table);
    for (int recovers = 0; recovers < 2; recovers++) {
        gossip_free(g);
        t.seen = (struct gossip_stats){0};
        create(0);
        stage.now_us += 5000 * MS;
        (recovers ? gossip_recovered : gossip_add_members)(g, buf_bytes(&table));
        assert_false(gossip_removes_expired(g));
        assert_int_equal(info_of('a').silent_ms, 0);
        assert_int_equal(gossip_previous_process(g).node, recovers ? 'm' : 0);
    }
    buf_fini(&table);
}

STORY(the_wait_for_other_nodes_begins_with_the_first_step) {
    config.join = "j";
    create(0);
    assert_false(gossip_has_joined(g));
    stage.now_us += 10000 * MS;
    pass(2999);
    assert_false(gossip_has_joined(g));
    pass(1);
    assert_true(gossip_has_joined(g));
}

STORY(each_process_has_its_own_nonces_and_a_later_epoch) {
    create(0);
    struct sealer sealer = g->transfer.sealer;
    struct rng rng = g->rng;
    uint64_t epoch = g->own.epoch;
    gossip_free(g);
    stage.now_us += MS;
    create(0);
    assert_memory_not_equal(sealer.prefix, g->transfer.sealer.prefix, sizeof sealer.prefix);
    assert_memory_not_equal(&rng, &g->rng, sizeof rng);
    assert_true(g->own.epoch > epoch);
    for (uint64_t i = 0; i < 2; i++) {
        t.frame.len = 0;
        frame_seal(&config.keys, &sealer, SEAL_VERSION, bytes_str("x"), &t.frame);
        assert_memory_equal(t.frame.data + 13, sealer.prefix, 16);
        assert_int_equal(take_big_endian(t.frame.data + 29, 8), i);
    }
}

/* ------------------------------------------------------------- information */

static const char *described(int who) {
    struct member_info i = info_of(who);
    append("%s/%s %s%s%s%s%s silent %d digest %d unacked %llu missing %llu behind %llu", i.address, i.region, member_status_text(i.status),
         i.heard ? " heard" : "", i.same ? " same" : "", i.too_small ? " small" : "", i.clock_known ? " clock" : "", (int)i.silent_ms, (int)i.digest_age_ms,
         ull(i.unacked), ull(i.missing), ull(i.behind));
    return take_events();
}

STORY(a_member_is_described_by_its_last_digest) {
    config.shard_count = 10, config.region = "home";
    begin("ab", 0);
    assert_string_equal(described('a'), "a/home up heard silent 0 digest -1 unacked 0 missing 0 behind 0");
    tells('a', .same_content = true);
    says('a', MAXMEMORY, "1000 0 1 0");
    pass(7);
    assert_string_equal(described('a'), "a/home up heard same small clock silent 7 digest 7 unacked 0 missing 0 behind 0");
    for (uint32_t s = 0; s < 10; s++) publishes(s, 1), publishes(s, 1);
    sends('b', a_write_of('b', 9));
    tells('a', .shards = "3 0 0 [m1] 1 0 [m2] 2 0 [m2b5]", .same_content = true);
    for (uint32_t s = 0; s < 10; s++) publishes(s, 1);
    stage.now_us += 3500 * MS;
    assert_string_equal(described('a'), "a/home suspect clock silent 3500 digest 3500 unacked 25 missing 5 behind 26");
    gossip_too_small(g, true);
    assert_string_equal(described('m'), "m/home self heard same small clock silent 0 digest 0 unacked 0 missing 0 behind 0");
}

STORY(a_peer_that_has_pulled_writes_before_their_delta_owes_no_acknowledgement) {
    begin("a", SENT(ANSWER));
    publishes(0, 100000);
    tells('a', .flags = WANTS_ANSWER);
    publishes(0, 1); /* is held back */
    says('a', PULL, "1 5 [] 0 '' 0");
    expect("a: answer 0#5[m2]");
    tells('a', .shards = "1 0 0 [m2]");
    assert_string_equal(described('a'), "a/ up heard clock silent 0 digest 0 unacked 0 missing 0 behind 0");
}

STORY(members_are_listed_as_far_as_there_is_room) {
    begin("dc", 0);
    introduce('a', "", ABSENT);
    introduce('e', "", ABSENT);
    for (size_t max = 0; max < 7; max++) {
        struct member_info list[7];
        for (size_t i = 0; i < 7; i++) list[i] = (struct member_info){.id.node = 'c', .address = "-"};
        assert_int_equal(gossip_members(g, list, max), 5);
        for (size_t i = 0; i < 7; i++) assert_int_equal(list[i].address[0], i < max ? "mdcae--"[i] : '-');
    }
}

STORY(the_hash_of_all_shards_is_the_sum_of_their_hashes) {
    begin("", 0);
    uint64_t first = gossip_digest(g, 0), second = gossip_digest(g, 1);
    writes('m', 1, 1);
    assert_int_equal(gossip_digest(g, 0), first);
    assert_int_not_equal(gossip_digest(g, 1), second);
    assert_int_equal(gossip_digest(g, -1), first + gossip_digest(g, 1));
}

STORY(peers_are_asked_for_their_views_for_five_seconds_after_a_look) {
    begin("abc", SENT(VIEWS));
    happens(GOSSIP_DOWN, 'a');
    introduce('b', "", GONE);
    pass(1050);
    for (int i = 0; i < 2; i++) {
        assert_true(gossip_may_sleep(g));
        gossip_look(g);
        expect(i ? "" : "woken");
    }
    tick();
    pass(7000);
    expect("c: views 0; 1000 c: views 0; 2000 c: views 0; 3000 c: views 0; 4000 c: views 0");
}

STORY(a_node_asks_for_fifty_views_a_second) {
    config.heartbeat_ms = 15;
    begin("ab", SENT(VIEWS));
    gossip_look(g);
    tick();
    pass(50);
    expect("a: views 0; b: views 0; 40 a: views 0; 40 b: views 0");
}

static size_t report(void *self, uint64_t numbers[GOSSIP_REPORT_MAX]) { return (void)self, numbers[0] = 11, numbers[1] = 22, 2; }

STORY(a_view_has_the_report_and_the_members_that_are_not_heard) {
    config.report = report;
    begin("abcd", SENT(VIEWS));
    introduce('c', "", GONE);
    pass(3499);
    says('a', VIEWS, "0");
    pass(1);
    says('a', VIEWS, "0");
    expect("a: views 1 2 11 22 0; a: views 1 2 11 22 2 98 100");
}

static void show_view(void *arg, const struct gossip_view *view) {
    (void)arg;
    show_next();
    append("%c, %d ms ago:", (int)view->node, (int)view->age_ms);
    for (size_t i = 0; i < view->report_count; i++) append(" %d", (int)view->report[i]);
    for (size_t i = 0; i < view->unheard_count; i++) append(" no %c", (int)view->unheard[i]);
}

STORY(the_last_whole_view_of_each_peer_is_kept) {
    begin("abc", SENT(VIEWS));
    says('a', VIEWS, "1 1 5 0");
    says('c', VIEWS, "1 16 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 0");
    pass(10);
    says('a', VIEWS, "1 2 6 7 2 98 99");
    pass(5);
    says('a', VIEWS, "1 1 8 2 98");
    gossip_views(g, show_view, NULL);
    expect("a, 5 ms ago: 6 7 no b no c; c, 15 ms ago: 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_between_short_pipelines_do_not_wait),
        cmocka_unit_test(a_stream_of_single_writes_earns_no_credit),
        cmocka_unit_test(sending_leaves_time_for_the_frames_that_arrive),
        cmocka_unit_test(without_credit_the_next_batch_waits_the_longer_the_more_writes_the_last_one_had),
        cmocka_unit_test(a_node_without_peers_keeps_no_log_and_looks_seldom),
        cmocka_unit_test(a_moderate_load_gets_longer_pauses_until_a_peer_appears),
        cmocka_unit_test(a_node_with_a_store_keeps_its_log_before_its_first_step),
        cmocka_unit_test(deltas_share_messages_of_about_64_kilobytes),
        cmocka_unit_test(a_shard_without_new_writes_is_in_no_message),
        cmocka_unit_test(after_a_large_value_its_shard_waits_as_for_ten_megabytes_a_second),
        cmocka_unit_test(writes_behind_a_slow_script_are_tried_every_ten_milliseconds),
        cmocka_unit_test(held_writes_are_sent_although_their_time_is_long_past),
        cmocka_unit_test(only_deltas_that_were_applied_are_logged),
        cmocka_unit_test(a_delta_that_removes_tags_is_sent_apart_with_its_vector),
        cmocka_unit_test(a_delta_that_removes_tags_needs_all_that_its_sender_had),
        cmocka_unit_test(a_writer_wakes_the_thread_only_for_writes_that_must_wait),
        cmocka_unit_test(questions_of_clients_go_out_with_a_flush_or_a_step),
        cmocka_unit_test(frames_for_which_clients_wait_are_taken_by_any_thread),
        cmocka_unit_test(a_client_with_a_token_is_served_as_soon_as_possible),
        cmocka_unit_test(a_flush_sends_by_the_time_of_the_call),
        cmocka_unit_test(a_node_that_ends_frees_what_still_waits),
        cmocka_unit_test(a_pause_drops_waiting_messages_and_ends_with_whole_digests),
        cmocka_unit_test(a_node_that_leaves_sends_its_writes_and_saves_its_table_before_it_says_so),
        cmocka_unit_test(the_table_is_saved_as_soon_as_it_changes),
        cmocka_unit_test(members_from_a_table_count_from_when_it_was_read),
        cmocka_unit_test(the_wait_for_other_nodes_begins_with_the_first_step),
        cmocka_unit_test(each_process_has_its_own_nonces_and_a_later_epoch),
        cmocka_unit_test(a_member_is_described_by_its_last_digest),
        cmocka_unit_test(a_peer_that_has_pulled_writes_before_their_delta_owes_no_acknowledgement),
        cmocka_unit_test(members_are_listed_as_far_as_there_is_room),
        cmocka_unit_test(the_hash_of_all_shards_is_the_sum_of_their_hashes),
        cmocka_unit_test(peers_are_asked_for_their_views_for_five_seconds_after_a_look),
        cmocka_unit_test(a_node_asks_for_fifty_views_a_second),
        cmocka_unit_test(a_view_has_the_report_and_the_members_that_are_not_heard),
        cmocka_unit_test(the_last_whole_view_of_each_peer_is_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
