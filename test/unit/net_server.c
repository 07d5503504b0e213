/* The front end over loopback, with a protocol of one word per line:
 *
 *   PING -> "+PONG\r\n"    BIG n -> n bytes    QUIT -> "+OK\r\n" and the end    BYE n -> n bytes and the end
 *   PAUSE -> paused until `gate` opens, then "+RESUMED\r\n"
 *   HOLD -> "+PONG\r\n" once `gate` opens; until then its thread serves nobody
 *   KILL n -> how many of n kills of nobody there is room for, all at once */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/clock_posix.h"
#include "core/mem.h"
#include "net/frontend/server/server.h"
#include "test/unit/net_listen.h"
#include "test/unit/held_socket.h"

#define WAITING 4096
#define PATIENCE_MS 60000 /* only guards against a hang */
#define UNTIL(condition) for (int naps = 0; !(condition); nap_ms(1)) assert_true(naps++ < PATIENCE_MS)

static _Atomic int64_t stopped_us; /* the time of the monotonic clock; 0: it runs */

int clock_gettime(clockid_t which, struct timespec *out) {
    int64_t us = stopped_us;
    if (which != CLOCK_MONOTONIC || !us) return (int)syscall(SYS_clock_gettime, which, out);
    *out = (struct timespec){us / 1000000, us % 1000000 * 1000};
    return 0;
}

struct app {
    atomic_bool gate;
    atomic_size_t sessions, out_high, query_high;
    atomic_uint_fast64_t last_id;
    atomic_int woken, held, unread, evicted;
    atomic_size_t bigs, bigs_before_ping; /* BIGs served, and how many when the last PING was */
    struct connection *waiting[WAITING]; /* of the only thread that pauses */
    size_t waiting_count;
};

struct session {
    struct app *app;
    struct connection *connection;
};

static void *on_open(void *app, struct connection *c) {
    struct session *s = mem_zero(1, sizeof *s);
    *s = (struct session){app, c};
    atomic_fetch_add(&s->app->sessions, 1);
    atomic_store(&s->app->last_id, connection_id(c));
    return s;
}

static void on_close(void *session, enum connection_end why) {
    struct session *s = session;
    atomic_fetch_add(&s->app->unread, why == CONNECTION_UNREAD);
    atomic_fetch_add(&s->app->evicted, why == CONNECTION_EVICTED);
    for (size_t i = 0; i < s->app->waiting_count; i++)
        if (s->app->waiting[i] == s->connection) s->app->waiting[i] = NULL;
    atomic_fetch_sub(&s->app->sessions, 1);
    mem_free(s);
}

static void nap_ms(long ms) { nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL); }

static void put_big(struct buf *out, size_t len) {
    buf_reserve(out, len);
    memset(out->data + out->len, 'x', len);
    out->len += len;
}

static void kill_nobody(struct buf *out, int times);

static bool obey(struct session *s, const char *line, struct buf *out) {
    if (!strcmp(line, "QUIT")) {
        buf_put_str(out, "+OK\r\n");
        return false;
    }
    if (!strncmp(line, "BYE ", 4)) {
        put_big(out, strtoul(line + 4, NULL, 10));
        return false;
    }
    if (!strncmp(line, "BIG ", 4)) {
        put_big(out, strtoul(line + 4, NULL, 10));
        atomic_fetch_add(&s->app->bigs, 1);
    } else if (!strncmp(line, "KILL ", 5)) {
        kill_nobody(out, atoi(line + 5));
    } else if (!strcmp(line, "PAUSE")) {
        s->app->waiting[s->app->waiting_count++] = s->connection;
        connection_pause(s->connection);
    } else {
        if (!strcmp(line, "HOLD"))
            for (atomic_store(&s->app->held, 1); !atomic_load(&s->app->gate);) nap_ms(1);
        atomic_store(&s->app->bigs_before_ping, atomic_load(&s->app->bigs));
        buf_put_str(out, "+PONG\r\n");
    }
    return true;
}

