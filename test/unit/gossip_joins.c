/* Names in the option `join` (gossip/members/joins.c), and when a node that has one is ready (gossip/replication/joining.c). */
#include "gossip/replication/file_loads.h"
#include "test/unit/gossip_played.h"

/* The entry "x" is a name. Its addresses are letters. */
static void starts(void) {
    config.join = "x";
    config.down_ms = 10000;
    create(0);
    gossip_join_addresses(g, "x", NULL);
    tick();
}

static void lists(const char *addresses) {
    gossip_join_addresses(g, "x", addresses);
    tick();
}

/* The addresses that have a link of `join`, in the order of the links. */
static const char *dialled(void) {
    static char text[GOSSIP_LINKS * 8];
    size_t len = 0;
    text[0] = 0;
    for (int i = 0; i < GOSSIP_LINKS; i++)
        if (g->links.join[i]) len += (size_t)snprintf(text + len, sizeof text - len, "%s ", g->links.join[i]->address);
    return text;
}

static void answers(int who) {
    says_table(who, "%d 0 %d 1 %c0 '%c' 1 0 0", ASKS_OWN_LEVEL, (int)g->links.join[t.peers[who].link]->token, who, who);
    speaks(who);
}

STORY(all_addresses_of_a_name_are_dialled_while_it_lists_them) {
    starts();
    assert_string_equal(dialled(), "");
    lists("a,b,m@7,a");
    assert_string_equal(dialled(), "a b ");
    lists("c,b");
    assert_string_equal(dialled(), "c b ");
    answers('b');
    assert_string_equal(dialled(), "c ");
    lists("");
    assert_string_equal(dialled(), "");
}

STORY(a_node_that_has_joined_dials_new_addresses_but_not_those_of_members) {
    starts();
    lists("m");
    pass(7000);
    assert_true(gossip_has_joined(g));
    meet("a", "");
    lists("a,b,m");
    assert_string_equal(dialled(), "b ");
}

STORY(a_node_tells_that_it_loads_files_before_and_after_it_has_joined) {
    starts();
    gossip_tell_file_load(g, FILE_LOAD_RUNS);
    meet("b", "");
    digest_ask(g, member('b'));
    assert_false(gossip_has_joined(g));
    assert_int_equal(stage.digest.joined & 15, FILE_LOAD_RUNS << 2);
    g->own.joined = true;
    g->own.is_new = false;
    digest_ask(g, member('b'));
    assert_int_equal(stage.digest.joined, 1 | FILE_LOAD_RUNS << 2);
}

STORY(addresses_take_turns_if_there_are_too_few_links) {
    enum { COUNT = 3 * GOSSIP_JOINS_MAX - 10 };
    struct buf list = {0};
    bool seen[COUNT] = {false};
    for (int i = 0; i < COUNT; i++) buf_printf(&list, "a%d,", i);
    buf_put_byte(&list, 0);
    starts();
    lists((const char *)list.data);
    buf_fini(&list);
    for (int second = 0; second < 6; second++, pass(1000)) {
        int links = 0;
        for (int i = 0; i < GOSSIP_LINKS; i++) {
            links += g->links.join[i] != NULL;
            if (g->links.join[i]) seen[strtol(g->links.join[i]->address + 1, NULL, 10)] = true;
        }
        assert_int_equal(links, GOSSIP_JOINS_MAX);
    }
    for (int i = 0; i < COUNT; i++) assert_true(seen[i]);
}

STORY(a_node_that_has_reached_only_itself_looks_for_others_before_it_serves) {
    starts();
    lists("m");
    pass(5900);
    assert_false(gossip_has_joined(g));
    pass(200);
    assert_true(gossip_has_joined(g));
}

STORY(a_node_waits_for_its_first_lookup_before_it_serves) {
    starts();
    pass(40000);
    assert_false(gossip_has_joined(g));
    lists("");
    assert_true(gossip_has_joined(g));
    pass(1000);
    assert_true(joins_may_hide_node(g));
}

