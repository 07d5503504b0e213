/* The table of members, message by message: who is dialled and when, who is told what, what is logged and saved (gossip/members/members.c, absent.c). */
#include "gossip/replication/grace.h"
#include "gossip_puppets.h"

#define IS(node, status) "member 000000000000000" #node " at n" #node " is " status
#define UNKNOWN_IS(node, status) "node 000000000000000" #node ", which is known only from its writes in the object store, is " status
#define STRANGER 63 /* sends tables, and is no member */

static enum member_status status_of(int node) { return member_status_of(g, member(node)); }
static void ask_for_table(int node) { say_table(node, "1 0 0 0"); }

static struct wire_writer table_of(int sender, int first, int count, int flags) {
    struct wire_writer w = message_of(MESSAGE_MEMBERS, text_of("0 0 0 %d", count));
    for (int node = first; node < first + count; node++) put_items(&w, text_of("@%d 'n%d 1 1 %d", node, node, flags));
    wire_u64(&w, 0);
    return with_sender_info(sender, w);
}

static void tell_of_many(int first, int count, int flags) { assert_true(is_taken(STRANGER, table_of(STRANGER, first, count, flags))); }

/* ----------------------------------------------------------------- records */

static void a_new_member_is_dialled_saved_and_greeted(void **state) {
    (void)state;
    config.region = "eu";
    start();
    watch(LINKS | LOG | SAVES | RECORDS | SENT(MEMBERS) | SENT(DIGEST));
    say_table(2, "1 7 0 3 @2 'n2/eu 20 21 4 @1 'n1 10 11 8 @3 'n3/us 30 31 0");
#define ALL " (5 n5/eu 1000000 1) (2 n2/eu 20 21 recovered) (3 n3/us 30 31) (1 n1 10 11 absent)"
    expect("dial n2 for all; " IS(2, "up") "; " IS(1, "down") "; dial n3; " IS(3, "up") "; save" ALL);
    set_link("n2", true);
    expect("n2: table asks answers 7" ALL "; n2: digest whole");
    watch(LINKS | LOG | SAVES | SENT(MEMBERS) | SENT(DIGEST));
    say_table(2, "0 0 0 1 @2 'n2/eu 20 22 4");
    expect("");
    ask_for_table(2);
    say_table(2, "0 8 0 0");
    expect("n2: table; n2: table answers 8");
    set_link("n2", false);
    expect("");
    set_link("n2", true);
    expect("n2: table asks; n2: digest whole");
}

static void a_member_without_a_usable_address_is_not_dialled(void **state) {
    (void)state;
    start();
    watch(LINKS);
    say_table(2, "0 0 0 2 @2 ' 1 1 0 @3 'n5 1 1 0");
    run(15000);
    expect("");
    watch(LINKS | LOG);
    say_table(4, "0 0 0 1 @4 'bad 1 1 0");
    expect("cannot connect to \"bad\": not an address host:port; member 0000000000000004 at bad is up");
}

static void malformed_tables_are_refused_at_exact_limits(void **state) {
    (void)state;
    start_with(1);
    watch(SENT(MEMBERS));
    say_malformed_table(1, "1 0 0 1 @2 'n2 1 1 32");
    say_malformed_table(1, "1 0 0 1 @2 'n2 9223372036854775808 1 0");
    say_malformed_table(1, "1 0 0 1 @2 '%0*d 1 1 0", GOSSIP_ADDRESS_MAX, 0);
    say_malformed_table(1, "1 0 0 1 @2 'n2/%0*d 1 1 0", GOSSIP_REGION_MAX, 0);
    say_malformed_table(1, "1 0 0 1 @2 'n2 1 1");
    struct wire_writer w = message_of(MESSAGE_MEMBERS, "1 0 0 1 @2");
    wire_bytes(&w, bytes_of("n\0x", 3));
    put_items(&w, "1 1 0 0");
    assert_false(is_taken(1, with_sender_info(1, w)));
    assert_false(is_taken(1, table_of(1, 100, KNOWN_MAX + 2, ABSENT)));
    expect("");
    assert_int_equal(gossip_members(g, NULL, 0), 2);
    say_table(1, "0 0 0 1 @2 '%0*d/%0*d 9223372036854775807 1 15", GOSSIP_ADDRESS_MAX - 1, 0, GOSSIP_REGION_MAX - 1, 0);
    assert_int_equal(strlen(member(2)->address), GOSSIP_ADDRESS_MAX - 1);
    assert_int_equal(strlen(member(2)->region), GOSSIP_REGION_MAX - 1);
    tell_of_many(100, KNOWN_MAX + 1, ABSENT);
}

