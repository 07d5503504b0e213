/* Whole nodes that are full: what they keep for a member that is away, and what clients see of evicted and lost keys
 * (net/node/budget.h, net/node/room.h). */
#define _GNU_SOURCE
#include "gossip/services/before_stop.h"
#include "test/unit/net_home.h"

#define MOST 400000
#define LIMITED "maxmemory 400000\nmaxmemory-policy allkeys-lru\nenable-debug-command yes\n"

static struct home *const a = &homes[1], *const b = &homes[2], *const c = &homes[3];

/* As in a server, a node makes room whenever frames have arrived. */
static void exchange(void) {
    for (bool any = true; any;) {
        any = false;
        for (struct home *h = a; h <= c; h++)
            if (h->node) step_home(h), room_follow(h->node);
        for (struct home *h = a; h <= c; h++) any = any || (h->node && h->frames.len);
    }
}

static void live_ms(int ms) {
    for (int passed = 0; passed < ms; passed += 100) {
        exchange();
        clock_us += 100000;
        exchange();
        for (struct home *h = a; h <= c; h++)
            if (h->node) node_expire(h->node, 0, 1);
    }
}

static void open_all(const char *first, const char *second, const char *third) {
    open_home(1, first), open_home(2, second);
    if (third) open_home(3, third);
    live_ms(3000);
}

static void close_all(void) {
    for (struct home *h = a; h <= c; h++)
        if (h->node) close_home(h);
}

static bool agree(const struct home *x, const struct home *y) {
    return gossip_digest(x->node->gossip, -1) == gossip_digest(y->node->gossip, -1);
}

/* --------------------------------------------------------------- the budget */

TEST(the_log_for_a_member_that_is_away_stays_within_the_budget_and_evicts_nothing) {
    open_all(LIMITED, LIMITED, NULL);
    assert_int_equal(info(a, "bookkeeping_budget_bytes"), MOST / 8);
    b->cut_off = true;
    for (int i = 0; i < 30000; i++) {
        assert_string_equal(ask(a, "SET k%d %0200d", i % 1000, i), "+OK\r\n");
        if (i % 1000 == 999) live_ms(100);
    }
    assert_in_range(info(a, "bookkeeping_log_bytes"), MOST / 16, MOST / 8);
    assert_int_equal(info(a, "evicted_keys"), 0);
    b->cut_off = false;
    live_ms(5000);
    assert_true(agree(a, b));
    assert_int_equal(info(a, "bookkeeping_log_bytes"), 0);
    close_all();
}

/* Nothing is sent during a pipeline's turn. The second SET comes too soon for another pass over the logs. */
TEST(records_that_are_yet_to_be_sent_evict_nothing_and_keep_to_the_budget) {
    const char *burst = "EVAL \"for i = 1, 100000 do redis.call('SET', 'k' .. i % 100, i) end\" 0";
    open_all(LIMITED, LIMITED, NULL);
    for (int i = 0; i < 1000; i++) assert_string_equal(ask(a, "SET page%d %0200d", i, i), "+OK\r\n");
    live_ms(2000);
    const char *used = strstr(ask(a, "%s\nSET k1 v\nINFO memory\n%s\nSET k1 last", burst, burst), "used_memory:");
    assert_in_range(strtoll(used + strlen("used_memory:"), NULL, 10), MOST / 2, MOST);
    live_ms(5000);
    assert_true(agree(a, b));
    assert_string_equal(ask(b, "DBSIZE\nGET k1\nGET k0"), ":1100\r\n$4\r\nlast\r\n$6\r\n100000\r\n");
    close_all();
}

TEST(counters_push_out_cold_counters_only_also_while_a_member_is_away) {
    for (int away = 0; away < 2; away++) {
        open_all(LIMITED, LIMITED, LIMITED);
        c->cut_off = away;
        live_ms(2000);
        for (int i = 0; i < 20000; i++) {
            assert_string_equal(ask(i % 2 ? a : b, "INCR cold%d", i), ":1\r\n");
            if (i % 10 == 0) assert_int_equal(atoi(ask(a, "INCR hot%d", i / 10 % 20) + 1), i / 200 + 1);
            if (i % 100 == 0) live_ms(100);
        }
        live_ms(1000);
        assert_in_range(atoi(ask(a, "DBSIZE") + 1), 4000, 10000);
        assert_in_range(info(a, "bookkeeping_resets_bytes"), 0, MOST / 8);
        assert_in_range(node_mem_about(a->node), 0, MOST + MOST / 16);
        assert_int_equal(info(a, "gossip_members_given_up"), 0);
        c->cut_off = false;
        live_ms(5000);
        assert_true(agree(a, b) && agree(a, c));
        assert_int_equal(info(a, "bookkeeping_resets_bytes"), 0);
        close_all();
    }
}