static bool on_data(void *session, struct connection *c, struct bytes *query, struct buf *out) {
    struct session *s = session;
    bool go = true;
    size_t used = 0, waiting = s->app->waiting_count;
    if (query->len > atomic_load(&s->app->query_high)) atomic_store(&s->app->query_high, query->len);
    while (go && s->app->waiting_count == waiting && !connection_turn_over(c)) {
        const uint8_t *end = memchr(query->data + used, '\n', query->len - used);
        char line[64];
        if (!end) break;
        snprintf(line, sizeof line, "%.*s", (int)(end - query->data - (ptrdiff_t)used), (const char *)query->data + used);
        go = obey(s, line, out);
        used = (size_t)(end - query->data) + 1;
    }
    *query = bytes_of(query->data + used, query->len - used);
    if (out->len > atomic_load(&s->app->out_high)) atomic_store(&s->app->out_high, out->len);
    return go;
}

static void on_tick(void *arg, int thread) {
    struct app *app = arg;
    if (thread || !atomic_load(&app->gate)) return;
    for (size_t i = 0; i < app->waiting_count; i++) {
        if (!app->waiting[i]) continue;
        buf_put_str(connection_out(app->waiting[i]), "+RESUMED\r\n");
        connection_resume(app->waiting[i]);
    }
    app->waiting_count = 0;
}

static void on_woken(void *arg, int thread) {
    (void)thread;
    atomic_fetch_add(&((struct app *)arg)->woken, 1);
}

/* --- the clients' side --- */

static struct app app;
static struct server *server;

static void kill_nobody(struct buf *out, int times) {
    int room = 0;
    for (int i = 0; i < times; i++) room += server_kill(server, 1000000);
    buf_printf(out, "%d\r\n", room);
}

static void start(struct server_options options) {
    static const struct server_ops ops = {
        .open = on_open, .data = on_data, .close = on_close, .tick = on_tick, .woken = on_woken};
    memset(&app, 0, sizeof app);
    stopped_us = 0;
    static const struct listener loopback = TCP_AT("127.0.0.1", .port = 0);
    if (!options.listeners) options.listeners = &loopback, options.listener_count = 1;
    if (!options.linger_ms) options.linger_ms = PATIENCE_MS;
    if (!options.threads) options.threads = 1;
    if (!options.clients_max) options.clients_max = 10000;
    if (!options.query_bytes_max) options.query_bytes_max = 1 << 20;
    if (!options.out_bytes_max) options.out_bytes_max = 1 << 20;
    assert_int_equal(server_open(&options, &ops, &app, &server), STATUS_OK);
}

static void stop(void) {
    server_stop(&server);
    assert_null(server);
    assert_int_equal(app.sessions, 0);
}

/* For a server with one thread. From now on, only the test moves the clock. */
static void stop_clock(void) { stopped_us = os_mono_us(); }

/* Returns after a whole round of the thread's loop. The round of the first wake may have begun before, and that of the last has not ended. */
static void await_round(void) {
    for (int i = 0; i < 3; i++) {
        int before = app.woken;
        server_wake(server, 0);
        UNTIL(app.woken > before);
    }
}

static void pass_ms(int64_t ms) {
    await_round();
    stopped_us += ms * 1000;
    await_round();
}

static int dial_at(uint32_t address, int receive_bytes) {
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(server_port(server, 0))};
    at.sin_addr.s_addr = htonl(address);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(fd >= 0);
    if (receive_bytes) setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &receive_bytes, sizeof receive_bytes);
    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    return fd;
}

static int dial_with(int receive_bytes) { return dial_at(INADDR_LOOPBACK, receive_bytes); }
static int dial(void) { return dial_with(0); }

static void say(int fd, const char *text) {
    assert_int_equal(send(fd, text, strlen(text), MSG_NOSIGNAL), (ssize_t)strlen(text));
}

static void expect(int fd, const char *text) {
    char got[256] = {0};
    size_t have = 0, want = strlen(text);
    while (have < want) {
        ssize_t n = recv(fd, got + have, want - have, 0);
        if (n <= 0) break;
        have += (size_t)n;
    }
    assert_string_equal(got, text);
}