static void a_silent_member_is_suspect_then_down_then_gone(void **state) {
    (void)state;
    config.suspect_ms = 3000;
    config.gone_ms = 12000;
    start_with(2);
    puppets.talks[2] = true;
    digest_from(1);
    digest_from(2);
    watch(LOG | LINKS | SAVES | TIMES);
    run_until(1000);
    assert_false(stage.digest.flags & MISSES_MEMBERS);
    run_until(2000);
    assert_true(stage.digest.flags & MISSES_MEMBERS);
    run_until(13000);
    expect("3000 " IS(1, "suspect") "; 10000 hang up n1; 10000 " IS(1, "down") "; 10000 dial n1; 12000 " IS(1, "gone, with a grace period") "; 12000 hang up n1; 12000 save");
    assert_int_equal(info_of(1).digest_age_ms, -1);
}

static void only_a_majority_declares_a_member_gone_and_only_one_that_is_down(void **state) {
    (void)state;
    for (int members = 1; members <= 4; members++) {
        if (members > 1) begin_anew();
        config.gone_ms = 1000;
        start_with(members);
        tell_of(1, 9, 1, 1, LEFT);
        for (int node = 1; node <= members / 2; node++) puppets.talks[node] = true;
        run_until(9999);
        assert_int_equal(status_of(members), MEMBER_SUSPECT);
        run_until(10000);
        assert_int_equal(status_of(members), members % 2 ? MEMBER_DOWN : MEMBER_GONE);
        assert_int_equal(status_of(9), MEMBER_LEFT);
    }
}

static void a_member_lives_while_others_see_its_heartbeat_grow(void **state) {
    (void)state;
    start_with(2);
    run(100);
    tell_of(1, 2, 1, 7, 0);
    run(100);
    tell_of(1, 2, 1, 7, 0);
    tell_of(1, 2, 1, 6, 0);
    tell_of(1, 2, 1, 8, ABSENT);
    assert_int_equal(info_of(2).silent_ms, 100);
    run_until(10100);
    assert_int_equal(info_of(2).status, MEMBER_DOWN);
    puppets.talks[1] = true;
    run_until(11000);
    watch(LINKS);
    tell_of(1, 2, 1, 9, 0);
    expect("hang up n2; dial n2 for all");
    assert_int_equal(status_of(2), MEMBER_UP);
}

static void a_member_that_leaves_is_hung_up_and_may_still_write_for_a_while(void **state) {
    (void)state;
    config.suspect_ms = 3000;
    start_with(2);
    watch(LINKS | LOG | SAVES | TIMES);
    tell_of(1, 1, 1, 1, LEFT);
    tell_of(2, 2, 1, 1, LEFT);
    tell_of(2, 2, 1, 1, 0);
    run_until(2999);
    expect("0 save; 0 save; 1000 hang up n1; 1000 " IS(1, "left") "; 1000 hang up n2; 1000 " IS(2, "left"));
    sign_of_life(1);
    assert_int_equal(g->stats.frames_stranger, 0);
    run_until(3000);
    sign_of_life(2);
    assert_int_equal(g->stats.frames_stranger, 1);
    run_until(20000);
    ask_for_table(2);
    expect("");
}

static void the_later_process_of_a_node_replaces_the_earlier_one(void **state) {
    (void)state;
    static const struct {
        int old_flags, sender, epoch, restarts, flags; /* the known process has epoch 10, and has started again once */
        int epoch_after, restarts_after;
        enum member_status status;
    } rows[] = {
        {0, STRANGER, 11, 0, RECOVERED, 11, 0, MEMBER_UP},
        {0, STRANGER, 10, 2, 0, 10, 2, MEMBER_UP},
        {0, STRANGER, 10, 0, 0, 10, 1, MEMBER_UP},
        {0, STRANGER, 11, 2, GONE, 11, 2, MEMBER_GONE},
        {0, 2, 9, 2, 0, 10, 1, MEMBER_UP},
        {LEFT, 2, 11, 2, 0, 11, 2, MEMBER_UP},
        {LEFT, 2, 11, 2, RECOVERED, 11, 2, MEMBER_GONE}, /* its data may lack resets */
        {GONE, 2, 11, 2, RECOVERED, 11, 2, MEMBER_GONE},
        {LEFT, 2, 3, 2, 0, 11, 2, MEMBER_UP}, /* its clock is behind */
        {LEFT, 2, 3, 2, RECOVERED, 11, 2, MEMBER_GONE},
        {ABSENT, 2, 3, 2, RECOVERED, 11, 2, MEMBER_UP},
        {ABSENT, 2, 3, 2, LEFT, 10, 1, MEMBER_DOWN},
        {ABSENT, STRANGER, 3, 2, 0, 10, 1, MEMBER_DOWN},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (i) begin_anew();
        start();
        puppets.restarts[2] = 1;
        tell_of(STRANGER, 2, 10, 1, rows[i].old_flags);
        run(1000);
        puppets.restarts[2] = (uint64_t)rows[i].restarts;
        tell_of(rows[i].sender, 2, rows[i].epoch, 1, rows[i].flags);
        assert_int_equal(member(2)->epoch, rows[i].epoch_after);
        assert_int_equal(member(2)->id.incarnation, rows[i].restarts_after + 1);
        assert_int_equal(status_of(2), rows[i].status);
    }
}

