/* Format levels (gossip/members/levels.c), and nodes that cannot speak with each other (foreign.c). */
#include "test/unit/gossip_played.h"

enum { C0AE976 = 1, FIRST = 2, SECOND = 3, THIRD = 4, FUTURE = 5 };                        /* versions of frames */
enum { OLD = 0, F74675CE = 2 << 8, TODAY = 3 << 8, WAITING = TODAY | 4, NEW = TODAY | 8 }; /* bits of the field `asks` */
enum { EARLIER = START_MS - 5000, LATER = START_MS + 5000 };                               /* epochs */

static unsigned stored_level;
static bool refused;

static void on_level(void *self, unsigned level) {
    (void)self;
    assert_int_equal(shard_level(shard_of('m', 0)), stored_level ? stored_level : LEVEL_FIRST);
    stored_level = level;
}

static void on_refused(void *self, bool is) {
    (void)self;
    refused = is;
}

static void starts_empty(const char *join) {
    config.level = LEVEL_FIRST;
    config.founds = true;
    config.join = join;
    config.down_ms = 10000;
    config.applied.level = on_level;
    config.refused = on_refused;
    stored_level = refused = 0;
    t.version = FIRST;
    begin("", SENT(MEMBERS));
}

/* `answered` is the place of the sender's address in the node's `join`, or 0. */
static void table_of(int who, int asks, int answered, int epoch) {
    says(who, MEMBERS, "%d 0 %d 1 %c0 '%c' %d 0 0", asks, answered, who, who, epoch);
}

static void joins(int who, int asks, int answered) {
    table_of(who, asks, answered, EARLIER);
    speaks(who);
    happens(GOSSIP_UP, who);
}

static void assert_level(unsigned level) {
    assert_int_equal(gossip_level(g), level);
    assert_int_equal(shard_level(shard_of('m', 1)), level);
}

static void assert_noted(const char *text) {
    if (!strstr(t.note, text)) fail_msg("the log says: %s", t.note);
}

static void assert_upgrade(const char *expected) {
    struct buf why = {0};
    assert_int_equal(gossip_upgrade(g, &why), *expected ? STATUS_ERR_BUSY : STATUS_OK);
    buf_put_byte(&why, 0);
    assert_string_equal((char *)why.data, expected);
    buf_fini(&why);
}

/* ----------------------------------------------------------------- founding */

STORY(a_lone_node_founds_a_cluster_when_no_member_has_dialled_it) {
    starts_empty("");
    pass(5900);
    assert_level(LEVEL_FIRST);
    pass(200);
    assert_level(FORMAT_LEVEL);
    assert_int_equal(stored_level, FORMAT_LEVEL);
}

STORY(a_lone_node_that_an_older_release_dials_keeps_the_first_level) {
    starts_empty("");
    pass(5000);
    joins('a', OLD, 0);
    assert_int_equal(t.sent_version, FIRST);
    says('a', MEMBERS, "%d 0 0 1 a0 'a' %d 0 0", NEW, EARLIER); /* it has met an older release, whatever the member says later */
    pass(30000);
    assert_level(LEVEL_FIRST);
}

STORY(nodes_that_name_each_other_found_a_cluster_when_all_have_answered) {
    starts_empty("m,a,b");
    joins('a', NEW, 2);
    pass(5000);
    assert_level(LEVEL_FIRST);
    joins('b', TODAY, 3);
    assert_level(LEVEL_FIRST);
    table_of('b', NEW, 0, EARLIER);
    assert_level(FORMAT_LEVEL);
    assert_int_equal(t.sent_version, THIRD);
}

STORY(a_cluster_with_a_silent_address_takes_the_highest_level_before_it_serves) {
    starts_empty("m,a,b");
    joins('a', NEW, 2);
    send_digest('a', (struct digest){.number = 1});
    pass(5000);
    assert_false(gossip_has_joined(g));
    pass(1100);
    assert_level(FORMAT_LEVEL);
    assert_true(gossip_has_joined(g));
}