TEST(full_nodes_make_stuck_resets_compact_and_give_up_no_member_for_them) {
    enum { HAS_ROOM, FULL, FULL_BESIDE_LARGER };
    for (int how = HAS_ROOM; how <= FULL_BESIDE_LARGER; how++) {
        open_all(LIMITED, LIMITED, how == FULL_BESIDE_LARGER ? "" : LIMITED);
        for (int i = 0; i < 800; i++) ask(c, "INCR n%d", i);
        live_ms(2000);
        c->cut_off = true;
        live_ms(2000);
        for (int i = 0; i < 800; i++) ask(a, "DEL n%d", i);
        for (int i = 0; how != HAS_ROOM && i < 4000; i++) {
            assert_string_equal(ask(a, "SET k%d %0100d", i, i), "+OK\r\n");
            if (i % 200 == 0) live_ms(100);
        }
        live_ms(12000);
        assert_int_equal(info(a, "gossip_members_given_up") + info(b, "gossip_members_given_up"), 0);
        assert_int_equal(info(a, "bookkeeping_resets_bytes") > MOST / 8 * 3 / 4, how == HAS_ROOM);
        close_all();
    }
}

TEST(revocations_beyond_their_share_are_refused_and_delete_nothing) {
    open_home(1, LIMITED);
    int count = 0;
    while (*ask(a, "REVOKE k%d EX 10", count) == ':') assert_true(++count < 2000);
    assert_like(ask(a, "SET new v\nREVOKE new EX 10\nGET new"), "+OK\r\n-ERR revocations take all the memory~\r\n$1\r\nv\r\n");
    assert_in_range(info(a, "bookkeeping_revocations_bytes"), MOST * 3 / 32, MOST * 3 / 32 + 200);
    assert_like(ask(a, "CONFIG SET maxmemory-policy noeviction\nREVOKE new EX 10\nCONFIG SET maxmemory-policy allkeys-lru"),
                "+OK\r\n:1\r\n+OK\r\n");
    live_ms(60000);
    assert_int_equal(info(a, "bookkeeping_revocations_bytes"), 0);
    assert_string_equal(ask(a, "REVOKE other EX 10"), ":0\r\n");
    close_all();
}

/* ------------------------------------------------------ evicted and lost keys */

static void evict_all(struct home *h) {
    live_ms(2000);
    assert_string_equal(ask(h, "DEBUG EVICT"), ":0\r\n");
}

TEST(a_key_that_all_nodes_have_evicted_is_absent_for_every_command) {
    static const char *const rows[][2] = {{"GET k", "$-1\r\n"},     {"EXISTS k", ":0\r\n"},   {"SET k v NX", "+OK\r\n"},
                                          {"INCR k", ":1\r\n"},     {"HSET k f v", ":1\r\n"}, {"TTL k", ":-2\r\n"},
                                          {"EXPIRE k 9", ":0\r\n"}, {"TYPE k", "+none\r\n"}};
    open_all(LIMITED, LIMITED, NULL);
    for (size_t i = 0; i < COUNT(rows); i++) {
        ask(a, "SET k %0100d", 0);
        evict_all(a), evict_all(b);
        assert_string_equal(await(a, rows[i][0]), rows[i][1]);
        assert_int_equal(info(a, "evicted_keys_lost"), i + 1);
        live_ms(100);
        assert_int_equal(info(b, "evicted_values"), 0);
    }
    close_all();
}

TEST(a_write_is_refused_while_the_node_with_the_value_is_away) {
    open_all(LIMITED, "", NULL);
    ask(a, "SELECT 3\nSET k 5");
    evict_all(a);
    b->cut_off = true;
    live_ms(2000);
    assert_like(await(a, "INCR k"), "-TRYAGAIN ~");
    assert_string_equal(await(a, "GET k"), "$-1\r\n");
    b->cut_off = false;
    live_ms(2000);
    assert_string_equal(await(a, "INCR k"), ":6\r\n");
    assert_int_equal(info(a, "evicted_keys_lost"), 0);
    close_all();
}

TEST(a_node_that_is_left_alone_deletes_its_evicted_keys_before_it_answers_oom) {
    open_all(LIMITED, "", NULL);
    ask(a, "SET k %0100d EX 999", 0);
    evict_all(a);
    gossip_leave(b->node->gossip, node_now(b->node));
    exchange();
    close_home(b);
    ask(a, "CONFIG SET maxmemory-policy volatile-lru\nSET lasting %05000d", 0);
    ask(a, "CONFIG SET maxmemory 4000");
    live_ms(200);
    assert_like(await(a, "SET more v"), "-OOM ~");
    assert_string_equal(ask(a, "DBSIZE"), ":1\r\n");
    close_all();
}

static void restart(struct home *h, const char *options) {
    close_home(h);
    live_ms(100);
    h = open_home((int)(h - homes), options);
    struct gossip *gossip = h->node->gossip;
    for (int ms = 0; !gossip_has_values(gossip); ms += 100, live_ms(100)) assert_true(ms < 20000);
}

TEST(large_nodes_that_start_again_in_turn_lose_no_value) {
    open_all(LIMITED, "", "");
    for (int i = 0; i < 500; i++) ask(b, "SET k%d %02000d", i, i);
    evict_all(a);
    for (int round = 0; round < 4; round++) {
        struct home *h = round % 2 ? b : c;
        restart(h, "");
        assert_string_equal(ask(h, "DBSIZE"), ":500\r\n");
        assert_int_equal(info(h, "evicted_values"), 0);
    }
    close_all();
}

