/* Digests, pulls, audits and stability (gossip/replication/agree.c, pulls.c, stable.c): which messages a node sends, to whom, and when. */
#include "test/unit/gossip_played.h"

static uint64_t in_store;
static bool disk_works;
static uint64_t stored(void *self, uint32_t shard) { return (void)self, (void)shard, in_store; }
static bool is_durable(void *self) { return (void)self, disk_works; }
static void on_changed(void *self, uint32_t shard, const struct vclock *before) { (void)self, (void)before, show_next(), append("changed %u", shard); }
static bool remembers(uint32_t s) { return shard_remembers(shard_of('m', s)); }

/* The peer's answer to the node's last pull of a shard. */
static void put_answer(struct wire_writer *w, int who, uint32_t s, size_t piece_bytes) {
    struct pull_request *p = &t.pulled[s];
    wire_u64(w, s + 1);
    wire_u64(w, p->token);
    size_t form_at = w->body.len;
    wire_u64(w, 1);
    assert_int_equal(shard_write_piece(shard_of(who, s), w, &p->summary, &p->rest, piece_bytes), STATUS_OK);
    if (!p->rest.len) return;
    w->body.data[form_at] = 3;
    wire_bytes(w, buf_bytes(&p->rest));
}

static struct bytes ended_by_answer(struct wire_writer *w, int who, uint32_t s) {
    put_answer(w, who, s, 3000);
    wire_u64(w, 0);
    return finished(w);
}
static struct bytes answer_of(int who, uint32_t s) { return ended_by_answer(begun(MESSAGE_ANSWER, " "), who, s); }

/* ---------------------------------------------------------------- digests */

STORY(a_digest_has_only_the_counters_that_changed_and_the_own_one) {
    struct gossip_stats stats;
    begin("a", SENT(DIGEST));
    publishes(0, 1);
    sends('a', a_write_of('a', 0));
    pass(1000);
    expect("1000 all: digest 0-1 0[m1a1] 1[]; 1000 a: digest 1-1 asks");
    speaks('a');
    publishes(0, 1);
    pass(1000);
    expect("1000 all: digest 1-2 0[m2]");
    broadcasts('a', 7, a_write_of('a', 0));
    pass(2000);
    expect("1000 all: digest 2-3 0[m2a2]; 2000 all: digest 3-4 misses");
    tells('a', .flags = WANTS_ANSWER | WANTS_ALL);
    expect("a: digest 0-4 answers 0[m2a2] 1[] taken 7 points[]");
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 4-4 answers taken 7");
    tells('a', .flags = 0);
    expect("");
    gossip_stats(g, &stats);
    assert_int_equal(stats.digests_sent, 8);
    assert_int_equal(stats.digests_received, 3);
}

STORY(a_digest_tells_of_the_store_and_the_disk) {
    config.stored = stored, config.is_durable = is_durable;
    in_store = 0, disk_works = true;
    begin("a", SENT(DIGEST));
    for (int i = 0; i < 3; i++) publishes(1, 1);
    pass(1000);
    expect("1000 all: digest 0-1 unstored 0[] 1[m3]-3; 1000 a: digest 1-1 asks unstored");
    in_store = 2, disk_works = false;
    pass(2000);
    expect("1000 all: digest 1-2 unsure unstored misses 1[m3]-1; 2000 all: digest 2-3 unsure unstored misses");
    in_store = 3, disk_works = true;
    pass(1000);
    expect("1000 all: digest 3-4 misses 1[m3]");
}

STORY(a_digest_has_no_point_while_a_script_hides_writes) {
    begin("a", SENT(DIGEST));
    publishes(1, 1);
    set_slow(1, true);
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 0-0 answers 0[] 1[]");
    assert_int_equal(stage.digest.point, 0);
    set_slow(1, false);
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 0-0 answers 0[] 1[m1]");
    assert_int_not_equal(stage.digest.point, 0);
    set_slow(1, true);
    tells('a', .flags = WANTS_ANSWER);
    assert_int_not_equal(stage.digest.point, 0);
    set_slow(1, false);
}