static void a_node_outbids_its_former_processes(void **state) {
    (void)state;
    start_with(1);
    watch(LOG);
    tell_of(1, SELF, 2000000, 1, 0);
    tell_of(1, SELF, 7, 1, 0);
    assert_int_equal(g->own.epoch, 2000000);
    puppets.restarts[SELF]++;
    tell_of(1, SELF, 7, 1, GONE);
    assert_int_equal(g->own.epoch, 2000000);
    tell_of(1, SELF, 3000000, 1, 0);
    assert_int_equal(g->own.epoch, 3000001);
    tell_of(SELF, SELF, 7, 1, 0); /* it has the same home, so this is a late frame */
    expect("");
    assert_int_equal(g->stats.twins, 0);
}

static void the_node_that_answered_last_owns_an_address(void **state) {
    (void)state;
    start_with(2);
    say_table(3, "0 0 0 1 @3 'n1 1 1 0");
    watch(LINKS);
    run_until(999);
    sign_of_life(3);
    expect(""); /* node 1 has just spoken */
    run_until(1000);
    sign_of_life(3);
    expect("hang up n1");
    assert_false(info_of(1).connected);
    sign_of_life(1);
    run_until(3000);
    expect("");
    sign_of_life(1);
    expect("hang up n1; dial n1 for all");
    set_link("n1", true);
    assert_true(info_of(1).connected);
}

static void a_member_that_talks_but_has_no_connection_is_dialled_anew(void **state) {
    (void)state;
    start();
    tell_of(1, 1, 1, 1, 0);
    tell_of(2, 2, 1, 1, 0);
    puppets.talks[1] = true;
    watch(LINKS | TIMES);
    run(5000);
    expect("2000 hang up n1; 2000 dial n1 for all; 4000 hang up n1; 4000 dial n1 for all");
}

static void a_link_that_ends_drops_its_queue_and_keeps_its_count_of_bytes(void **state) {
    (void)state;
    start_with(2);
    run(1000); /* both were asked for a digest */
    puppets.busy = true;
    for (int node = 1; node <= 2; node++) {
        ask_for_table(node);
        struct member_info before = info_of(node);
        assert_true(before.outbox_bytes > 0);
        if (node == 1) set_link("n1", false);
        else member_cut_off(g, member(2));
        assert_int_equal(info_of(node).outbox_bytes, 0);
        assert_int_equal(info_of(node).bytes_sent, before.bytes_sent);
    }
    uint64_t sent = info_of(1).bytes_sent;
    run(1000);
    set_link("n1", true);
    digest_from(1, .flags = 4); /* an answer, but not to a question of this connection */
    assert_int_equal(info_of(1).ack_us, 0);
    assert_int_equal(info_of(1).bytes_sent, sent);
}

static void writes_go_to_another_region_as_soon_as_its_link_is_up(void **state) {
    (void)state;
    start();
    say_table(1, "0 0 0 1 @1 'n1/us 1 1 0");
    sign_of_life(1);
    set_link("n1", true);
    own_write(0, 1);
    tick();
    assert_int_equal(g->stats.deltas_sent, 1);
}

static void half_a_message_is_dropped_after_10_s(void **state) {
    (void)state;
    start_with(1);
    puppets.talks[1] = true;
    deliver(1, message_of(MESSAGE_POSTS, "1"), 2, false);
    run_until(9999);
    assert_int_equal(g->stats.parts_dropped, 0);
    run_until(10000);
    assert_int_equal(g->stats.parts_dropped, 1);
}

static void a_pull_goes_to_another_member_when_the_first_one_ends(void **state) {
    (void)state;
    for (int how = 0; how < 3; how++) {
        if (how) begin_anew();
        start_with(2);
        watch(SENT(PULL));
        digest_from(1, .has = {"@9:1"});
        run(200);
        digest_from(2, .has = {"@9:1"});
        tell_of(1, 1, 1, 2, 0);
        run(200);
        expect("n1: pull");
        if (how == 0) tell_of(1, 1, 1, 2, LEFT);
        if (how == 1) members_declare_gone(g, member(1));
        if (how == 2) member_make_absent(g, member(1));
        run(20);
        expect("n2: pull");
        assert_int_equal(g->stats.pulls_failed, 0);
    }
}

static void only_a_member_that_is_down_can_be_forgotten(void **state) {
    (void)state;
    start_with(1);
    tell_of(1, 2, 1, 1, ABSENT);
    run(4000);
    watch(SAVES | RECORDS);
    assert_int_equal(gossip_forget(g, 3), STATUS_ERR_NOT_FOUND);
    assert_int_equal(gossip_forget(g, 1), STATUS_ERR_BUSY);
    expect("");
    assert_int_equal(gossip_forget(g, 2), STATUS_OK);
    expect("save (5 n5 1000000 5) (1 n1 1 1) (2 n2 1 1 gone absent)");
}