TEST(a_small_node_that_joins_never_holds_much_more_than_its_limit) {
    open_home(1, "");
    for (int i = 0; i < 2000; i++) ask(a, "SET k%d %02000d", i, i);
    live_ms(100);
    open_home(2, LIMITED);
    live_ms(3000);
    assert_true(agree(a, b) && gossip_has_values(b->node->gossip));
    assert_in_range(b->node->memory.most, 1, MOST * 5 / 4);
    assert_string_equal(await(b, "STRLEN k1999"), ":2000\r\n");
    close_all();
}

TEST(a_node_that_stops_hands_over_the_values_that_only_it_has) {
    for (int has_room = 0; has_room < 2; has_room++) {
        struct gossip_handover found;
        open_all(LIMITED, "", NULL);
        for (int i = 0; i < 100; i++) ask(b, "SET k%d %0100d", i, i);
        evict_all(a);
        assert_false(gossip_hand_over(b->node->gossip, &found));
        a->node->room.stays_empty = !has_room;
        room_follow(a->node);
        talk_ms(0);
        assert_true(gossip_hand_over(b->node->gossip, &found));
        assert_true(found.sure && found.fills == has_room);
        live_ms(300);
        while (!gossip_hand_over(b->node->gossip, &found)) talk_ms(0);
        assert_int_equal(found.keys, has_room ? 0 : 100);
        close_all();
    }
}

TEST(handing_over_is_not_over_before_a_peer_that_was_behind_is_asked_again) {
    for (int is_behind = 0; is_behind < 2; is_behind++) {
        open_all("", "", NULL);
        ask(b, "SET k v");
        if (!is_behind) live_ms(3000);
        struct before_stop *before_stop = before_stop_new(b->node->gossip);
        assert_true(before_stop_hand_over(before_stop));
        talk_ms(0);
        assert_int_equal(before_stop_hand_over(before_stop), is_behind);
        live_ms(3000);
        before_stop_hand_over(before_stop);
        talk_ms(0);
        assert_false(before_stop_hand_over(before_stop));
        before_stop_free(before_stop);
        close_all();
    }
}

TEST(a_node_does_not_leave_while_a_peer_still_fetches_its_values) {
    open_all(LIMITED, "shutdown-timeout 1\n", NULL);
    for (int i = 0; i < 100; i++) ask(b, "SET k%d %0100d", i, i);
    evict_all(a);
    a->node->room.stays_empty = false;
    room_follow(a->node);
    assert_string_equal(ask(b, "ANNEAL LEAVE"), "");
    talk_ms(0);
    for (int i = 0; i < 2; i++, clock_us += 2000000) {
        b->out.len = 0;
        request_retry(b->session, &b->out);
    }
    buf_put_byte(&b->out, 0);
    assert_like((char *)b->out.data, "-ERR this node has not left, since other nodes are still fetching ~");
    assert_string_equal(await(b, "ANNEAL LEAVE"), "+OK\r\n");
    assert_int_equal(a->node->memory.ghosts, 0);
    close_all();
}

TEST(a_node_that_is_a_little_too_full_deletes_few_counters) {
    open_home(1, LIMITED);
    live_ms(3000);
    for (int i = 0; !a->node->room.evicted; i++) {
        ask(a, "INCR n%d", i);
        if (i % 100 == 0) live_ms(100);
    }
    assert_in_range(a->node->room.evicted, 1, 100);
    close_all();
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_log_for_a_member_that_is_away_stays_within_the_budget_and_evicts_nothing),
        cmocka_unit_test(records_that_are_yet_to_be_sent_evict_nothing_and_keep_to_the_budget),
        cmocka_unit_test(counters_push_out_cold_counters_only_also_while_a_member_is_away),
        cmocka_unit_test(full_nodes_make_stuck_resets_compact_and_give_up_no_member_for_them),
        cmocka_unit_test(revocations_beyond_their_share_are_refused_and_delete_nothing),
        cmocka_unit_test(a_key_that_all_nodes_have_evicted_is_absent_for_every_command),
        cmocka_unit_test(a_write_is_refused_while_the_node_with_the_value_is_away),
        cmocka_unit_test(a_node_that_is_left_alone_deletes_its_evicted_keys_before_it_answers_oom),
        cmocka_unit_test(large_nodes_that_start_again_in_turn_lose_no_value),
        cmocka_unit_test(a_small_node_that_joins_never_holds_much_more_than_its_limit),
        cmocka_unit_test(a_node_that_stops_hands_over_the_values_that_only_it_has),
        cmocka_unit_test(handing_over_is_not_over_before_a_peer_that_was_behind_is_asked_again),
        cmocka_unit_test(a_node_does_not_leave_while_a_peer_still_fetches_its_values),
        cmocka_unit_test(a_node_that_is_a_little_too_full_deletes_few_counters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
