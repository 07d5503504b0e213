/* Values that other nodes lack: lost keys, passes that fetch all values, and the hand-over of a node that stops
 * (gossip/fetch/fetch.c, fill.c, handover.c). The rules of asking are in gossip_evicted.c. */
#include "gossip/fetch/holders.h"
#include "lattice/cache/state.h"

#include "gossip_puppets.h"

#define NO_LIMIT "18446744073709551615"
#define DROPS " 18446744073709551615 " /* in MAXMEMORY, before whether some node has dropped a value */
#define WRITER 9

static struct mem_total memory;
static uint64_t key; /* the hash of the last key that has come as a ghost. All are in shard 1 */

static void on_fetched(void *arg) { (void)arg, event(CALLS, "fetched"); }

static void on_lost(void *self, uint32_t index, uint64_t key_hash, uint64_t sum) {
    (void)self;
    shard_lock(puppets.shards[index]);
    event(CALLS, "%s", shard_end_lost(puppets.shards[index], key_hash, sum, true_ms()) ? "lost" : "not lost");
    shard_unlock(puppets.shards[index]);
}

/* The writer adds a field to a hash, and this node gets only its ghost. */
static void ghost_arrives(const char *name, const char *field) {
    if (!puppets.theirs[WRITER][1]) puppets.theirs[WRITER][1] = new_shard(index_of(WRITER), 1);
    struct shard *from = puppets.theirs[WRITER][1], *to = puppets.shards[1];
    struct key_ref ref = shard_ref(from, bytes_str(name));
    struct wire_writer w;
    struct wire_reader r;
    struct buf image = {0};
    key = ref.hash;
    wire_init(&w, config.replicas);
    shard_set_field(from, ref, bytes_str(field), filler(100), true_ms());
    assert_int_equal(shard_write_answer(from, &w, &(struct shard_summary){.value_bytes = 1}), STATUS_OK);
    wire_finish(&w, &image);
    assert_int_equal(wire_open(&r, buf_bytes(&image), config.replicas), STATUS_OK);
    shard_lock(to);
    assert_int_equal(shard_read_answer(to, &r, &(struct shard_summary){0}, true_ms()), STATUS_OK);
    shard_unlock(to);
    gossip_shard_changed(g, 1);
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&image);
}

/* Members are named by their rank: the nearest one is 11. */
static void start_with_unknown_writer(int members) {
    config.fetched = on_fetched, config.lost = on_lost, config.acked = NULL;
    start();
    for (int node = 11; node < 11 + members; node++) meet(node), puppets.talks[node] = true;
    ghost_arrives("k", "f");
    watch(SENT(SEEK) | CALLS);
}

static void start_evicted(int members) {
    start_with_unknown_writer(members);
    if (members) tell_of(11, WRITER, 1, 1, LEFT);
}

static bool want(void) {
    bool runs = gossip_fetch(g, 1, key, stage.now_us);
    tick();
    return runs;
}

static const char *sought(int node, int number) { return text_of("n%d: seek %d 2 %" PRIu64 " 0", node, number, key); }
static int last_number(void) { return (int)g->services->fetches.number; }

enum has { HAS_VALUE, HAS_GHOST, HAS_NOT_HEARD, HAS_REMOVED };

static void answer(int node, int number, enum has has) {
    struct wire_writer w = message_of(MESSAGE_HELD, text_of("%d 2 %" PRIu64, number, key));
    if (has <= HAS_GHOST) shard_write_held(has == HAS_VALUE ? puppets.theirs[WRITER][1] : puppets.shards[1], &w, key);
    put_items(&w, has == HAS_NOT_HEARD ? "0 0 0" : has == HAS_REMOVED ? "0 1 @9:99 0" : "0");
    uint64_t malformed = g->stats.messages_malformed;
    deliver(node, w, 1, true);
    assert_int_equal(g->stats.messages_malformed, malformed);
}

static bool is_evicted(void) { return shard_has_ghosts(puppets.shards[1], key); }

/* ---------------------------------------------------------------- lost keys */