STORY(the_round_trip_is_measured_every_thirty_heartbeats) {
    begin("a", SENT(DIGEST));
    pass(1007);
    tells('a', .flags = 0);
    assert_int_equal(info_of('a').ack_us, 0);
    tells('a', .flags = IS_ANSWER);
    pass(993);
    tells('a', .flags = IS_ANSWER);
    assert_int_equal(info_of('a').ack_us, 7000);
    pass(28000);
    assert_int_equal(g->stats.digests_sent, 1 + 30 + 1);
    skip_all();
    pass(1003);
    expect("1000 all: digest 30-31 misses; 1000 a: digest 31-31 asks misses");
    tells('a', .flags = IS_ANSWER);
    assert_int_equal(info_of('a').ack_us, 3000);
}

STORY(a_peer_is_asked_for_all_only_if_one_of_its_digests_stays_missing) {
    static const struct {
        const char *digests; /* since and number of each */
        bool asked;
    } cases[] = {{"01 12 23", false}, {"01 23", true}, {"01 23 12", false}, {"01 23 34 12", false}, {"01 23 45 12 56", true}, {"01 23 03", false},
                 {"01 12 01 23", false}, {"01 22", true}, {"01 11", false}, {"01 34 12", true}, {"12 01 34 23", false}, {"12 01 34", true},
                 {"01 23 34 12 45", false}, {"01 23 11", true}, {"01 23 01", true}, {"12 01 34 22", true}, {"01 23 34 03", false}};
    config.heartbeat_ms = 100000;
    begin("", SENT(DIGEST));
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char who[2] = {(char)('A' + i)}, expected[60] = "";
        meet(who, "");
        for (size_t at = 0; at < strlen(cases[i].digests); at += 3) tells(*who, .since = cases[i].digests[at] - '0', .number = cases[i].digests[at + 1] - '0');
        pass(400);
        if (cases[i].asked) sprintf(expected, "150 %s: digest 0-0 asks all 0[] 1[]", who);
        expect(expected);
        digest_ask(g, member_of_node(g, (uint64_t)*who));
        assert_int_equal(strstr(take_events(), "asks all") != NULL, cases[i].asked);
    }
}

STORY(checksums_do_not_depend_on_how_the_writes_came) {
    begin("a", 0);
    for (int i = 0; i < 3; i++) publishes(1, 1), tells('a', .flags = WANTS_ANSWER);
    uint64_t vector_sum = stage.digest.vector_sum, root_sum = stage.digest.root_sum;
    gossip_free(g);
    t.seen = (struct gossip_stats){0}, t.peers[0].frames = 0;
    begin("a", 0);
    assert_int_equal(stage.digest.vector_sum, vector_sum);
    assert_int_equal(stage.digest.root_sum, root_sum);
}

STORY(a_node_that_got_only_the_ghost_of_a_value_says_so) {
    struct rng rng;
    rng_seed(&rng, 1);
    begin("a", SENT(DIGEST));
    writes('a', 1, 1000);
    struct shard *theirs = shard_of('a', 1);
    shard_stable(theirs, shard_applied(theirs));
    shard_set_elsewhere(theirs, shard_applied(theirs));
    assert_int_equal(shard_evict(theirs, &(struct eviction){.all_sizes = true}, &rng, 1000, now(NULL).wall_ms), 1);
    tells('a', .shards = "1 1 0 [a1]");
    pass(150);
    sends('a', answer_of('a', 1));
    tells('a', .flags = WANTS_ANSWER);
    expect("a: digest 0-0 answers lacks 0[] 1[a1]");
}

STORY(no_timer_runs_for_writes_that_have_arrived) {
    begin("a", 0);
    sends('a', a_write_of('a', 1));
    tells('a', .shards = "1 1 0 [a1]");
    assert_int_equal(pass(199), 0);
    tells('a', .shards = "1 1 0 [a2]");
    pass(10);
    sends('a', a_write_of('a', 1));
    happens(GOSSIP_DOWN, 'a');
    assert_int_equal(pass(190), 1);
}

STORY(a_peer_that_misses_members_gets_the_table) {
    begin("a", SENT(MEMBERS));
    pass(11000);
    skip_all();
    tells('a', .heartbeat = 9);
    tells('a', .heartbeat = 8);
    assert_int_equal(member_of_node(g, 'a')->heartbeat, 9);
    pass(1000);
    expect("");
    tells('a', .flags = MISSES_MEMBERS);
    pass(2000);
    expect("1000 a: table");
}