/* ------------------------------------------------------------ who is told */

static void tables_go_to_all_while_there_are_news_and_seldom_afterwards(void **state) {
    (void)state;
    start();
    for (int node = 11; node <= 18; node++) {
        meet(node);
        puppets.talks[node] = true;
    }
    watch(SENT(MEMBERS));
    for (int second = 1; second <= 20; second++) {
        run(1000);
        assert_int_equal(count_in(take_events(), "table"), second < 10 ? 8 : second == 19);
    }
    digest_from(12, .flags = MISSES_MEMBERS);
    run(3000);
    expect("n12: table");
}

static void in_a_large_cluster_about_three_members_get_the_table(void **state) {
    (void)state;
    start();
    for (int node = 11; node <= 19; node++) meet(node);
    watch(SENT(MEMBERS));
    for (int second = 0; second < 100; second++) {
        for (int node = 11; node <= 19; node++) digest_from(node, .flags = MISSES_MEMBERS);
        run(1000);
    }
    assert_in_range(count_in(take_events(), "table"), 260, 355);
}

static void absent_members_are_listed_sixteen_at_a_time(void **state) {
    (void)state;
    start();
    tell_of_many(10, 47, ABSENT | LEFT);
    meet(60);
    puppets.talks[60] = true;
    run(8000);
    watch(SENT(MEMBERS) | RECORDS);
    run(1000);
    assert_int_equal(count_in(take_events(), "absent"), 47);
    for (int i = 0; i < 3; i++) {
        digest_from(60, .flags = MISSES_MEMBERS);
        run(1000);
    }
    const char *tables = take_events();
    for (int node = 10; node < 57; node++) assert_int_equal(count_in(tables, text_of("(%d ", node)), 1);
    assert_int_equal(count_in(tables, "(60 "), 3);
    ask_for_table(60);
    assert_int_equal(count_in(take_events(), "absent"), 47);
}

/* ------------------------------------------------------ addresses of `join` */

static void an_address_to_join_has_a_link_until_a_member_answers_there(void **state) {
    (void)state;
    config.join = text_of("a, n5,,%0*d b", GOSSIP_ADDRESS_MAX, 0);
    watch(LINKS | SENT(MEMBERS) | TIMES);
    start();
    expect("0 dial a; 0 dial b");
    set_link("b", true);
    run_until(1100);
    set_link("b", false);
    set_link("b", true);
    expect("0 b: table asks token 3; 1000 b: table asks token 3; 1100 b: table asks token 3");
    run_until(2000);
    say_table(2, "0 0 4 1 @2 'n2 1 1 0"); /* there is no such token */
    expect("2000 dial n2 for all");
    run_until(2100);
    say_table(2, "0 0 3 0");
    expect("2100 hang up b");
    run_until(12999);
    expect("12200 dial b"); /* the member is down */
    sign_of_life(2);
    expect(""); /* another node may be at the address now */
    say_table(2, "0 0 1 0");
    expect("12999 hang up a");
}

static void an_address_that_leads_to_this_node_is_tried_again_later(void **state) {
    (void)state;
    config.join = "name";
    start();
    set_link("name", true);
    watch(LINKS | SENT(MEMBERS) | TIMES);
    say_table(SELF, "1 1 0 1 @5 'n5 1 1 0");
    run(15000);
    expect("0 hang up name; 10000 dial name");
    assert_int_equal(link_to("name"), 0); /* the link was free again */
    assert_int_equal(g->stats.frames_own, 1);
}

static void ten_join_messages_in_a_row_without_an_answer_are_logged(void **state) {
    (void)state;
    config.join = "a";
    start();
    gossip_recovered(g, (struct bytes){0}); /* a new node would also log its wait */
    set_link("a", true);
    watch(LOG | TIMES);
    run(5000);
    say_table(STRANGER, "0 0 1 0");
    run(25000);
    const char *events = take_events(); /* gossip_one_way.c has the other lines */
    assert_int_equal(count_in(events, "does not answer"), 1);
    assert_non_null(strstr(events, "15000 a accepts connections but does not answer. It may be loading its data or frozen, "
                                   "run a release before 0.5.0, or be unable to reach this node at n5 (gossip-advertise)"));
}

/* ----------------------------------------------- restarts and starting over */

static void recover(const char *records) {
    struct wire_writer w;
    struct buf table = {0};
    wire_init(&w, config.replicas);
    put_items(&w, records);
    wire_finish(&w, &table);
    gossip_recovered(g, buf_bytes(&table));
    wire_fini(&w);
    buf_fini(&table);
}

