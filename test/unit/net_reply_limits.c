/* Replies are held to maxmemory-clients while they are made, and both limits of memory may be percentages. */
#define _GNU_SOURCE
#include "persist/rdb/value.h"
#include "test/unit/net_home.h"

#define REFUSED "-ERR the reply would exceed maxmemory-clients\r\n"
#define LIMIT (1U << 20)

static struct home *h;

static int open_filled(void **state) {
    (void)state;
    h = open_home(1, "maxmemory-clients 1mb\nscript-memory-max 4mb");
    ask(h, "SETRANGE page 399999 x\nSETRANGE huge 4999999 x");
    ask(h, "EVAL \"for i = 1, 150 do local v = ('x'):rep(9000) .. i redis.call('RPUSH', 'list', v) redis.call('HSET', 'hash', i, v) "
           "redis.call('ZADD', 'ranks', i, v) redis.call('XADD', 'stream', '*', 'f', v) redis.call('SET', v, 1) end\" 0");
    return 0;
}

static int close_filled(void **state) { return (void)state, close_home(h), 0; }

static const char *last_words(const char *command) {
    struct bytes left = bytes_str(command);
    h->out.len = 0;
    assert_false(resp_client_data(h->client, &left, &h->out));
    h->session->closing = false;
    buf_put_byte(&h->out, 0);
    return (char *)h->out.data;
}

static void reads_are_refused_and_the_connection_goes_on(void **state) {
    (void)state;
    static const char *const reads[] = {"GET huge",
                                        "MGET page page page",
                                        "LRANGE list 0 -1",
                                        "HGETALL hash",
                                        "HSCAN hash 0 COUNT 999",
                                        "ZRANGE ranks 0 -1 WITHSCORES",
                                        "ZRANDMEMBER ranks -999",
                                        "XRANGE stream - +",
                                        "XREAD STREAMS stream 0",
                                        "SORT list ALPHA",
                                        "KEYS *",
                                        "EVAL \"local v = redis.call('GET', 'page') return {v, v, v}\" 0",
                                        "EVAL \"local v = {ok = ('x'):rep(4e5)} return {v, v, v}\" 0",
                                        "EVAL \"local t = {} for i = 1, 60 do t = {t, t} end return t\" 0"};
    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        assert_string_equal(ask(h, "PING\n%s\nPING", reads[i]), "+PONG\r\n" REFUSED "+PONG\r\n");
        assert_true(h->out.cap < LIMIT / 2);
        assert_int_equal(h->host.quota.bytes, 0);
    }
    assert_int_equal(info(h, "replies_refused"), sizeof reads / sizeof *reads);
    assert_like(ask(h, "MGET page page"), "*2\r\n$400000\r\n");
    assert_like(ask(h, "CLIENT NO-EVICT ON\nGET huge"), "+OK\r\n$5000000\r\n");
}

static void a_transaction_is_done_as_a_whole(void **state) {
    (void)state;
    ask(h, "MULTI\nINCR n\nGET huge\nHGETDEL hash FIELDS 3 1 2 3\nINFO\nEVAL \"return redis.call('INCR', 'n')\" 0\nLPOP list 150\nINCR n");
    assert_string_equal(last_words("EXEC\n"), "-ERR the transaction was done, but its replies exceed maxmemory-clients\r\n");
    assert_string_equal(ask(h, "GET n\nHLEN hash\nLLEN list"), "$1\r\n3\r\n:147\r\n:0\r\n");
    assert_string_equal(last_words("GETDEL huge\n"), "-ERR the command was done, but its reply exceeds maxmemory-clients\r\n");
}

static void other_clients_take_the_room_of_long_reads_only(void **state) {
    (void)state;
    h->host.quota.bytes = LIMIT + QUOTA_OVERDRAFT_BYTES;
    assert_string_equal(ask(h, "GET page"), REFUSED);
    assert_int_equal(h->host.quota.shortages, 1);
    assert_like(ask(h, "LINDEX list 0"), "$9001\r\n~");
    assert_like(ask(h, "LPOP list 10"), "*10\r\n~");
    assert_string_equal(ask(h, "EVAL \"return #redis.call('GET', 'page')\" 0"), ":400000\r\n");
    assert_like(ask(h, "EVAL \"return #redis.call('GET', 'huge')\" 0"), "-ERR the reply would exceed script-memory-max~");
}