STORY(of_digests_with_the_same_heartbeat_the_worse_one_counts) {
    static const struct {
        int heartbeat;
        bool says, counts;
    } steps[] = {{2, false, false}, {1, true, false}, {2, true, true}, {2, false, true}, {1, false, true}, {3, false, false}, {2, true, false},
                 {4, true, true}};
    begin("a", 0);
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        tells('a', .heartbeat = steps[i].heartbeat, .flags = steps[i].says ? NOT_DURABLE | LACKS_VALUES : 0);
        assert_int_equal(member_of_node(g, 'a')->replication->digests.not_durable, steps[i].counts);
        assert_int_equal(member_of_node(g, 'a')->replication->digests.lacks_values, steps[i].counts);
    }
}

STORY(writes_are_acknowledged_by_vectors_or_by_equal_checksums) {
    const struct gossip_mark marks[] = {{0, 1, 1}, {1, 1, 1}, {1, 1, 2}};
    begin("a", SENT(DIGEST));
    meet("x", "far");
    assert_int_equal(gossip_count_acked(g, marks, 0, false), 0);
    publishes(0, 1);
    publishes(1, 1);
    assert_true(gossip_may_sleep(g));
    gossip_request_acks(g);
    expect("woken");
    gossip_request_acks(g);
    assert_false(gossip_may_sleep(g));
    tick();
    expect("all: digest 0-1 asks 0[m1] 1[m1]");
    tells('a', .shards = "1 0 0 [m1]");
    tells('x', .same_writes = true, .same_content = true);
    assert_int_equal(gossip_count_acked(g, marks, 1, false), 2);
    assert_int_equal(gossip_count_acked(g, marks, 1, true), 1);
    assert_int_equal(gossip_count_acked(g, marks, 2, false), 1);
    assert_int_equal(gossip_count_acked(g, marks, 3, false), 0);
}

/* ------------------------------------------------------------------ pulls */

STORY(a_node_pulls_when_deltas_have_had_time_to_arrive) {
    config.applied.changed = on_changed;
    begin("ab", SENT(PULL));
    writes('a', 1, 1);
    publishes(1, 1);
    tells('a', .shards = "1 1 0 [a1]");
    pass(100);
    tells('a', .shards = "1 1 0 [a1]");
    pass(100);
    expect("50 a: pull 1[m1]");
    sends('a', answer_of('a', 1));
    assert_int_equal(applied('a', 1), 1);
    assert_int_equal(pass(2000), 10); /* only for stability */
    expect("changed 1");
    assert_counted("deltas_sent 1 pulls_sent 1 answers_received 1");
    tells('b', .shards = "1 0 0 [b1]");
    sends('b', a_write_of('b', 0));
    assert_int_equal(pass(1000), 6);
    expect("");
}

STORY(a_node_waits_longer_for_deltas_from_far_away) {
    begin("ab", SENT(PULL));
    answers_after('a', 30);
    answers_after('b', 1500);
    meet("x", "far");
    const char *const expected[] = {"180 a: pull 0[]", "1150 b: pull 0[a1]", "500 x: pull 0[a1b1]"};
    for (int i = 0; i < 3; i++) {
        int who = "abx"[i];
        char shards[20];
        sprintf(shards, "1 0 0 [%c1]", who);
        writes(who, 0, 1);
        pass(4000); /* no neighbour was heard lately */
        if (who == 'x') happens(GOSSIP_UP, who); /* it was dialled anew */
        tells(who, .shards = shards);
        pass(1160);
        expect(expected[i]);
        sends(who, answer_of(who, 0));
    }
}

STORY(a_node_that_joins_pulls_at_once) {
    config.join = "j";
    begin("a", SENT(PULL));
    tells('a', .shards = "2 0 0 [a1] 1 0 [a1]");
    expect("a: pull 0[] 1[]");
}

STORY(the_patience_for_a_silent_peer_doubles_up_to_sixteen_seconds) {
    begin("a", SENT(PULL));
    tells('a', .shards = "2 0 0 [a1] 1 0 [a1]");
    pass(150);
    skip_all();
    pass(48000);
    expect("1000 a: pull 0[]; 2000 a: pull 1[]; 3000 a: pull 0[]; 6000 a: pull 1[]; 7000 a: pull 0[]; 14000 a: pull 1[]; 15000 a: pull 0[]; "
                "30000 a: pull 1[]; 31000 a: pull 0[]; 46000 a: pull 1[]; 47000 a: pull 0[]");
    assert_counted("pulls_sent 11 pulls_failed 11");
}