static void a_saved_table_names_its_process_and_the_members_to_dial(void **state) {
    (void)state;
    g = gossip_new(&config);
    puppets.restarts[SELF] = 6;
    watch(LINKS | SAVES | RECORDS);
    recover("3 @5 'n5 1 1 0 @2 'n2 3 4 8 @1 'n1 1 1 1 @9 'beyond 1 1 0");
    tick();
    expect("dial n2 for all; save (5 n5 1000000 0 recovered) (1 n1 1 1 left) (2 n2 3 4)");
    assert_int_equal(gossip_previous_process(g).incarnation, 7);
    static const char *const nobodys[] = {"1 @2 'n2 3 4 0", "0 @5 'n5 1 1 0", "1 @5 'n5 1", "1 @7 'n7 1"};
    for (size_t i = 0; i < sizeof nobodys / sizeof *nobodys; i++) {
        recover(nobodys[i]);
        assert_int_equal(gossip_previous_process(g).node, 0);
    }
    gossip_recovered(g, bytes_str("garbage"));
    tick();
    expect("");
}

static void on_resetting(void *self) { (void)self, event(SAVES, "resetting"); }
static void on_reset(void *self) { (void)self, event(SAVES, "reset"); }

static void a_node_that_is_declared_gone_starts_over(void **state) {
    (void)state;
    config.applied.resetting = on_resetting;
    config.applied.reset = on_reset;
    start_with(1);
    uint64_t empty = gossip_digest(g, -1);
    gossip_recovered(g, (struct bytes){0});
    own_write(1, 1);
    digest_from(1, .has = {"@1:1", "@1:1"});
    run(200);
    assert_int_equal(g->replication->pulls.running, 2);
    watch(LOG | SAVES | RECORDS | SENT(DIGEST) | SENT(PULL) | SENT(DELTAS));
    tell_of(1, SELF, 1, 1, GONE);
    expect("the cluster has declared this node gone: it drops its data, and resyncs from its peers; resetting; reset; "
           "save (5 n5 1000001 1) (1 n1 1 1); n1: digest whole");
    assert_int_equal(g->replication->pulls.running, 0);
    assert_int_equal(g->stats.resets, 1);
    assert_int_equal(gossip_digest(g, -1), empty);
    assert_int_equal(info_of(1).behind, 0);
    assert_int_not_equal(gossip_self(g).incarnation, 1);
    own_write(1, 1);
    run(20);
    expect("all: deltas; n1: pull");
    assert_int_equal(info_of(1).unacked, 1);
}

static void a_node_cannot_start_over_without_a_free_replica_id(void **state) {
    (void)state;
    uint32_t index;
    start();
    for (uint64_t node = 100; replicas_intern(config.replicas, (struct replica_id){node, 1}, &index) == STATUS_OK;) node++;
    watch(LOG);
    gossip_declared_gone(g, id_of(SELF));
    expect("the cluster has declared this node gone, and it cannot resync by itself, because no replica id is free: restart it");
}

/* ------------------------------------------------ writers in the object store */

static bool streams_are_closed;

static bool on_stream_closed(void *self, struct replica_id id, bool close, bool for_good) {
    (void)self;
    event(CALLS, "%s %d.%d%s", close ? "close" : "look at", (int)id.node, (int)id.incarnation, for_good ? " for good" : "");
    return streams_are_closed;
}

static void start_with_store(int members) {
    config.stream_closed = on_stream_closed;
    streams_are_closed = false;
    start_with(members);
    watch(CALLS);
}

static void resets_are_kept_for_an_unknown_writer_until_its_stream_is_closed(void **state) {
    (void)state;
    start_with_store(0);
    own_write(0, 1);
    write_arrives(2, 1, "k");
    watch(CALLS | LOG | LINKS | SAVES | RECORDS);
    assert_true(members_need_resets(g));
    tick();
    expect("look at 2.1 for good; " UNKNOWN_IS(2, "down") "; save (5 n5 1000000 1)");
    watch(CALLS | LOG);
    assert_true(members_need_resets(g));
    expect("look at 2.1 for good");
    streams_are_closed = true;
    write_arrives(3, 0, "k");
    assert_false(members_need_resets(g));
    run(1000);
    expect("look at 2.1 for good; look at 3.1 for good; " UNKNOWN_IS(2, "gone"));
    gossip_declared_gone(g, id_of(SELF)); /* the streams are read again */
    shard_free(puppets.theirs[3][0]);
    puppets.theirs[3][0] = NULL;
    write_arrives(3, 0, "k");
    watch(CALLS);
    run(1000);
    expect("close 2.1 for good; look at 3.1 for good");
    tell_of(2, 2, 1, 1, 0);
    assert_string_equal(member(2)->address, "n2");
    assert_int_equal(status_of(2), MEMBER_GONE);
}

static void the_stream_of_a_former_process_is_closed_10_s_after_its_node_is_gone(void **state) {
    (void)state;
    start_with_store(0);
    write_arrives(2, 0, "k");
    puppets.restarts[2]++;
    meet(2);
    run_until(14800);
    watch(CALLS);
    run(200);
    expect("look at 2.1");
    streams_are_closed = true;
    assert_int_equal(gossip_forget(g, 2), STATUS_OK);
    gossip_end_grace(g, 2, "");
    assert_false(members_need_resets(g));
    expect("close 2.2 for good; look at 2.1");
    streams_are_closed = false;
    run_until(24600);
    watch(CALLS | TIMES);
    run(400);
    expect("24800 look at 2.1; 25000 close 2.1");
    assert_true(members_need_resets(g));
}

