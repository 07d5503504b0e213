/* The way of a request to its command: turns, keys that are located ahead, refusals, and what is noted on the way. */
#define _GNU_SOURCE
#include "net/frontend/server/pipeline.h"
#include "test/unit/net_home.h"

static struct home *const a = &homes[1];

/* Turns "GET a;GET b;" into arrays of RESP. */
static const char *arrays(const char *lines) {
    static char text[4000];
    char *to = text;
    while (*lines) {
        int words = 1;
        for (const char *at = lines; *at != ';'; at++) words += *at == ' ';
        to += sprintf(to, "*%d\r\n", words);
        for (int len; words--; lines += len + 1) len = (int)strcspn(lines, " ;"), to += sprintf(to, "$%d\r\n%.*s\r\n", len, len, lines);
    }
    return text;
}

TEST(a_call_gets_the_place_of_its_key_if_that_was_noted) {
    static const char query[] = "aabccdde", noted[] = "yyynyyyn";
    struct pipeline p = {0};
    ask(open_home(1, ""), "PING");
    for (size_t i = 0; query[i]; i++)
        if (noted[i] == 'y') pipeline_add(&p, a->session, bytes_of(query + i, 1));
    for (size_t i = 0; query[i]; i++) {
        struct call call = {.argv = (struct bytes[]){bytes_str("x"), bytes_of(query + i, 1), bytes_str("y")}, .argc = 2 + i % 2, .first_shard = 99};
        struct key_ref ref;
        pipeline_take(&p, &call);
        assert_ptr_equal(call.first_key, noted[i] == 'y' ? query + i : NULL);
        if (!call.first_key) continue;
        assert_int_equal(call.first_shard, node_locate(a->node, call.argv[1], &ref));
        assert_int_equal(call.first_ref.hash, ref.hash);
    }
    close_home(a);
}

#define FOUR(text) text text text text

/* The node seems large enough for prefetching, since it goes by the keys of one shard. */
TEST(pipelines_find_their_keys_in_any_database) {
    ask(open_home(1, ""), "EVAL \"for i = 1, 12500 do redis.call('SET', '{a}' .. i, 1) end\" 0");
    ask(a, "%s", arrays("PING;" FOUR("INCR a;INCR a;INCR b;INCR c;INCR a;") "MULTI;INCR a;INCR b;INCR c;PING;EXEC;SELECT 1;INCR a;"));
    ask(a, "%s", arrays("PING;INCR a;INCR a;SELECT 2;INCR a;SELECT 0;INCR b;"));
    assert_null(a->session->names.newest);
    assert_string_equal(ask(a, "INCR a\nINCR b\nINCR c\nSELECT 1\nINCR a\nSELECT 2\nINCR a"), ":14\r\n:7\r\n:6\r\n+OK\r\n:4\r\n+OK\r\n:2\r\n");
    close_home(a);
}

static size_t commands_of_a_turn(int64_t look_us) {
    struct bytes left = bytes_str(FOUR(FOUR(FOUR(FOUR("x\n")))));
    a->look_us = look_us;
    assert_true(resp_client_data(a->client, &left, &a->out));
    return 256 - left.len / 2;
}

TEST(a_turn_takes_5_ms_and_the_clock_is_read_more_often_after_slow_commands) {
    ask(open_home(1, ""), "PING");
    assert_int_equal(commands_of_a_turn(1000), 5 * 16 + 1);
    assert_int_equal(commands_of_a_turn(2500), 2 * 16 + 1);
    assert_int_equal(commands_of_a_turn(2500), 3);
    assert_int_equal(commands_of_a_turn(80), 64);
    assert_int_equal(commands_of_a_turn(80), 256);
    assert_int_equal(a->session->active_us, clock_us);
    close_home(a);
}

TEST(browsers_and_long_requests_without_the_password_are_disconnected) {
    static const char *const cases[][2] = {{"POST / HTTP/1.1\n", "~HTTP is not spoken here~"}, {"Host: x\n", "~HTTP is not spoken here~"},
                                           {"*11\r\n", "~unauthenticated multibulk length~"}};
    for (size_t i = 0; i < COUNT(cases); i++) {
        struct bytes left = bytes_str(cases[i][0]);
        ask(open_home(1, "requirepass x"), "PING");
        a->out.len = 0;
        assert_false(resp_client_data(a->client, &left, &a->out));
        buf_put_byte(&a->out, 0);
        assert_like((char *)a->out.data, cases[i][1]);
        close_home(a);
    }
}

