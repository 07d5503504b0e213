/* Clients in two regions: waits that follow the round trip, ask-peers, and revocations that overtake deltas. */
#include "test/unit/net_far.h"

#include "gossip/services/trips.h"

/* ------------------------------------------------------------------- waits */

static void waits_follow_the_round_trip_unless_they_are_set(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru; CONFIG GET evicted-reads-ms", "+OK [evicted-reads-ms 20]");
    talk(&d, text_of("SET k %s", zeros(100)), "+OK");
    pass_ms(3000);
    evict_all();
    replies_within(TRIP_MS + 5, "STRLEN k", ":100");
    int64_t trip_us = gossip_trip_us(p->node->gossip), distance_us = 4 * trip_us + 500000;
    assert_in_range(trip_us / 1000, TRIP_MS, TRIP_MS + 20);
    evict_all();
    takes(&a, "APPEND k x", 3000000 + distance_us, "-TRYAGAIN...");
    talk(&a, "CONFIG SET evicted-reads-ms 20 evicted-writes-ms 50", "+OK");
    takes(&a, "GET k", 20000, "nil");
    talk(&a, "CONFIG SET evicted-reads-ms auto", "+OK");
    takes(&a, "GET k", 20000 + distance_us, "nil");
    takes(&a, "APPEND k x", 50000, "-TRYAGAIN...");
    takes(&a, "GET s", 100000 + distance_us, "nil");
    takes(&a, "GETDEL t", 7000, "nil");
    takes(&a, "PUBSUB NUMSUB x", 500000 + 2 * trip_us, "[x :0]");
}

static void a_partition_deletes_no_value_that_has_yet_to_cross(void **state) {
    (void)state;
    struct client *clients[NODES] = {&a, &d, &e};
    for (int i = 0; i < NODES; i++) talk(clients[i], "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    pass_ms(3000);
    talk(&d, "SETRANGE k 999999 x; COPY k page", ":1000000 :1");
    pass_ms(TRIP_MS - 10);
    assert_true(atomic_load(&p->node->memory.ghosts));
    is_cut = true;
    pass_ms(15000);
    p->node->room.stays_empty = true; /* as a node that is full */
    room_follow(p->node);
    replies_within(2000, "GET page", "nil");
    pass_ms(3000);
    p->node->room.stays_empty = false;
    room_follow(p->node);
    is_cut = false;
    pass_ms(15000);
    for (int i = NODES; i--;) talk(clients[i], "EXISTS k page; STRLEN page", ":2 :1000000");
}

/* --------------------------------------------------------------- ask-peers */

static void writes_take_effect_on_a_key_that_is_on_its_way(void **state) {
    (void)state;
    static const char *const rows[][4] = {{"", "GETDEL s", "v", ":-2"},
                                          {"", "GETEX s EX 950", "v", ":9..."},
                                          {"", "PEXPIRE s 950000", ":1", ":9..."},
                                          {"", "PERSIST s", ":1", ":-1"},
                                          {"", "EVAL \"return redis.call('DEL', KEYS[1])\" 1 s", ":1", ":-2"},
                                          {"MULTI; GET s; EXPIRE s 950", "EXEC", "[v :1]", ":9..."},
                                          {"MULTI; DEL s", "EXEC", "[:1]", ":-2"}};
    for (int is_lost = 0; is_lost < 2; is_lost++) {
        for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
            if (is_lost) write_unheard(&d, "SET s v EX 50");
            if (!is_lost) answer(&d, "SET s v EX 50");
            answer(&a, rows[i][0]);
            replies_within(is_lost ? 8 * TRIP_MS : TRIP_MS + 5, rows[i][1], rows[i][2]);
            all_say("TTL s", rows[i][3]);
            answer(&d, "DEL s");
            pass_ms(TRIP_MS + 5);
        }
    }
}