static void the_stream_of_a_forgotten_member_stays_open_during_its_grace_period(void **state) {
    (void)state;
    start_with_store(0);
    meet(2);
    write_arrives(2, 0, "k");
    run_until(15000);
    watch(CALLS);
    assert_int_equal(gossip_forget(g, 2), STATUS_OK);
    run(60000);
    expect("");
}

static void a_node_closes_the_streams_of_its_own_former_processes(void **state) {
    (void)state;
    start_with_store(0);
    puppets.restarts[SELF] = 6;
    write_arrives(SELF, 0, "k");
    assert_true(members_need_resets(g));
    expect("close 5.7");
    assert_int_equal(gossip_members(g, NULL, 0), 1);
}

static void at_most_32_unknown_writers_are_listed(void **state) {
    (void)state;
    start_with_store(1);
    for (int node = 10; node < 50; node++) write_arrives(node, 0, "k");
    run(200);
    assert_int_equal(gossip_members(g, NULL, 0), 2 + 32);
}

static void an_unknown_writer_is_not_gone_while_it_may_be_at_an_address_to_join(void **state) {
    (void)state;
    config.gone_ms = 10000;
    config.join = "n5,n3";
    start_with_store(1);
    puppets.talks[1] = true;
    write_arrives(2, 0, "k");
    run(15000);
    assert_int_equal(status_of(2), MEMBER_DOWN);
    tell_of(1, 3, 1, 1, LEFT);
    run(1000);
    assert_int_equal(status_of(2), MEMBER_GONE);
}

/* A node that believes that it is alone forgets its log with each write. */
static void the_log_is_kept_from_the_moment_when_a_member_is_absent(void **state) {
    (void)state;
    for (int was_present = 0; was_present < 2; was_present++) {
        if (was_present) begin_anew();
        start_with(was_present);
        if (was_present) member_make_absent(g, member(1));
        else tell_of(STRANGER, 1, 1, 1, ABSENT);
        own_write(0, 1);
        tick();
        shard_lock(puppets.shards[0]);
        assert_true(shard_remembers(puppets.shards[0]));
        shard_unlock(puppets.shards[0]);
    }
}

/* ---------------------------------------------------------- absent members */

/* Members that have left make the longest wait longer, and are not dialled themselves. */
static void the_wait_for_the_next_call_of_an_absent_member_doubles_up_to_a_limit(void **state) {
    (void)state;
    for (int others = 0; others <= 5; others += 5) {
        int64_t wait_ms = 1000, most_ms = others ? 12000 : 4000, shorter = 0, longer = 0;
        if (others) begin_anew();
        start();
        tell_of_many(10, others, ABSENT | LEFT);
        tell_of_many(1, 1, ABSENT);
        run(1000);
        watch(LINKS | TIMES);
        for (int call = 0; call < 40; call++, wait_ms = 2 * wait_ms < most_ms ? 2 * wait_ms : most_ms) {
            run(2000);
            expect(text_of("%" PRId64 " hang up n1", elapsed_ms()));
            int64_t drawn_us = member(1)->absence.dial_us - stage.now_us;
            assert_in_range(drawn_us, wait_ms * 750, wait_ms * 1250);
            shorter += drawn_us < wait_ms * MS;
            longer += drawn_us > wait_ms * MS;
            run((drawn_us + 999999) / 1000000 * 1000);
            expect(text_of("%" PRId64 " dial n1", elapsed_ms()));
        }
        assert_true(shorter && longer);
        sign_of_life(1); /* the waits begin anew */
        run(12000);
        assert_in_range(member(1)->absence.dial_us - stage.now_us, 750 * MS, 1250 * MS);
    }
}

static void the_absent_member_that_was_called_least_and_has_waited_longest_is_next(void **state) {
    (void)state;
    start_with(4);
    static const int order[] = {3, 1, 4, 2};
    for (int i = 0; i < 4; i++) {
        run(200);
        member_make_absent(g, member(order[i]));
    }
    meet(6); /* absent from 11000 on, when the others have been called */
    watch(LINKS);
    run_until(4000);
    expect("dial n3; dial n1; hang up n3; dial n4; hang up n1; dial n2");
    run_until(10999);
    member(1)->absence.dial_us = member(2)->absence.dial_us = member(3)->absence.dial_us = member(4)->absence.dial_us = START_US;
    watch(LINKS);
    run_until(11000);
    assert_int_equal(count_in(take_events(), "dial n6"), 1);
}