STORY(the_patience_is_twice_the_time_of_the_last_answer) {
    begin("a", SENT(PULL));
    tells('a', .shards = "1 0 0 [a1]");
    pass(150 + 800);
    says('a', ANSWER, "1 %llu 0 0", ull(t.pulled[0].token));
    expect("150 a: pull 0[]; a: pull 0[] cells");
    pass(1700);
    expect("1600 a: pull 0[] cells");
    says('a', ANSWER, "1 %llu 0 0", ull(t.pulled[0].token));
    pass(1100);
    expect("a: pull 0[] cells; 1000 a: pull 0[] cells");
}

STORY(a_pull_lasts_while_parts_of_a_long_message_arrive) {
    begin("a", SENT(PULL));
    tells('a', .shards = "1 0 0 [a1]");
    pass(150);
    skip_all();
    for (uint64_t i = 0; i < 4; i++) { /* the last part is a repeated one */
        pass(600);
        sends_part('a', (struct header){.number = 50, .index = i < 3 ? i : 2, .count = 9}, bytes_str("x"));
    }
    expect("");
    t.peers['a'].number = 50;
    speaks('a');
    pass(600);
    expect("400 a: pull 0[]");
}

STORY(another_peer_is_asked_when_the_first_is_cut_off_or_leaves) {
    begin("abcd", SENT(PULL));
    tells('a', .shards = "1 1 0 [a1]");
    pass(150);
    tells('b', .shards = "1 1 0 [a1]");
    introduce('d', "", LEFT);
    pass(100);
    expect("150 a: pull 1[]");
    happens(GOSSIP_DOWN, 'a');
    pass(100);
    expect("20 b: pull 1[]");
    assert_counted("pulls_sent 2 pulls_failed 1");
    tells('c', .shards = "1 1 0 [a1]");
    introduce('b', "", LEFT);
    pass(100);
    expect("20 c: pull 1[]");
    assert_counted("pulls_sent 1");
}

STORY(neighbours_are_asked_first_and_then_the_nearest_region) {
    begin("n", SENT(PULL));
    meet("wxyz", "far");
    for (int i = 0; i < 4; i++) answers_after("wxyz"[i], (int[]){30, 10, 40, 20}[i]);
    for (const char *who = "wxyzn"; *who; who++) tells(*who, .shards = "1 0 0 [q1]");
    pass(150);
    for (int i = 0; i < 5; i++) {
        happens(GOSSIP_DOWN, t.pulled_from);
        pass(20);
    }
    expect("150 n: pull 0[]; 20 x: pull 0[]; 20 z: pull 0[]; 20 w: pull 0[]; 20 y: pull 0[]");
}

STORY(the_first_node_of_a_region_gets_a_second_to_pull_from_other_regions) {
    begin("na", SENT(PULL));
    meet("x", "far");
    tells('x', .shards = "1 0 0 [x1]");
    pass(2000);
    expect("1500 x: pull 0[]");
}

static struct bytes a_patch_of(int who) {
    struct shard *shard = shard_of(who, 1);
    shard_patch(shard, shard_ref(shard, bytes_str("long")), 2000 + shard_own(shard), bytes_str("x"), now(NULL).wall_ms);
    return deltas_of(who);
}

STORY(patches_that_overtake_an_answer_are_applied_after_it) {
    struct buf answer = {0};
    begin("a", 0);
    a_patch_of('a');
    sends('a', a_patch_of('a'));
    pass(200);
    buf_put_bytes(&answer, answer_of('a', 1));
    sends('a', a_patch_of('a'));
    sends('a', a_write_of('a', 1));
    sends('a', a_patch_of('a'));
    assert_int_equal(applied('a', 1), 0);
    sends('a', buf_bytes(&answer));
    assert_int_equal(applied('a', 1), 5);
    assert_int_equal(shard_digest(shard_of('m', 1)), shard_digest(shard_of('a', 1)));
    buf_fini(&answer);
}

