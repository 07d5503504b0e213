/* Messages from any thread to any client. Here clients have no sockets; net_clients.c uses real ones. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "net/clients/outbox.h"

struct reader {
    struct buf got;
    int full;
};

static void on_message(void *client, struct bytes message) { buf_put_bytes(&((struct reader *)client)->got, message); }
static void on_full(void *client) { ((struct reader *)client)->full++; }
static const struct outbox_receiver receiver = {on_message, on_full};

static void on_wake(void *arg) { atomic_fetch_add((atomic_int *)arg, 1); }

static bool send_text(struct outbox *o, const char *text) {
    struct message *m = message_new(bytes_str(text));
    bool sent = outbox_send(o, m);
    message_drop(m);
    return sent;
}

static void got(struct reader *r, const char *text) {
    buf_put_byte(&r->got, 0);
    assert_string_equal((char *)r->got.data, text);
    buf_fini(&r->got);
}

static void one_message_reaches_many_in_order(void **state) {
    (void)state;
    atomic_int wakes = 0;
    struct outboxes thread = {.wake = on_wake, .arg = &wakes};
    struct reader a = {0}, b = {0};
    struct outbox *to_a = outbox_new(&thread, &a, 1000), *to_b = outbox_new(&thread, &b, 1000);
    struct message *shared = message_new(bytes_str("both "));
    assert_true(send_text(to_a, "first "));
    assert_true(outbox_send(to_b, shared));
    assert_true(outbox_send(to_a, shared));
    message_drop(shared);
    assert_true(send_text(to_b, "last"));
    assert_int_equal(wakes, 1); /* the thread has not looked since */
    outboxes_deliver(&thread, &receiver);
    got(&a, "first both ");
    got(&b, "both last");
    outboxes_deliver(&thread, &receiver);
    assert_int_equal(a.got.len, 0);
    assert_true(send_text(to_a, "more"));
    assert_int_equal(wakes, 2);
    outboxes_deliver(&thread, &receiver);
    got(&a, "more");
    outbox_drop(to_a);
    outbox_drop(to_b);
    outboxes_fini(&thread);
}

/* Messages that were sent before still arrive. */
static void a_client_with_a_full_outbox_gets_no_more(void **state) {
    (void)state;
    struct outboxes thread = {0};
    struct reader a = {0};
    struct outbox *o = outbox_new(&thread, &a, 100);
    char large[101];
    memset(large, 'x', 100), large[100] = 0;
    assert_true(send_text(o, "small"));
    assert_false(send_text(o, large));
    assert_false(send_text(o, "small"));
    outboxes_deliver(&thread, &receiver);
    got(&a, "small");
    assert_int_equal(a.full, 1);
    assert_false(send_text(o, "small"));
    outboxes_deliver(&thread, &receiver);
    assert_int_equal(a.got.len, 0);
    assert_int_equal(a.full, 1);
    outbox_drop(o);
    outboxes_fini(&thread);
}

static void room_comes_back_with_what_is_delivered(void **state) {
    (void)state;
    struct outboxes thread = {0};
    struct reader a = {0};
    struct outbox *o = outbox_new(&thread, &a, 100);
    for (int i = 0; i < 1000; i++) {
        assert_true(send_text(o, "fifty bytes with what it takes to hold them"));
        outboxes_deliver(&thread, &receiver);
    }
    assert_int_equal(a.full, 0);
    buf_fini(&a.got);
    outbox_drop(o);
    outboxes_fini(&thread);
}

static void an_outbox_outlives_its_client(void **state) {
    (void)state;
    struct outboxes thread = {0};
    struct reader a = {0};
    struct outbox *o = outbox_new(&thread, &a, 1000);
    outbox_keep(o);
    assert_true(send_text(o, "on its way"));
    outbox_close(o);
    outbox_drop(o);
    assert_false(send_text(o, "too late"));
    outboxes_deliver(&thread, &receiver);
    assert_int_equal(a.got.len, 0);
    assert_int_equal(a.full, 0);
    outbox_drop(o);
    outboxes_fini(&thread);
}

/* ----------------------------------------------------------- many threads */

enum { SENDERS = 4, RECEIVERS = 3, MESSAGES = 20000 };

struct sender {
    pthread_t thread;
    uint32_t number;
    struct outbox **to;
};

struct note {
    uint32_t sender, count;
};

static void *send_many(void *arg) {
    struct sender *s = arg;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        struct message *m = message_new(bytes_of(&(struct note){s->number, i}, sizeof(struct note)));
        for (int r = 0; r < RECEIVERS; r++) assert_true(outbox_send(s->to[r], m));
        message_drop(m);
    }
    return NULL;
}

struct counts {
    uint32_t next[SENDERS], total;
};

static void count(void *client, struct bytes message) {
    struct counts *c = client;
    struct note note;
    assert_int_equal(message.len, sizeof note);
    memcpy(&note, message.data, sizeof note);
    assert_int_equal(note.count, c->next[note.sender]++);
    c->total++;
}

/* The receiving thread only looks for messages after it was woken. If a wake were missing, the test would never end. */
static void many_threads_send_and_each_is_heard_in_order(void **state) {
    (void)state;
    static const struct outbox_receiver counter = {count, on_full};
    atomic_int wakes = 0;
    struct outboxes thread = {.wake = on_wake, .arg = &wakes};
    struct counts counts[RECEIVERS] = {0};
    struct outbox *to[RECEIVERS];
    struct sender senders[SENDERS];
    uint32_t total = 0;
    for (int r = 0; r < RECEIVERS; r++) to[r] = outbox_new(&thread, &counts[r], SIZE_MAX);
    for (uint32_t i = 0; i < SENDERS; i++) {
        senders[i] = (struct sender){.number = i, .to = to};
        assert_int_equal(pthread_create(&senders[i].thread, NULL, send_many, &senders[i]), 0);
    }
    while (total < SENDERS * MESSAGES * RECEIVERS) {
        if (!atomic_exchange(&wakes, 0)) {
            usleep(10);
            continue;
        }
        outboxes_deliver(&thread, &counter);
        total = 0;
        for (int r = 0; r < RECEIVERS; r++) total += counts[r].total;
    }
    for (int i = 0; i < SENDERS; i++) pthread_join(senders[i].thread, NULL);
    for (int r = 0; r < RECEIVERS; r++) outbox_drop(to[r]);
    outboxes_fini(&thread);
}

static void a_client_that_is_gone_is_not_told_that_its_outbox_was_full(void **state) {
    (void)state;
    struct outboxes thread = {0};
    struct reader a = {0};
    struct outbox *o = outbox_new(&thread, &a, 1);
    assert_false(send_text(o, "too long"));
    outbox_close(o);
    outboxes_deliver(&thread, &receiver);
    assert_int_equal(a.full, 0);
    outbox_drop(o);
    outboxes_fini(&thread);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_message_reaches_many_in_order),
        cmocka_unit_test(a_client_with_a_full_outbox_gets_no_more),
        cmocka_unit_test(room_comes_back_with_what_is_delivered),
        cmocka_unit_test(an_outbox_outlives_its_client),
        cmocka_unit_test(many_threads_send_and_each_is_heard_in_order),
        cmocka_unit_test(a_client_that_is_gone_is_not_told_that_its_outbox_was_full),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