static bool is_over(const void *arg) { return (void)arg, true; }

TEST(requests_that_wait_for_their_turn_are_not_one_long_request) {
    struct buf pings = {0};
    for (int i = 0; i < 2000; i++) buf_put_bytes(&pings, bytes_str("PING\n"));
    struct bytes left = buf_bytes(&pings);
    ask(open_home(1, "requirepass x"), "PING");
    a->session->turn_over = is_over;
    assert_true(resp_client_data(a->client, &left, &a->out));
    assert_int_equal(left.len, pings.len);
    buf_fini(&pings);
    close_home(a);
}

TEST(exec_needs_what_its_commands_need) {
    ask(open_home(1, ""), "SETRANGE k 9999 x\nMULTI\nGET k");
    a->host.loading = true;
    assert_like(ask(a, "EXEC"), "-EXECABORT Transaction discarded because of: LOADING anneal is loading the dataset in memory\r\n");
    a->host.loading = false;
    ask(a, "MULTI\nSET l v");
    room_set(a->node, 1, ROOM_NOEVICTION);
    assert_like(ask(a, "EXEC"), "-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.\r\n");
    assert_like(ask(a, "HLEN k\nINFO commandstats"), "~cmdstat_hlen:calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1\r\n~");
    close_home(a);
}

static const char *retried(void) {
    a->out.len = 0;
    resp_speak(false); /* another client was served in between */
    assert_true(request_retry(a->session, &a->out));
    buf_put_byte(&a->out, 0);
    return (char *)a->out.data;
}

TEST(a_waiting_command_ends_in_its_protocol_even_if_the_node_is_full) {
    ask(open_home(1, ""), "HELLO 3\nSELECT 1\nSETRANGE k 9999 x\nBLMOVE from to LEFT LEFT 1");
    room_set(a->node, 1, ROOM_NOEVICTION);
    clock_us += 1000000;
    assert_string_equal(retried(), "_\r\n");
    assert_null(a->session->names.newest);
    ask(a, "BLPOP l 0");
    assert_true(wait_unblock(a->session, true));
    assert_like(retried(), "-UNBLOCKED ~");
    assert_int_equal(info(a, "total_error_replies"), 1);
    close_home(a);
}

TEST(all_keys_of_a_long_command_count_as_used_unless_it_fails) {
    size_t count;
    ask(open_home(1, ""), "PING");
    worker_tick(&a->worker);
    ask(a, "MGET a b c d e f g h i j k l\nINCRBY m x");
    struct hot_key *keys = hotkeys_top(&a->host, NULL, 20, &count);
    assert_int_equal(count, 12);
    hotkeys_free(keys, count);
    close_home(a);
}

TEST(a_big_number_is_a_string_in_resp2) {
    struct buf out = {0};
    resp_speak(true), resp_big_number(&out, "12");
    resp_speak(false), resp_big_number(&out, "12");
    assert_true(bytes_equal(buf_bytes(&out), bytes_str("(12\r\n$2\r\n12\r\n")));
    buf_fini(&out);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_call_gets_the_place_of_its_key_if_that_was_noted),
        cmocka_unit_test(pipelines_find_their_keys_in_any_database),
        cmocka_unit_test(a_turn_takes_5_ms_and_the_clock_is_read_more_often_after_slow_commands),
        cmocka_unit_test(browsers_and_long_requests_without_the_password_are_disconnected),
        cmocka_unit_test(requests_that_wait_for_their_turn_are_not_one_long_request),
        cmocka_unit_test(exec_needs_what_its_commands_need),
        cmocka_unit_test(a_waiting_command_ends_in_its_protocol_even_if_the_node_is_full),
        cmocka_unit_test(all_keys_of_a_long_command_count_as_used_unless_it_fails),
        cmocka_unit_test(a_big_number_is_a_string_in_resp2),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
