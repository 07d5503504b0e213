/* Nodes that do not fit their cluster, and options that should be equal (gossip/members/mismatch.c, settings.c). */
#define SIDES 8
#define STEP_MS 20
#include "test/unit/gossip_sides.h"

static const char *contact, *cluster, *values[SIDES];
static bool has_other_key;

static const char *setting(void *self, uint32_t index, struct buf *value) {
    const char *text = values[(struct side *)self - sides];
    if (index) return NULL;
    buf_put_str(value, text ? text : "");
    return "final-deletes";
}

static void give_options(struct gossip_config *config) {
    config->home = config->self.node;
    config->join = contact;
    config->cluster_name = cluster;
    config->setting = setting;
    config->keys.key[0][0] ^= has_other_key;
    keyring_cluster(&config->keys, bytes_str(cluster), 1);
}

static void start_of(int at, const char *name, const char *join) {
    cluster = name;
    contact = join;
    start(at);
}

static int begin(void **state) {
    (void)state;
    now_ms = 1000;
    adjust = give_options;
    has_other_key = false;
    memset((void *)values, 0, sizeof values);
    return 0;
}

static int end(void **state) {
    (void)state;
    kill_all();
    return 0;
}

static enum unfit unfit(int at) {
    assert_int_equal(sides[at].refused, gossip_unfit(sides[at].gossip) > UNFIT_UNANSWERED);
    return gossip_unfit(sides[at].gossip);
}

static void newcomers_with_another_name_stay_unready_and_both_sides_say_why(void **state) {
    (void)state;
    start_of(0, "shop", "");
    run(1000);
    start_of(1, "sh\nop", "0,2");
    start_of(2, "sh\nop", "0,1");
    run(15000);
    assert_true(unfit(0) == UNFIT_NOT && unfit(1) == UNFIT_NAME && unfit(2) == UNFIT_NAME);
    assert_true(has_logged(&sides[0], "at 1 has cluster-name \"sh?op\", and this node has \"shop\""));
    assert_true(has_logged(&sides[1], "at 0 has cluster-name \"shop\""));
    assert_false(has_logged(&sides[0], "key") || has_logged(&sides[1], "key") || has_logged(&sides[1], "shards"));
    kill_side(&sides[0]);
    run(60000);
    start_of(0, "shop", "");
    run(5000);
    assert_true(unfit(0) == UNFIT_NOT && unfit(1) == UNFIT_NAME);
    kill_side(&sides[0]);
    start_of(0, "sh\nop", "");
    run(15000);
    assert_true(unfit(0) == UNFIT_NOT && unfit(1) == UNFIT_NOT && unfit(2) == UNFIT_NOT);
}

static void the_first_node_does_not_fit_if_it_comes_back_with_another_name(void **state) {
    (void)state;
    start_of(0, "shop", "");
    start_of(1, "shop", "0");
    run(5000);
    kill_side(&sides[0]);
    run(100);
    start_of(0, "other", "");
    run(40000);
    assert_true(unfit(0) == UNFIT_NAME && unfit(1) == UNFIT_NOT);
}

static void an_empty_node_that_has_waited_for_its_cluster_does_not_outrank_it(void **state) {
    (void)state;
    start_of(1, "other", "0");
    run(30000);
    start_of(0, "shop", "");
    run(5000);
    assert_true(unfit(0) == UNFIT_NOT && unfit(1) == UNFIT_NAME);
}

static void clusters_that_have_served_for_a_while_both_go_on(void **state) {
    (void)state;
    start_of(0, "shop", "1");
    write_to(&sides[0], "k");
    sides[0].cut = true;
    run(30000);
    start_of(1, "other", "");
    run(30000);
    sides[0].cut = false;
    run(5000);
    assert_true(unfit(0) == UNFIT_NOT && unfit(1) == UNFIT_NOT);
    assert_true(has_logged(&sides[0], "cluster-name \"other\"") && has_logged(&sides[1], "cluster-name \"shop\""));
}

static void a_stranger_without_the_key_stops_only_itself(void **state) {
    (void)state;
    start_of(0, "shop", "1");
    run(4000);
    has_other_key = true;
    start_of(1, "shop", "0");
    for (int i = 0; i < 300; i++) {
        run(100);
        assert_int_equal(unfit(0), UNFIT_NOT);
        assert_false(gossip_has_joined(sides[1].gossip));
    }
    assert_int_equal(unfit(1), UNFIT_KEY);
    assert_true(has_logged(&sides[0], "cluster-key-file") && has_logged(&sides[1], "cluster-key-file"));
}

static void silence_is_not_blamed_on_the_key(void **state) {
    (void)state;
    start_of(0, "shop", "");
    sides[0].deaf = true;
    start_of(1, "shop", "0");
    run(5000);
    assert_false(gossip_has_joined(sides[1].gossip));
    run(10000);
    assert_int_equal(unfit(1), UNFIT_ONE_WAY);
    assert_true(has_logged(&sides[1], "does not answer"));
    assert_false(has_logged(&sides[1], "key"));
}

static bool damages_next;

static enum status send_damaged(void *self, int link, struct bytes frame) {
    enum status status = send_frame(self, link, frame);
    sides[0].frames[sides[0].frame_count - 1].data[frame.len - 1] ^= damages_next;
    damages_next = false;
    return status;
}

static void redial_soon(struct gossip_config *config) {
    give_options(config);
    config->down_ms = 4000;
    config->transport.send = send_damaged;
}

static void a_damaged_frame_does_not_stop_a_node_that_dials_itself(void **state) {
    (void)state;
    adjust = redial_soon;
    start_of(0, "shop", "00");
    run(3000);
    damages_next = true;
    run(20000);
    assert_int_equal(unfit(0), UNFIT_NOT);
}

static void assert_differs(const char *options) {
    struct member_info all[2];
    for (int i = 0; i < 2; i++) {
        assert_int_equal(gossip_members(sides[i].gossip, all, 2), 2);
        assert_string_equal(all[1].differs, options);
        assert_int_equal(unfit(i), UNFIT_NOT);
    }
}

static void options_are_compared_whenever_they_change(void **state) {
    char long_ones[2][300] = {{0}};
    (void)state;
    values[0] = "sess: 600";
    start_of(0, "shop", "");
    start_of(1, "shop", "0");
    run(20000);
    assert_differs("final-deletes");
    assert_true(has_logged(&sides[1], "has final-deletes \"sess: 600\", and this node has \"\""));
    values[1] = values[0];
    run(1000);
    assert_differs("");
    for (int i = 0; i < 2; i++) values[i] = memset(long_ones[i], 'x', 298 + (size_t)i);
    run(1000);
    assert_differs("final-deletes");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)
int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(newcomers_with_another_name_stay_unready_and_both_sides_say_why),
        CASE(the_first_node_does_not_fit_if_it_comes_back_with_another_name),
        CASE(an_empty_node_that_has_waited_for_its_cluster_does_not_outrank_it),
        CASE(clusters_that_have_served_for_a_while_both_go_on),
        CASE(a_stranger_without_the_key_stops_only_itself),
        CASE(silence_is_not_blamed_on_the_key),
        CASE(a_damaged_frame_does_not_stop_a_node_that_dials_itself),
        CASE(options_are_compared_whenever_they_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