static void a_key_is_lost_when_all_members_have_said_twice_that_they_lack_it(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(want());
    expect(sought(11, 1));
    answer(11, 1, HAS_GHOST);
    expect(sought(12, 2));
    answer(12, 2, HAS_NOT_HEARD);
    expect(text_of("%s; %s", sought(11, 3), sought(12, 4)));
    answer(12, 4, HAS_GHOST);
    expect("");
    answer(11, 3, HAS_GHOST);
    expect("lost; fetched");
    assert_false(is_evicted());
    assert_int_equal(g->services->fetches.open.account.bytes, 0);
}

/* The only member says that it lacks the value, whenever it is asked. */
static void want_in_vain_until(int64_t ms, bool is_needed) {
    for (int answered = last_number(); is_evicted() && elapsed_ms() < ms; run(100), take_events()) {
        bool runs = (is_needed ? gossip_fetch : gossip_fetch_optional)(g, 1, key, stage.now_us);
        if (runs) tick();
        while (is_evicted() && answered < last_number()) answer(11, ++answered, HAS_GHOST);
    }
}

static void a_writer_that_is_no_member_yet_is_waited_for(void **state) {
    (void)state;
    start_with_unknown_writer(1);
    want_in_vain_until(2 * config.down_ms, true);
    assert_in_range(elapsed_ms(), config.down_ms, config.down_ms + 2000);
}

static void a_process_that_a_twin_has_displaced_is_waited_for(void **state) {
    (void)state;
    start_evicted(1);
    member(11)->duplicate.former.incarnation = 99;
    member(11)->duplicate.former.until_us = stage.now_us + 3000 * MS;
    member(11)->duplicate.former.process.is_known = member(11)->process.is_known = true;
    watch(SENT(HELD) | CALLS);
    say(11, MESSAGE_SEEK, "78 2 %" PRIu64 " 0", key);
    assert_non_null(strstr(take_events(), text_of("held 78 2 %" PRIu64 " 0 1 ", key))); /* the twin hears of no ghost */
    want_in_vain_until(2500, true);
    want_in_vain_until(6000, false); /* its grace period */
    assert_true(is_evicted());
    want_in_vain_until(6500, true);
    assert_false(is_evicted());
}

static void a_value_that_has_reached_a_member_after_its_answer_is_found(void **state) {
    (void)state;
    start_evicted(2);
    assert_true(want());
    answer(11, 1, HAS_NOT_HEARD);
    answer(12, 2, HAS_GHOST);
    answer(12, 4, HAS_GHOST);
    take_events();
    answer(11, 3, HAS_VALUE);
    expect("fetched");
    assert_int_equal(shard_key_count(puppets.shards[1]), 1);
}

static void answers_to_earlier_or_unknown_questions_do_not_count(void **state) {
    (void)state;
    start_evicted(1);
    meet(2);
    set_link("n2", false);
    tell_of(2, 2, 1, 2, LEFT);
    assert_true(want());
    answer(11, 1, HAS_GHOST);
    expect(text_of("%s; %s", sought(11, 1), sought(11, 2)));
    answer(11, 1, HAS_GHOST);
    answer(11, 3, HAS_GHOST);
    answer(2, 2, HAS_GHOST);
    run(5);
    expect(sought(11, 3));
    answer(11, 2, HAS_GHOST); /* it is late, but as good as an answer to the repeated question */
    expect("lost; fetched");
}

static void an_outdated_answer_still_gives_the_value(void **state) {
    (void)state;
    start_evicted(1);
    assert_true(want());
    answer(11, 1, HAS_GHOST);
    take_events();
    answer(11, 1, HAS_VALUE);
    expect("fetched");
}

static void members_are_asked_anew_if_the_key_gets_another_ghost(void **state) {
    (void)state;
    for (int before_answer = 0; before_answer < 2; before_answer++) {
        if (before_answer) begin_anew();
        start_evicted(2);
        assert_true(want());
        for (int number = 1; number <= 3; number++) answer(number == 2 ? 12 : 11, number, HAS_NOT_HEARD);
        if (before_answer) ghost_arrives("k", "g");
        take_events();
        answer(12, 4, HAS_NOT_HEARD);
        expect(before_answer ? sought(11, 5) : "lost; fetched");
    }
}