STORY(a_node_that_reaches_no_address_founds_a_cluster) {
    starts_empty("m,a");
    pass(5000);
    assert_level(LEVEL_FIRST);
    pass(2000);
    assert_level(FORMAT_LEVEL);
}

STORY(a_member_that_dies_while_it_waits_does_not_keep_the_first_level) {
    starts_empty("m,a,b");
    joins('a', WAITING, 2);
    pass(12000);
    assert_level(FORMAT_LEVEL);
}

STORY(a_node_with_data_founds_no_cluster) {
    starts_empty("");
    gossip_recovered(g, (struct bytes){0});
    pass(20000);
    assert_level(LEVEL_FIRST);
    assert_noted("Send ANNEAL UPGRADE");
}

STORY(writes_of_a_process_that_is_no_member_show_an_older_cluster) {
    struct wire_reader r;
    starts_empty("");
    assert_int_equal(wire_open(&r, a_write_of('x', 0), config.replicas), STATUS_OK);
    assert_int_equal(wire_read_u64(&r), MESSAGE_DELTAS);
    assert_int_equal(wire_read_u64(&r), 1);
    assert_int_equal(shard_read_delta(shard_of('m', 0), &r, true_ms()), STATUS_OK);
    wire_close(&r);
    gossip_shard_changed(g, 0);
    pass(20000);
    assert_level(LEVEL_FIRST);
}

STORY(a_node_that_joins_a_waiting_one_serves_no_clients_until_the_cluster_is_founded) {
    starts_empty("a");
    joins('a', WAITING, 1);
    send_digest('a', (struct digest){.number = 1});
    pass(4000);
    assert_false(gossip_has_joined(g));
    table_of('a', NEW, 0, EARLIER);
    assert_level(FORMAT_LEVEL);
    assert_true(gossip_has_joined(g));
}

/* ---------------------------------------------------------------- upgrading */

STORY(an_upgrade_names_the_members_that_may_not_know_the_level) {
    starts_empty("");
    joins('a', OLD, 0);
    joins('b', TODAY, 0);
    says('b', MEMBERS, "%d 0 0 2 c0 'c' 1 0 %d d0 'd' 1 0 %d", TODAY, ABSENT, LEFT);
    assert_upgrade("0000000000000061 at a runs an older release, 0000000000000063 at c is down");
    assert_level(LEVEL_FIRST);
    assert_int_equal(info_of('a').level_highest, LEVEL_FIRST);
    assert_int_equal(gossip_forget(g, 'c'), STATUS_OK);
    table_of('a', TODAY, 0, EARLIER);
    assert_noted("Send ANNEAL UPGRADE");
    skip_all();
    assert_upgrade("");
    expect("a: table; b: table");
    assert_int_equal(t.sent_version, THIRD);
    assert_int_equal(stored_level, FORMAT_LEVEL);
    assert_upgrade("");
}

STORY(a_node_that_knows_no_member_of_its_cluster_is_not_upgraded) {
    starts_empty("a");
    assert_upgrade("a, an address of join, has not answered, so the members are not known");
}

STORY(a_member_is_asked_until_it_has_told_its_highest_level) {
    starts_empty("");
    joins('a', TODAY, 0);
    says('a', MEMBERS, "%d 0 0 1 b0 'b' 1 0 0", TODAY);
    happens(GOSSIP_UP, 'b');
    assert_upgrade("0000000000000062 at b has not told its release yet");
    skip_all();
    pass(1000);
    expect("1000 a: table; 1000 b: table; 1000 b: table");
}

STORY(the_level_rises_before_writes_of_that_level_are_applied) {
    starts_empty("");
    joins('a', TODAY, 0);
    t.version = THIRD;
    t.urgent = true;
    struct bytes write = a_write_of('a', 0);
    sends('a', write);
    assert_false(t.taken);
    t.urgent = false;
    sends('a', write);
    assert_int_equal(stored_level, FORMAT_LEVEL);
    assert_int_equal(applied('a', 0), 1);
    t.version = FIRST; /* sent before the member had the level */
    sends('a', a_write_of('a', 0));
    assert_int_equal(applied('a', 0), 2);
}

