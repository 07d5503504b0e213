/* Nodes that their peers cannot dial (gossip/replication/one_way.c). */
#define SIDES 8
#define STEP_MS 20
#include "test/unit/gossip_sides.h"

static const char *contact, *advertised;
static int64_t patience_ms, down_ms;

static void give_options(struct gossip_config *config) {
    config->home = config->self.node;
    config->join = contact;
    if (advertised) config->address = advertised;
    if (down_ms) config->down_ms = down_ms;
    if (patience_ms) config->join_patience_ms = patience_ms;
    config->join_follows_progress = !patience_ms;
}

static void start_at(int at, const char *join, const char *address) {
    contact = join;
    advertised = address;
    start(at);
}

static int begin(void **state) {
    (void)state;
    now_ms = 1000;
    patience_ms = down_ms = 0;
    adjust = give_options;
    return 0;
}

static int end(void **state) {
    (void)state;
    kill_all();
    return 0;
}

static bool serves(int at) { return gossip_has_joined(sides[at].gossip) && !sides[at].refused; }

static void assert_unfit(int at) {
    assert_false(gossip_has_joined(sides[at].gossip));
    assert_int_equal(gossip_unfit(sides[at].gossip), UNFIT_ONE_WAY);
    assert_true(has_logged(&sides[at], "correct gossip-advertise"));
}

/* The wrong address is that of no node, of the peer itself, or of a third node. The peer may know the right one from `join`. */
static void a_node_with_a_wrong_address_is_not_ready_and_both_logs_say_so(void **state) {
    static const char *const rows[][2] = {{"0", "7"}, {"0,1", "7"}, {"0", "0"}, {"0,1", "0"}, {"0", "2"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++, end(state)) {
        start_at(0, rows[i][0], NULL);
        if (*rows[i][1] == '2') start_at(2, "0", NULL);
        run(4000);
        start_at(1, "00", rows[i][1]); /* another name of node 0 */
        run(200000);
        assert_unfit(1);
        assert_true(serves(0) && has_logged(&sides[0], "correct its gossip-advertise"));
    }
}

static void the_first_node_serves_beside_one_that_it_cannot_dial(void **state) {
    (void)state;
    start_at(0, "0,1", NULL);
    start_at(1, "0,1", "7");
    run(30000);
    assert_true(serves(0));
    assert_unfit(1);
}

static void a_node_gets_the_data_before_it_serves_when_the_firewall_opens(void **state) {
    (void)state;
    start_at(0, "", NULL);
    write_to(&sides[0], "k");
    start_at(1, "0", NULL);
    sides[1].deaf = true;
    run(100000);
    assert_unfit(1);
    sides[1].deaf = false;
    for (int i = 0; i < 500 && !serves(1); i++) run(STEP_MS);
    assert_true(serves(1) && has(&sides[1], "k"));
}

static void new_nodes_that_hear_only_each_other_are_not_ready(void **state) {
    (void)state;
    start_at(0, "", NULL);
    sides[0].deaf = true;
    start_at(1, "0,2", NULL);
    run(6000);
    start_at(2, "0,1", NULL);
    run(8000);
    assert_false(serves(1) || has_logged(&sides[1], "correct gossip-advertise")); /* it has just heard one more */
    run(100000);
    assert_unfit(1);
    assert_unfit(2);
}

static void a_node_serves_alone_only_if_its_peer_stays_down(void **state) {
    (void)state;
    start_at(0, "", NULL);
    start_at(1, "0", "7");
    run(20000);
    kill_side(&sides[0]);
    start_at(2, "0,3", NULL);
    run(3100);
    assert_true(serves(2));
    assert_unfit(1);
    run(60000);
    assert_true(serves(1));
}

static void a_time_that_the_user_has_set_ends_the_wait(void **state) {
    (void)state;
    patience_ms = 20000;
    start_at(0, "", NULL);
    start_at(1, "0", "7");
    run(19000);
    assert_unfit(1);
    run(2000);
    assert_true(serves(1));
}

static void a_short_down_time_does_not_make_a_slow_peer_look_like_a_firewall(void **state) {
    (void)state;
    start_at(0, "", NULL);
    down_ms = 4000;
    start_at(1, "0", NULL);
    sides[1].deaf = true;
    run(8000);
    assert_false(serves(1) || has_logged(&sides[1], "correct gossip-advertise"));
}

/* "00" is another name of node 0. */
static void the_address_of_a_dead_member_may_lead_to_its_successor(void **state) {
    struct buf table = {0};
    (void)state;
    for (int at = 0; at < 2; at++) start_at(at, "0,1", at ? "01" : "00");
    run(5000);
    gossip_write_members(sides[0].gossip, &table);
    kill_all();
    advertised = NULL;
    for (int at = 0; at < 2; at++) gossip_add_members(start_as(at, 10 + (uint64_t)at)->gossip, buf_bytes(&table));
    buf_fini(&table);
    run(30000);
    assert_true(serves(0) && serves(1));
    assert_false(has_logged(&sides[0], "correct gossip-advertise"));
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_node_with_a_wrong_address_is_not_ready_and_both_logs_say_so),
        CASE(the_first_node_serves_beside_one_that_it_cannot_dial),
        CASE(a_node_gets_the_data_before_it_serves_when_the_firewall_opens),
        CASE(new_nodes_that_hear_only_each_other_are_not_ready),
        CASE(a_node_serves_alone_only_if_its_peer_stays_down),
        CASE(a_time_that_the_user_has_set_ends_the_wait),
        CASE(a_short_down_time_does_not_make_a_slow_peer_look_like_a_firewall),
        CASE(the_address_of_a_dead_member_may_lead_to_its_successor),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