static void a_key_is_not_lost_while_its_removal_is_on_its_way(void **state) {
    (void)state;
    start_evicted(1);
    assert_true(want());
    for (int answered = 0; elapsed_ms() < 3000; run(5))
        if (answered < last_number()) answer(11, ++answered, HAS_REMOVED);
    const char *events = take_events();
    assert_in_range(count_in(events, "seek"), 5, 15);
    assert_int_equal(count_in(events, "fetched"), 1); /* no client has wanted it for 2 s */
    assert_true(is_evicted());
}

static void no_key_is_lost_before_the_node_has_joined(void **state) {
    (void)state;
    config.join = "seed";
    start_evicted(0);
    assert_true(want());
    expect("fetched");
    run(3000);
    assert_true(want());
    expect("lost; fetched");
}

/* 11 lacks the value, and 12 is away. */
static void a_member_that_is_away_counts_as_lacking_only_where_all_evict_and_it_is_not_the_largest(void **state) {
    (void)state;
    static const struct {
        uint64_t own, there, away; /* room; 0: there is no limit */
        bool lost;
    } rows[] = {{500, 500, 500, true}, {500, 900, 900, true}, {900, 500, 900, true}, {500, 500, 501, false},
                {500, 500, 0, false},  {500, 0, 500, false},  {0, 500, 500, false}};
    for (size_t i = 0; i < 2 * sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start_evicted(2);
        gossip_evicts(g, rows[i / 2].own);
        say(11, MESSAGE_MAXMEMORY, "%" PRIu64 " 0 0 0", rows[i / 2].there ? rows[i / 2].there : UINT64_MAX);
        say(12, MESSAGE_MAXMEMORY, "%" PRIu64 " 0 0 0", rows[i / 2].away ? rows[i / 2].away : UINT64_MAX);
        puppets.talks[12] = false;
        if (i % 2) set_link("n12", false); /* else it is only silent */
        run(1500);
        assert_true(want());
        for (int answered = 0; is_evicted() && elapsed_ms() < 5000; run(5))
            while (is_evicted() && answered < last_number()) answer(11, ++answered, HAS_GHOST);
        assert_int_equal(is_evicted(), !rows[i / 2].lost);
        assert_int_equal(count_in(take_events(), "fetched"), 1);
    }
}

static void a_member_that_is_heard_must_answer_even_where_all_evict(void **state) {
    (void)state;
    start_evicted(2);
    gossip_evicts(g, 500);
    for (int node = 11; node <= 12; node++) say(node, MESSAGE_MAXMEMORY, "500 0 0 0");
    assert_true(want());
    answer(11, 1, HAS_GHOST);
    run(1900);
    assert_true(is_evicted());
    take_events();
    answer(12, 2, HAS_GHOST);
    expect("lost; fetched"); /* no member has more room, so none is asked once more */
}

static void the_last_of_twenty_members_is_asked_in_the_sixth_wave(void **state) {
    (void)state;
    static const int waves[] = {1, 1, 2, 4, 8, 4};
    start_evicted(20);
    assert_true(want());
    for (size_t i = 0; i < sizeof waves / sizeof *waves; i++, run(i < 6 ? 5 : 0))
        assert_int_equal(count_in(take_events(), "seek"), waves[i]);
    for (int number = 1; number < 20; number++) answer(10 + number, number, HAS_GHOST);
    expect("");
    answer(30, 20, HAS_VALUE);
    expect("fetched");
}

static void a_node_says_what_it_lacks_under_the_number_of_the_question(void **state) {
    (void)state;
    start_evicted(1);
    watch(SENT(HELD));
    say(11, MESSAGE_SEEK, "77 1 7 0");
    expect("n11: held 77 1 7 0 0 0");
    say(11, MESSAGE_SEEK, "78 2 %" PRIu64 " 0", key);
    assert_non_null(strstr(take_events(), text_of(" 32 %" PRIu64 " ", key))); /* 32: a ghost */
}

