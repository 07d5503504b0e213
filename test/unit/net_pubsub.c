/* Pub/sub of sessions without a socket: who gets which message, and in which form. */
#include "net/clients/pubsub.h"

#include "net/frontend/server/protocol.h"
#include "test/unit/net_place.h"

#define OK "+OK\r\n"
#define SUBSCRIBED(what, len, name, count) "*3\r\n$" what "\r\n$" #len "\r\n" name "\r\n:" #count "\r\n"
#define MESSAGE(text) "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\n" text "\r\n"
#define PATTERN_MESSAGE(text) "*4\r\n$8\r\npmessage\r\n$2\r\n[a\r\n$1\r\na\r\n$1\r\n" text "\r\n"

static void on_message(void *session, struct bytes message) {
    struct client *c = ((struct session *)session)->owner;
    resp_protocol.message(c->resp, message, &c->out);
}

static void deliver(struct place_to_be *p) {
    static const struct outbox_receiver receiver = {.message = on_message};
    outboxes_deliver(&p->worker.outboxes, &receiver);
}

static void is_told(struct place_to_be *p, struct client *c, const char *want) {
    deliver(p);
    hears(c, want);
}

static struct place_to_be *p;
static struct client a, b;

static int begin(void **state) {
    (void)state;
    p = open_place("");
    a = connect(p);
    b = connect_from(p, 2, "127.0.0.1:4001", true);
    a.session->owner = &a;
    b.session->owner = &b;
    return 0;
}

static int end(void **state) {
    (void)state;
    hang_up(&a);
    hang_up(&b);
    close_place(p);
    return 0;
}

static void subscribers_get_what_is_published(void **state) {
    (void)state;
    says(&a, "SUBSCRIBE a b a\r\n", SUBSCRIBED("9\r\nsubscribe", 1, "a", 1) SUBSCRIBED("9\r\nsubscribe", 1, "b", 2) SUBSCRIBED("9\r\nsubscribe", 1, "a", 2));
    says(&a, "PSUBSCRIBE a* b\r\n", SUBSCRIBED("10\r\npsubscribe", 2, "a*", 3) SUBSCRIBED("10\r\npsubscribe", 1, "b", 4));
    says(&b, "PUBLISH a 1\r\nPUBLISH c 1\r\nSPUBLISH a 1\r\nPUBSUB NUMPAT\r\n", ":2\r\n:0\r\n:0\r\n:2\r\n");
    is_told(p, &a, MESSAGE("1") "*4\r\n$8\r\npmessage\r\n$2\r\na*\r\n$1\r\na\r\n$1\r\n1\r\n");
    says(&a, "PUNSUBSCRIBE\r\n", SUBSCRIBED("12\r\npunsubscribe", 1, "b", 3) SUBSCRIBED("12\r\npunsubscribe", 2, "a*", 2));
    says(&a, "PUNSUBSCRIBE\r\n", "*3\r\n$12\r\npunsubscribe\r\n$-1\r\n:2\r\n");
    says(&b, "PUBLISH a 2\r\nPUBSUB NUMSUB a c\r\n", ":1\r\n*4\r\n$1\r\na\r\n:1\r\n$1\r\nc\r\n:0\r\n");
    is_told(p, &a, MESSAGE("2"));
    is_told(p, &b, "");
}

static void shard_channels_are_apart(void **state) {
    (void)state;
    says(&a, "SSUBSCRIBE a\r\n", SUBSCRIBED("10\r\nssubscribe", 1, "a", 1));
    says(&b, "PUBLISH a 1\r\nSPUBLISH a 2\r\nPUBSUB CHANNELS\r\nPUBSUB SHARDCHANNELS\r\n", ":0\r\n:1\r\n*0\r\n*1\r\n$1\r\na\r\n");
    is_told(p, &a, "*3\r\n$8\r\nsmessage\r\n$1\r\na\r\n$1\r\n2\r\n");
    says(&a, "SUNSUBSCRIBE a\r\nGET x\r\n", SUBSCRIBED("12\r\nsunsubscribe", 1, "a", 0) "$-1\r\n");
}

static void a_subscriber_that_speaks_resp2_only_listens(void **state) {
    (void)state;
    says(&a, "SUBSCRIBE a\r\nPING\r\nPING x\r\n", SUBSCRIBED("9\r\nsubscribe", 1, "a", 1) "*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\nx\r\n");
    says(&a, "GET a\r\n", "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context\r\n");
    says(&a, "RESET\r\nGET a\r\n", "+RESET\r\n$-1\r\n");
    says(&b, "PUBLISH a 1\r\n", ":0\r\n");
}