STORY(thirty_two_shards_are_pulled_at_a_time) {
    char shards[600] = "34";
    config.shard_count = 34;
    begin("a", SENT(PULL));
    for (int s = 0; s < 34; s++) sprintf(shards + strlen(shards), " %d 0 [a1]", s);
    tells('a', .shards = shards);
    pass(155);
    assert_counted("pulls_sent 32");
    skip_all();
    writes('a', 5, 1);
    sends('a', answer_of('a', 5));
    expect("a: pull 32[]");
}

STORY(a_node_compares_cells_as_finely_as_the_peer_wants_until_it_has_an_answer) {
    begin("a", SENT(PULL));
    writes('a', 1, 1);
    tells('a', .shards = "1 1 0 [a2]");
    pass(150);
    struct wire_writer *w = begun(MESSAGE_ANSWER, "2 %llu 2", ull(t.pulled[1].token));
    shard_write_refinement(w, &(struct shard_refinement){.bits = 2, .cells = {1}});
    wire_u64(w, 0);
    sends('a', finished(w));
    sends('a', answer_of('a', 1));
    expect("150 a: pull 1[]; a: pull 1[] finer; a: pull 1[a1]");
    assert_counted("pulls_sent 3 answers_received 1");
}

STORY(only_the_answer_to_the_running_pull_is_applied) {
    begin("ab", SENT(PULL));
    writes('a', 1, 1);
    tells('a', .shards = "1 1 0 [a1]");
    pass(150);
    skip_all();
    sends('b', answer_of('a', 1));
    assert_counted("answers_late 1");
    for (int form = 1; form <= 3; form += 2) { /* the rest of the message cannot be found behind these */
        sends('a', ended_by_answer(begun(MESSAGE_ANSWER, "1 0 %d", form), 'a', 1));
        assert_counted("answers_late 1");
    }
    sends('a', ended_by_answer(begun(MESSAGE_ANSWER, "2 8 0"), 'a', 1));
    assert_counted("answers_received 1 answers_late 1");
    expect("");
}

static void begin_long_pull(void) {
    begin("a", SENT(PULL));
    for (int i = 0; i < 40; i++) writes('a', 1, 400);
    tells('a', .shards = "1 1 0 [a40]");
    pass(150);
    skip_all();
}

STORY(each_piece_is_asked_for_once_and_used_once) {
    begin_long_pull();
    for (;;) {
        pass(400);
        struct bytes piece = answer_of('a', 1);
        sends('a', piece);
        sends('a', piece);
        if (applied('a', 1)) break;
        expect("a: pull 1[] rest");
        assert_counted("pieces_received 1 answers_late 1");
    }
    assert_counted("answers_received 1 answers_late 1");
    assert_int_equal(shard_digest(shard_of('m', 1)), shard_digest(shard_of('a', 1)));
}

STORY(pieces_count_as_a_queue_until_the_last_one) {
    static struct queues queues;
    config.queues = &queues;
    for (int i = 0; i < 4; i++) writes('a', 1, 20000);
    begin_long_pull();
    while (!applied('a', 1)) sends('a', answer_of('a', 1));
    assert_true(queues.peak > 60000 && !queues.sum);
}

STORY(a_piece_is_asked_for_again_eight_times) {
    begin_long_pull();
    sends('a', answer_of('a', 1));
    pass(1000);
    sends('a', answer_of('a', 1));
    expect("a: pull 1[] rest; 1000 a: pull 1[] rest; a: pull 1[] rest");
    pass(95000);
    expect("1000 a: pull 1[] rest; 3000 a: pull 1[] rest; 7000 a: pull 1[] rest; 15000 a: pull 1[] rest; 31000 a: pull 1[] rest; "
                "47000 a: pull 1[] rest; 63000 a: pull 1[] rest; 79000 a: pull 1[] rest; 95000 a: pull 1[]");
    sends('a', answer_of('a', 1)); /* the node ends with a piece in its hands */
}

/* A peer that several nodes ask may need longer than any timeout, and would begin anew for each new pull. */
STORY(a_comparison_of_a_large_shard_is_asked_for_again_with_its_token) {
    begin_long_pull();
    g->replication->shards[1].pull.scan_ms = 100;
    uint64_t token = t.pulled[1].token;
    pass(1000);
    expect("1000 a: pull 1[]");
    assert_int_equal(t.pulled[1].token, token);
}