/* Returns how many bytes arrive before the connection ends, or -1 after an error. */
static long until_end(int fd) {
    static char sink[1 << 16];
    long total = 0;
    for (;;) {
        ssize_t n = recv(fd, sink, sizeof sink, 0);
        if (n > 0) total += n;
        else if (n == 0 || errno == ECONNRESET) return total;
        else return -1;
    }
}

static bool ended_within(int fd, int64_t ms) {
    struct pollfd p = {.fd = fd, .events = POLLRDHUP};
    return poll(&p, 1, (int)ms) == 1;
}

/* Sends the text many times without reading. Returns how many times all of it was accepted. */
static size_t stuff(int fd, const char *text, size_t times) {
    struct buf all = {0};
    for (size_t i = 0; i < times; i++) buf_put_str(&all, text);
    size_t sent = 0;
    for (ssize_t n; sent < all.len; sent += (size_t)n)
        if ((n = send(fd, all.data + sent, all.len - sent, MSG_NOSIGNAL)) <= 0) break;
    buf_fini(&all);
    return sent / strlen(text);
}

/* --- tests --- */

static void a_paused_connection_waits_and_goes_on(void **state) {
    (void)state;
    start((struct server_options){0});
    int fd = dial();
    say(fd, "PING\nPAUSE\nPING\nPING\n");
    expect(fd, "+PONG\r\n");
    nap_ms(250);
    char byte;
    assert_int_equal(recv(fd, &byte, 1, MSG_DONTWAIT), -1);
    say(fd, "PING\n"); /* comes while it is paused */
    atomic_store(&app.gate, true);
    expect(fd, "+RESUMED\r\n+PONG\r\n+PONG\r\n+PONG\r\n");
    say(fd, "PAUSE\nPAUSE\nPING\n");
    expect(fd, "+RESUMED\r\n+RESUMED\r\n+PONG\r\n");
    close(fd);
    stop();
}

static void a_connection_ends_once_although_its_socket_is_held(void **state) {
    (void)state;
    start((struct server_options){0});
    int held[20];
    for (int i = 0; i < 20; i++) {
        int fd = dial();
        say(fd, "PING\n");
        expect(fd, "+PONG\r\n");
        held[i] = hold_other_end(fd);
        close(fd);
        UNTIL(app.sessions == 0);
        await_round(); /* an event for the closed connection would come now */
    }
    stop();
    for (int i = 0; i < 20; i++) assert_int_equal(close(held[i]), 0);
}

static void a_paused_client_may_shut_down_its_side(void **state) {
    (void)state;
    start((struct server_options){0});
    int fd = dial();
    say(fd, "PAUSE\nPING\n");
    nap_ms(20);
    say(fd, "PING\n");
    shutdown(fd, SHUT_WR);
    nap_ms(50);
    atomic_store(&app.gate, true);
    expect(fd, "+RESUMED\r\n+PONG\r\n+PONG\r\n");
    assert_int_equal(until_end(fd), 0);
    close(fd);
    stop();
}

/* Many requests may wait while a client is paused. Together they may be longer than a single request may be. */
static void a_paused_client_may_have_sent_more_than_one_request_may_be(void **state) {
    (void)state;
    start((struct server_options){.query_bytes_max = 1000});
    int fd = dial();
    struct buf all = {0};
    buf_put_str(&all, "PAUSE\n");
    for (int i = 0; i < 400; i++) buf_put_str(&all, "PING\n");
    buf_put_byte(&all, 0);
    say(fd, (const char *)all.data);
    UNTIL(app.query_high);
    await_round();
    assert_int_equal(server_clients(server), 1);
    atomic_store(&app.gate, true);
    expect(fd, "+RESUMED\r\n");
    for (int i = 0; i < 400; i++) expect(fd, "+PONG\r\n");
    buf_fini(&all);
    close(fd);
    stop();
}

static void a_paused_client_that_resets_is_forgotten(void **state) {
    (void)state;
    start((struct server_options){0});
    int fd = dial();
    say(fd, "PAUSE\n");
    UNTIL(app.query_high);
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    close(fd);
    UNTIL(server_clients(server) == 0);
    stop();
}

