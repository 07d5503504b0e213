/* Nodes of other releases (gossip/members/foreign.c): those before 0.5.0 and those of a newer format are refused, and 0.5.0 is a member. */
#define _GNU_SOURCE
#include "test/unit/gossip_played.h"

enum { AT_LEVEL_1 = 2, AT_LEVEL_2, AT_LEVEL_3, FUTURE };     /* versions of frames */
enum { EARLIER = START_MS - 5000, LATER = START_MS + 5000 }; /* epochs */

static const struct old_release {
    unsigned version, level_highest;
    bool has_sender_info;
} OLD_RELEASES[] = {{1, 0, false}, {AT_LEVEL_1, 0, false}, {AT_LEVEL_2, 2, false}, {AT_LEVEL_3, 3, true}};

static const struct old_release *old;
static bool is_refused;
static struct buf notes;

static void on_refused(void *self, bool is) {
    (void)self;
    is_refused = is;
}

static void keep_note(void *arg, const char *text) {
    (void)arg;
    buf_printf(&notes, "%s\n", text);
}

static void starts(const char *join) {
    config.join = join;
    config.down_ms = 10000;
    config.refused = on_refused;
    is_refused = false;
    begin("", SENT(MEMBERS));
}

static void assert_has(const struct buf *text, const char *words) {
    if (!text->len || !memmem(text->data, text->len, words, strlen(words))) fail_msg("no '%s' in: %.*s", words, (int)text->len, text->data);
}

static void table_of(int who, int asks, int epoch) { says_table(who, "%d 0 0 1 %c0 '%c' %d 0 0", asks, who, who, epoch); }

static void old_table_of(int who, int epoch) {
    struct wire_writer *w =
        begun(MESSAGE_MEMBERS, "%u 0 0 1 %c0 '%c' %d 0 0 0", ASKS_ANSWER | old->level_highest << ASKS_LEVEL_AT, who, who, epoch);
    if (old->has_sender_info) put_sender_info_with(w, who, "databases");
    t.version = old->version;
    sends(who, finished(w));
}

