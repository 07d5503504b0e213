/* Commands and options of operators: what they say of memory, latency and clients, and what a full node still does. */
#include "net/engine/command.h"
#include "net/frontend/http/history.h"
#include "test/unit/net_place.h"

static struct place_to_be *p;
static struct client c;

static int begin(void **state) {
    (void)state;
    look_us = 0;
    p = open_place("");
    c = connect(p);
    return 0;
}

static int end(void **state) {
    (void)state;
    hang_up(&c);
    close_place(p);
    return 0;
}

static bool tells(const char *lines, const char *words) {
    assert_true(send(&c, lines));
    buf_put_byte(&c.out, 0);
    c.out.len = 0;
    return strstr((char *)c.out.data, words);
}

static void let_pass(int64_t us) {
    mono_us += us;
    gossip_step(p->node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, now(NULL));
}

static void the_memory_doctor_warns_near_the_limit(void **state) {
    (void)state;
    assert_true(tells("MEMORY DOCTOR\r\n", "less than 5 MB"));
    assert_true(tells("SETRANGE k 6000000 x\r\nCONFIG SET maxmemory 100mb\r\nMEMORY DOCTOR\r\n", "Nothing is wrong"));
    assert_true(tells("CONFIG SET maxmemory 6000000\r\nMEMORY DOCTOR\r\n", "95 % of maxmemory"));
}

static void a_full_node_runs_only_scripts_that_allow_it(void **state) {
    (void)state;
    says(&c, "SETRANGE k 999999 x\r\nCONFIG SET maxmemory 1000\r\n", ":1000000\r\n+OK\r\n");
    assert_true(tells("EVAL \"#!lua\\nreturn redis.call('INCR', 'n')\" 0\r\n", "-OOM allow-oom"));
    assert_true(tells("EVAL \"return redis.call('INCR', 'n')\" 0\r\n", "-OOM"));
    says(&c, "EVAL \"#!lua flags=allow-oom\\nreturn redis.call('INCR', 'n')\" 0\r\n", ":1\r\n");
}

static void a_node_that_finds_nothing_to_evict_says_so(void **state) {
    (void)state;
    says(&c, "SETRANGE k 999999 x\r\nCONFIG SET maxmemory 1000 maxmemory-policy volatile-lru\r\n", ":1000000\r\n+OK\r\n");
    for (int i = 0; i < 5; i++) {
        let_pass(1000000);
        assert_true(tells("SET a 1\r\n", "-OOM"));
    }
    assert_true(tells("INFO memory\r\n", "maxmemory_short:1"));
}

static void keys_of_all_databases_are_evicted(void **state) {
    (void)state;
    says(&c, "SELECT 3\r\nEVAL \"for n = 1, 500 do redis.call('SETRANGE', n, 4000, 'x') end\" 0\r\n", "+OK\r\n$-1\r\n");
    says(&c, "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-random\r\n", "+OK\r\n");
    let_pass(1000000);
    says(&c, "SET a 1\r\n", "+OK\r\n");
    while (room_shrinks(p->node)) { /* a lowered limit is reached in steps */
        room_shrink(p->node);
        room_follow(p->node);
    }
    assert_in_range(node_database_counts(p->node, 3).keys, 50, 260);
}

static void a_command_of_one_millisecond_is_in_the_graph(void **state) {
    (void)state;
    says(&c, "CONFIG SET latency-monitor-threshold 1\r\n", "+OK\r\n");
    look_us = 1000;
    says(&c, "KEYS *\r\n", "*0\r\n");
    look_us = 0;
    mono_us += 7000000;
    assert_true(tells("LATENCY GRAPH command\r\n", "from 7 to 7 seconds ago"));
}

static void the_curves_of_the_page_have_the_latency_of_commands(void **state) {
    struct history *history = history_new(&p->host);
    struct buf text = {0};
    (void)state;
    look_us = 1000;
    says(&c, "KEYS *\r\n", "*0\r\n");
    history_tick(history, mono_us);
    history_put(history, 0, &text);
    buf_put_byte(&text, 0);
    unsigned p99_us;
    assert_int_equal(sscanf(strrchr((char *)text.data, ','), ",%u]", &p99_us), 1);
    assert_in_range(p99_us, 1000, 2100);
    buf_fini(&text);
    history_free(history);
}

static void names_types_and_limits_of_clients(void **state) {
    (void)state;
    says(&c, "CLIENT SETNAME !~\r\nCLIENT GETNAME\r\n", "+OK\r\n$2\r\n!~\r\n");
    says(&c, "CLIENT LIST TYPE slave\r\nCLIENT LIST TYPE other\r\n", "$0\r\n\r\n-ERR Unknown client type 'other'\r\n");
    says(&c, "CONFIG SET client-output-buffer-limit 'pubsub 9mb 1mb 7'\r\n", "+OK\r\n");
    assert_int_equal(p->host.out_limits[1].soft_ms, 7000);
}

static void a_node_that_starts_over_forgets_that_databases_were_swapped(void **state) {
    (void)state;
    says(&c, "SWAPDB 0 1\r\n", "+OK\r\n");
    gossip_declared_gone(p->node->gossip, gossip_self(p->node->gossip));
    assert_int_equal(databases_order(&p->node->databases).stored[0], 0);
}

static void libraries_are_restored_only_if_they_fit_to_the_others(void **state) {
    struct buf request = {0};
    (void)state;
    says(&c, "FUNCTION LOAD \"#!lua name=one\\nredis.register_function('f', function() return 1 end)\"\r\n", "$3\r\none\r\n");
    assert_true(send(&c, "FUNCTION DUMP\r\n"));
    buf_put_str(&request, "*3\r\n$8\r\nFUNCTION\r\n$7\r\nRESTORE\r\n");
    buf_put_bytes(&request, buf_bytes(&c.out));
    c.out.len = 0;
    buf_put_bytes(&c.query, buf_bytes(&request));
    says(&c, "", "-ERR Library one already exists\r\n");
    request.data[1] = '4';
    buf_put_bytes(&c.query, buf_bytes(&request));
    says(&c, "$7\r\nREPLACE\r\n", "+OK\r\n");
    buf_fini(&request);
}

int main(void) {
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(the_memory_doctor_warns_near_the_limit),
        TEST(a_full_node_runs_only_scripts_that_allow_it),
        TEST(a_node_that_finds_nothing_to_evict_says_so),
        TEST(keys_of_all_databases_are_evicted),
        TEST(a_command_of_one_millisecond_is_in_the_graph),
        TEST(the_curves_of_the_page_have_the_latency_of_commands),
        TEST(names_types_and_limits_of_clients),
        TEST(a_node_that_starts_over_forgets_that_databases_were_swapped),
        TEST(libraries_are_restored_only_if_they_fit_to_the_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