static void kill_ends_the_one_with_that_id(void **state) {
    (void)state;
    start((struct server_options){.threads = 3});
    int fds[6];
    uint64_t ids[6];
    for (int i = 0; i < 6; i++) {
        fds[i] = dial();
        say(fds[i], "PING\n");
        expect(fds[i], "+PONG\r\n");
        ids[i] = atomic_load(&app.last_id);
    }
    assert_true(server_kill(server, ids[4]));
    assert_true(server_kill(server, 999999)); /* nobody */
    assert_int_equal(until_end(fds[4]), 0);
    for (int i = 0; i < 6; i++) {
        if (i != 4) {
            say(fds[i], "PING\n");
            expect(fds[i], "+PONG\r\n");
        }
        close(fds[i]);
    }
    stop();
}

/* The thread that closes these connections is busy. */
static void kills_wait_in_bounds(void **state) {
    (void)state;
    start((struct server_options){.clients_max = 5});
    int fd = dial();
    say(fd, "KILL 100\n"), expect(fd, "5\r\n");
    say(fd, "PING\n"), expect(fd, "+PONG\r\n");
    say(fd, "KILL 3\n"), expect(fd, "3\r\n"); /* there is room again */
    close(fd);
    stop();
}

static void idle_clients_are_closed_and_busy_ones_not(void **state) {
    (void)state;
    start((struct server_options){.idle_ms = 400});
    stop_clock();
    int idle = dial(), busy = dial(), paused = dial();
    say(paused, "PAUSE\n");
    for (int ms = 0; ms < 900; ms += 50) {
        say(busy, "PING\n");
        expect(busy, "+PONG\r\n");
        pass_ms(50);
    }
    assert_true(ended_within(idle, PATIENCE_MS));
    assert_false(ended_within(busy, 0));
    assert_false(ended_within(paused, 0));
    close(idle), close(busy), close(paused);
    stop();
}

static void a_busy_thread_makes_no_client_idle(void **state) {
    (void)state;
    start((struct server_options){.idle_ms = 1500});
    stop_clock();
    int a = dial(), b = dial(), idle = dial();
    say(b, "PING\n");
    expect(b, "+PONG\r\n");
    await_round();
    say(a, "HOLD\n");
    UNTIL(app.held);
    say(b, "PING\n");
    stopped_us += 2000000;
    atomic_store(&app.gate, true);
    expect(a, "+PONG\r\n");
    expect(b, "+PONG\r\n");
    pass_ms(300);
    assert_false(ended_within(a, 0));
    assert_false(ended_within(b, 0));
    assert_true(ended_within(idle, PATIENCE_MS));
    close(a), close(b), close(idle);
    stop();
}

/* In Redis, a client is active when it sends something, and when it reads replies. */
static void a_client_that_reads_slowly_is_not_idle(void **state) {
    (void)state;
    start((struct server_options){.idle_ms = 900, .out_bytes_max = 64 << 20});
    stop_clock();
    int fd = dial_with(1 << 18);
    say(fd, "BIG 60000000\nPING\n");
    static char sink[200000];
    for (int ms = 0; ms < 2000; ms += 20) {
        assert_int_equal(recv(fd, sink, sizeof sink, MSG_WAITALL), sizeof sink);
        pass_ms(20);
    }
    assert_int_equal(server_clients(server), 1);
    int stuck = dial_with(4096);
    say(stuck, "BIG 12000000\n");
    for (int i = 0; i < 20; i++) pass_ms(100);
    assert_int_equal(server_clients(server), 0); /* neither reads now */
    close(fd), close(stuck);
    stop();
}