static void six_absent_members_are_called_at_a_time_for_10_s_if_they_connect(void **state) {
    (void)state;
    start();
    tell_of_many(11, 8, ABSENT);
    puppets.busy = true;
    for (int node = 11; node <= 16; node++) {
        run(1000);
        set_link(text_of("n%d", node), true);
    }
    watch(LINKS | TIMES);
    assert_true(info_of(11).outbox_bytes > 0);
    run_until(11000);
    expect("11000 hang up n11; 11000 dial n17");
    assert_int_equal(info_of(11).outbox_bytes, 0);
}

static void a_far_member_that_returns_keeps_its_link_and_all_is_told_anew(void **state) {
    (void)state;
    start();
    meet_in(1, "us");
    say(1, MESSAGE_DIGEST, "0 0 0 7 1 1 0 %" PRId64 " 0 ' 0 1", true_ms());
    say(1, MESSAGE_VIEWS, "1 0 0");
    run_until(10000);
    set_link("n1", true);
    watch(LINKS | SENT(DIGEST));
    sign_of_life(1);
    expect("n1: digest whole");
    digest_from(1, .since = 7);
    run(600);
    expect("n1: digest asks");
    assert_true(stage.digest.flags & WANTS_ALL);
}

static void a_member_that_becomes_absent_frees_what_it_has_sent(void **state) {
    (void)state;
    start_with(1);
    set_link("n1", false); /* so its pulls wait */
    for (int round = 0; round < 2; round++) {
        struct wire_writer w = message_of(MESSAGE_DIGEST, "0 0 0 0 1 1 1 1 0 1 @9:1 1000000 0");
        wire_bytes(&w, bytes_of("us", 3));
        put_items(&w, "0 1");
        assert_true(is_taken(1, w));
        for (uint32_t i = 0; i < 2 * SHARDS; i++) {
            w = message_of(MESSAGE_PULL, text_of("%u 7", i % SHARDS + 1));
            shard_write_summary(&w, &(struct shard_summary){0});
            put_items(&w, "'rest 0");
            assert_true(is_taken(1, w));
        }
        assert_int_equal(member(1)->replication->pulls.request_count, SHARDS);
        run(10000);
        assert_int_equal(member(1)->replication->pulls.request_count, 0);
    }
}

static void a_full_table_forgets_the_members_that_matter_least(void **state) {
    (void)state;
    start_with_store(1);
    static const struct {
        int node, flags;
    } rows[] = {{21, 0}, {20, 0}, {23, GONE}, {22, GONE}, {24, GONE}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        tell_of_many(rows[i].node, 1, ABSENT | rows[i].flags);
        run(300);
    }
    member(24)->stream_closed = true;
    tell_of_many(100, KNOWN_MAX - 6, ABSENT);
    tell_of_many(30, 1, ABSENT);
    assert_null(member(30));
    static const int forgotten[] = {24, 23, 22, 21, 20};
    for (int i = 0; i < 5; i++) {
        watch(LOG);
        tell_of_many(30 + i, 1, 0);
        assert_null(member(forgotten[i]));
        const char *warning = text_of("there are more than 2000 members, so member %016x at n%d, which is down, was forgotten. Use ANNEAL FORGET for nodes that "
                                      "will not come back; ", forgotten[i], forgotten[i]);
        expect(text_of("%smember %016x at n%d is up", i < 3 ? "" : warning, 30 + i, 30 + i));
        assert_int_equal(gossip_members(g, NULL, 0), KNOWN_MAX + 1);
    }
    struct buf table = {0};
    gossip_write_members(g, &table);
    gossip_free(g);
    g = gossip_new(&config);
    gossip_recovered(g, buf_bytes(&table));
    assert_int_equal(gossip_members(g, NULL, 0), KNOWN_MAX + 1);
    buf_fini(&table);
}

/* ---------------------------------------------------------- a full cluster */

static void all_talk_from(int first) {
    for (int node = first; node < 100 + MEMBERS_MAX; node++) members_heard(g, member(node), true);
}

static void start_full(void) {
    start();
    tell_of_many(100, MEMBERS_MAX, 0);
    all_talk_from(100);
}

static void one_member_too_many_is_called_first_and_told_so(void **state) {
    (void)state;
    start_full();
    tell_of_many(1, 1, ABSENT);
    watch(LOG);
    for (int i = 0; i < 3; i++) tell_of(2, 2, 1, 1, 0);
    expect(IS(2, "down") "; this cluster has its maximum of 201 members: node 0000000000000002 at n2 is refused");
    tell_of(3, 3, 1, 1, 0); /* a first message may be an old one that is repeated */
    assert_int_equal(g->stats.members_refused, 1);
    watch(LINKS | SENT(MEMBERS));
    run(1000);
    set_link("n2", true);
    expect("dial n2; n2: table asks refuses");
    run_until(9000);
    all_talk_from(100);
    assert_true(member(2)->refused);
    run_until(10000);
    assert_false(member(2)->refused); /* it has stopped asking */
    ask_for_table(2);
    assert_int_equal(g->stats.members_refused, 2);
    tell_of(100, 100, 1, 1, LEFT);
    watch(LINKS | SENT(MEMBERS));
    sign_of_life(2);
    set_link("n2", true);
    expect("hang up n100; hang up n2; dial n2 for all; n2: table asks");
}

