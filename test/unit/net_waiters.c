/* Clients that wait for items in keys, without sockets: who is served, and when. */
#include <stdio.h>

#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "net/frontend/server/request.h"
#include "test/unit/net_says.h"

enum { CLIENTS = 4 };

static struct config *config;
static struct host host;
static struct worker worker;
static struct client {
    struct session *session;
    struct resp_client *resp;
    struct buf out;
} clients[CLIENTS];

static int open_host(void **state) {
    start(state);
    config = config_new(option_table, OPTION_COUNT);
    host_init(&host, n, config, NULL);
    worker_init(&worker, &host);
    for (uint64_t i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.session = session_new(&worker, i + 1, "127.0.0.1:4000", "127.0.0.1:6379", true, &clients[i].out)};
        clients[i].resp = resp_client_new(clients[i].session);
    }
    return 0;
}

static void hang_up(int who) {
    resp_client_free(clients[who].resp);
    session_free(clients[who].session);
    buf_fini(&clients[who].out);
    clients[who].session = NULL;
}

static int close_host(void **state) {
    for (int i = 0; i < CLIENTS; i++)
        if (clients[i].session) hang_up(i);
    worker_fini(&worker);
    host_fini(&host);
    config_free(config);
    return stop(state);
}

static void hears(int who, const char *want) {
    buf_put_byte(&clients[who].out, 0);
    assert_string_equal((char *)clients[who].out.data, want);
    clients[who].out.len = 0;
}

static void sends(int who, const char *line) {
    char text[200];
    struct bytes query = bytes_of(text, (size_t)snprintf(text, sizeof text, "%s\r\n", line));
    assert_true(resp_client_data(clients[who].resp, &query, &clients[who].out));
}

/* Sends a command that has to wait. */
static void waits(int who, const char *line) {
    sends(who, line);
    hears(who, "");
    assert_true(clients[who].session->wait.parked);
}

/* What the thread does when it is woken. */
static void serve(void) {
    for (struct session *s; (s = worker_next_ready(&worker));)
        for (int i = 0; i < CLIENTS; i++)
            if (clients[i].session == s) request_retry(s, &clients[i].out);
}

#define ITEM(key, item) "*2\r\n$1\r\n" key "\r\n$1\r\n" item "\r\n"
#define NO_ITEM "*-1\r\n"

static void they_are_served_in_the_order_in_which_they_began(void **state) {
    (void)state;
    waits(0, "BLPOP k l 0");
    waits(1, "BRPOP k 0");
    waits(2, "BLPOP l k 0");
    says(n, "RPUSH k a b", ":2\r\n");
    serve();
    hears(0, ITEM("k", "a"));
    hears(1, ITEM("k", "b"));
    hears(2, "");
    waits(0, "BLPOP k 0");
    says(n, "RPUSH k c", ":1\r\n");
    serve();
    hears(2, ITEM("k", "c"));
    hears(0, "");
    says(n, "RPUSH k d e", ":2\r\n");
    serve();
    hears(0, ITEM("k", "d"));
    says(n, "LRANGE k 0 -1", "*1\r\n$1\r\ne\r\n");
}

static void nobody_overtakes_a_client_that_was_woken(void **state) {
    (void)state;
    waits(0, "BLPOP k 0");
    says(n, "RPUSH k a", ":1\r\n");
    waits(1, "BLPOP k 0");
    serve();
    hears(0, ITEM("k", "a"));
    hears(1, "");
}

static void whoever_goes_passes_the_item_on(void **state) {
    (void)state;
    waits(0, "BLPOP k 0");
    waits(1, "BLPOP k 1");
    waits(2, "BLPOP k 0");
    says(n, "RPUSH k a", ":1\r\n");
    hang_up(0);
    wall_ms += 2000; /* the second one's time is over, too, but there is an item */
    serve();
    hears(1, ITEM("k", "a"));
    says(n, "RPUSH k b", ":1\r\n");
    serve();
    hears(2, ITEM("k", "b"));
}

static void after_the_timeout_there_is_a_null(void **state) {
    (void)state;
    waits(0, "BLPOP k 1.5");
    waits(1, "BLMOVE k l LEFT LEFT 1.5");
    wall_ms += 1499;
    assert_false(request_retry(clients[0].session, &clients[0].out));
    wall_ms += 1;
    for (int i = 0; i < 2; i++) {
        assert_true(request_retry(clients[i].session, &clients[i].out));
        hears(i, NO_ITEM);
    }
    says(n, "RPUSH k a", ":1\r\n");
    serve();
    says(n, "LLEN k", ":1\r\n");
}

static void each_type_has_its_own_queue(void **state) {
    (void)state;
    waits(0, "BLPOP k 0");
    waits(1, "BZPOPMAX k 0");
    waits(2, "BZMPOP 0 2 l k MIN COUNT 2");
    says(n, "ZADD k 1 a", ":1\r\n");
    serve();
    hears(0, "");
    hears(1, "*3\r\n$1\r\nk\r\n$1\r\na\r\n$1\r\n1\r\n");
    says(n, "ZADD k 1 a 2 b 3 c", ":3\r\n");
    serve();
    hears(2, "*2\r\n$1\r\nk\r\n*2\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n*2\r\n$1\r\nb\r\n$1\r\n2\r\n");
    says(n, "DEL k", ":1\r\n");
    says(n, "SADD k a", ":1\r\n");
    says(n, "DEL k", ":1\r\n");
    says(n, "LPUSH k a", ":1\r\n");
    serve();
    hears(0, ITEM("k", "a"));
}