static void one_client_too_many_is_told_so(void **state) {
    (void)state;
    start((struct server_options){.clients_max = 2, LISTEN_AT("127.0.0.1", .protocol = &(struct protocol){.too_many = "-ERR max number of clients reached\r\n"})});
    int a = dial(), b = dial();
    say(a, "PING\n"), expect(a, "+PONG\r\n");
    say(b, "PING\n"), expect(b, "+PONG\r\n");
    int c = dial();
    expect(c, "-ERR max number of clients reached\r\n");
    assert_int_equal(until_end(c), 0);
    close(c);
    close(a);
    UNTIL(server_clients(server) == 1);
    c = dial();
    say(c, "PING\n"), expect(c, "+PONG\r\n");
    assert_int_equal(server_rejected(server), 1);
    close(b), close(c);
    stop();
}

static void a_request_without_end_is_cut_off(void **state) {
    (void)state;
    start((struct server_options){.query_bytes_max = 100000});
    int fd = dial();
    char part[1001];
    memset(part, 'p', 1000);
    part[1000] = 0;
    size_t sent = 0;
    for (; sent < 10000; sent++)
        if (send(fd, part, 1000, MSG_NOSIGNAL) != 1000) break;
    assert_true(sent < 10000);
    close(fd);
    stop();
}

static void a_client_that_never_reads_is_disconnected_near_the_limit(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 1 << 20, .linger_ms = 300});
    int fd = dial_with(4096);
    stuff(fd, "BIG 100000\n", 500000); /* 50 GB of replies */
    assert_true(ended_within(fd, PATIENCE_MS));
    /* the front of the buffer, up to the same length again, was sent and not removed yet */
    assert_true(atomic_load(&app.out_high) <= 2 * ((1 << 20) + 100000));
    close(fd);
    fd = dial_with(4096);
    say(fd, "BIG 9000000\n");
    assert_true(ended_within(fd, PATIENCE_MS));
    close(fd);
    stop();
    assert_int_equal(app.unread, 2);
}

/* These 55 kB of requests ask for 500 MB of replies. Only the replies of one turn, as many bytes as the client has sent, and one more
 * reply may wait. */
static void replies_that_nobody_reads_are_not_made(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 1 << 30, .linger_ms = 200});
    stop_clock();
    int greedy[10], other = dial();
    for (int i = 0; i < 10; i++) {
        greedy[i] = i ? dial_with(4096) : dial();
        assert_int_equal(stuff(greedy[i], "BIG 100000\n", 5000), 5000);
    }
    for (int i = 0; i < 50; i++) say(other, "PING\n"), expect(other, "+PONG\r\n");
    assert_true(atomic_load(&app.out_high) <= 2 * (SERVER_TURN_BYTES + 55000 + 100000));
    assert_true(server_buffer_bytes(server) <= 10 * 4 * (SERVER_TURN_BYTES + 55000 + 100000)); /* buffers grow by doubling */
    pass_ms(300), pass_ms(300);
    assert_int_equal(server_clients(server), 11); /* and nobody is punished */
    for (int i = 0; i < 10; i++) {
        say(greedy[i], "QUIT\n");
        if (i == 0) assert_int_equal(until_end(greedy[i]), 500000005);
        close(greedy[i]);
    }
    close(other);
    stop();
}

/* Both clients have sent all requests before the thread reads any. */
static void others_are_served_between_the_turns_of_a_greedy_client(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 1 << 30});
    int greedy = dial(), other = dial(), holds = dial();
    say(greedy, "PING\n"), expect(greedy, "+PONG\r\n");
    say(holds, "HOLD\n");
    while (!atomic_load(&app.held)) nap_ms(1);
    assert_int_equal(stuff(greedy, "BIG 10000\n", 3000), 3000);
    say(other, "PING\n");
    atomic_store(&app.gate, true);
    expect(other, "+PONG\r\n");
    assert_true(atomic_load(&app.bigs_before_ping) <= 10); /* of 3000 */
    shutdown(greedy, SHUT_WR);
    assert_int_equal(until_end(greedy), 30000000);
    close(greedy), close(other), close(holds);
    stop();
}

/* Many clients write a long pipeline to its end before they read the first reply. */
static void a_client_that_sends_all_before_it_reads_gets_all(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 4 << 20, .query_bytes_max = 4 << 20});
    int fd = dial();
    assert_int_equal(stuff(fd, "BIG 300\n", 300000), 300000);
    shutdown(fd, SHUT_WR);
    assert_int_equal(until_end(fd), 90000000);
    close(fd);
    stop();
}