static void the_member_that_was_silent_longest_gives_up_its_place(void **state) {
    (void)state;
    start_full();
    run(200);
    sign_of_life(100);
    sign_of_life(102);
    run_until(4000);
    all_talk_from(103);
    watch(LINKS);
    tell_of(2, 2, 1, 1, 0);
    expect("hang up n101; dial n2 for all");
}

static void on_refused(void *self, bool refused) { (void)self, event(CALLS, "%s", refused ? "refused" : "accepted"); }

static void a_node_is_refused_for_10_s_unless_it_gets_digests(void **state) {
    (void)state;
    config.refused = on_refused;
    config.acked = NULL;
    start_with(2);
    puppets.talks[1] = puppets.talks[2] = true;
    watch(CALLS | LOG);
    say_table(1, "2 0 0 0");
    expect("the cluster refuses this node, because it already has its maximum of 201 members. Clients get the error LOADING until another node is "
           "stopped; refused");
    assert_int_equal(info_of(SELF).status, MEMBER_REFUSED);
    digest_from(1);
    run(1000);
    expect("the cluster, which may have 201 members, accepts this node again; accepted");
    watch(CALLS | TIMES);
    run_until(5000);
    say_table(2, "2 0 0 0");
    run_until(20000);
    expect("10000 refused; 15000 accepted");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        puppet_test(a_new_member_is_dialled_saved_and_greeted),
        puppet_test(a_member_without_a_usable_address_is_not_dialled),
        puppet_test(malformed_tables_are_refused_at_exact_limits),
        puppet_test(a_silent_member_is_suspect_then_down_then_gone),
        puppet_test(only_a_majority_declares_a_member_gone_and_only_one_that_is_down),
        puppet_test(a_member_lives_while_others_see_its_heartbeat_grow),
        puppet_test(a_member_that_leaves_is_hung_up_and_may_still_write_for_a_while),
        puppet_test(the_later_process_of_a_node_replaces_the_earlier_one),
        puppet_test(a_node_outbids_its_former_processes),
        puppet_test(the_node_that_answered_last_owns_an_address),
        puppet_test(a_member_that_talks_but_has_no_connection_is_dialled_anew),
        puppet_test(a_link_that_ends_drops_its_queue_and_keeps_its_count_of_bytes),
        puppet_test(writes_go_to_another_region_as_soon_as_its_link_is_up),
        puppet_test(half_a_message_is_dropped_after_10_s),
        puppet_test(a_pull_goes_to_another_member_when_the_first_one_ends),
        puppet_test(only_a_member_that_is_down_can_be_forgotten),
        puppet_test(tables_go_to_all_while_there_are_news_and_seldom_afterwards),
        puppet_test(in_a_large_cluster_about_three_members_get_the_table),
        puppet_test(absent_members_are_listed_sixteen_at_a_time),
        puppet_test(an_address_to_join_has_a_link_until_a_member_answers_there),
        puppet_test(an_address_that_leads_to_this_node_is_tried_again_later),
        puppet_test(ten_join_messages_in_a_row_without_an_answer_are_logged),
        puppet_test(a_saved_table_names_its_process_and_the_members_to_dial),
        puppet_test(a_node_that_is_declared_gone_starts_over),
        puppet_test(a_node_cannot_start_over_without_a_free_replica_id),
        puppet_test(resets_are_kept_for_an_unknown_writer_until_its_stream_is_closed),
        puppet_test(the_stream_of_a_former_process_is_closed_10_s_after_its_node_is_gone),
        puppet_test(the_stream_of_a_forgotten_member_stays_open_during_its_grace_period),
        puppet_test(a_node_closes_the_streams_of_its_own_former_processes),
        puppet_test(at_most_32_unknown_writers_are_listed),
        puppet_test(an_unknown_writer_is_not_gone_while_it_may_be_at_an_address_to_join),
        puppet_test(the_log_is_kept_from_the_moment_when_a_member_is_absent),
        puppet_test(the_wait_for_the_next_call_of_an_absent_member_doubles_up_to_a_limit),
        puppet_test(the_absent_member_that_was_called_least_and_has_waited_longest_is_next),
        puppet_test(six_absent_members_are_called_at_a_time_for_10_s_if_they_connect),
        puppet_test(a_far_member_that_returns_keeps_its_link_and_all_is_told_anew),
        puppet_test(a_member_that_becomes_absent_frees_what_it_has_sent),
        puppet_test(a_full_table_forgets_the_members_that_matter_least),
        puppet_test(one_member_too_many_is_called_first_and_told_so),
        puppet_test(the_member_that_was_silent_longest_gives_up_its_place),
        puppet_test(a_node_is_refused_for_10_s_unless_it_gets_digests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