STORY(a_damaged_answer_makes_the_node_begin_again) {
    config.applied.changed = on_changed;
    begin_long_pull();
    for (int form = 1; form <= 3; form += 2) {
        says('a', ANSWER, "2 %llu %d 'x' 0", ull(t.pulled[1].token), form);
        expect("a: pull 1[]");
        assert_counted("messages_malformed 1 pulls_sent 1");
    }
    struct wire_writer *w = begun(MESSAGE_ANSWER, "2 %llu 3", ull(t.pulled[1].token));
    assert_int_equal(shard_write_piece(shard_of('a', 1), w, &t.pulled[1].summary, &t.pulled[1].rest, 3000), STATUS_OK);
    wire_bytes(w, bytes_str("")); /* the piece does not say how to go on */
    wire_u64(w, 0);
    sends('a', finished(w));
    expect("a: pull 1[]");
    assert_counted("messages_malformed 1 pulls_sent 1");
}

STORY(a_shard_is_pulled_again_after_a_slow_script) {
    begin_long_pull();
    for (int form = 1; form <= 3; form += 2) {
        set_slow(1, true);
        says('a', ANSWER, "2 %llu %d 'x' 0", ull(t.pulled[1].token), form);
        pass(100);
        assert_counted("");
        set_slow(1, false);
        pass(100);
        expect("20 a: pull 1[]");
        assert_counted("pulls_sent 1");
    }
}

/* ---------------------------------------------------------------- answers */

STORY(small_answers_share_a_message) {
    config.shard_count = 4;
    begin("a", SENT(ANSWER));
    for (uint32_t s = 0; s < 4; s++) publishes(s, 40000);
    set_slow(2, true);
    says('a', PULL, "1 11 [] 0 '' 2 12 [] 0 '' 3 13 [] 0 '' 4 14 [] 0 '' 0");
    set_slow(2, false);
    expect("a: answer 0#11[m1] 1#12[m1]; a: answer 3#14[m1]");
    assert_counted("deltas_sent 4 pulls_answered 3");
}

STORY(a_node_without_its_log_asks_for_cells_and_then_for_finer_ones) {
    struct shard_summary summary;
    begin("a", SENT(ANSWER));
    publishes(0, 1);
    says('a', PULL, "1 5 [] 0 '' 0");
    for (int i = 0; i < 1100; i++) writes('m', 0, 1);
    shard_stable(shard_of('m', 0), shard_applied(shard_of('m', 0)));
    says('a', PULL, "1 6 [m1] 0 '' 0");
    struct wire_writer *w = begun(MESSAGE_PULL, "1 7");
    shard_summarise(shard_of('a', 0), true, &summary);
    shard_write_summary(w, &summary);
    shard_summary_fini(&summary);
    put_fields(w, (char[]){"'' 0"});
    sends('a', finished(w));
    says('a', PULL, "1 8 [] 0 'nonsense' 0");
    expect("a: answer 0#5[m1]; a: answer 0#6 cells; a: answer 0#7 finer; a: answer 0#8 cells");
}

STORY(a_long_answer_goes_on_where_the_peer_says) {
    config.piece_bytes = 3000;
    begin("a", SENT(ANSWER));
    for (int i = 0; i < 20; i++) writes('m', 0, 400);
    says('a', PULL, "1 5 [] 0 '' 0");
    for (int i = 0; i < 20 && (!i || t.peers['a'].rest.len); i++) {
        expect("a: answer 0#5 piece");
        struct wire_writer *w = begun(MESSAGE_PULL, "1 5 [] 0");
        wire_bytes(w, buf_bytes(&t.peers['a'].rest));
        wire_u64(w, 0);
        sends('a', finished(w));
    }
    expect("a: answer 0#5[m20]");
}

STORY(pulls_wait_while_the_link_is_full_and_the_newest_of_a_shard_is_answered) {
    config.shard_count = 3;
    begin("a", SENT(ANSWER));
    publishes(0, 2 << 20);
    t.peers['a'].busy = true;
    says('a', PULL, "1 11 [] 0 '' 2 12 [] 0 '' 3 13 [a1] 0 'old' 0");
    says('a', PULL, "3 23 [] 0 '' 0");
    assert_counted("deltas_sent 1 pulls_answered 1");
    has_room_again('a');
    pass(0);
    expect("a: answer 0#11[m1]; a: answer 1#12[] 2#23[]");
}