static enum fetch_news script_waits(bool gives_up) {
    enum fetch_news news = gossip_fetch_locked(g, 1, key, stage.now_us, true, gives_up);
    tick();
    return news;
}

static void a_script_that_holds_the_shard_reads_the_answers_itself(void **state) {
    (void)state;
    static const enum fetch_news ends[] = {FETCH_CAME, FETCH_IS_LOST, FETCH_FAILED};
    for (size_t i = 0; i < 3; i++) {
        if (i) begin_anew();
        start_evicted(1);
        set_slow(1, true);
        for (int number = 1; number <= 2; number++) {
            assert_int_equal(script_waits(false), FETCH_COMING);
            expect(sought(11, number));
            if (number == 1 || ends[i] != FETCH_FAILED) answer(11, number, number == 2 && ends[i] == FETCH_CAME ? HAS_VALUE : HAS_GHOST);
        }
        if (ends[i] == FETCH_IS_LOST) assert_int_equal(script_waits(false), FETCH_COMING);
        assert_int_equal(script_waits(ends[i] == FETCH_FAILED), ends[i]);
        assert_int_equal(is_evicted(), ends[i] != FETCH_CAME); /* the script ends a lost key */
        set_slow(1, false);
    }
}

/* ------------------------------------------------------------------- passes */

/* A node without a limit has just started, and has got one ghost from its members. */
static void start_filling(int members) {
    memory = (struct mem_total){0};
    config.memory = puppets.shards[1]->config.total = &memory;
    config.join = "seed";
    start_evicted(members);
    for (int node = 11; node < 11 + members; node++) digest_from(node, .heartbeat = 2);
}

static void a_node_without_a_limit_is_ready_when_it_has_the_values(void **state) {
    (void)state;
    start_filling(2);
    run(499);
    expect(sought(11, 1));
    assert_false(gossip_has_joined(g) || gossip_has_values(g));
    answer(11, 1, HAS_GHOST);
    answer(12, 2, HAS_VALUE);
    run(1);
    assert_true(gossip_has_joined(g) && gossip_has_values(g));
    ghost_arrives("later", "f");
    tick();
    run(50);
    assert_int_equal(count_in(take_events(), "seek"), 2);
    assert_true(gossip_has_values(g));
}

static void a_node_whose_members_do_not_answer_serves_after_its_patience_but_is_not_ready(void **state) {
    (void)state;
    config.join_patience_ms = 2000;
    config.join_follows_progress = false;
    start_filling(1);
    run_until(1999);
    assert_false(gossip_has_joined(g));
    run_until(2000);
    assert_true(gossip_has_joined(g));
    assert_false(gossip_has_values(g));
}

static void ghosts_that_come_during_the_first_pass_are_not_awaited(void **state) {
    (void)state;
    start_filling(1);
    run(499);
    uint64_t first = key;
    ghost_arrives("later", "f");
    key = first;
    answer(11, 1, HAS_VALUE);
    run(1);
    assert_true(gossip_has_values(g) && memory.ghosts == 1);
}

static void far_members_need_not_be_asked_if_a_neighbour_has_joined(void **state) {
    (void)state;
    start_filling(1);
    run(499);
    meet_in(20, "far");
    set_link("n20", false);
    digest_from(11, .heartbeat = 3, .joining = true);
    uint64_t first = key;
    ghost_arrives("later", "f");
    key = first;
    answer(11, 1, HAS_VALUE);
    run(1);
    assert_false(gossip_has_values(g));
    digest_from(11, .heartbeat = 4);
    assert_true(gossip_has_values(g));
}

static void a_value_that_is_still_arriving_is_awaited_beyond_the_patience(void **state) {
    (void)state;
    config.join_patience_ms = 300;
    start_filling(1);
    for (int i = 0; i < 9; i++, run(100)) deliver(11, message_of(MESSAGE_HELD, ""), 2, false);
    assert_false(gossip_has_joined(g));
    run(200);
    assert_true(gossip_has_joined(g));
    deliver(11, message_of(MESSAGE_HELD, ""), 2, false);
    assert_true(gossip_has_joined(g));
}

