/* Tests the S3 driver with a server that accepts connections and never answers. */
#include <netinet/in.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "persist_wait.h"

enum { REQUESTS = 12 };

static int listener;
static char endpoint[64];
static struct waiter waiter;
static struct store_request requests[REQUESTS];
static char keys[REQUESTS][16];

static int listen_only(void **state) {
    (void)state;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof address;
    unsetenv("http_proxy");
    listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (bind(listener, (struct sockaddr *)&address, len) != 0 || listen(listener, 64) != 0) return -1;
    getsockname(listener, (struct sockaddr *)&address, &len);
    snprintf(endpoint, sizeof endpoint, "http://127.0.0.1:%d", ntohs(address.sin_port));
    return 0;
}

static int stop_listening(void **state) {
    (void)state;
    return close(listener);
}

static void open_store(uint32_t concurrency, uint32_t deadline_ms) {
    struct store_settings settings = STORE_SETTINGS_DEFAULT;
    struct buf error = {0};
    settings.endpoint = endpoint;
    settings.access_key_id = "id";
    settings.secret_access_key = "secret";
    settings.concurrency = concurrency;
    settings.deadline_ms = deadline_ms;
    settings.try_ms = 2 * deadline_ms; /* one try each */
    wait_init(&waiter, &settings);
    assert_int_equal(store_open("s3://bucket", &settings, &waiter.store, &error), STATUS_OK);
}

static void submit(int i, enum store_op op) {
    snprintf(keys[i], sizeof keys[i], "%d", i);
    requests[i] = (struct store_request){.op = op, .key = bytes_str(keys[i]), .bytes_max = 1};
    assert_int_equal(store_submit(&waiter.store, &requests[i]), STATUS_OK);
}

/* Waits for the first line on a connection. Returns the request that it belongs to; NULL if the driver has hung up before it sent one. */
static struct store_request *request_on(int connection) {
    char line[sizeof "HEAD /bucket/11 "] = "";
    int i;
    if (recv(connection, line, sizeof line - 1, MSG_WAITALL) <= 0) return NULL;
    assert_int_equal(sscanf(line, "%*s /bucket/%d", &i), 1);
    return &requests[i];
}

/* Requests that never got a connection are answered as well. A request that gets one just before its deadline may end before it is sent. */
static void all_are_answered_at_their_deadline(void **state) {
    (void)state;
    open_store(2, 400);
    for (int i = 0; i < REQUESTS; i++) submit(i, i % 2 ? STORE_CREATE : STORE_HEAD);
    for (int i = 0; i < REQUESTS; i++) {
        struct store_request *r = wait_next(&waiter);
        assert_int_equal(r->result, STORE_TRANSIENT);
        assert_true(wait_clock_now(&waiter).mono_us - r->since_us >= 300000);
        if (r->op == STORE_HEAD || r->tries == 0) assert_false(r->unsure);
    }
    store_close(&waiter.store);
    while (poll(&(struct pollfd){listener, POLLIN, 0}, 1, 0) == 1) {
        int connection = accept(listener, NULL, NULL);
        struct store_request *arrived = request_on(connection);
        if (arrived) assert_int_equal(arrived->unsure, arrived->op == STORE_CREATE);
        close(connection);
    }
}

/* A driver that waited would give the two requests under way another reason: that their time is over. */
static void closing_does_not_wait_for_the_server(void **state) {
    (void)state;
    int connections[2];
    open_store(2, 60000);
    for (int i = 0; i < REQUESTS; i++) submit(i, STORE_PUT);
    for (int i = 0; i < 2; i++) assert_non_null(request_on(connections[i] = accept(listener, NULL, NULL)));
    store_close(&waiter.store);
    for (int i = 0; i < REQUESTS; i++) {
        assert_int_equal(requests[i].result, STORE_TRANSIENT);
        assert_string_equal(requests[i].why, "the store was closed");
        assert_int_equal(requests[i].unsure, i < 2);
        assert_int_equal(requests[i].tries, i < 2);
    }
    for (int i = 0; i < 2; i++) close(connections[i]);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test_setup_teardown(all_are_answered_at_their_deadline, listen_only, stop_listening),
                                       cmocka_unit_test_setup_teardown(closing_does_not_wait_for_the_server, listen_only, stop_listening)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
