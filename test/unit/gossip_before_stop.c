/* Which writes a node that stops would take with it (gossip/services/before_stop.c). */
#include "gossip/services/before_stop.h"
#include "test/unit/gossip_played.h"

/* The news, as text. The object is freed. */
static const char *last_look(struct before_stop *p) {
    struct before_stop_news news = before_stop_look(p);
    before_stop_free(p);
    return text_of("%d unconfirmed, %d lagging%s", (int)news.unconfirmed, (int)news.lagging, news.may_come ? ", may come" : "");
}
static const char *look(void) { return last_look(before_stop_new(g)); }

STORY(a_node_without_members_owes_nothing) {
    begin("", 0);
    writes('m', 0, 1);
    assert_string_equal(look(), "0 unconfirmed, 0 lagging");
}

STORY(one_member_confirms_a_write_and_the_others_lag) {
    begin("ab", 0);
    for (int i = 0; i < 3; i++) writes('m', 0, 1);
    assert_string_equal(look(), "3 unconfirmed, 2 lagging, may come");
    tick();
    tells('a', .shards = "1 0 0 [m2]");
    assert_string_equal(look(), "1 unconfirmed, 2 lagging, may come");
    tells('a', .shards = "1 0 0 [m3]");
    assert_string_equal(look(), "0 unconfirmed, 1 lagging, may come");
    happens(GOSSIP_DOWN, 'b');
    assert_string_equal(look(), "0 unconfirmed, 0 lagging, may come");
    introduce('a', "", LEFT);
    assert_string_equal(look(), "3 unconfirmed, 0 lagging, may come");
}

STORY(writes_of_a_member_count_once_it_has_left) {
    begin("ab", 0);
    tells('a', .heartbeat = 1);
    sends('a', a_write_of('a', 0));
    assert_string_equal(look(), "0 unconfirmed, 0 lagging, may come");
    introduce('a', "", LEFT);
    assert_string_equal(look(), "1 unconfirmed, 1 lagging, may come");
}

STORY(a_member_that_is_down_counts_with_what_it_had) {
    config.down_ms = 10000;
    begin("a", 0);
    struct before_stop *p = before_stop_new(g);
    publishes(0, 1);
    tells('a', .shards = "1 0 0 [m1]");
    for (int i = 0; i < 12; i++) pass(1000), before_stop_remember(p);
    assert_false(member('a')->present);
    publishes(0, 1);
    assert_string_equal(last_look(p), "1 unconfirmed, 0 lagging");
}

STORY(writes_after_the_mark_do_not_count) {
    begin("a", 0);
    struct before_stop *p = before_stop_new(g);
    writes('m', 0, 1);
    before_stop_mark(p);
    writes('m', 0, 1), writes('m', 1, 1);
    assert_string_equal(last_look(p), "1 unconfirmed, 1 lagging, may come");
}

STORY(each_of_many_members_is_waited_for) {
    begin("", 0);
    for (int who = 'a'; who < 'a' + 100; who++) {
        if (who == 'm') continue;
        struct wire_writer *w = begun(MESSAGE_MEMBERS, "0 0 0 1");
        wire_dot(w, dot_make(replica_of(who), 0));
        put_fields(w, text_of("'z%d' 1 0 0", who));
        sends_table('a', w);
        happens(GOSSIP_UP, 'z');
    }
    writes('m', 0, 1);
    assert_string_equal(look(), "1 unconfirmed, 99 lagging, may come");
}

STORY(a_node_that_is_known_only_from_the_store_is_a_member) {
    begin("", 0);
    members_add_unidentified(g, id_of('a'), replica_of('a'));
    writes('m', 0, 1);
    assert_string_equal(look(), "1 unconfirmed, 0 lagging");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_without_members_owes_nothing),
        cmocka_unit_test(one_member_confirms_a_write_and_the_others_lag),
        cmocka_unit_test(writes_of_a_member_count_once_it_has_left),
        cmocka_unit_test(a_member_that_is_down_counts_with_what_it_had),
        cmocka_unit_test(writes_after_the_mark_do_not_count),
        cmocka_unit_test(each_of_many_members_is_waited_for),
        cmocka_unit_test(a_node_that_is_known_only_from_the_store_is_a_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