#define OLD_STORY(name)                                                                                                                    \
    static void name##_story(void);                                                                                                        \
    static void name(void **state) {                                                                                                       \
        (void)state;                                                                                                                       \
        for (old = OLD_RELEASES; old < OLD_RELEASES + sizeof OLD_RELEASES / sizeof *OLD_RELEASES; old++) play(name##_story);               \
    }                                                                                                                                      \
    static void name##_story(void)

/* ------------------------------------------------------------- before 0.5.0 */

OLD_STORY(an_old_release_is_no_member_and_its_writes_are_dropped) {
    starts("");
    old_table_of('a', LATER);
    assert_null(member('a'));
    sends('a', a_write_of('a', 0));
    assert_int_equal(applied('a', 0), 0);
    assert_counted("frames_version 2");
    expect("");
}

OLD_STORY(the_log_names_both_ways_to_upgrade_an_old_release) {
    config.note = keep_note;
    starts("");
    old_table_of('a', LATER);
    assert_has(&notes, "node 0000000000000061 at a runs a release before 0.5.0");
    assert_has(&notes, "Upgrade all nodes to 0.5.0 first, or stop all nodes");
    buf_fini(&notes);
}

OLD_STORY(a_newcomer_among_old_releases_is_stranded_until_they_are_gone) {
    starts("a");
    happens(GOSSIP_UP, 'a');
    for (int i = 0; i < 70; i++, pass(1000)) {
        old_table_of('a', EARLIER);
        assert_true(is_refused);
    }
    assert_int_equal(gossip_unfit(g), UNFIT_VERSION);
    assert_false(gossip_has_joined(g));
    happens(GOSSIP_DOWN, 'a');
    pass(10000);
    assert_false(is_refused);
    assert_true(gossip_has_joined(g));
}

OLD_STORY(an_old_release_that_started_later_strands_no_node) {
    starts("");
    old_table_of('a', LATER);
    assert_false(is_refused || gossip_is_stranded(g, NULL));
}

OLD_STORY(a_node_is_not_stranded_if_a_member_is_older_than_the_old_release) {
    starts("");
    table_of('a', ASKS_OWN_LEVEL, EARLIER - 1);
    speaks('a');
    old_table_of('b', EARLIER);
    assert_false(is_refused);
    old_table_of('c', EARLIER - 2);
    assert_true(is_refused);
}

OLD_STORY(an_old_release_becomes_a_member_when_it_is_upgraded) {
    starts("");
    old_table_of('a', LATER);
    t.version = AT_LEVEL_3;
    table_of('a', ASKS_OWN_LEVEL, LATER);
    sends('a', a_write_of('a', 0));
    assert_non_null(member('a'));
    assert_int_equal(applied('a', 0), 1);
}

/* -------------------------------------------------------------------- 0.5.0 */

/* The field `asks` of the last table that the peer has got. */
static uint64_t asks_sent_to(int who) {
    struct sender_info info;
    assert_true(sender_info_of_message(g, buf_bytes(&t.peers[who].arriving), &info));
    return info.asks;
}

STORY(release_0_5_0_at_level_1_is_a_member_and_is_answered_at_level_3) {
    enum { WAITS_TO_FOUND = 4 }; /* a bit of `asks` that only 0.5.0 knows */
    starts("");
    t.version = AT_LEVEL_1;
    table_of('a', 3 << 8 | WAITS_TO_FOUND, EARLIER);
    speaks('a');
    happens(GOSSIP_UP, 'a');
    skip_all();
    table_of('a', 3 << 8 | WAITS_TO_FOUND | ASKS_ANSWER, EARLIER);
    expect("a: table");
    assert_int_equal(t.sent_version, 4);
    assert_int_equal(asks_sent_to('a') >> 8 & 0xff, 3);
    assert_int_equal(info_of('a').level_highest, 3);
    sends('a', a_write_of('a', 0));
    assert_int_equal(applied('a', 0), 1);
    assert_false(is_refused);
}

static bool is_new_with_stored_table(const char *sections) {
    starts("a");
    assert_true(g->own.is_new);
    struct wire_writer w;
    wire_init(&w, config.replicas);
    put_fields(&w, text_of("1 m0 'm' 1 0 0 %s", sections));
    gossip_recovered(g, finished(&w));
    return g->own.is_new;
}

STORY(a_stored_table_of_an_unfounded_cluster_is_read_to_its_end) {
    assert_true(is_new_with_stored_table(text_of("%d 1 %d", SECTION_UNFOUNDED, SECTION_UNSYNCED)));
}

STORY(a_stored_table_of_an_unfounded_cluster_may_be_that_of_a_synced_node) {
    assert_false(is_new_with_stored_table(text_of("%d 1", SECTION_UNFOUNDED)));
}

/* ----------------------------------------------------------- newer releases */

STORY(frames_of_a_future_release_strand_a_newcomer) {
    struct buf why = {0};
    starts("");
    t.version = FUTURE;
    sends('a', bytes_str("unknown"));
    assert_true(is_refused && gossip_is_stranded(g, &why));
    assert_has(&why, "node 0000000000000061 has format level 4, and this node knows only up to level 3. This node needs a newer release");
    buf_fini(&why);
}

STORY(later_nodes_and_forged_frames_strand_no_node) {
    starts("");
    t.version = FUTURE;
    table_of('a', 4 << ASKS_LEVEL_AT, LATER);
    assert_null(member('a'));
    t.version = AT_LEVEL_3;
    speaks('b');
    skip_all();
    t.frame.data[4] = FUTURE;
    frame_arrives();
    assert_counted("frames_version 1");
    assert_false(is_refused);
}

STORY(a_node_that_a_future_release_refuses_is_stranded) {
    starts("a");
    says_table('a', "%d 0 1 0", 4 << ASKS_LEVEL_AT | ASKS_REFUSES);
    assert_true(gossip_is_stranded(g, NULL));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_old_release_is_no_member_and_its_writes_are_dropped),
        cmocka_unit_test(the_log_names_both_ways_to_upgrade_an_old_release),
        cmocka_unit_test(a_newcomer_among_old_releases_is_stranded_until_they_are_gone),
        cmocka_unit_test(an_old_release_that_started_later_strands_no_node),
        cmocka_unit_test(a_node_is_not_stranded_if_a_member_is_older_than_the_old_release),
        cmocka_unit_test(an_old_release_becomes_a_member_when_it_is_upgraded),
        cmocka_unit_test(release_0_5_0_at_level_1_is_a_member_and_is_answered_at_level_3),
        cmocka_unit_test(a_stored_table_of_an_unfounded_cluster_is_read_to_its_end),
        cmocka_unit_test(a_stored_table_of_an_unfounded_cluster_may_be_that_of_a_synced_node),
        cmocka_unit_test(frames_of_a_future_release_strand_a_newcomer),
        cmocka_unit_test(later_nodes_and_forged_frames_strand_no_node),
        cmocka_unit_test(a_node_that_a_future_release_refuses_is_stranded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