static void a_write_does_not_wait_for_a_key_that_will_not_come(void **state) {
    (void)state;
    talk(&a, "GETDEL other; MULTI; SET s1 v; EXPIRE s1 99; EXEC; INCR s2", "nil +OK +QUEUED +QUEUED [+OK :1] :1");
    replies_within(TRIP_MS + 5, "GETDEL s0", "nil");
    write_unheard(&a, "DEL s1 s2");
    answer(&a, "MULTI; GETDEL s1; GETDEL s2");
    replies_within(TRIP_MS + 5, "EXEC", "[nil nil]");
}

static void mget_asks_for_all_its_keys_in_one_round_trip(void **state) {
    (void)state;
    talk(&a, "SET s0 here", "+OK");
    write_unheard(&d, "MSET s1 a s2 b other c");
    replies_within(TRIP_MS + 5, "MGET s0 s1 s2 s3 s1 other", "[here a b nil a nil]");
    assert_int_equal(stats_of(0).asks_sent, 3 * 2);
}

static void a_large_key_is_told_by_one_far_node(void **state) {
    (void)state;
    char command[3000] = "SET s ";
    uint64_t seed = 1;
    for (size_t i = strlen(command); i + 1 < sizeof command; i++) command[i] = (char)('a' + rng_mix(&seed) % 26);
    write_unheard(&e, command);
    far_bytes = 0;
    replies_within(TRIP_MS + 5, "STRLEN s", ":2993");
    assert_in_range(far_bytes, 1500, 3900);
}

/* -------------------------------------------------- revocations and purges */

static void revocations_and_purges_overtake_a_pull(void **state) {
    (void)state;
    talk(&a, "MSET {x}r v f{x} v; SET page v TAG t; SET soft v TAG u", "+OK +OK +OK");
    pass_ms(TRIP_MS);
    write_unheard(&a, "SET {x}lost v; SET {x}r late; PURGE lost");
    talk(&a, "REVOKE {x}r EX 8; DEL f{x}; PURGE t; PURGE u SOFT; SET fresh v TAG t", ":1 :1 +OK +OK +OK");
    pass_ms(WAY_MS + 35);
    talk(&d, "MGET {x}lost {x}r f{x} page; SET {x}r v; GETLEASE soft 9", "[nil nil nil nil] nil [v :1 ...]");
    talk(&e, "MGET {x}lost {x}r f{x} page; SET {x}r v", "[nil nil nil nil] nil");
    all_say("MGET {x}lost {x}r f{x} page fresh", "[v nil nil nil v]");
    assert_in_range(stats_of(1).express_written, 4, 5); /* with the lost purge, if it was repeated before the pull */
    assert_int_equal(stats_of(2).express_written, 0);
    pass_ms(4000 - WAY_MS - 30);
    talk(&d, "SET {x}r again", "+OK"); /* the copy has the end of the original */
    all_say("GET {x}r", "again");
}

static void no_copy_is_written_or_repeated_on_an_idle_link(void **state) {
    (void)state;
    for (int i = 0; i < 20; i++) {
        talk(&a, text_of("REVOKE k%d EX 99; PURGE t%d", i, i), ":0 +OK");
        pass_ms(3);
    }
    all_say("SET k19 v", "nil");
    assert_int_equal(stats_of(0).express_sent, 40);
    assert_int_equal(stats_of(1).express_written + stats_of(2).express_written, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(waits_follow_the_round_trip_unless_they_are_set, "ask-peers s t 7"),
        FAR(writes_take_effect_on_a_key_that_is_on_its_way, "ask-peers s"),
        FAR(a_write_does_not_wait_for_a_key_that_will_not_come, "ask-peers s"),
        FAR(mget_asks_for_all_its_keys_in_one_round_trip, "ask-peers s"),
        FAR(a_partition_deletes_no_value_that_has_yet_to_cross, ""),
        FAR(a_large_key_is_told_by_one_far_node, "ask-peers s"),
        FAR(revocations_and_purges_overtake_a_pull, "final-deletes f 99"),
        FAR(no_copy_is_written_or_repeated_on_an_idle_link, ""),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