static void in_resp3_messages_are_pushed_between_replies(void **state) {
    (void)state;
    assert_true(send(&a, "HELLO 3\r\n"));
    a.out.len = 0;
    says(&a, "SUBSCRIBE a\r\nGET x\r\nPING\r\n", ">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n_\r\n+PONG\r\n");
    says(&b, "PUBLISH a 1\r\n", ":1\r\n");
    is_told(p, &a, ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\n1\r\n");
}

static void messages_come_even_if_replies_are_off(void **state) {
    (void)state;
    says(&a, "CLIENT REPLY OFF\r\nGET a\r\nSUBSCRIBE\r\nSUBSCRIBE a\r\nPING\r\n", SUBSCRIBED("9\r\nsubscribe", 1, "a", 1));
    says(&b, "PUBLISH a 1\r\n", ":1\r\n");
    is_told(p, &a, MESSAGE("1"));
}

/* In RESP2 the message would be taken for the reply to GET. */
static void no_message_comes_after_unsubscribing(void **state) {
    (void)state;
    assert_true(send(&a, "SUBSCRIBE a b\r\nPSUBSCRIBE [a\r\nSSUBSCRIBE a\r\n"));
    a.out.len = 0;
    says(&b, "PUBLISH a 1\r\nPUBLISH b 1\r\nSPUBLISH a 1\r\n", ":2\r\n:1\r\n:1\r\n");
    says(&a, "UNSUBSCRIBE a\r\n", SUBSCRIBED("11\r\nunsubscribe", 1, "a", 2));
    is_told(p, &a, PATTERN_MESSAGE("1") "*3\r\n$7\r\nmessage\r\n$1\r\nb\r\n$1\r\n1\r\n*3\r\n$8\r\nsmessage\r\n$1\r\na\r\n$1\r\n1\r\n");
    says(&b, "PUBLISH b 2\r\nSPUBLISH a 2\r\nPUBLISH a 2\r\n", ":1\r\n:1\r\n:1\r\n");
    says(&a, "RESET\r\n", "+RESET\r\n");
    is_told(p, &a, "");
    says(&a, "SUBSCRIBE a\r\n", SUBSCRIBED("9\r\nsubscribe", 1, "a", 1));
    says(&b, "PUBLISH a 3\r\n", ":1\r\n");
    is_told(p, &a, MESSAGE("3"));
}

static void transactions_may_publish_and_subscribe(void **state) {
    (void)state;
    says(&a, "SUBSCRIBE a\r\n", SUBSCRIBED("9\r\nsubscribe", 1, "a", 1));
    says(&b, "MULTI\r\nPUBLISH a 1\r\nSET a 1\r\nSUBSCRIBE b\r\nSSUBSCRIBE b\r\n", OK "+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    is_told(p, &a, "");
    says(&b, "EXEC\r\n", "*4\r\n:1\r\n" OK SUBSCRIBED("9\r\nsubscribe", 1, "b", 1) "-ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client\r\n");
    is_told(p, &a, MESSAGE("1"));
}

static void messages_of_other_nodes_arrive(void **state) {
    (void)state;
    assert_true(send(&a, "SUBSCRIBE a\r\n"));
    a.out.len = 0;
    struct post post = {false, bytes_str("a"), bytes_str("9")};
    p->node->post_listener->posted(p->node->post_listener->arg, &post);
    is_told(p, &a, MESSAGE("9"));
}

static void a_message_that_peers_would_not_take_is_refused(void **state) {
    (void)state;
    struct buf text = {0};
    struct post post = {false, bytes_str("a"), {0}};
    uint64_t receivers = 7;
    assert_true(send(&a, "SUBSCRIBE a\r\n"));
    a.out.len = 0;
    buf_reserve(&text, GOSSIP_POST_BYTES_MAX);
    memset(text.data, 'x', text.len = GOSSIP_POST_BYTES_MAX);
    post.text = buf_bytes(&text);
    assert_int_equal(pubsub_publish(&p->host, &post, NULL, false, &receivers), STATUS_ERR_TOO_LARGE);
    assert_int_equal(receivers, 7);
    is_told(p, &a, "");
    buf_fini(&text);
}

static void a_client_that_speaks_resp2_can_have_the_messages_of_tracking(void **state) {
    (void)state;
    says(&a, "SUBSCRIBE __redis__:invalidate\r\n", SUBSCRIBED("9\r\nsubscribe", 20, "__redis__:invalidate", 1));
    says(&b, "CLIENT TRACKING ON REDIRECT 1\r\nGET k\r\nSET k 1\r\n", OK "$-1\r\n" OK);
    is_told(p, &a, "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n");
    says(&b, "FLUSHALL\r\n", OK);
    is_told(p, &a, "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n");
}

int main(void) {
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(subscribers_get_what_is_published),
        TEST(shard_channels_are_apart),
        TEST(a_subscriber_that_speaks_resp2_only_listens),
        TEST(in_resp3_messages_are_pushed_between_replies),
        TEST(messages_come_even_if_replies_are_off),
        TEST(no_message_comes_after_unsubscribing),
        TEST(transactions_may_publish_and_subscribe),
        TEST(messages_of_other_nodes_arrive),
        TEST(a_message_that_peers_would_not_take_is_refused),
        TEST(a_client_that_speaks_resp2_can_have_the_messages_of_tracking),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
