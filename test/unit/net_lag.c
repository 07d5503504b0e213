/* Health checks with a limit on the lag, on whole nodes. gossip_behind.c has the details of measuring it. */
#define _GNU_SOURCE
#include "net/clients/ready.h"
#include "test/unit/net_home.h"

static struct home *const a = &homes[1], *const b = &homes[2];

static bool lags(struct home *h) {
    struct lag_text text;
    return ready_why_lagging(&h->host, 1000, &text);
}

static int open_pair(void **region) {
    open_home_in(1, "eu", "");
    open_home_in(2, *region, "");
    talk_ms(15000);
    return 0;
}

static int close_pair(void **region) {
    (void)region;
    close_home(a);
    close_home(b);
    return 0;
}

static void await_login_on_b(void) {
    for (int i = 0; lags(b); i++, talk_ms(100)) assert_true(i < 100);
    assert_like(ask(b, "EXISTS sess:7"), ":1~");
}

TEST(a_frozen_node_lags_from_its_first_moment_and_its_peer_never) {
    for (int i = 0; i < 80; i++, clock_us += 100000) {
        if (i == 30) ask(a, "SET sess:7 anna");
        step_home(a);
        assert_false(lags(a));
    }
    assert_true(lags(b));
    await_login_on_b();
}

TEST(a_frozen_node_whose_peer_has_died_becomes_ready) {
    a->cut_off = true;
    clock_us += 60000000;
    assert_true(lags(b));
    talk_ms(4000);
    assert_false(lags(b));
}

TEST(a_member_that_receives_nothing_does_not_keep_its_peer_unready) {
    int unready = 0;
    for (int i = 0; i < 1200; i++, clock_us += 100000) {
        ask(b, "INCR n");
        step_home(a);
        b->frames.len = 0;
        step_home(b);
        unready += lags(a);
    }
    assert_in_range(unready, 0, 35); /* its first greeting looks like the end of a partition */
}

#define IN(test, region) cmocka_unit_test_prestate_setup_teardown(test, open_pair, close_pair, region)

int main(void) {
    char near[] = "eu", far[] = "us";
    const struct CMUnitTest tests[] = {
        IN(a_frozen_node_lags_from_its_first_moment_and_its_peer_never, near),
        IN(a_frozen_node_lags_from_its_first_moment_and_its_peer_never, far),
        IN(a_frozen_node_whose_peer_has_died_becomes_ready, near),
        IN(a_frozen_node_whose_peer_has_died_becomes_ready, far),
        IN(a_member_that_receives_nothing_does_not_keep_its_peer_unready, near),
        IN(a_member_that_receives_nothing_does_not_keep_its_peer_unready, far),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