static void readiness_waits_for_a_silent_member_until_it_is_down(void **state) {
    (void)state;
    for (int link_ends = 0; link_ends < 2; link_ends++) {
        if (link_ends) begin_anew();
        start_filling(2);
        puppets.talks[12] = false;
        if (link_ends) set_link("n12", false);
        for (int answered = 0; !gossip_has_values(g) && elapsed_ms() < 15000; run(5))
            while (answered < last_number()) answer(11, ++answered, HAS_GHOST);
        assert_in_range(elapsed_ms(), config.down_ms, config.down_ms + 3000);
        assert_true(is_evicted());
    }
}

static void a_full_node_is_ready_with_ghosts_and_fetches_only_while_it_has_room(void **state) {
    (void)state;
    memory = (struct mem_total){0};
    config.memory = puppets.shards[1]->config.total = &memory;
    config.join = "seed";
    start_evicted(1);
    gossip_evicts(g, 1 << 20);
    digest_from(11, .heartbeat = 2);
    run(2000);
    assert_false(gossip_has_values(g));
    gossip_is_full(g, true);
    run(config.heartbeat_ms);
    assert_true(gossip_has_values(g));
    expect("");
    gossip_fills(g, true);
    tick();
    expect(sought(11, 1));
}

static void digests_have_the_number_of_a_pass_until_another_ghost_comes(void **state) {
    (void)state;
    start_filling(2);
    say(11, MESSAGE_MAXMEMORY, "500 0 0 0" DROPS "1");
    set_link("n12", false); /* so the key is not lost */
    digest_from(11, .heartbeat = 2, .flags = WANTS_ANSWER);
    run(10);
    assert_true(stage.digest.flags & LACKS_VALUES && !stage.digest.pass);
    watch(SENT(MAXMEMORY));
    answer(11, 1, HAS_GHOST);
    run(1);
    expect("n11: room " NO_LIMIT " 0 0 1" DROPS "1");
    for (uint64_t pass = 2; pass--; ghost_arrives("other", "f")) {
        digest_from(11, .heartbeat = 2, .flags = WANTS_ANSWER);
        run(10);
        assert_true(stage.digest.flags & LACKS_VALUES);
        assert_int_equal(stage.digest.pass, pass);
    }
}

static void passes_that_get_nothing_come_ever_more_seldom(void **state) {
    (void)state;
    int64_t asked_ms[8] = {0};
    start_filling(2);
    set_link("n12", false);
    for (int number = 1; number < 8; number++) {
        while (last_number() < number) run(10);
        asked_ms[number] = elapsed_ms();
        answer(11, number, HAS_GHOST);
        int64_t pause_ms = number == 7 ? 30000 : 250 << number;
        if (number > 1) assert_in_range(asked_ms[number] - asked_ms[number - 1], pause_ms, pause_ms + 20);
    }
}

static bool relies_on(int node) { return vclock_get(&cache_of(puppets.shards[0])->elsewhere, index_of(node)); }

static void a_node_relies_on_a_member_that_lacks_values_once_its_pass_has_asked_this_node(void **state) {
    (void)state;
    static const struct {
        int flags, pass, asked_in;
        bool relied_on, backed;
    } steps[] = {{LACKS_VALUES, 0, 0, false, false}, {LACKS_VALUES, 1, 0, false, false},
                 {LACKS_VALUES, 1, 1, true, false},  {LACKS_VALUES, 0, 1, false, false},
                 {LACKS_VALUES, 2, 1, false, false}, {LACKS_VALUES, 2, 2, true, false},
                 {LACKS_VALUES, 2, 0, true, false},  {0, 0, 0, true, true}};
    start_with(1);
    puppets.talks[1] = true;
    gossip_evicts(g, 500);
    for (int i = 0; i < (int)(sizeof steps / sizeof *steps); i++) {
        digest_from(1, .heartbeat = 2 + i, .flags = steps[i].flags, .pass = steps[i].pass);
        say(1, MESSAGE_MAXMEMORY, NO_LIMIT " 0 0 %d", steps[i].asked_in);
        run(1000);
        assert_int_equal(relies_on(1), steps[i].relied_on);
        assert_int_equal(!!(gossip_company_traits(g) & COMPANY_BACKED), steps[i].backed);
    }
}