STORY(an_empty_node_waits_out_failed_lookups_and_then_for_the_addresses) {
    starts();
    gossip_join_failed(g, "x");
    pass(200000);
    assert_false(gossip_has_joined(g));
    lists("a");
    pass(2900);
    assert_false(gossip_has_joined(g));
    pass(200);
    assert_true(gossip_has_joined(g));
}

STORY(a_set_patience_ends_the_wait_for_a_lookup) {
    config.join_follows_progress = false;
    starts();
    gossip_join_failed(g, "x");
    pass(config.join_patience_ms - 100);
    assert_false(gossip_has_joined(g));
    pass(200);
    assert_true(gossip_has_joined(g));
}

STORY(a_new_node_waits_while_it_cannot_dial_the_member_that_has_the_data) {
    starts();
    lists("a");
    for (int beat = 1; beat <= 60; beat++) {
        introduce('a', "", 0);
        tells('a', .heartbeat = beat, .number = beat, .shards = "1 0 0 [a3]");
        member('a')->replication->report.joined = true;
        pass(beat % 10 ? 1000 : 11000);
        assert_false(gossip_has_joined(g));
    }
    pass(100000);
    assert_false(gossip_has_joined(g));
    assert_int_equal(gossip_forget(g, member('a')->id.node), STATUS_OK);
    pass(5000);
    assert_true(gossip_has_joined(g));
}

STORY(addresses_of_a_version_of_ip_that_no_node_uses_hide_no_node) {
    starts();
    lists("m,b");
    assert_true(joins_may_hide_node(g));
    lists("m,[::1]:7");
    assert_false(joins_may_hide_node(g));
}

STORY(an_empty_node_that_has_joined_nobody_awaits_a_cluster_for_a_while) {
    begin("", 0);
    pass(config.new_cluster_ms - 100);
    assert_true(gossip_awaits_cluster(g));
    pass(200);
    assert_false(gossip_awaits_cluster(g));
}

STORY(a_node_that_has_joined_another_awaits_no_cluster) {
    starts();
    lists("a,m");
    assert_true(gossip_awaits_cluster(g));
    answers('a');
    assert_false(gossip_awaits_cluster(g));
}

STORY(a_node_awaits_a_cluster_for_a_while_at_a_silent_address) {
    config.join = "a,b";
    create(0);
    tick();
    answers('a');
    assert_true(gossip_awaits_cluster(g));
    pass(config.new_cluster_ms);
    assert_false(gossip_awaits_cluster(g));
}

STORY(a_node_with_recovered_data_awaits_no_cluster) {
    create(0);
    gossip_recovered(g, (struct bytes){0});
    tick();
    assert_false(gossip_awaits_cluster(g));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_addresses_of_a_name_are_dialled_while_it_lists_them),
        cmocka_unit_test(a_node_that_has_joined_dials_new_addresses_but_not_those_of_members),
        cmocka_unit_test(a_node_tells_that_it_loads_files_before_and_after_it_has_joined),
        cmocka_unit_test(addresses_take_turns_if_there_are_too_few_links),
        cmocka_unit_test(a_node_that_has_reached_only_itself_looks_for_others_before_it_serves),
        cmocka_unit_test(a_node_waits_for_its_first_lookup_before_it_serves),
        cmocka_unit_test(an_empty_node_waits_out_failed_lookups_and_then_for_the_addresses),
        cmocka_unit_test(a_set_patience_ends_the_wait_for_a_lookup),
        cmocka_unit_test(a_new_node_waits_while_it_cannot_dial_the_member_that_has_the_data),
        cmocka_unit_test(addresses_of_a_version_of_ip_that_no_node_uses_hide_no_node),
        cmocka_unit_test(an_empty_node_that_has_joined_nobody_awaits_a_cluster_for_a_while),
        cmocka_unit_test(a_node_that_has_joined_another_awaits_no_cluster),
        cmocka_unit_test(a_node_awaits_a_cluster_for_a_while_at_a_silent_address),
        cmocka_unit_test(a_node_with_recovered_data_awaits_no_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