STORY(sixty_four_pulls_of_a_peer_can_wait) {
    config.shard_count = 66;
    begin("a", 0);
    t.peers['a'].busy = true;
    transfer_send(g, member_of_node(g, 'a'), filler(1 << 20));
    for (int s = 1; s <= 66; s++) says('a', PULL, "%d 1 [a1] 0 '' 0", s);
    assert_counted("");
    has_room_again('a');
    assert_counted("pulls_answered 64");
}

/* --------------------------------------------------- audits and stability */

STORY(other_content_after_the_same_writes_is_audited_once_a_heartbeat_and_repaired) {
    begin("a", SENT(AUDIT) | SENT(PULL));
    sends('a', a_write_of('a', 1));
    tells('a', .flags = WANTS_ANSWER);
    tells('a', .same_writes = true, .same_content = true);
    expect("");
    for (int i = 0; i < 4; i++) {
        tells('a', .same_writes = true);
        expect(i % 2 ? "" : "a: audit 0 1");
        pass(500);
    }
    assert_int_equal(t.roots[1], shard_digest(shard_of('m', 1)));
    says('a', AUDIT, "1 77 77 2 %llu %llu 0", ull(t.hashes[1]), ull(t.roots[1]));
    says('a', AUDIT, "2 %llu", ull(t.hashes[1]));
    assert_counted("messages_malformed 1 deltas_received 1");
    for (int i = 0; i < 2; i++) says('a', AUDIT, "2 %llu 77 0", ull(t.hashes[1]));
    expect("a: pull 1[]");
    assert_string_equal(t.note, "audit: shard 1 differs from that of member 0000000000000061 at a after the same writes; repairing");
    sends('a', answer_of('a', 1));
    pass(2000);
    assert_counted("pulls_sent 1 answers_received 1 audit_mismatches 1");
    publishes(1, 1);
    says('a', AUDIT, "2 %llu 77 0", ull(t.hashes[1]));
    tells('a', .flags = WANTS_ANSWER);
    publishes(0, 1);
    tells('a', .same_writes = true);
    expect(""); /* the node has written since */
}

STORY(a_write_is_forgotten_when_all_have_it_and_its_writer_has_stored_it) {
    begin("ab", 0);
    for (int i = 0; i < 2; i++) sends('a', a_write_of('a', 1));
    tells('b', .shards = "1 1 0 [a2]");
    tells('a', .shards = "1 1 1 [a2]", .flags = IS_STORED | WANTS_ANSWER);
    tells('a', .shards = "1 1 3 [a2]", .same_writes = true);
    pass(400);
    assert_true(remembers(1));
    tells('a', .shards = "1 1 0 [a2]");
    tells('a', .shards = "1 1 1 [a2]"); /* an older digest */
    pass(199);
    assert_true(remembers(1));
    pass(1);
    assert_false(remembers(1));
    sends('a', a_write_of('a', 1));
    tells('b', .shards = "1 1 0 [a3]", .flags = WANTS_ANSWER);
    tells('a', .same_writes = true, .flags = IS_STORED);
    set_slow(1, true);
    pass(200);
    set_slow(1, false);
    assert_true(remembers(1));
    pass(200);
    assert_false(remembers(1));
}

/* A busy peer is always a write ahead when stability is worked out. */
STORY(a_digest_counts_for_stability_although_a_later_one_does_not_yet) {
    begin("a", 0);
    for (int way = 0; way < 3; way++) {
        char has[30], ahead[30];
        sprintf(has, "1 1 0 [m%da%d]", way + 1, way);
        sprintf(ahead, "1 1 0 [a%d]", way + 1);
        publishes(1, 1);
        if (way == 0) tells('a', .shards = has);
        if (way == 1) tells('a', .flags = WANTS_ANSWER), tells('a', .same_writes = true);
        if (way == 2) tells('a', .shards = has, .flags = NOT_DURABLE), tells('a', .heartbeat = 1);
        tells('a', .shards = ahead);
        pass(200);
        assert_false(remembers(1));
        sends('a', a_write_of('a', 1));
    }
    pass(200); /* the last digest counts now that its write is here */
    assert_false(remembers(1));
    publishes(1, 1);
    tells('a', .shards = "1 1 0 [m4a4]");
    pass(200);
    assert_true(remembers(1));
}