static void a_node_learns_the_room_of_a_member_that_is_away_from_the_others(void **state) {
    (void)state;
    start_with(3);
    puppets.talks[1] = puppets.talks[3] = true;
    gossip_evicts(g, 500);
    run(1500);
    say(1, MESSAGE_MAXMEMORY, "500 0 0 0" DROPS "1 2 400 3 400 77 400");
    assert_int_equal(maxmemory_of(member(2)), 400);
    assert_int_equal(maxmemory_of(member(3)), UINT64_MAX); /* it is heard, and will tell itself */
    watch(SENT(MAXMEMORY));
    say(1, MESSAGE_MAXMEMORY, "500 2 0 0 2 300");
    expect("n1: room 500 0 0 0" DROPS "1 2 400");
}

/* ---------------------------------------------------------------- hand-over */

static struct gossip_handover found;

static void has_found(uint64_t keys, bool sure, bool alone, bool fills) {
    assert_true(gossip_hand_over(g, &found));
    assert_int_equal(found.keys, keys);
    assert_true(found.sure == sure && found.alone == alone && found.fills == fills);
}

static void start_stopping(int members, uint64_t hashes[3]) {
    start_with(members);
    for (int node = 1; node <= members; node++) {
        say(node, MESSAGE_MAXMEMORY, "%d 0 0 0", 100 * node);
        digest_from(node, .heartbeat = 2);
    }
    for (int i = 0; i < 3; i++) hashes[i] = set_key(puppets.shards[0], text_of("k%d", i), 100);
    ghost_arrives("evicted here, too", "f");
    watch(SENT(LACKING));
}

static void the_keys_that_all_members_lack_are_counted(void **state) {
    (void)state;
    uint64_t h[3];
    start_stopping(2, h);
    assert_false(gossip_hand_over(g, &found));
    expect("n2: lacking 1");
    say(1, MESSAGE_LACKED, "1 0 0"); /* it was not asked */
    say(2, MESSAGE_LACKED, "7 0 0");
    expect("");
    say(2, MESSAGE_LACKED, "1 0 1 %" PRIu64 " %" PRIu64 " 77 0 2 %" PRIu64 " 0 0", h[0], h[1], key);
    expect("n1: lacking 2");
    assert_false(gossip_hand_over(g, &found));
    say(1, MESSAGE_LACKED, "2 1 1 %" PRIu64 " %" PRIu64 " 77 0 2 %" PRIu64 " 0 0", h[2], h[1], key);
    has_found(1, true, false, true);
    assert_false(gossip_hand_over(g, &found));
    expect("n2: lacking 4");
    say(2, MESSAGE_LACKED, "4 0 1 0 2 0 0");
    expect("");
    has_found(0, true, false, false);
}

static void all_keys_count_if_no_member_says_what_it_has(void **state) {
    (void)state;
    enum { ALONE, SILENT, JOINING };
    uint64_t hashes[3];
    for (int why = ALONE; why <= JOINING; why++) {
        if (why) begin_anew();
        start_stopping(why != ALONE, hashes);
        if (why == JOINING) member(1)->replication->report.joined = false;
        for (int ms = 0; why == SILENT && ms < 1000; ms += 500, run(500)) assert_false(gossip_hand_over(g, &found));
        has_found(3, false, why == ALONE, why == JOINING);
        expect(why == SILENT ? "n1: lacking 1" : "");
    }
}