static void an_item_that_moves_wakes_the_next(void **state) {
    (void)state;
    waits(0, "BLPOP c 0");
    waits(1, "BRPOPLPUSH b c 0");
    waits(2, "BLMOVE a b LEFT LEFT 0");
    says(n, "RPUSH x i", ":1\r\n");
    says(n, "RENAME x a", OK);
    serve();
    hears(2, "$1\r\ni\r\n");
    hears(1, "$1\r\ni\r\n");
    hears(0, ITEM("c", "i"));
    says(n, "DBSIZE", ":0\r\n");
}

static void items_of_other_nodes_wake_clients(void **state) {
    (void)state;
    struct node *other = node_beside(2);
    waits(0, "BLPOP k 0");
    says(other, "RPUSH k a b", ":2\r\n");
    tell(other, n);
    serve();
    hears(0, ITEM("k", "a"));
    says(n, "LLEN k", ":1\r\n");
    node_free(other);
}

static void nothing_is_taken_during_a_pause(void **state) {
    (void)state;
    waits(0, "BLPOP k 0");
    host_pause(&host, wall_ms * 1000 + 1000000, false, wall_ms * 1000);
    says(n, "RPUSH k a", ":1\r\n");
    serve();
    hears(0, "");
    host_unpause(&host);
    wall_ms += 100;
    assert_int_equal(clients[0].session->wait.due_us, wall_ms * 1000);
    assert_true(request_retry(clients[0].session, &clients[0].out));
    hears(0, ITEM("k", "a"));
}

/* Behind $ and behind an id. Reading takes nothing, so all are served. */
static void an_entry_wakes_all_who_read_the_stream(void **state) {
    (void)state;
#define ENTRIES(id) "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n" id "\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
    says(n, "XADD s 1-1 f v", "$3\r\n1-1\r\n");
    waits(0, "XREAD BLOCK 0 STREAMS s $");
    waits(1, "XREAD COUNT 1 BLOCK 100 STREAMS other s 0 1-1");
    waits(2, "XREAD BLOCK 100 STREAMS s 5-0");
    says(n, "XADD s 2-1 f v", "$3\r\n2-1\r\n");
    says(n, "XADD s 2-2 f v", "$3\r\n2-2\r\n");
    says(n, "XDEL s 2-2", ":1\r\n");
    serve();
    hears(0, ENTRIES("2-1"));
    hears(1, ENTRIES("2-1"));
    hears(2, "");
    wall_ms += 100;
    assert_true(request_retry(clients[2].session, &clients[2].out));
    hears(2, NO_ITEM);
    says(n, "XREAD BLOCK 100 STREAMS s $", NO_ITEM); /* there is nobody who could wait */
}

/* Each group gets the entry once: the client that has waited longest. */
static void an_entry_wakes_one_client_of_each_group(void **state) {
    (void)state;
#define WORK "XREADGROUP GROUP g c BLOCK 0 COUNT 1 STREAMS s >"
    says(n, "XGROUP CREATE s g $ MKSTREAM", "+OK\r\n");
    says(n, "XGROUP CREATE s h $", "+OK\r\n");
    waits(0, WORK);
    waits(1, WORK);
    waits(2, "XREADGROUP GROUP h c BLOCK 0 STREAMS s >");
    waits(3, "XREAD BLOCK 0 STREAMS s $");
    says(n, "XADD s 1-1 f v", "$3\r\n1-1\r\n");
    serve();
    hears(0, ENTRIES("1-1"));
    hears(1, "");
    hears(2, ENTRIES("1-1"));
    hears(3, ENTRIES("1-1"));
    waits(0, WORK);
    says(n, "XADD s 2-1 f v", "$3\r\n2-1\r\n");
    says(n, "XADD s 3-1 f v", "$3\r\n3-1\r\n");
    serve();
    hears(1, ENTRIES("2-1"));
    hears(0, ENTRIES("3-1"));
    says(n, "XREADGROUP GROUP g c BLOCK 100 STREAMS s >", NO_ITEM);
}

static void who_waits_for_a_group_hears_that_it_is_gone(void **state) {
    (void)state;
    says(n, "XGROUP CREATE s g $ MKSTREAM", "+OK\r\n");
    waits(0, WORK);
    says(n, "XGROUP DESTROY s g", ":1\r\n");
    serve();
    hears(0, "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
    says(n, "XGROUP CREATE s g $", "+OK\r\n");
    waits(0, WORK);
    says(n, "DEL s", ":1\r\n");
    serve();
    hears(0, "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
}

int main(void) {
#define WITH_CLIENTS(test) cmocka_unit_test_setup_teardown(test, open_host, close_host)
    const struct CMUnitTest tests[] = {
        WITH_CLIENTS(they_are_served_in_the_order_in_which_they_began),
        WITH_CLIENTS(nobody_overtakes_a_client_that_was_woken),
        WITH_CLIENTS(whoever_goes_passes_the_item_on),
        WITH_CLIENTS(after_the_timeout_there_is_a_null),
        WITH_CLIENTS(each_type_has_its_own_queue),
        WITH_CLIENTS(an_item_that_moves_wakes_the_next),
        WITH_CLIENTS(items_of_other_nodes_wake_clients),
        WITH_CLIENTS(nothing_is_taken_during_a_pause),
        WITH_CLIENTS(an_entry_wakes_all_who_read_the_stream),
        WITH_CLIENTS(an_entry_wakes_one_client_of_each_group),
        WITH_CLIENTS(who_waits_for_a_group_hears_that_it_is_gone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
