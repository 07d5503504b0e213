/* CLIENT TRACKING of sessions without a socket: who is told of which change, and when no more. */
#include "net/clients/tracking.h"
#include "net/engine/command.h"
#include "net/frontend/server/protocol.h"
#include "test/unit/net_place.h"
#include "test/unit/net_tell.h"

#define OK "+OK\r\n"
#define CHANGED(len, key) ">2\r\n$10\r\ninvalidate\r\n*1\r\n$" #len "\r\n" key "\r\n"
#define ALL_CHANGED ">2\r\n$10\r\ninvalidate\r\n_\r\n"

static void on_message(void *session, struct bytes message) {
    struct client *c = ((struct session *)session)->owner;
    resp_protocol.message(c->resp, message, &c->out);
}

/* Delivers all messages, and checks those of one client. */
static void is_told(struct place_to_be *p, struct client *c, const char *want) {
    static const struct outbox_receiver receiver = {.message = on_message};
    outboxes_deliver(&p->worker.outboxes, &receiver);
    hears(c, want);
}

static void speak_resp3(struct client *c) {
    c->session->owner = c;
    assert_true(send(c, "HELLO 3\r\n"));
    c->out.len = 0;
}

static void a_client_is_told_once_of_what_it_has_read(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    speak_resp3(&c);
    says(&c, "GET a\r\nCLIENT TRACKING ON\r\n", "_\r\n" OK);
    says(&other, "SET a 1\r\n", OK);
    is_told(p, &c, ""); /* it was read before */
    says(&c, "MGET a b\r\nSET w 1\r\n", "*2\r\n$1\r\n1\r\n_\r\n" OK);
    says(&other, "SET w 2\r\nSET a 2\r\nSET a 3\r\nDEL nosuch\r\n", OK OK OK ":0\r\n");
    is_told(p, &c, CHANGED(1, "a"));
    says(&other, "SADD b x y z\r\n", ":3\r\n");
    is_told(p, &c, CHANGED(1, "b"));
    says(&c, "SMEMBERS b\r\n", "~3\r\n$1\r\nx\r\n$1\r\ny\r\n$1\r\nz\r\n");
    says(&other, "SADD b x\r\n", ":0\r\n");
    is_told(p, &c, "");
    says(&other, "FLUSHALL\r\n", OK);
    is_told(p, &c, ALL_CHANGED);
    says(&c, "GET a\r\nCLIENT TRACKING OFF\r\n", "_\r\n" OK);
    says(&other, "SET a 1\r\n", OK);
    is_told(p, &c, "");
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

static void reads_in_a_transaction_are_tracked(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    speak_resp3(&c);
    says(&c, "CLIENT TRACKING ON OPTIN\r\nGET x\r\nCLIENT CACHING YES\r\nMULTI\r\nGET a\r\nGET b\r\nEXEC\r\nGET c\r\n",
         OK "_\r\n" OK OK "+QUEUED\r\n+QUEUED\r\n*2\r\n_\r\n_\r\n_\r\n");
    says(&other, "MSET x 1 c 1\r\nSET b 1\r\nMULTI\r\nSET a 1\r\nSET a 2\r\nEXEC\r\n", OK OK OK "+QUEUED\r\n+QUEUED\r\n*2\r\n" OK OK);
    is_told(p, &c, CHANGED(1, "b") CHANGED(1, "a"));
    says(&c, "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\nGET a\r\nGET b\r\n", OK OK OK "$1\r\n2\r\n$1\r\n1\r\n");
    says(&other, "DEL a b\r\n", ":2\r\n");
    is_told(p, &c, CHANGED(1, "b"));
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

static void broadcasts_go_by_prefix(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), other = connect_from(p, 2, "127.0.0.1:4001", true);
    speak_resp3(&c);
    speak_resp3(&other);
    says(&c, "CLIENT TRACKING ON BCAST NOLOOP PREFIX user: PREFIX item:\r\n", OK);
    says(&other, "CLIENT TRACKING ON BCAST\r\n", OK);
    says(&other, "HSET user:1 a 1 b 2 c 3\r\nSET use 1\r\n", ":3\r\n" OK);
    is_told(p, &c, CHANGED(6, "user:1"));
    is_told(p, &other, CHANGED(6, "user:1") CHANGED(3, "use"));
    says(&c, "DEL user:1\r\n", ":1\r\n");
    is_told(p, &c, ""); /* NOLOOP */
    is_told(p, &other, CHANGED(6, "user:1"));
    hang_up(&c);
    hang_up(&other);
    close_place(p);
}

static void changes_by_peers_and_expiries_are_told(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    struct node_config config = {.clock = p->node->clock, .shards = 16, .cluster_name = "c", .node_id = 2, .log_bytes_max = 1 << 20,
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    struct node *other = node_new(&config);
    struct buf out = {0};
    speak_resp3(&c);
    says(&c, "CLIENT TRACKING ON\r\nGET k\r\n", OK "_\r\n");
    command_run(other, (struct bytes[]){bytes_str("SET"), bytes_str("k"), bytes_str("3")}, 3, &out);
    tell_at(other, p->node, 1000);
    is_told(p, &c, CHANGED(1, "k"));
    says(&c, "SET e 1 PX 10\r\nGET e\r\nGET k\r\n", OK "$1\r\n1\r\n$1\r\n3\r\n");
    mono_us += 11000;
    assert_int_equal(worker_expire(&p->worker), 1);
    is_told(p, &c, CHANGED(1, "e"));
    command_run(other, (struct bytes[]){bytes_str("FLUSHALL")}, 1, &out);
    tell_at(other, p->node, 1000);
    outboxes_deliver(&p->worker.outboxes, &(struct outbox_receiver){.message = on_message});
    assert_non_null(c.out.data);
    assert_int_equal(memcmp(c.out.data, ALL_CHANGED, strlen(ALL_CHANGED)), 0); /* one for each shard */
    c.out.len = 0;
    buf_fini(&out);
    node_free(other);
    hang_up(&c);
    close_place(p);
}

static void messages_may_go_to_another_client(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p), ear = connect_from(p, 2, "127.0.0.1:4001", true);
    speak_resp3(&ear);
    c.session->owner = &c;
    says(&c, "CLIENT TRACKING ON REDIRECT 3\r\n", "-ERR The client ID you want redirect to does not exist\r\n");
    says(&c, "CLIENT TRACKING ON REDIRECT 2\r\nGET a\r\nSET a 1\r\nCLIENT GETREDIR\r\n", OK "$-1\r\n" OK ":2\r\n");
    is_told(p, &ear, CHANGED(1, "a"));
    is_told(p, &c, "");
    hang_up(&ear);
    assert_true(send(&c, "HELLO 3\r\n"));
    c.out.len = 0;
    says(&c, "GET a\r\nSET a 1\r\n", "$1\r\n1\r\n" OK);
    is_told(p, &c, ">2\r\n$21\r\ntracking-redir-broken\r\n:2\r\n");
    says(&c, "CLIENT TRACKINGINFO\r\n",
         "%3\r\n$5\r\nflags\r\n~2\r\n$2\r\non\r\n$15\r\nbroken_redirect\r\n$8\r\nredirect\r\n:2\r\n$8\r\nprefixes\r\n*0\r\n");
    hang_up(&c);
    close_place(p);
}

/* Replies and messages cannot be told apart in RESP2. */
static void a_client_that_speaks_resp2_gets_no_messages(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    c.session->owner = &c;
    says(&c, "CLIENT TRACKING ON\r\nGET a\r\nSET a 1\r\n", OK "$-1\r\n" OK);
    is_told(p, &c, "");
    hang_up(&c);
    close_place(p);
}

/* A key that is forgotten counts as changed, since nobody would tell of its next change. */
static void few_keys_are_remembered_if_the_table_is_small(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct buf error = {0};
    worker_fini(&p->worker);
    host_fini(&p->host);
    assert_int_equal(config_load_text(p->config, "f", bytes_str("tracking-table-max-keys 16"), &error), STATUS_OK); /* one for each shard */
    host_init(&p->host, p->node, p->config, NULL);
    worker_init(&p->worker, &p->host);
    struct client c = connect(p);
    speak_resp3(&c);
    says(&c, "CLIENT TRACKING ON\r\nMGET {t}1 {t}2\r\nGET {t}2\r\nGET {t}3\r\n", OK "*2\r\n_\r\n_\r\n_\r\n_\r\n");
    assert_int_equal(trackers_keys(p->host.trackers), 1);
    is_told(p, &c, CHANGED(4, "{t}1") CHANGED(4, "{t}2"));
    says(&c, "SET {t}3 1\r\n", OK);
    is_told(p, &c, CHANGED(4, "{t}3"));
    assert_int_equal(trackers_keys(p->host.trackers), 0);
    hang_up(&c);
    close_place(p);
}

static void noloop_hides_only_the_clients_own_writes(void **state) {
    (void)state;
    struct place_to_be *p = open_place("");
    struct client c = connect(p);
    struct buf out = {0};
    speak_resp3(&c);
    says(&c, "CLIENT TRACKING ON NOLOOP\r\nGET a\r\n", OK "_\r\n");
    command_run(p->node, (struct bytes[]){bytes_str("INCR"), bytes_str("a")}, 2, &out); /* by the same thread, as expiries are */
    is_told(p, &c, CHANGED(1, "a"));
    buf_fini(&out);
    hang_up(&c);
    close_place(p);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_client_is_told_once_of_what_it_has_read),
        cmocka_unit_test(reads_in_a_transaction_are_tracked),
        cmocka_unit_test(broadcasts_go_by_prefix),
        cmocka_unit_test(changes_by_peers_and_expiries_are_told),
        cmocka_unit_test(messages_may_go_to_another_client),
        cmocka_unit_test(a_client_that_speaks_resp2_gets_no_messages),
        cmocka_unit_test(few_keys_are_remembered_if_the_table_is_small),
        cmocka_unit_test(noloop_hides_only_the_clients_own_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
