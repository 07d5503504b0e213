/* A command on keys without a hash tag is whole or absent on a peer. */
#include "test/unit/sim_cluster.h"

enum { SHARDS = 64, PAGE_BYTES = 100000, STEP_US = 100, ROUNDS = 12 };

static const char *page(void) {
    static char text[PAGE_BYTES];
    for (size_t i = 0; i + 1 < sizeof text; i++) text[i] = (char)('a' + draw(26));
    return text;
}

struct two_keys {
    char first[16], second[16];
};

static struct two_keys names_of(unsigned round) {
    struct two_keys n;
    snprintf(n.first, sizeof n.first, "first:%u", round);
    snprintf(n.second, sizeof n.second, "second:%u", round);
    return n;
}

static long count_on(unsigned node, const struct two_keys *n) { return strtol(ASK(node, "EXISTS", n->first, n->second) + 1, NULL, 10); }

static void await_whole(unsigned node, const struct two_keys *n) {
    for (int64_t end_us = world_now_us(world) + 10 * SECOND; !count_on(node, n) && world_now_us(world) < end_us;) pass(STEP_US);
    assert_int_equal(count_on(node, n), 2);
}

static void assert_has_not_pulled(unsigned node) {
    struct gossip_stats stats;
    gossip_stats(world_node(world, node)->gossip, &stats);
    assert_int_equal(stats.answers_received, 0);
}

static void a_large_value_arrives_with_the_small_one(void **state) {
    (void)state;
    open_cluster(3, &(struct swarm){.nodes = 2, .shards = SHARDS});
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct two_keys n = names_of(round);
        char beside[24];
        snprintf(beside, sizeof beside, "{%s}page", n.first);
        if (round % 2) ASK(0, "SET", beside, page()); /* pacing would hold this shard */
        ASK(0, "MSET", n.first, page(), n.second, "1");
        await_whole(1, &n);
    }
    assert_has_not_pulled(1);
    close_cluster();
}

static void a_long_delta_crosses_a_slow_link_with_the_short_one(void **state) {
    (void)state;
    static const char script[] = "for i = 1, 1500 do redis.call('HSET', KEYS[1], i, redis.sha1hex(i)) end redis.call('SET', KEYS[2], 1)";
    open_cluster(3, &(struct swarm){.nodes = 2, .shards = SHARDS, .regions = 2, .far_us = 20000, .link_kbit = 2000, .link_queue_ms = 500});
    for (unsigned round = 0; round < 4; round++) {
        struct two_keys n = names_of(round);
        ASK(0, "EVAL", script, "2", n.first, n.second);
        await_whole(1, &n);
    }
    close_cluster();
}

/* The writer has seen a third node's reset of a counter, which the reader may get later. */
static void a_transaction_waits_whole_for_a_write_that_it_depends_on(void **state) {
    (void)state;
    open_cluster(3, &(struct swarm){.nodes = 3, .shards = SHARDS});
    for (unsigned round = 0; round < 10 * ROUNDS; round++) {
        struct two_keys n = names_of(round);
        char counter[24];
        snprintf(counter, sizeof counter, "{%s}count", n.first);
        ASK(2, "INCR", counter);
        pass(SECOND / 100);
        ASK(2, "DEL", counter);
        while (strcmp(ASK(0, "EXISTS", counter), ":0\r\n") != 0) pass(STEP_US / 10);
        ASK(0, "MSET", n.first, "1", n.second, "1");
        await_whole(1, &n);
    }
    assert_has_not_pulled(1);
    close_cluster();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_large_value_arrives_with_the_small_one),
        cmocka_unit_test(a_long_delta_crosses_a_slow_link_with_the_short_one),
        cmocka_unit_test(a_transaction_waits_whole_for_a_write_that_it_depends_on),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