static void the_largest_is_closed_when_all_hold_too_much(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 1 << 30, .buffer_bytes_max = 64 << 20, .linger_ms = 60000});
    int small = dial_with(4096), large = dial_with(4096), last = dial_with(4096);
    say(small, "BIG 12000000\n");
    say(large, "BIG 30000000\n");
    while (atomic_load(&app.bigs) < 2) nap_ms(1);
    say(last, "BIG 25000000\n");
    assert_true(ended_within(large, PATIENCE_MS));
    await_round();
    assert_int_equal(app.evicted, 1);
    shutdown(small, SHUT_WR), shutdown(last, SHUT_WR);
    assert_int_equal(until_end(small), 12000000);
    assert_int_equal(until_end(last), 25000000);
    close(small), close(large), close(last);
    stop();
}

static void a_client_that_reads_gets_more_than_the_limit(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 64 << 10});
    int fd = dial();
    size_t asked = stuff(fd, "BIG 50000\n", 300); /* 15 MB */
    shutdown(fd, SHUT_WR);
    assert_int_equal(asked, 300);
    assert_int_equal(until_end(fd), 15000000);
    assert_true(atomic_load(&app.out_high) <= 3 * (64 << 10) + 50000);
    close(fd);
    stop();
}

/* The replies of these clients reach the limit again and again. Their other requests wait. */
static void a_client_that_does_not_read_is_not_read_either(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 4096, .query_bytes_max = 1 << 18});
    int fd = dial();
    struct buf asks = {0};
    static char sink[1 << 16];
    size_t sent = 0, got = 0;
    for (int i = 0; i < 200000; i++) buf_put_str(&asks, "BIG 500\n");
    while (got < 200000 * 500) {
        ssize_t n = send(fd, asks.data + sent, asks.len - sent, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n > 0) sent += (size_t)n;
        n = recv(fd, sink, sizeof sink, sent < asks.len ? MSG_DONTWAIT : 0);
        assert_true(n > 0 || (n < 0 && sent < asks.len));
        if (n > 0) got += (size_t)n;
    }
    assert_true(atomic_load(&app.query_high) <= 1 << 18);
    buf_fini(&asks);
    close(fd);
    stop();
}

static void last_replies_that_nobody_reads_have_a_deadline(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 64 << 20, .linger_ms = 1000});
    stop_clock();
    int quits = dial_with(4096), ends = dial_with(4096), reads = dial();
    say(quits, "BYE 20000000\n");
    say(ends, "BIG 20000000\n");
    shutdown(ends, SHUT_WR);
    say(reads, "BIG 20000000\nQUIT\n");
    assert_int_equal(until_end(reads), 20000000 + 5);
    for (int i = 0; i < 50; i++) pass_ms(100);
    assert_int_equal(server_clients(server), 0);
    close(quits), close(ends), close(reads);
    stop();
}

/* The kernel takes more bytes only when much of its buffer is free. So a client may be reading although nothing can be written. */
static void last_replies_that_are_read_slowly_arrive(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 64 << 20, .linger_ms = 1000});
    stop_clock();
    int fd = dial_with(1 << 18);
    static char sink[10000];
    long total = 0;
    say(fd, "BIG 20000000\n");
    shutdown(fd, SHUT_WR);
    for (int ms = 0; ms < 4000; ms += 20, pass_ms(20)) {
        ssize_t n = recv(fd, sink, sizeof sink, 0);
        assert_true(n > 0);
        total += n;
    }
    assert_int_equal(total + until_end(fd), 20000000);
    close(fd);
    stop();
}

static void a_half_closed_client_gets_its_replies(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 8 << 20});
    int fd = dial();
    size_t sent = stuff(fd, "PING\n", 20000);
    assert_int_equal(sent, 20000);
    shutdown(fd, SHUT_WR);
    assert_int_equal(until_end(fd), (long)sent * 7);
    close(fd);
    fd = dial();
    say(fd, "BIG 3000000\nBIG 3000000\nPING\nhalf a requ");
    shutdown(fd, SHUT_WR);
    assert_int_equal(until_end(fd), 6000007);
    close(fd);
    stop();
}