STORY(a_pull_is_not_repeated_while_answers_to_earlier_ones_come) {
    begin("a", SENT(PULL));
    writes('a', 0, 1), writes('a', 1, 1);
    tells('a', .shards = "2 0 0 [a1] 1 0 [a1]");
    while (!t.pulled[1].token) pass(1);
    pass(400);
    sends('a', answer_of('a', 0));
    skip_all();
    pass(900);
    expect("");
    sends('a', answer_of('a', 1));
    assert_int_equal(applied('a', 1), 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_digest_has_only_the_counters_that_changed_and_the_own_one),
        cmocka_unit_test(a_digest_tells_of_the_store_and_the_disk),
        cmocka_unit_test(a_digest_has_no_point_while_a_script_hides_writes),
        cmocka_unit_test(the_round_trip_is_measured_every_thirty_heartbeats),
        cmocka_unit_test(a_peer_is_asked_for_all_only_if_one_of_its_digests_stays_missing),
        cmocka_unit_test(checksums_do_not_depend_on_how_the_writes_came),
        cmocka_unit_test(a_node_that_got_only_the_ghost_of_a_value_says_so),
        cmocka_unit_test(no_timer_runs_for_writes_that_have_arrived),
        cmocka_unit_test(a_peer_that_misses_members_gets_the_table),
        cmocka_unit_test(of_digests_with_the_same_heartbeat_the_worse_one_counts),
        cmocka_unit_test(writes_are_acknowledged_by_vectors_or_by_equal_checksums),
        cmocka_unit_test(a_node_pulls_when_deltas_have_had_time_to_arrive),
        cmocka_unit_test(a_node_waits_longer_for_deltas_from_far_away),
        cmocka_unit_test(a_node_that_joins_pulls_at_once),
        cmocka_unit_test(the_patience_for_a_silent_peer_doubles_up_to_sixteen_seconds),
        cmocka_unit_test(the_patience_is_twice_the_time_of_the_last_answer),
        cmocka_unit_test(a_pull_lasts_while_parts_of_a_long_message_arrive),
        cmocka_unit_test(another_peer_is_asked_when_the_first_is_cut_off_or_leaves),
        cmocka_unit_test(neighbours_are_asked_first_and_then_the_nearest_region),
        cmocka_unit_test(the_first_node_of_a_region_gets_a_second_to_pull_from_other_regions),
        cmocka_unit_test(patches_that_overtake_an_answer_are_applied_after_it),
        cmocka_unit_test(thirty_two_shards_are_pulled_at_a_time),
        cmocka_unit_test(a_node_compares_cells_as_finely_as_the_peer_wants_until_it_has_an_answer),
        cmocka_unit_test(only_the_answer_to_the_running_pull_is_applied),
        cmocka_unit_test(each_piece_is_asked_for_once_and_used_once),
        cmocka_unit_test(pieces_count_as_a_queue_until_the_last_one),
        cmocka_unit_test(a_piece_is_asked_for_again_eight_times),
        cmocka_unit_test(a_comparison_of_a_large_shard_is_asked_for_again_with_its_token),
        cmocka_unit_test(a_damaged_answer_makes_the_node_begin_again),
        cmocka_unit_test(a_shard_is_pulled_again_after_a_slow_script),
        cmocka_unit_test(small_answers_share_a_message),
        cmocka_unit_test(a_node_without_its_log_asks_for_cells_and_then_for_finer_ones),
        cmocka_unit_test(a_long_answer_goes_on_where_the_peer_says),
        cmocka_unit_test(pulls_wait_while_the_link_is_full_and_the_newest_of_a_shard_is_answered),
        cmocka_unit_test(sixty_four_pulls_of_a_peer_can_wait),
        cmocka_unit_test(other_content_after_the_same_writes_is_audited_once_a_heartbeat_and_repaired),
        cmocka_unit_test(a_write_is_forgotten_when_all_have_it_and_its_writer_has_stored_it),
        cmocka_unit_test(a_digest_counts_for_stability_although_a_later_one_does_not_yet),
        cmocka_unit_test(a_pull_is_not_repeated_while_answers_to_earlier_ones_come),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
