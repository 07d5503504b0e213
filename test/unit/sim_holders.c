/* Whole nodes, of which the last one with a value is killed, is absent, or leaves. */
#define _GNU_SOURCE
#include "persist/disk/keeper.h"
#include "sim/devices/disk.h"
#include "test/unit/net_home.h"

#define SMALL "maxmemory 400000\nmaxmemory-policy allkeys-lru\nenable-debug-command yes\n"

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];

static void live_ms(int ms) {
    for (int passed = 0; passed < ms; passed += 100) {
        talk_ms(100);
        for (struct home *h = a; h <= c && h->node; h++) room_follow(h->node), node_expire(h->node, 0, 1);
    }
}

static int close_all(void **state) {
    (void)state;
    for (struct home *h = a; h <= c && h->node; h++) close_home(h);
    return 0;
}

static void fill(struct home *h, int first, int last) {
    char command[256];
    for (int i = first; i < last; i++) {
        snprintf(command, sizeof command, "SET p%d x%0200d", i, i);
        assert_string_equal(await(h, command), "+OK\r\n");
    }
}

static void drop_values(void) {
    live_ms(3000);
    assert_string_equal(ask(a, "DEBUG EVICT"), ":0\r\n");
    assert_int_equal(info(a, "keys_in_memory"), 0);
}

/* --------------------------------------------------------------------- a kill */

static void open_large(struct disk_sim *disk, enum keeper_sync sync) {
    struct node *node = open_home(2, "")->node;
    struct keeper_config config = {disk_sim_port(disk), node->shards, node->shard_count, node->replicas, "c", .logs = true, .sync = sync};
    struct keeper *keeper = keeper_new(&config);
    assert_int_equal(keeper_recover(keeper, node_now(node).wall_ms, &(struct keeper_recovery){0}, &b->out), STATUS_OK);
    node_keep(node, keeper, false);
}

static void kill_large(void) {
    keeper_free(b->node->keeper);
    node_keep(b->node, NULL, false);
    close_home(b);
}

TEST(a_node_whose_log_has_no_writes_remembers_its_members_unless_it_has_left) {
    for (int leaves = 0; leaves < 2; leaves++, close_all(NULL)) {
        struct disk_sim *disk = disk_sim_new(1);
        open_home(1, "");
        open_large(disk, SYNC_NO);
        talk_ms(8000);
        if (leaves) gossip_leave(b->node->gossip, node_now(b->node));
        kill_large();
        disk_sim_crash(disk);
        open_large(disk, SYNC_NO);
        assert_int_equal(gossip_members(b->node->gossip, NULL, 0), leaves ? 1 : 2);
        kill_large();
        disk_sim_free(disk);
    }
}

TEST(a_small_node_drops_only_values_that_the_large_one_has_logged) {
    for (int i = 0; i < 4; i++, close_all(NULL)) {
        bool is_pulled = i & 1, syncs = i & 2;
        struct disk_sim *disk = disk_sim_new(1);
        open_home(1, SMALL);
        open_large(disk, syncs ? SYNC_ALWAYS : SYNC_EVERYSEC);
        talk_ms(8000);
        keeper_step(b->node->keeper, node_now(b->node));
        ask(a, "SET k x%0299d", 1);
        step_home(a);
        if (is_pulled) b->frames.len = 0;
        talk_ms(3000);
        assert_string_equal(ask(a, "DEBUG EVICT"), is_pulled ? ":1\r\n" : ":0\r\n");
        if (is_pulled) keeper_step(b->node->keeper, node_now(b->node)), drop_values();
        kill_large();
        (syncs ? disk_sim_crash : disk_sim_kill)(disk);
        open_large(disk, SYNC_NO);
        assert_string_equal(ask(b, "STRLEN k"), ":300\r\n");
        kill_large();
        disk_sim_free(disk);
    }
}

/* ----------------------------------------------------------------- an absence */

static void leave_values_to_b(const char *region, const char *options) {
    open_home_in(1, region, SMALL);
    open_home_in(2, region, options);
    live_ms(4000);
    ask(b, "SADD read %0300d %0300d\nSADD written %0300d", 1, 2, 3);
    drop_values();
}

TEST(only_a_write_gives_up_a_key_whose_holder_may_come_back) {
    for (int is_gone = 0; is_gone < 2; is_gone++, close_all(NULL)) {
        leave_values_to_b("", is_gone ? "" : SMALL);
        b->cut_off = true;
        open_home(3, is_gone ? "" : SMALL); /* it looks for all values */
        live_ms(15000);
        if (is_gone) assert_string_equal(ask(a, "ANNEAL FORGET 2"), "+OK\r\n");
        live_ms(40000);
        assert_string_equal(await(a, "SMEMBERS read"), "*0\r\n");
        assert_string_equal(await(a, "SMEMBERS written"), "*0\r\n");
        assert_string_equal(await(a, "SADD written new"), ":1\r\n");
        b->cut_off = false;
        live_ms(40000);
        assert_string_equal(await(c, "SCARD read"), ":2\r\n");
        assert_string_equal(await(b, "SMEMBERS written"), "*1\r\n$3\r\nnew\r\n");
    }
}