static void a_node_names_its_evicted_keys_and_says_whether_it_fetches_them(void **state) {
    (void)state;
    start_evicted(1);
    watch(SENT(LACKED));
    say(11, MESSAGE_LACKING, "7");
    expect(text_of("n11: lacked 7 1 1 0 2 %" PRIu64 " 0 0", key));
    gossip_evicts(g, 500);
    for (int i = 0; i < 300; i++) ghost_arrives(text_of("k%d", i), "f");
    say(11, MESSAGE_LACKING, "8");
    const char *events = take_events();
    assert_memory_equal(events, "n11: lacked 8 0 1 0 2 ", 22);
    assert_int_equal(count_in(events, " "), 6 + 301 + 2);
    set_slow(1, true);
    say(11, MESSAGE_LACKING, "9");
    set_slow(1, false);
    expect("");
}

/* ----------------------------------------------------------------- messages */

static void uses_are_told_together_and_heard(void **state) {
    (void)state;
    struct shard *shard = puppets.shards[1];
    start_with(1);
    gossip_evicts(g, 500);
    say(1, MESSAGE_MAXMEMORY, "500 0 0 0");
    struct key_ref ref = {bytes_str("k"), set_key(shard, "k", 1)};
    shard_watch_use(shard, true);
    shard_share_uses(shard, (struct sharing){.tells = true, .hears = true});
    for (int i = 0; i < 16; i++) shard_find(shard, ref, true_ms());
    watch(SENT(USES));
    run(300);
    expect("all: uses 2 #45 0");   /* the counts 1, 2, 4, 8 and 16 */
    uint8_t use[10] = {[8] = 255}; /* the last byte is left over */
    memcpy(use, &(uint64_t){htole64(ref.hash)}, 8);
    struct wire_writer w = message_of(MESSAGE_USES, "2");
    wire_bytes(&w, bytes_of(use, sizeof use));
    wire_u64(&w, 0);
    assert_true(is_taken(1, w));
    assert_int_equal(shard_key_uses(shard, shard_peek(shard, ref, true_ms())), 31);
}

static void a_process_that_has_the_keys_is_told_their_counts_once(void **state) {
    (void)state;
    struct shard *shard = puppets.shards[1];
    start_with(1);
    gossip_evicts(g, 500);
    shard_watch_use(shard, true);
    for (char name[] = "a"; *name <= 'd'; ++*name) {
        struct key_ref ref = {bytes_str(name), set_key(shard, name, 1)};
        for (int i = 0; i < 4; i++) shard_find(shard, ref, true_ms());
    }
    watch(SENT(USES));
    run(300);
    expect(""); /* a peer without a limit needs none */
    say(1, MESSAGE_MAXMEMORY, "500 0 0 0");
    run(300);
    expect("n1: uses 2 #63 0"); /* four counts, and the ages of all but the last key */
    run(300);
    expect("");
}

static void malformed_messages_about_evicted_values_are_refused(void **state) {
    (void)state;
    static const struct {
        enum message_kind kind;
        const char *bad[6];
    } rows[] = {
        {MESSAGE_SEEK, {"", "'x 0", "1", "1 3 7 0", "1 1", "1 1 'x 0"}},
        {MESSAGE_HELD, {"", "1", "1 3 7 0 0 0", "1 1 7 0", "1 1 7 99 0 0", "1 1 7 0 2 @9:1 0"}},
        {MESSAGE_USES, {"", "3 'x 0", "1 7 0", "1", "1 'x"}},
        {MESSAGE_LACKING, {"", "'x"}},
        {MESSAGE_LACKED, {"", "1", "1 0", "1 0 3 0 0", "1 0 1 7", "1 0 1 'x 0 0"}},
        {MESSAGE_MAXMEMORY, {"1 0 0 'x", "1 0 0 0 2", "1 0 0 0 2 'x", "1 0 0 0 'x 2"}},
    };
    uint64_t hashes[3];
    start_stopping(1, hashes);
    assert_false(gossip_hand_over(g, &found));
    watch(SENT(HELD) | SENT(LACKED) | SENT(MAXMEMORY) | SENT(LACKING));
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        for (size_t k = 0; k < 6 && rows[i].bad[k]; k++)
            if (is_taken(1, message_of(rows[i].kind, rows[i].bad[k]))) fail_msg("taken: %s %s", kind_name(rows[i].kind), rows[i].bad[k]);
    expect("");
    assert_false(gossip_hand_over(g, &found));
}

