/* Each end of a leaf's connection, against another end that the tests play, with a clock that they move. */
#define _GNU_SOURCE /* memmem */
#include "gossip/replication/resync.h"
#include "net/leaf/member/leaves.h"
#include "net/leaf/upstream_private.h"
#include "test/unit/net_talk.h"

#define STEP_US (100 * MS)
#define REFUSED "-TRYAGAIN this leaf has no upstream..."

/* ---------------------------------------------------------------- the leaf */

static uint64_t open_socket;

static void dial(void *arg, uint64_t socket, const char *address) { (void)arg, (void)address, open_socket = socket; }
static size_t swallow(void *arg, uint64_t socket, struct bytes bytes) { return (void)arg, (void)socket, bytes.len; }
static void close_socket(void *arg, uint64_t socket) { (void)arg, (void)socket, open_socket = 0; }

static void pass(int64_t us) {
    for (; us > 0; us -= STEP_US) {
        mono_us += STEP_US;
        upstream_step(p->host.upstream);
    }
}

static void receive(struct bytes bytes) {
    while (!open_socket) pass(STEP_US);
    upstream_received(p->host.upstream, open_socket, bytes);
    upstream_step(p->host.upstream);
}

/* Clears the channel. */
static void receive_frames(const char *replies, struct channel *channel) {
    struct buf bytes = {0};
    buf_put_str(&bytes, replies);
    channel_write(channel, 0, &bytes);
    receive(buf_bytes(&bytes));
    channel_clear(channel);
    buf_fini(&bytes);
}

static void receive_item(const char *replies, enum link_item item, const uint64_t *numbers, size_t count, const char *text) {
    struct channel channel;
    channel_init(&channel);
    link_send_text(&channel, item, numbers, count, bytes_str(text));
    receive_frames(replies, &channel);
}

static void greet(const char *replies, const char *user) {
    struct channel channel;
    channel_init(&channel);
    link_send_greeting(&channel, (uint64_t[]){1, 16, 1000}, bytes_str(user), bytes_str("c"));
    receive_frames(replies, &channel);
}

static void cut(void) {
    while (!open_socket) pass(STEP_US);
    upstream_closed(p->host.upstream, open_socket, "cut");
    open_socket = 0;
}

static struct upstream *go_online(void) {
    open_socket = 0;
    upstream_drive(p->host.upstream, &(struct upstream_driver){.dial = dial, .write = swallow, .close = close_socket});
    greet("+OK\r\n+OK\r\n", "edge ~* +@all");
    assert_int_equal(upstream_stage(p->host.upstream), UPSTREAM_ONLINE);
    return p->host.upstream;
}

static void a_leaf_accepts_no_other_user(void **state) {
    (void)state;
    const struct upstream *u = go_online();
    cut();
    greet("-WRONGPASS\r\n+OK\r\n", "edge ~* +@all");
    greet("-LOADING\r\n+OK\r\n", "edge ~* +@all");
    greet("+OK\r\n+OK\r\n", "");
    greet("+OK\r\n+OK\r\n", "default ~* +@all");
    assert_int_equal(u->status.connections, 1);
    expect("the error", u->status.last_error, "...another user...");
}

static void a_leaf_refuses_a_member_without_a_revision(void **state) {
    (void)state;
    const struct upstream *u = go_online();
    cut();
    receive_item("+OK\r\n+OK\r\n", LINK_GREETING, (uint64_t[]){1, 16, 1000}, 3, "edge ~* +@all");
    assert_int_equal(u->status.connections, 1);
    expect("the error", u->status.last_error, "...it runs a release before 0.5.0; upgrade the members to 0.5.0 first...");
}

static void only_refusals_of_all_members_revoke(void **state) {
    (void)state;
    const struct upstream *u = go_online();
    for (int round = 0; round < 50; round++) {
        cut();
        receive(bytes_str("-WRONGPASS\r\n"));
    }
    for (int in_a_row = 1; in_a_row < 2 * 8; in_a_row++) {
        assert_int_equal(u->status.revocations, 0);
        receive(bytes_str("+OK\r\n-NOPERM\r\n"));
    }
    assert_int_equal(u->status.revocations, 1);
}

static void black_holes_delay_only_the_first_errors(void **state) {
    (void)state;
    const struct upstream *u = go_online();
    talk(&a, "GET k", "");
    pass(4500 * MS);
    talk(&a, "", REFUSED);
    while (u->status.failures < 12) {
        talk(&a, "GET k", REFUSED);
        talk(&b, "SET k v", REFUSED);
        talk(&c, "PUBLISH c m", REFUSED);
        pass(STEP_US);
    }
}