STORY(a_cluster_that_was_founded_apart_does_not_shut_out_older_members) {
    starts_empty("");
    joins('a', OLD, 0);
    t.version = THIRD;
    table_of('x', NEW, 0, LATER);
    assert_level(LEVEL_FIRST);
    assert_null(member('x'));
    assert_noted("a node at format level 3 is refused, since member 0000000000000061 at a knows only level 1");
    pass(10000);
    table_of('x', NEW, 0, LATER);
    assert_level(FORMAT_LEVEL);
}

/* ---------------------------------------------------------- beside f74675ce */

STORY(a_new_cluster_takes_the_highest_level_that_all_members_know) {
    starts_empty("m,a,b");
    joins('a', NEW, 2);
    joins('b', F74675CE | 8, 3);
    assert_level(LEVEL_LIFETIMES);
    assert_int_equal(t.sent_version, SECOND);
    assert_false(gossip_level_may_rise(g));
}

STORY(an_empty_cluster_at_level_2_waits_for_the_operator) {
    starts_empty("a");
    t.version = SECOND;
    joins('a', NEW, 1);
    assert_false(gossip_level_may_rise(g));
    for (int i = 0; i < 12; i++, pass(1000)) speaks('a');
    assert_level(LEVEL_LIFETIMES);
    assert_noted("all members know format level 3, and the cluster is at level 2");
}

STORY(an_upgrade_goes_as_far_as_all_members_can) {
    starts_empty("");
    joins('a', F74675CE, 0);
    assert_upgrade("");
    assert_level(LEVEL_LIFETIMES);
    assert_upgrade("0000000000000061 at a runs an older release");
    table_of('a', TODAY, 0, EARLIER);
    assert_upgrade("");
    assert_level(LEVEL_THIRD);
}

STORY(a_founder_that_has_followed_an_upgrade_refuses_f74675ce) {
    starts_empty("a");
    joins('a', F74675CE | 8, 1);
    table_of('a', NEW, 0, EARLIER);
    t.version = THIRD;
    speaks('a');
    t.version = SECOND;
    table_of('b', F74675CE, 0, EARLIER - 1);
    assert_noted("knows only format level 2 (version 3 of the protocol), and this node is at format level 3");
    happens(GOSSIP_UP, 'b');
    assert_int_equal(t.sent_version, SECOND);
    assert_false(refused);
}

/* ------------------------------------------------------------ foreign nodes */

STORY(an_older_release_that_knocks_after_the_upgrade_is_refused) {
    starts_empty("");
    assert_upgrade("");
    table_of('a', OLD, 0, EARLIER);
    assert_noted("node 0000000000000061 at a knows only format level 1 (version 2 of the protocol), and this node is at format level 3");
    happens(GOSSIP_UP, 'a');
    expect("a: table");
    assert_int_equal(t.sent_version, FIRST);
    sends('a', a_write_of('a', 0));
    assert_int_equal(applied('a', 0), 0);
    assert_null(member('a'));
    assert_false(refused);
}

STORY(a_founder_that_meets_an_older_cluster_is_stranded_until_an_operator_confirms_it) {
    starts_empty("");
    pass(7000);
    table_of('b', OLD, 0, LATER);
    assert_false(refused);
    table_of('a', OLD, 0, EARLIER);
    assert_true(refused);
    assert_upgrade("");
    tick();
    assert_false(refused);
}

STORY(a_newcomer_among_nodes_of_c0ae976_is_stranded_while_it_hears_them) {
    starts_empty("a");
    happens(GOSSIP_UP, 'a');
    pass(1000);
    assert_int_equal(t.sent_version, C0AE976);
    t.version = C0AE976;
    for (int i = 0; i < 70; i++) {
        table_of('a', OLD, 0, EARLIER);
        if (!i) assert_noted("not ready");
        pass(1000);
        assert_null(strstr(t.note, "key"));
    }
    assert_true(refused);
    assert_false(gossip_has_joined(g));
    happens(GOSSIP_DOWN, 'a');
    pass(10000);
    assert_false(refused);
    assert_true(gossip_has_joined(g));
}