static void working_memory_must_fit_too(void **state) {
    (void)state;
    static const char *const commands[] = {"SORT set LIMIT 0 1",
                                           "SUNIONSTORE to set set",
                                           "ZUNION 2 set set",
                                           "DUMP huge",
                                           "LCS page s LEN",
                                           "SORT list BY none GET # GET # GET # STORE to",
                                           "ZRANGESTORE to places 0 -1",
                                           "GEOSEARCH places FROMLONLAT 1 1 BYRADIUS 9 km COUNT 1",
                                           "GEORADIUS places 1 1 9 km STORE to"};
    ask(h, "EVAL \"for i = 1, 130000 do redis.call('GEOADD', 'places', 1, 1, i) end\" 0");
    ask(h, "SET s short\nEVAL \"for i = 1, 60000 do redis.call('SADD', 'set', i) end\" 0");
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        assert_like(ask(h, "%s\nEXISTS to", commands[i]), "-ERR the working memory~clients\r\n:0\r\n");
        assert_int_equal(h->host.quota.bytes, 0);
    }
    assert_like(ask(h, "SINTERCARD 2 set set\nMULTI\nSUNIONSTORE to set set\nEXEC"), ":60000\r\n~*1\r\n:60000\r\n");
    assert_int_equal(h->host.quota.bytes, 0);
}

static void a_short_dump_of_many_items_must_fit_when_it_is_read(void **state) {
    (void)state;
    struct buf dump = {0}, query = {0};
    buf_put(&dump, "\x01\x80\x00\x02\x00\x00", 6); /* a list of 131,072 items */
    for (int i = 0; i < 1 << 17; i++) buf_put_str(&dump, "\x01x");
    rdb_end(&dump, RDB_OF_REDIS_7_0);
    buf_put_str(&query, "*4\r\n$7\r\nRESTORE\r\n$2\r\nto\r\n$1\r\n0\r\n");
    resp_bulk(&query, buf_bytes(&dump));
    h->out.len = 0;
    assert_true(resp_client_data(h->client, &(struct bytes){query.data, query.len}, &h->out));
    buf_put_byte(&h->out, 0);
    assert_like((char *)h->out.data, "-ERR the working memory~clients\r\n");
    assert_string_equal(ask(h, "EXISTS to"), ":0\r\n");
    assert_int_equal(h->host.quota.bytes, 0);
    buf_fini(&dump);
    buf_fini(&query);
}

static void tracked_keys_and_scripts_take_a_share_at_most(void **state) {
    (void)state;
    ask(h, "HELLO 3\nCLIENT TRACKING ON");
    for (int i = 0; i < 900; i++) ask(h, "GET %03000d", i);
    assert_in_range(h->host.quota.bytes, LIMIT / 5, LIMIT / 3);
    ask(h, "CLIENT TRACKING OFF");
    for (int i = 0; i < 900; i++) ask(h, "EVAL --%03000d 0", i);
    assert_in_range(h->host.quota.bytes, LIMIT / 9, LIMIT / 8);
    ask(h, "SCRIPT FLUSH");
    assert_int_equal(h->host.quota.bytes, 0);
}

static uint64_t a_gigabyte(void) { return 1000000000; }

static void limits_may_be_percentages(void **state) {
    (void)state;
    struct buf file = {0};
    config_know_memory(h->config, a_gigabyte);
    ask(h, "CONFIG SET maxmemory-clients 10%%");
    assert_int_equal(config_integer(h->config, OPTION_MAXMEMORY_CLIENTS), 0);
    assert_like(ask(h, "CONFIG SET maxmemory 75%%\nCONFIG GET maxmemory\nCONFIG GET maxmemory-clients"), "+OK~\n750000000\r~\n10%\r\n");
    assert_int_equal(config_integer(h->config, OPTION_MAXMEMORY_CLIENTS), 75000000);
    config_rewrite(h->config, "file", bytes_str("maxmemory 1gb\n"), &file);
    buf_put_byte(&file, 0);
    assert_like((char *)file.data, "maxmemory 75%\nmaxmemory-clients 10%\n~");
    buf_fini(&file);
    ask(h, "CONFIG SET maxmemory 1000");
    assert_int_equal(config_integer(h->config, OPTION_MAXMEMORY_CLIENTS), 128 << 10);
    const char *wrong[] = {"maxmemory 101%", "maxmemory -1%", "maxmemory %", "maxmemory 5%%", "maxmemory ''", "proto-max-bulk-len 5%"};
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) assert_like(ask(h, "CONFIG SET %s", wrong[i]), "-ERR~");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(reads_are_refused_and_the_connection_goes_on, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(a_transaction_is_done_as_a_whole, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(other_clients_take_the_room_of_long_reads_only, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(a_short_dump_of_many_items_must_fit_when_it_is_read, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(working_memory_must_fit_too, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(tracked_keys_and_scripts_take_a_share_at_most, open_filled, close_filled),
        cmocka_unit_test_setup_teardown(limits_may_be_percentages, open_filled, close_filled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