TEST(a_full_node_deletes_no_key_of_a_large_one_that_was_forgotten_and_comes_back) {
    leave_values_to_b("", "");
    for (int i = 0; i < 3000; i += 100) fill(b, i, i + 100), live_ms(100);
    b->cut_off = true;
    live_ms(15000);
    assert_string_equal(ask(a, "ANNEAL FORGET 2"), "+OK\r\n");
    live_ms(40000);
    fill(a, 3000, 8000);
    assert_string_equal(await(a, "SET written v NX"), "+OK\r\n");
    b->cut_off = false;
    live_ms(40000);
    assert_int_equal(gossip_digest(a->node->gossip, -1), gossip_digest(b->node->gossip, -1));
    for (int i = 0; i < 3000; i++) assert_string_equal(ask(b, "STRLEN p%d", i), ":201\r\n");
}

TEST(a_set_whose_evicted_members_are_lost_goes_as_a_whole_in_a_region) {
    leave_values_to_b("eu", "");
    ask(b, "SADD read late");
    live_ms(100);
    b->cut_off = true;
    open_home_in(3, "eu", "");
    live_ms(15000);
    assert_string_equal(ask(a, "ANNEAL FORGET 2 FINAL"), "+OK\r\n");
    live_ms(40000);
    assert_string_equal(ask(c, "EXISTS read"), ":0\r\n");
}

/* ---------------------------------------------------------------- a departure */

static void use_hot_keys(void) {
    for (int i = 0; i < 200; i++) assert_string_equal(ask(c, "STRLEN p%d", i % 50), ":201\r\n");
    live_ms(100);
}

TEST(keys_that_are_hot_on_a_peer_stay_when_the_last_larger_node_leaves) {
    open_home(1, SMALL);
    open_home(2, "");
    open_home(3, SMALL);
    live_ms(4000);
    for (int i = 0; i < 4000; i += 50) fill(a, i, i + 50), talk_ms(100), use_hot_keys();
    live_ms(2000);
    assert_string_equal(ask(b, "CONFIG SET shutdown-timeout 0\nANNEAL LEAVE"), "+OK\r\n+OK\r\n");
    talk_ms(100);
    assert_int_equal(gossip_company(a->node->gossip), COMPANY_LARGEST);
    for (int i = 4000; i < 5000; i += 50) fill(a, i, i + 50), use_hot_keys();
}

TEST(keys_that_became_hot_while_a_peer_was_frozen_stay) {
    open_home(1, SMALL "maxmemory-policy allkeys-lfu\n"); /* LRU rightly drops keys that are idle while the whole cache is replaced */
    open_home(2, SMALL "maxmemory-policy allkeys-lfu\n");
    live_ms(8000);
    for (int i = 0; i < 3000; i += 50) fill(a, i, i + 50), live_ms(100);
    for (int i = 0; i < 100; i++) ask(a, "SET hot%d x%0200d", i, i);
    for (int round = 0; round < 10; round++, clock_us += 100000) {
        for (int i = 0; i < 50; i++) ask(a, "SET p%d:%d x%0200d", round, i, i);
        for (int i = 0; i < 100; i++) ask(a, "GET hot%d", i);
        step_home(a);
        b->frames.len = 0;
    }
    live_ms(1500);
    for (int i = 3000; i < 5000; i += 50) fill(b, i, i + 50), live_ms(100);
    for (int i = 0; i < 100; i++) assert_string_equal(ask(a, "STRLEN hot%d", i), ":201\r\n");
}

TEST(a_node_may_evict_from_the_moment_that_it_has_joined) {
    open_home(1, SMALL);
    talk_ms(7000);
    open_home(2, SMALL);
    for (; !gossip_has_joined(b->node->gossip); clock_us += 1000) talk_ms(0);
    assert_int_not_equal(gossip_company(b->node->gossip), COMPANY_UNKNOWN);
}

TEST(a_node_with_few_shards_pauses_after_a_search_in_vain) {
    open_home(1, "maxmemory-policy volatile-lru\n")->node->room.oom.floor_bytes = 0;
    fill(a, 0, 1000);
    ask(a, "CONFIG SET maxmemory 100000");
    live_ms(8000);
    uint64_t rounds = a->node->room.rounds;
    for (int i = 0; i < 100; i++) room_follow(a->node);
    assert_int_equal(a->node->room.rounds, rounds);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_node_whose_log_has_no_writes_remembers_its_members_unless_it_has_left, close_all),
        cmocka_unit_test_teardown(a_small_node_drops_only_values_that_the_large_one_has_logged, close_all),
        cmocka_unit_test_teardown(a_full_node_deletes_no_key_of_a_large_one_that_was_forgotten_and_comes_back, close_all),
        cmocka_unit_test_teardown(only_a_write_gives_up_a_key_whose_holder_may_come_back, close_all),
        cmocka_unit_test_teardown(a_set_whose_evicted_members_are_lost_goes_as_a_whole_in_a_region, close_all),
        cmocka_unit_test_teardown(keys_that_are_hot_on_a_peer_stay_when_the_last_larger_node_leaves, close_all),
        cmocka_unit_test_teardown(keys_that_became_hot_while_a_peer_was_frozen_stay, close_all),
        cmocka_unit_test_teardown(a_node_may_evict_from_the_moment_that_it_has_joined, close_all),
        cmocka_unit_test_teardown(a_node_with_few_shards_pauses_after_a_search_in_vain, close_all),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