static void requests_may_come_byte_by_byte(void **state) {
    (void)state;
    start((struct server_options){0});
    int fd = dial();
    for (int round = 0; round < 20; round++) {
        for (const char *at = "PING\nPING\n"; *at; at++) {
            assert_int_equal(send(fd, at, 1, MSG_NOSIGNAL), 1);
            if (round % 2) nap_ms(1);
        }
        expect(fd, "+PONG\r\n+PONG\r\n");
    }
    close(fd);
    stop();
}

static void a_thousand_clients_are_served(void **state) {
    (void)state;
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max < 4096 ? limit.rlim_max : 4096;
    setrlimit(RLIMIT_NOFILE, &limit);
    if (limit.rlim_cur < 2100) skip();
    start((struct server_options){.threads = 4});
    static int fds[1000];
    for (int i = 0; i < 1000; i++) fds[i] = dial();
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < 1000; i++) say(fds[i], "PING\nPING\n");
        for (int i = 0; i < 1000; i++) expect(fds[i], "+PONG\r\n+PONG\r\n");
    }
    assert_int_equal(server_clients(server), 1000);
    for (int i = 0; i < 1000; i++) close(fds[i]);
    UNTIL(server_clients(server) == 0);
    stop();
}

static void stop_ends_while_clients_are_stuck(void **state) {
    (void)state;
    start((struct server_options){.threads = 2, .out_bytes_max = 64 << 20, .linger_ms = 1000});
    int stuck[4], paused = dial(), idle = dial();
    for (int i = 0; i < 4; i++) {
        stuck[i] = dial_with(4096);
        say(stuck[i], "BIG 20000000\n");
    }
    say(idle, "PING\n"), expect(idle, "+PONG\r\n");
    UNTIL(app.bigs == 4);
    stop(); /* these clients never read, so a server that waits for them hangs here */
    for (int i = 0; i < 4; i++) close(stuck[i]);
    close(paused), close(idle);
}

static void *read_all(void *arg) {
    int fd = *(int *)arg;
    return (void *)(intptr_t)until_end(fd);
}

static void stop_writes_the_replies_it_has(void **state) {
    (void)state;
    start((struct server_options){.out_bytes_max = 64 << 20});
    int fd = dial_with(65536);
    say(fd, "BIG 20000000\n");
    UNTIL(app.bigs == 1);
    pthread_t reader;
    assert_int_equal(pthread_create(&reader, NULL, read_all, &fd), 0);
    stop();
    void *got;
    pthread_join(reader, &got);
    assert_int_equal((intptr_t)got, 20000000);
    close(fd);
}

static void wake_reaches_every_thread(void **state) {
    (void)state;
    start((struct server_options){.threads = 3});
    for (int i = 0; i < 3; i++) server_wake(server, i);
    UNTIL(app.woken >= 3);
    assert_int_equal(atomic_load(&app.woken), 3);
    stop();
}

static void other_frames_are_refused(void **state) {
    (void)state;
    static const struct server_ops ops = {.open = on_open, .data = on_data, .close = on_close};
    struct server *other = NULL;
    start((struct server_options){0});
    struct server_options o = {LISTEN_AT("127.0.0.1", .port = server_port(server, 0)), .threads = 1, .clients_max = 1};
    assert_int_equal(server_open(&o, &ops, &app, &other), STATUS_ERR_IO);
    o.listeners = &(struct listener)TCP_AT("no address", .port = 0);
    assert_int_equal(server_open(&o, &ops, &app, &other), STATUS_ERR_IO);
    o.threads = 0;
    assert_int_equal(server_open(&o, &ops, &app, &other), STATUS_ERR_INVALID);
    assert_null(other);
    stop();
}