STORY(later_nodes_and_forged_frames_strand_no_node) {
    starts_empty("");
    t.version = C0AE976;
    table_of('a', OLD, 0, LATER);
    assert_noted("speaks version 1 of the protocol (release 0.0.1), and this node speaks versions 2 to 4");
    table_of('b', TODAY, 0, EARLIER); /* it looks for c0ae976 */
    t.frame.data[4] = FUTURE;
    frame_arrives();
    assert_counted("frames_version 2");
    assert_false(refused);
}

STORY(a_node_with_older_members_is_not_stranded) {
    starts_empty("");
    joins('a', OLD, 0);
    t.version = C0AE976;
    table_of('b', OLD, 0, EARLIER - 1);
    assert_false(refused);
}

STORY(frames_of_a_future_release_strand_a_newcomer) {
    starts_empty("");
    t.version = FUTURE;
    sends('a', bytes_str("unknown"));
    assert_true(refused);
    assert_upgrade("node 0000000000000061 speaks version 5 of the protocol (format level 4), and this node speaks versions 2 to 4 "
                   "(up to format level 3). This node needs a newer release");
}

STORY(a_node_that_a_future_release_refuses_is_stranded) {
    starts_empty("a");
    t.version = THIRD;
    says('a', MEMBERS, "%d 0 1 0", 4 << 8 | ASKS_REFUSES);
    assert_true(gossip_is_stranded(g, NULL));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lone_node_founds_a_cluster_when_no_member_has_dialled_it),
        cmocka_unit_test(a_lone_node_that_an_older_release_dials_keeps_the_first_level),
        cmocka_unit_test(nodes_that_name_each_other_found_a_cluster_when_all_have_answered),
        cmocka_unit_test(a_cluster_with_a_silent_address_takes_the_highest_level_before_it_serves),
        cmocka_unit_test(a_node_that_reaches_no_address_founds_a_cluster),
        cmocka_unit_test(a_member_that_dies_while_it_waits_does_not_keep_the_first_level),
        cmocka_unit_test(a_node_with_data_founds_no_cluster),
        cmocka_unit_test(writes_of_a_process_that_is_no_member_show_an_older_cluster),
        cmocka_unit_test(a_node_that_joins_a_waiting_one_serves_no_clients_until_the_cluster_is_founded),
        cmocka_unit_test(an_upgrade_names_the_members_that_may_not_know_the_level),
        cmocka_unit_test(a_node_that_knows_no_member_of_its_cluster_is_not_upgraded),
        cmocka_unit_test(a_member_is_asked_until_it_has_told_its_highest_level),
        cmocka_unit_test(the_level_rises_before_writes_of_that_level_are_applied),
        cmocka_unit_test(a_cluster_that_was_founded_apart_does_not_shut_out_older_members),
        cmocka_unit_test(a_new_cluster_takes_the_highest_level_that_all_members_know),
        cmocka_unit_test(an_empty_cluster_at_level_2_waits_for_the_operator),
        cmocka_unit_test(an_upgrade_goes_as_far_as_all_members_can),
        cmocka_unit_test(a_founder_that_has_followed_an_upgrade_refuses_f74675ce),
        cmocka_unit_test(an_older_release_that_knocks_after_the_upgrade_is_refused),
        cmocka_unit_test(a_founder_that_meets_an_older_cluster_is_stranded_until_an_operator_confirms_it),
        cmocka_unit_test(a_newcomer_among_nodes_of_c0ae976_is_stranded_while_it_hears_them),
        cmocka_unit_test(later_nodes_and_forged_frames_strand_no_node),
        cmocka_unit_test(a_node_with_older_members_is_not_stranded),
        cmocka_unit_test(frames_of_a_future_release_strand_a_newcomer),
        cmocka_unit_test(a_node_that_a_future_release_refuses_is_stranded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
