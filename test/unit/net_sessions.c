/* What session libraries do across regions: logins of several writes, misses on a shared connection, and logouts on a bad network. */
#include "test/unit/net_far.h"

#include "test/unit/captured_log.h"

/* All replies that the client a gets in so much time. */
static void replies_in(int ms, const char *commands, const char *want) {
    char all[4096] = "";
    for (const char *got = answer(&a, commands); ms >= 0; ms--, got = answer(&a, "")) {
        snprintf(all + strlen(all), sizeof all - strlen(all), "%s%s", *all && *got ? " " : "", got);
        pass_ms(1);
    }
    expect(commands, all, want);
}

/* ------------------------------------------------------------- asked keys */

static void an_asked_key_has_the_write_behind_the_one_that_arrives_meanwhile(void **state) {
    (void)state;
    static const char *const rows[][4] = {{"SET s nobody NX EX 99", "SET s anna EX 99", "GET s", "anna"},
                                          {"HSET s a 1", "HSET s b 2", "HMGET s a b", "[1 2]"},
                                          {"HSET s a 1 b 2", "HDEL s a", "HMGET s a b", "[nil 2]"},
                                          {"SET s v EX 950", "EXPIRE s 55", "TTL s", ":5..."},
                                          {"INCR s", "INCRBY s 5", "GET s", "6"},
                                          {"RPUSH s a b", "LPOP s; RPUSH s c", "LRANGE s 0 -1", "[b c]"},
                                          {"SET s nobody", "SET s anna", "GETDEL s", "anna"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        answer(&d, rows[i][0]);
        pass_ms(15);
        write_unheard(&d, rows[i][1]);
        replies_within(strcmp(rows[i][2], "GETDEL s") ? TRIP_MS + 5 : 10 * TRIP_MS, rows[i][2], rows[i][3]);
        answer(&d, "DEL s");
        all_say("EXISTS s", ":0");
    }
}

static void a_key_that_a_peer_has_just_created_is_asked_for_once(void **state) {
    (void)state;
    answer(&d, "MSET s1 nobody s2 bert s3 cleo other v");
    pass_ms(WAY_MS + 30);
    write_unheard(&d, "SET s1 anna");
    talk(&a, "GET other; GET s2", "v");
    replies_in(TRIP_MS + 5, "GET s1", "bert anna");
    talk(&a, "GET s2", "bert");
    pass_ms(2000);
    talk(&a, "GET s3", "cleo");
    static const char *const saves[] = {"SET s3 dora", "SETEX s3 99 dora", "SETEX s3 99 dora",
                                        "SETEX s3 99 x; SETEX s2 99 x; SETEX s3 99 dora"};
    for (size_t i = 0; i < 2 * sizeof saves / sizeof *saves; i++) {
        answer(i % 2 ? &d : &e, saves[i / 2]);
        pass_ms(WAY_MS + 30);
        talk(&a, "GET s3", "dora");
    }
}

static void the_writers_answer_counts_although_another_comes_first(void **state) {
    (void)state;
    write_unheard(&e, "SET s nobody");
    sites[2].cannot_reach[1] = true;
    sites[2].late_ms = 20;
    answer(&e, "SET s anna");
    replies_within(TRIP_MS + 25, "GET s", "anna");
    sites[2].cannot_reach[0] = true;
    talk(&a, "CONFIG SET ask-peers \"s 300\"", "+OK");
    replies_within(305, "GET s", "nobody");
}

static void a_write_here_is_merged_with_the_answer(void **state) {
    (void)state;
    write_unheard(&d, "HSET s far 1 both old");
    talk(&a, "HMGET s far near both", "");
    talk(&b, "HSET s near 2 both new", ":2");
    replies_within(TRIP_MS + 5, "", "[1 2 new]");
}

static void commands_that_change_a_session_ask_for_it(void **state) {
    (void)state;
    static const char *const rows[][5] = {{"HSET s a 1", "RENAME s s2", "+OK", "EXISTS s; HGET s2 a", ":0 1"},
                                          {"HSET s a 1", "RENAMENX s s2", ":1", "EXISTS s; HGET s2 a", ":0 1"},
                                          {"SET s v", "COPY s s2", ":1", "MGET s s2", "[v v]"},
                                          {"SET s v", "SET s w XX", "+OK", "GET s", "w"},
                                          {"SET s v", "DEL s", ":1", "GET s", "nil"},
                                          {"HSET s a 1 b 2", "HDEL s a", ":1", "HKEYS s", "[b]"},
                                          {"SADD s a b", "SREM s a", ":1", "SMEMBERS s", "[b]"},
                                          {"ZADD s 1 a 2 b", "ZREM s a", ":1", "ZRANGE s 0 -1", "[b]"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        write_unheard(&d, rows[i][0]);
        replies_within(10 * TRIP_MS, rows[i][1], rows[i][2]);
        all_say(rows[i][3], rows[i][4]);
        answer(&d, "FLUSHALL");
        pass_ms(TRIP_MS);
    }
}

static void a_login_and_a_final_logout_wait_for_no_peer(void **state) {
    (void)state;
    talk(&a, "SET s1 v NX; HSET s2 a 1; RENAME s2 s3; DEL s4", "+OK :1 +OK :0");
}

static void a_session_that_was_read_from_a_peer_stays_whole_when_it_is_saved(void **state) {
    (void)state;
    write_unheard(&d, "HSET s created 1 seen 1");
    replies_within(TRIP_MS + 5, "HLEN s", ":2");
    replies_within(10 * TRIP_MS, "HSET s seen 2; HMGET s created seen", ":0 [1 2]");
}

/* ------------------------------------------------------ misses that overlap */

static void the_misses_of_a_pipeline_take_one_round_trip(void **state) {
    (void)state;
    write_unheard(&d, "SET s2 two; SELECT 1; SET s2 other");
    replies_in(TRIP_MS + 5,
               "GET s1; GET s2; EXPIRE s3 9; SET s4 v; GET s4; MULTI; GET s5; INCR s6; EXEC; MGET s7 s2; SELECT 1; GET s2; "
               "EVAL \"return 7\" 1 s8",
               "nil two :0 +OK v +OK +QUEUED +QUEUED [nil :1] [nil two] +OK other :7");
    assert_int_equal(stats_of(0).asks_sent, 9 * 2);
    assert_null(a.session->lookahead);
}

static void a_later_read_gets_no_answer_from_before_it_arrived(void **state) {
    (void)state;
    talk(&a, "GET s0; GET s", "");
    pass_ms(WAY_MS + 5);
    write_unheard(&d, "SET s anna");
    replies_in(TRIP_MS + 5, "GET s", "nil nil anna");
}

static void evicted_values_are_fetched_together_also_behind_a_wait(void **state) {
    (void)state;
    talk(&a, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru", "+OK");
    for (int i = 0; i < 3; i++) talk(&d, text_of("SET k%d %s", i, zeros(100)), "+OK");
    pass_ms(3000);
    p->node->room.stays_empty = true;
    room_follow(p->node);
    evict_all();
    replies_in(TRIP_MS + 15, "STRLEN k0; STRLEN k1; APPEND k2 x", ":100 :100 :101");
    assert_true(p->host.key_waits);
    pass_ms(3000);
    evict_all();
    replies_in(TRIP_MS + 25, "SET x 1; WAIT 2 0; STRLEN k1", "+OK :2 :100");
}

static void a_long_pipeline_has_a_bounded_number_of_questions(void **state) {
    (void)state;
    for (int i = 0; i < 1500; i++) answer(&a, "GET s");
    pass_ms(1);
    assert_int_equal(stats_of(0).asks_sent, 2 * 1025);
}

static void no_key_is_asked_for_that_the_user_may_not_read(void **state) {
    (void)state;
    talk(&a, "ACL SETUSER default resetkeys ~s1", "+OK");
    replies_in(TRIP_MS + 5, "GET s1; GET s2", "nil -NOPERM...");
    assert_int_equal(stats_of(0).asks_sent, 2);
}

static void waits_show_in_slowlog_and_latency(void **state) {
    (void)state;
    talk(&a, "CONFIG SET latency-monitor-threshold 100", "+OK");
    replies_in(TRIP_MS + 5, "GET s1; GET s2; GET other", "nil nil nil");
    talk(&a, "SLOWLOG LEN", ":2");
    assert_non_null(strstr(answer(&a, "SLOWLOG GET 1"), "000 [GET s2]"));
    assert_non_null(strstr(answer(&a, "LATENCY LATEST"), "key-wait"));
    assert_int_equal(p->host.key_waits, 2);
    assert_in_range(p->host.key_wait_time / 1000, 2 * TRIP_MS, 2 * TRIP_MS + 10);
}

/* ------------------------------------------------------------------- links */

static void a_logout_crosses_after_the_connections_of_one_direction_have_died(void **state) {
    (void)state;
    talk(&a, "SET s v", "+OK");
    pass_ms(3000);
    for (int link = 0; link < 16; link++) sites[0].links[link].is_dead = true;
    talk(&a, "DEL s", ":1");
    pass_ms(9000);
    talk(&d, "GET s", "nil");
    talk(&e, "GET s", "nil");
}

static void a_member_that_is_only_heard_of_is_shown_so_and_not_waited_for(void **state) {
    (void)state;
    capture_log(LOG_VERBOSE);
    sites[2].cannot_reach[0] = true;
    pass_ms(30000);
    assert_non_null(strstr(answer(&a, "INFO replication"), "address=n2:1,state=up,link=down"));
    assert_non_null(strstr(logged(), "at n2:1 is alive, but has no direct link"));
    replies_within(TRIP_MS + 5, "GET s", "nil");
    replies_within(TRIP_MS + 5, "PUBSUB NUMSUB x", "[x :0]");
    sites[2].cannot_reach[0] = false;
    pass_ms(3000);
    assert_null(strstr(answer(&a, "INFO replication"), "link=down"));
    assert_non_null(strstr(logged(), "at n2:1 has a direct link"));
}

static void a_question_ends_when_the_links_of_its_members_do(void **state) {
    (void)state;
    is_cut = true;
    replies_within(20000, "GET s", "nil");
}

/* ----------------------------------------------------------------- logouts */

static void a_logout_overtakes_the_pull_of_a_neighbour(void **state) {
    (void)state;
    talk(&d, "SET {x}s v", "+OK");
    pass_ms(TRIP_MS);
    is_cut = sites[1].cannot_reach[2] = sites[2].cannot_reach[1] = true;
    talk(&d, "SET {x}lost v", "+OK");
    pass_ms(30);
    sites[1].cannot_reach[2] = false;
    talk(&d, "REVOKE {x}s EX 99", ":1");
    pass_ms(60);
    talk(&e, "MGET {x}lost {x}s", "[nil nil]");
}

static void wait_counts_the_region_with_the_fewest_copies(void **state) {
    (void)state;
    is_cut = true;
    talk(&d, "SET k v; WAIT 1 500 REGION EACH", "+OK");
    pass_ms(499);
    talk(&d, "", "");
    pass_ms(15000);
    talk(&d, "WAIT 1 1; WAIT 0 1 REGION EACH; WAIT 1 0 REGION EACH", ":0 :1 :0");
    is_cut = false;
    pass_ms(15000);
    talk(&d, "WAIT 0 1; WAIT 0 1 REGION ANY", ":1 :2 -ERR syntax error");
    replies_in(TRIP_MS + 15, "SET k w; WAIT 1 0 REGION EACH", "+OK :1");
}

static void the_doctor_names_revoked_keys_that_are_written_long_after_their_logout(void **state) {
    (void)state;
    talk(&a, "DEL sess:7", ":0");
    for (int is_late = 0; is_late < 2; is_late++) {
        for (int i = 0; i < 5; i++) {
            assert_null(strstr(answer(&a, "ANNEAL DOCTOR"), "revoked_writes"));
            talk(&a, "SET sess:7 v; GET sess:7", "nil nil");
        }
        pass_ms(5000);
    }
    assert_int_equal(p->host.revoked_writes, 10);
    assert_non_null(strstr(answer(&a, "ANNEAL DOCTOR"), "revoked keys like sess:* in"));
    mono_us += INT64_C(601000000);
    assert_null(strstr(answer(&a, "ANNEAL DOCTOR"), "revoked_writes"));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(an_asked_key_has_the_write_behind_the_one_that_arrives_meanwhile, "ask-peers s"),
        FAR(a_key_that_a_peer_has_just_created_is_asked_for_once, "ask-peers s"),
        FAR(the_writers_answer_counts_although_another_comes_first, "ask-peers s"),
        FAR(a_write_here_is_merged_with_the_answer, "ask-peers s"),
        FAR(commands_that_change_a_session_ask_for_it, "ask-peers s"),
        FAR(a_login_and_a_final_logout_wait_for_no_peer, "ask-peers s\nfinal-deletes s 99"),
        FAR(a_session_that_was_read_from_a_peer_stays_whole_when_it_is_saved, "ask-peers s"),
        FAR(the_misses_of_a_pipeline_take_one_round_trip, "ask-peers s"),
        FAR(a_later_read_gets_no_answer_from_before_it_arrived, "ask-peers s"),
        FAR(evicted_values_are_fetched_together_also_behind_a_wait, ""),
        FAR(a_long_pipeline_has_a_bounded_number_of_questions, "ask-peers s"),
        FAR(no_key_is_asked_for_that_the_user_may_not_read, "ask-peers s"),
        FAR(waits_show_in_slowlog_and_latency, "ask-peers s"),
        FAR(a_logout_crosses_after_the_connections_of_one_direction_have_died, ""),
        FAR(a_member_that_is_only_heard_of_is_shown_so_and_not_waited_for, "ask-peers s"),
        FAR(a_question_ends_when_the_links_of_its_members_do, "ask-peers s 60000"),
        FAR(a_logout_overtakes_the_pull_of_a_neighbour, ""),
        FAR(wait_counts_the_region_with_the_fewest_copies, ""),
        FAR(the_doctor_names_revoked_keys_that_are_written_long_after_their_logout, "final-deletes sess: 9999"),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