static void a_leaf_that_is_dropped_again_and_again_dials_less_often(void **state) {
    (void)state;
    const struct upstream *u = go_online();
    int64_t began_us = mono_us;
    for (int i = 0; i < 30; i++) {
        cut();
        go_online();
    }
    assert_int_equal(u->status.connections, 31);
    assert_true(mono_us - began_us > 15 * SECOND_US);
}

static void a_pause_of_the_leaf_is_no_far_link(void **state) {
    (void)state;
    go_online();
    mono_us += 3600 * SECOND_US;
    receive_item("", LINK_PONG, (uint64_t[]){0, 1000}, 2, "");
    cut();
    pass(10 * SECOND_US);
    talk(&a, "GET k", REFUSED);
}

/* -------------------------------------------------------------- the member */

static void step_member(void) {
    leaves_step(p->host.leaves);
    outboxes_deliver(&p->worker.outboxes, &(struct outbox_receiver){on_message, on_full});
}

static void attach(void) {
    leaves_serve(p->host.leaves, (struct waker){0}, NULL, 1);
    talk(&a, "ANNEAL LEAF 1 raw", "+OK");
    step_member();
}

static bool ping(void) {
    buf_put(&a.query, (uint8_t[]){LEAF_LINK, 3, LINK_PING, 0, LEAF_REVISION}, 5);
    return send(&a, "");
}

static void has_ended_with(const char *words) {
    assert_true(a.session->closing);
    assert_non_null(memmem(a.out.data, a.out.len, words, strlen(words)));
}

static void a_failed_login_makes_no_leaf_of_the_default_user(void **state) {
    (void)state;
    leaves_serve(p->host.leaves, (struct waker){0}, NULL, 1);
    talk(&a, "AUTH edge secret; ANNEAL LEAF 1 raw edge", "-WRONGPASS ... -ERR this connection is not logged in...");
    talk(&a, "ACL SETUSER edge on >secret +@all; AUTH edge secret; ANNEAL LEAF 1 raw", "+OK +OK -ERR this connection is not logged in...");
    talk(&a, "ANNEAL LEAF 1 raw edge more; ANNEAL LEAF 1 raw edge", SYNTAX " +OK");
}

static void a_member_refuses_a_leaf_without_a_revision(void **state) {
    (void)state;
    attach();
    buf_put(&a.query, (uint8_t[]){LEAF_LINK, 2, LINK_PING, 0}, 4);
    assert_false(send(&a, ""));
    has_ended_with("the leaf runs a release before 0.5.0; upgrade it");
}

static void a_silent_leaf_is_disconnected(void **state) {
    (void)state;
    attach();
    for (int i = 0; i < 3; i++) {
        mono_us += 7 * SECOND_US;
        step_member();
        assert_true(ping());
    }
    mono_us += 8 * SECOND_US;
    step_member();
    has_ended_with("sent nothing");
}

static void a_leaf_may_leave_16_mb_unread(void **state) {
    (void)state;
    attach();
    a.session->shown.replies = 16 << 20;
    assert_true(ping());
    a.session->shown.replies++;
    assert_false(ping());
    has_ended_with("too slowly");
}

static bool never(void *arg) { return (void)arg, false; }

static void a_member_that_resyncs_serves_no_leaf(void **state) {
    (void)state;
    attach();
    assert_true(ping());
    resync_begin(p->node->gossip, never, NULL);
    assert_false(ping());
    has_ended_with("LOADING");
    talk(&b, "ANNEAL LEAF 1 raw", "-LOADING ...");
}

#define LEAF(test) TALK_WITH(test, "upstream one:1,two:1\nupstream-user edge")

static int begin_member(void **state) {
    int failed = begin_talk(state);
    step_gossip(p);
    return failed;
}
#define MEMBER(test) cmocka_unit_test_prestate_setup_teardown(test, begin_member, end_talk, (char[]){""})

int main(void) {
    const struct CMUnitTest tests[] = {
        LEAF(a_leaf_accepts_no_other_user),
        LEAF(a_leaf_refuses_a_member_without_a_revision),
        LEAF(only_refusals_of_all_members_revoke),
        LEAF(black_holes_delay_only_the_first_errors),
        LEAF(a_leaf_that_is_dropped_again_and_again_dials_less_often),
        TALK_WITH(a_pause_of_the_leaf_is_no_far_link, "upstream one:1\nupstream-user edge"),
        MEMBER(a_failed_login_makes_no_leaf_of_the_default_user),
        MEMBER(a_member_refuses_a_leaf_without_a_revision),
        MEMBER(a_silent_leaf_is_disconnected),
        MEMBER(a_leaf_may_leave_16_mb_unread),
        MEMBER(a_member_that_resyncs_serves_no_leaf),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