static size_t logged_bytes;
static void on_logged(void *self, struct bytes record) { (void)self, logged_bytes += record.len; }

static void a_fetched_value_is_logged_once(void **state) {
    (void)state;
    config.applied.deltas = on_logged;
    start_evicted(1);
    answer(11, 1, HAS_GHOST);
    assert_int_equal(logged_bytes, 0);
    answer(11, 1, HAS_VALUE), answer(11, 1, HAS_VALUE);
    assert_in_range(logged_bytes, 100, 199);
    expect("fetched; fetched");
}

static void a_value_is_in_reach_again_as_soon_as_its_member_is_back(void **state) {
    (void)state;
    start_evicted(1);
    gossip_evicts(g, 500);
    say(11, MESSAGE_MAXMEMORY, "500 0 0 0");
    puppets.talks[11] = false;
    run(3000);
    assert_true(gossip_fetch_optional(g, 1, key, stage.now_us));
    tick();
    run(100);
    assert_true(gossip_value_is_away(g, key));
    puppets.talks[11] = true;
    run(300);
    assert_false(gossip_value_is_away(g, key));
    assert_true(gossip_fetch_optional(g, 1, key, stage.now_us));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_fetched_value_is_logged_once),
        puppet_test(a_key_is_lost_when_all_members_have_said_twice_that_they_lack_it),
        puppet_test(a_writer_that_is_no_member_yet_is_waited_for),
        puppet_test(a_process_that_a_twin_has_displaced_is_waited_for),
        puppet_test(a_value_that_has_reached_a_member_after_its_answer_is_found),
        puppet_test(answers_to_earlier_or_unknown_questions_do_not_count),
        puppet_test(an_outdated_answer_still_gives_the_value),
        puppet_test(members_are_asked_anew_if_the_key_gets_another_ghost),
        puppet_test(a_key_is_not_lost_while_its_removal_is_on_its_way),
        puppet_test(no_key_is_lost_before_the_node_has_joined),
        puppet_test(a_member_that_is_away_counts_as_lacking_only_where_all_evict_and_it_is_not_the_largest),
        puppet_test(a_member_that_is_heard_must_answer_even_where_all_evict),
        puppet_test(the_last_of_twenty_members_is_asked_in_the_sixth_wave),
        puppet_test(a_node_says_what_it_lacks_under_the_number_of_the_question),
        puppet_test(a_script_that_holds_the_shard_reads_the_answers_itself),
        puppet_test(a_node_without_a_limit_is_ready_when_it_has_the_values),
        puppet_test(a_node_whose_members_do_not_answer_serves_after_its_patience_but_is_not_ready),
        puppet_test(ghosts_that_come_during_the_first_pass_are_not_awaited),
        puppet_test(far_members_need_not_be_asked_if_a_neighbour_has_joined),
        puppet_test(a_value_that_is_still_arriving_is_awaited_beyond_the_patience),
        puppet_test(readiness_waits_for_a_silent_member_until_it_is_down),
        puppet_test(a_full_node_is_ready_with_ghosts_and_fetches_only_while_it_has_room),
        puppet_test(digests_have_the_number_of_a_pass_until_another_ghost_comes),
        puppet_test(passes_that_get_nothing_come_ever_more_seldom),
        puppet_test(a_node_relies_on_a_member_that_lacks_values_once_its_pass_has_asked_this_node),
        puppet_test(a_node_learns_the_room_of_a_member_that_is_away_from_the_others),
        puppet_test(the_keys_that_all_members_lack_are_counted),
        puppet_test(all_keys_count_if_no_member_says_what_it_has),
        puppet_test(a_node_names_its_evicted_keys_and_says_whether_it_fetches_them),
        puppet_test(uses_are_told_together_and_heard),
        puppet_test(a_process_that_has_the_keys_is_told_their_counts_once),
        puppet_test(malformed_messages_about_evicted_values_are_refused),
        puppet_test(a_value_is_in_reach_again_as_soon_as_its_member_is_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