/* 192.0.2.1 is an address for documentation, which no machine has. */
static void clients_connect_to_each_address(void **state) {
    (void)state;
    start((struct server_options){LISTEN_AT("127.0.0.1 -192.0.2.1  127.0.0.2", .port = 0)});
    int one = dial(), two = dial_at(INADDR_LOOPBACK + 1, 0);
    say(one, "PING\r\n");
    say(two, "PING\r\n");
    expect(one, "+PONG\r\n");
    expect(two, "+PONG\r\n");
    close(one);
    close(two);
    stop();
}

static void a_missing_address_must_be_marked(void **state) {
    (void)state;
    struct server_options o = {LISTEN_AT("127.0.0.1 192.0.2.1", .port = 0), .threads = 1, .clients_max = 1};
    const struct server_ops ops = {.open = on_open, .data = on_data};
    struct server *other;
    assert_int_equal(server_open(&o, &ops, &app, &other), STATUS_ERR_IO);
    o.listeners = &(struct listener)TCP_AT("-192.0.2.1", .port = 0);
    assert_int_equal(server_open(&o, &ops, &app, &other), STATUS_ERR_IO);
}

static void a_list_of_addresses_is_checked(void **state) {
    (void)state;
    static const char *const good[] = {"127.0.0.1,::1", "127.0.0.1", "*", "* -::*", "::", " ::1  -10.0.0.1 "}, *const bad[] = {"", " ", "-", "localhost", "127.0.0.1 x", ",",
        "* * * * * * * * * * * * * * * * *", "1111:1111:1111:1111:1111:1111:111.111.111.1111111"};
    struct buf error = {0};
    for (size_t i = 0; i < sizeof good / sizeof *good; i++) assert_true(tcp_is_host(good[i], &error));
    assert_int_equal(error.len, 0);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(tcp_is_host(bad[i], &error));
        assert_true(error.len > 0);
        error.len = 0;
    }
    buf_fini(&error);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_connect_to_each_address),
        cmocka_unit_test(a_missing_address_must_be_marked),
        cmocka_unit_test(a_list_of_addresses_is_checked),
        cmocka_unit_test(a_paused_connection_waits_and_goes_on),
        cmocka_unit_test(a_connection_ends_once_although_its_socket_is_held),
        cmocka_unit_test(a_paused_client_may_shut_down_its_side),
        cmocka_unit_test(a_paused_client_may_have_sent_more_than_one_request_may_be),
        cmocka_unit_test(a_paused_client_that_resets_is_forgotten),
        cmocka_unit_test(kill_ends_the_one_with_that_id),
        cmocka_unit_test(kills_wait_in_bounds),
        cmocka_unit_test(idle_clients_are_closed_and_busy_ones_not),
        cmocka_unit_test(a_busy_thread_makes_no_client_idle),
        cmocka_unit_test(a_client_that_reads_slowly_is_not_idle),
        cmocka_unit_test(one_client_too_many_is_told_so),
        cmocka_unit_test(a_request_without_end_is_cut_off),
        cmocka_unit_test(a_client_that_never_reads_is_disconnected_near_the_limit),
        cmocka_unit_test(replies_that_nobody_reads_are_not_made),
        cmocka_unit_test(others_are_served_between_the_turns_of_a_greedy_client),
        cmocka_unit_test(a_client_that_sends_all_before_it_reads_gets_all),
        cmocka_unit_test(the_largest_is_closed_when_all_hold_too_much),
        cmocka_unit_test(a_client_that_reads_gets_more_than_the_limit),
        cmocka_unit_test(a_client_that_does_not_read_is_not_read_either),
        cmocka_unit_test(last_replies_that_nobody_reads_have_a_deadline),
        cmocka_unit_test(last_replies_that_are_read_slowly_arrive),
        cmocka_unit_test(a_half_closed_client_gets_its_replies),
        cmocka_unit_test(requests_may_come_byte_by_byte),
        cmocka_unit_test(a_thousand_clients_are_served),
        cmocka_unit_test(stop_ends_while_clients_are_stuck),
        cmocka_unit_test(stop_writes_the_replies_it_has),
        cmocka_unit_test(wake_reaches_every_thread),
        cmocka_unit_test(other_frames_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
