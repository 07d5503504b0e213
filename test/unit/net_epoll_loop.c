/* The loop that serves clients, one wake at a time: exact limits and deadlines, its order of work, and failures of the system.
 * The first tests use a protocol whose lines call the functions of server.h (see `obey`). The last ones speak RESP to a node. */
#define _GNU_SOURCE
#include "net/frontend/memcached/client.h"
#include "net/frontend/server/clients.h"
#include "test/unit/net_home.h"
#include "test/unit/net_listen.h"

static struct server *server;
static struct seen {
    struct connection *connection;
    struct connection_bytes bytes;
    struct caller caller;
    int lines, counts;
    atomic_int end; /* OPEN, or enum connection_end */
    atomic_bool aside, may_return;
} seen[300];
static atomic_int opened, ticks, wakes;
static int resources_before;
enum { OPEN = -1 };

static void *on_open(void *app, struct connection *c) {
    struct seen *s = &((struct seen *)app)[opened];
    s->connection = c;
    s->end = OPEN;
    opened++;
    return s;
}

static void step_aside(struct seen *s, struct buf *out) {
    s->aside = connection_step_aside(s->connection);
    buf_put_str(out, s->aside ? "back" : "stayed");
    if (!s->aside) return;
    UNTIL(s->may_return);
    connection_come_back(s->connection);
    s->aside = s->may_return = false;
}

/* A line is a word and a number. Returns false if the turn ends with it. */
static bool obey(struct seen *s, const char *word, size_t number, struct buf *out) {
    struct connection *c = s->connection;
#define IS(name) !strcmp(word, name)
    if (IS("echo")) buf_printf(out, "%zu", number);
    if (IS("big")) buf_reserve(out, number), memset(out->data + out->len, 'x', number), out->len += number;
    if (IS("limit")) connection_limit(c, number);
    if (IS("hard")) connection_limit_replies(c, number, SIZE_MAX, 0);
    if (IS("soft")) connection_limit_replies(c, 1000, number, 1000);
    if (IS("keeps")) connection_keeps(c, number);
    if (IS("spare")) connection_never_evict(c, true);
    if (IS("tick")) connection_tick_within(c, (int64_t)number);
    if (IS("busy")) clock_us += (int64_t)number * 1000;
    if (IS("wake")) server_wake(server, 0);
    if (IS("aside")) step_aside(s, out);
    if (IS("yield")) connection_yield(c);
    if (IS("pause") || IS("block")) connection_pause(c);
    if (IS("block")) connection_close_with_client(c);
    /* The number of these is another connection. */
    if (IS("tell")) buf_put_byte(connection_out(seen[number].connection), '!'), connection_check(seen[number].connection);
    if (IS("halt")) connection_pause(seen[number].connection);
    if (IS("resume")) connection_resume(seen[number].connection);
    if (IS("close")) connection_close_after_reply(seen[number].connection);
    if (IS("cut")) connection_cut(seen[number].connection);
    return !(IS("yield") || IS("pause") || IS("block"));
}

static bool on_data(void *session, struct connection *c, struct bytes *query, struct buf *out) {
    struct seen *s = session;
    const uint8_t *end;
    for (bool goes_on = true; goes_on && !connection_turn_over(c) && (end = memchr(query->data, ';', query->len));) {
        char line[32], word[32] = "";
        size_t number = 0, len = (size_t)(end - query->data);
        snprintf(line, sizeof line, "%.*s", (int)len, (const char *)query->data);
        sscanf(line, "%s %zu", word, &number);
        *query = bytes_of(end + 1, query->len - len - 1);
        s->lines++;
        goes_on = obey(s, word, number, out);
    }
    return true;
}

static void on_close(void *s, enum connection_end why) { ((struct seen *)s)->end = (int)why; }
static void on_counted(void *s, const struct connection_bytes *bytes) { ((struct seen *)s)->bytes = *bytes, ((struct seen *)s)->counts++; }
static void on_tick(void *app, int thread) { (void)app, (void)thread, ticks++; }
static void on_woken(void *app, int thread) { (void)app, (void)thread, wakes++; }
static const struct server_ops ops = {.open = on_open, .data = on_data, .close = on_close, .counted = on_counted, .tick = on_tick, .woken = on_woken};

static struct server_options completed(struct server_options o) {
    static const struct listener loopback = TCP_AT("127.0.0.1", .protocol = &resp_protocol);
    if (!o.listeners) o.listeners = &loopback, o.listener_count = 1;
    if (!o.threads) o.threads = 1;
    if (!o.clients_max) o.clients_max = 1000;
    if (!o.query_bytes_max) o.query_bytes_max = 1 << 20;
    if (!o.out_bytes_max) o.out_bytes_max = 1 << 20;
    return o;
}

static void start_with(struct server_options o) {
    o = completed(o);
    memset(seen, 0, sizeof seen);
    resources_before = resources();
    hold_loop(o.threads);
    assert_int_equal(server_open(&o, &ops, seen, &server), STATUS_OK);
    settle();
    opened = ticks = wakes = 0;
}
#define start(...) start_with((struct server_options){__VA_ARGS__})

static struct caller call_from(const char *address) {
    int number = opened;
    seen[number].caller = call_at(address, server_port(server, 0));
    UNTIL((settle(), opened > number));
    return seen[number].caller;
}
static struct caller call(void) { return call_from("127.0.0.1"); }

static struct caller call_and_read_nothing(const char *lines) {
    struct caller c = call();
    stop_reading(c);
    say(c, lines);
    return c;
}

static void stop(void) {
    free_loop();
    if (server) server_stop(&server);
    for (int i = 0; i < opened; i++) {
        assert_int_not_equal(seen[i].end, OPEN);
        close(seen[i].caller.fd);
    }
    assert_int_equal(resources(), resources_before);
}

/* A letter for each connection: open, closed, unread or evicted. */
static const char *ends(void) {
    static char letters[COUNT(seen) + 1];
    for (int i = 0; i < opened; i++) letters[i] = "ocue"[seen[i].end + 1];
    letters[opened] = 0;
    return letters;
}
#define assert_ends(letters) assert_string_equal(ends(), letters)

static bool was_reset(struct caller c) { return recv(c.fd, &(char){0}, 1, 0) < 0 && errno == ECONNRESET; }

TEST(a_request_costs_one_wake_one_read_and_one_write) {
    start(0);
    accepts = 0;
    struct caller a = call();
    assert_int_equal(accepts, 2); /* the second finds nobody */
    epoll_changes = 0;
    assert_int_equal(say(a, "echo 1;echo 23;"), 1);
    assert_int_equal(say(a, ";"), 1);
    hear(a, "123");
    struct server_traffic sum = server_traffic(server);
    assert_memory_equal(&sum, (&(struct server_traffic){.received = 16, .sent = 3, .reads = 2, .writes = 1}), sizeof sum);
    assert_int_equal(epoll_changes + seen[0].counts + wakes, 0);
    assert_int_equal(say(a, "wake;"), 1);
    assert_int_equal(wakes, 1);
    server_wake(server, 0);
    assert_int_equal(settle(), 1);
    assert_int_equal(wakes, 2);
    assert_true(server_kill(server, connection_id(seen[0].connection)));
    settle();
    assert_ends("c");
    assert_false(was_reset(a));
    stop();
}

TEST(ticks_come_every_100_ms_or_when_asked_for) {
    start(0);
    struct caller a = call();
    assert_int_equal(pass_ms(99), 0);
    assert_int_equal(pass_ms(1), 1);
    say(a, "tick 30;tick 50;");
    assert_int_equal(pass_ms(29), 0);
    assert_int_equal(ticks, 1);
    pass_ms(1);
    assert_int_equal(ticks, 2);
    say(a, "busy 150;");
    assert_int_equal(ticks, 3);
    stop();
}

TEST(sockets_have_the_options_that_redis_gives_them) {
    static const struct { int keepalive_s, step_s, backlog; } cases[] = {{0, 0, 0}, {2, 1, 7}, {90, 30, 1}};
    for (size_t i = 0; i < COUNT(cases); i++) {
        start(LISTEN_AT("127.0.0.1", .keepalive_s = cases[i].keepalive_s, .backlog = cases[i].backlog));
        int fd = call().far;
        assert_int_equal(listener_backlog, i ? cases[i].backlog : 511);
        assert_true(option_of(listener_fd, SOL_SOCKET, SO_REUSEADDR) && option_of(fd, IPPROTO_TCP, TCP_NODELAY));
        assert_int_equal(option_of(fd, SOL_SOCKET, SO_KEEPALIVE), i > 0);
        if (i) {
            assert_int_equal(option_of(fd, IPPROTO_TCP, TCP_KEEPIDLE), cases[i].keepalive_s);
            assert_int_equal(option_of(fd, IPPROTO_TCP, TCP_KEEPINTVL), cases[i].step_s);
            assert_int_equal(option_of(fd, IPPROTO_TCP, TCP_KEEPCNT), 3);
        }
        stop();
    }
}

static bool has_ipv6(void) {
    struct sockaddr_in6 at = {.sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    int fd = socket(AF_INET6, SOCK_STREAM, 0);
    bool has = !bind(fd, &at, sizeof at);
    if (fd >= 0) close(fd);
    return has;
}

TEST(a_connection_knows_both_addresses) {
    char want[64];
    start(LISTEN_AT("* -::*", .port = 0));
    for (int i = 0; i <= has_ipv6(); i++) {
        struct caller c = call_from(i ? "::1" : "127.0.0.2");
        snprintf(want, sizeof want, i ? "[::1]:%u" : "127.0.0.1:%u", port_of(c.fd));
        assert_string_equal(connection_link(seen[i].connection)->peer, want);
        snprintf(want, sizeof want, i ? "[::1]:%u" : "127.0.0.2:%u", server_port(server, 0));
        assert_string_equal(connection_link(seen[i].connection)->local, want);
        assert_true(connection_link(seen[i].connection)->is_local);
    }
    stop();
}

TEST(there_may_be_16_addresses) {
    char list[300] = "";
    struct buf error = {0};
    for (int i = 1; i <= 16; i++) sprintf(list + strlen(list), "127.0.0.%d ", i);
    assert_true(tcp_is_host(list, &error));
    assert_int_equal(error.len, 0);
    start(LISTEN_AT(list, .port = reserve_port()));
    stop();
    const char *const bad[] = {strcat(list, "127.0.0.17"), "127.0.0.1 -x", "127.0.0.1 -127.0.0.1"};
    for (size_t i = 0; i < COUNT(bad); i++) {
        struct server_options o = completed((struct server_options){LISTEN_AT(bad[i], .port = 0)});
        assert_int_equal(server_open(&o, &ops, seen, &server), STATUS_ERR_IO);
    }
    fail_next("socket", EAFNOSUPPORT);
    start(LISTEN_AT("-::1 127.0.0.1", .port = 0));
    stop();
}

TEST(a_server_that_cannot_start_leaves_nothing_behind) {
    struct server_options o = completed((struct server_options){LISTEN(TCP_AT("127.0.0.77", .port = 0), TCP_AT("127.0.0.77", .port = reserve_port())), .threads = 2});
    resources_before = resources();
    for (int step = 1; step <= 14; step++) {
        if (step == 11 || step == 12) continue; /* adding a listener to the epoll set is tried again later */
        fails_in = step;
        assert_int_equal(server_open(&o, &ops, seen, &server), STATUS_ERR_IO);
        assert_null(server);
        assert_int_equal(resources(), resources_before);
    }
    o.threads = SERVER_THREADS_MAX;
    fails_in = 1;
    assert_int_equal(server_open(&o, &ops, seen, &server), STATUS_ERR_IO);
    o.threads++;
    assert_int_equal(server_open(&o, &ops, seen, &server), STATUS_ERR_INVALID);
    fails_in = 9; /* adding the second listener */
    start(LISTEN_AT("127.0.0.1 127.0.0.2", .port = reserve_port()));
    call_from("127.0.0.2");
    stop();
}

TEST(without_free_files_new_clients_wait_for_the_next_tick) {
    static const int errors[] = {EMFILE, ENFILE, ENOBUFS, ENOMEM, EINTR, ECONNABORTED};
    start(0);
    for (int i = 0; i < 6; i++) {
        seen[i].caller.fd = connect_to("127.0.0.1", server_port(server, 0));
        await_file(listener_fd, POLLIN);
        fail_next("accept4", errors[i]);
        assert_int_equal(settle(), 1);
        assert_int_equal(opened, i < 4 ? i : i + 1);
        pass_ms(100);
        assert_int_equal(opened, i + 1);
    }
    stop();
}

TEST(a_failing_socket_is_closed_unless_it_may_work_later) {
    static const int errors[] = {EAGAIN, EINTR, ETIMEDOUT};
    start(0);
    for (int i = 0; i < 6; i++) {
        struct caller c = call();
        fail_next(i < 3 ? "recv" : "send", errors[i % 3]);
        say(c, "echo 1;");
        if (i % 3 < 2) hear(c, "1");
    }
    fail_next("epoll_ctl", ENOMEM);
    call();
    fail_next("epoll_ctl", ENOMEM);
    say(seen[0].caller, "block;");
    assert_ends("cocoocc");
    stop();
}

TEST(a_client_is_idle_when_it_has_neither_sent_nor_read_for_longer_than_the_limit) {
    start(.idle_ms = 1000);
    struct caller sends = call(), reads = call_and_read_nothing("big 10;"), paused = call(), slow = call();
    say(paused, "pause;");
    pass_ms(500);
    say(sends, ";");
    read_up_to(reads, 1);
    pass_ms(500);
    assert_ends("oooo");
    pass_ms(100);
    assert_ends("oooc");
    assert_false(was_reset(slow));
    pass_ms(500);
    assert_ends("ccoc");
    assert_true(was_reset(reads));
    say(call(), "busy 5000;echo 1;");
    assert_ends("ccoco");
    stop();
}

TEST(clients_whose_requests_did_not_fit_into_one_wake_are_not_idle) {
    start(.idle_ms = 1000);
    for (int i = 0; i < 258; i++) call();
    for (int i = 1; i < 258; i++) put(seen[i].caller, "echo 1;");
    pass_ms(2000);
    assert_int_equal(server_clients(server), 257);
    stop();
}

TEST(an_unfinished_request_is_counted_and_may_be_as_long_as_the_limit) {
    start(.query_bytes_max = 10);
    struct caller a = call();
    say(a, "echo 1;ec");
    assert_int_equal(seen[0].bytes.requests, 2);
    say(a, "ho 2;ech");
    assert_int_equal(seen[0].bytes.requests, 3);
    assert_int_equal(seen[0].bytes.requests_free + 3, server_buffer_bytes(server));
    assert_in_range(server_buffer_bytes(server), 3, 40000);
    say(a, "o 3;");
    hear(a, "123");
    assert_int_equal(server_buffer_bytes(server), 0);
    say(a, "0123456789");
    assert_ends("o");
    say(a, "0");
    assert_ends("c");
    assert_int_equal(server_buffer_bytes(server), 0);
    stop();
}

TEST(replies_run_ahead_of_a_client_by_one_turn_and_what_it_has_sent) {
    start(0);
    struct caller a = call();
    say(a, "echo 1;"); /* does not count, since its reply has left */
    stop_reading(a);
    say(a, "big 65558;big 1;big 9;"); /* 65536 + 22 */
    assert_int_equal(seen[0].bytes.replies, 65559);
    assert_int_equal(seen[0].bytes.requests, 6);
    say(a, ";");
    assert_int_equal(seen[0].bytes.replies, 65568);
    read_up_to(a, 8);
    assert_int_equal(seen[0].bytes.requests, 1);
    read_up_to(a, 1);
    assert_int_equal(seen[0].bytes.requests, 0);
    assert_int_equal(read_up_to(a, 100000), 65559);
    assert_int_equal(server_buffer_bytes(server), 0);
    say(a, "big 1;");
    assert_in_range(server_buffer_bytes(server), 1, 1000); /* the large buffer was not kept */
    stop();
}

TEST(buffers_for_replies_are_used_again_and_do_not_grow_with_what_was_sent) {
    start(0);
    struct caller a = call_and_read_nothing("big 3000;");
    size_t memory = server_buffer_bytes(server);
    read_up_to(a, 3000);
    say(a, "big 1;");
    for (int i = 0; i < 10; i++) {
        assert_int_equal(server_buffer_bytes(server), memory);
        say(a, "big 1000;");
        read_up_to(a, 1000);
        assert_int_equal(seen[0].bytes.replies, 1);
    }
    stop();
}

TEST(a_full_connection_is_not_read_and_ends_when_its_client_reads_nothing) {
    start(.out_bytes_max = 100, .linger_ms = 1000);
    call_and_read_nothing("big 100;");
    struct caller full = call_and_read_nothing("big 100;"), slow = call(), recovers = call_and_read_nothing("hard 10;big 11;");
    pass_ms(500);
    files[slow.far].unacked = 50;
    stop_reading(slow);
    say(slow, "big 101;");
    say(full, "big 1;");
    assert_int_equal(say(full, ";") + say(recovers, ";"), 0);
    read_up_to(recovers, 1);
    assert_int_equal(unread(recovers.far), 0);
    files[slow.far].unacked = 49;
    pass_ms(1000);
    assert_ends("oooo");
    pass_ms(100);
    assert_ends("ouoo");
    pass_ms(1000);
    assert_ends("ouoo");
    pass_ms(100);
    assert_ends("ouuo");
    stop();
}

TEST(requests_that_wait_make_a_connection_full) {
    start(.query_bytes_max = 5);
    struct caller a = call_and_read_nothing("big 70000;;;;;"), b = call_and_read_nothing("limit 3;big 4;");
    assert_int_equal(say(a, ";"), 1);
    assert_int_equal(say(a, ";") + say(b, ";"), 0);
    assert_true(server_kill(server, connection_id(seen[1].connection)));
    read_up_to(a, 70000);
    assert_int_equal(seen[0].lines, 7);
    assert_ends("oc");
    stop();
}

TEST(the_last_replies_wait_for_five_seconds_from_the_end_of_the_requests) {
    start(0);
    struct caller a = call_and_read_nothing("big 10;"), b = call_and_read_nothing("big 70000;big 5;"), c = call(), d = call();
    pass_ms(3000);
    shut(a), shut(b);
    say(c, "tell 3;close 3;");
    hear(d, "!");
    pass_ms(5000);
    assert_ends("oooc");
    assert_int_equal(read_up_to(b, 100000), 70005);
    assert_ends("ococ");
    pass_ms(100);
    say(call(), "close 2;");
    assert_ends("cccco");
    stop();
}

TEST(more_than_the_soft_limit_may_wait_for_a_while) {
    start(0);
    call_and_read_nothing("soft 10;big 10;");
    struct caller over = call_and_read_nothing("soft 10;big 20;"), recovers = call_and_read_nothing("soft 10;big 11;");
    call_and_read_nothing("soft 10;big 2000;");
    pass_ms(500);
    read_up_to(over, 1), read_up_to(recovers, 1);
    say(recovers, "big 1;");
    pass_ms(500);
    assert_ends("oooo");
    pass_ms(1);
    read_up_to(over, 1);
    assert_ends("ouoo");
    pass_ms(100);
    assert_ends("ouou");
    pass_ms(400);
    assert_ends("ouuu");
    stop();
}

TEST(the_soft_limit_is_watched_while_other_clients_come_and_go) {
    start(0);
    call_and_read_nothing("soft 10;big 11;");
    say(call(), "close 1;");
    pass_ms(1100);
    assert_ends("uc");
    stop();
}

TEST(a_message_beyond_the_limit_ends_the_connection_at_once) {
    start(0);
    call_and_read_nothing("hard 2;");
    struct caller b = call(), c = call();
    say(b, "tell 0;tell 0;tell 2;");
    hear(c, "!");
    assert_ends("ooo");
    put(b, "tell 0;cut 2;"), put(c, "echo 1;");
    settle();
    assert_ends("uou");
    assert_int_equal(seen[2].lines, 0);
    stop();
}

TEST(the_connections_that_use_most_memory_are_evicted) {
    start(.buffer_bytes_max = 1000, .clients_max = 10);
    struct caller spared = call();
    say(spared, "spare;keeps 400;");
    say(call(), "keeps 200;"), say(call(), "keeps 300;"), say(call(), "keeps 100;");
    assert_ends("oooo");
    say(spared, "keeps 401;");
    assert_ends("ooeo");
    say(spared, "keeps 2000;");
    assert_ends("oeeo"); /* the last one uses no more than its share */
    assert_int_equal(server_buffer_bytes(server), 2100);
    stop();
}

TEST(a_client_that_yields_or_is_paused_goes_on_later) {
    start(0);
    struct caller a = call(), b = call();
    put(a, "yield;yield;yield;echo 1;"), put(b, "yield;yield;echo 2;");
    run(1);
    assert_int_equal(seen[0].lines + seen[1].lines, 4);
    settle();
    hear(a, "1"), hear(b, "2");
    say(b, "halt 0;");
    assert_int_equal(say(a, "echo 3;block;"), 1); /* only the first input wakes the loop */
    assert_int_equal(say(a, "pause;echo 4;"), 0);
    assert_int_equal(seen[0].lines, 4);
    say(b, "resume 0;halt 0;resume 0;");
    hear(a, "3");
    say(b, "resume 0;");
    shut(a);
    settle();
    assert_ends("oo");
    say(b, "resume 0;");
    hear(a, "4");
    assert_ends("co");
    stop();
}

TEST(a_blocked_client_that_closes_its_side_is_gone) {
    start(0);
    struct caller a = call(), b = call_and_read_nothing("big 70000;block;"), c = call(), d = call();
    say(a, "block;");
    shut(a), shut(b);
    settle();
    assert_ends("cooo");
    read_up_to(b, 70000);
    assert_ends("ccoo");
    put(d, "yield;yield;echo 1;"), put(c, "yield;cut 2;yield;");
    settle();
    hear(d, "1");
    assert_ends("ccuo");
    stop();
}

TEST(clients_are_given_to_the_threads_in_turn_and_may_be_killed_in_any_order) {
    start(.threads = 2);
    for (int i = 0; i < 8; i++) call(), assert_int_equal(connection_thread(seen[i].connection), i % 2);
    for (int i = 7; i > 1; i -= 2) assert_true(server_kill(server, connection_id(seen[i].connection)));
    settle();
    assert_ends("ooocococ");
    stop();
}

static void come_back(int number) {
    seen[number].may_return = true;
    UNTIL((settle(), !seen[number].aside));
    settle();
}

static void await_aside(int number) {
    settle();
    UNTIL(seen[number].aside);
}

TEST(others_are_served_while_a_request_has_stepped_aside) {
    start(.idle_ms = 1000);
    struct caller a = call(), b = call(), c = call(), d = call();
    put(b, "tell 0;echo 1;yield;echo 2;"), put(a, "aside;echo 3;"), put(c, "echo 4;"), put(d, "cut 3;");
    await_aside(0);
    hear(a, ""), hear(b, "12"), hear(c, "4");
    assert_int_equal(say(a, "echo 5;"), 0);
    pass_ms(2000);
    assert_ends("occu");
    come_back(0);
    hear(a, "!back35");
    assert_int_equal(say(a, "wake;"), 1);
    pass_ms(1100);
    assert_ends("cccu");
    stop();
}

TEST(clients_that_wait_for_their_turn_get_it_from_the_new_thread) {
    start(.idle_ms = 1000);
    struct caller a = call(), b = call(), c = call();
    stop_reading(b);
    put(a, "yield;echo 1;"), put(b, "yield;halt 1;resume 1;aside;"), put(c, "yield;yield;echo 2;");
    await_aside(1);
    hear(a, "1"), hear(c, "2");
    pass_ms(2000);
    come_back(1);
    pass_ms(100);
    assert_ends("coc");
    assert_int_equal(read_up_to(b, 100), 4);
    stop();
}

TEST(only_16_requests_step_aside_and_only_if_a_thread_starts) {
    start(0);
    struct caller a = call();
    fail_next("pthread_create", EAGAIN);
    say(a, "aside;");
    hear(a, "stayed");
    for (int i = 1; i <= 16; i++) put(call(), "aside;"), await_aside(i);
    say(a, "aside;");
    hear(a, "stayed");
    fail_next("epoll_ctl", ENOMEM);
    for (int i = 1; i <= 16; i++) come_back(i);
    assert_ends("ocooooooooooooooo");
    stop();
}

static void *stop_server(void *arg) { return server_stop(&server), arg; }

TEST(a_server_that_stops_takes_no_new_clients_and_waits_a_while_for_slow_ones) {
    pthread_t stopper;
    start(.linger_ms = 1000);
    uint16_t port = server_port(server, 0);
    call();
    struct caller quick = call_and_read_nothing("hard 5;big 10;"), slow = call_and_read_nothing("big 10;");
    assert_int_equal(pthread_create(&stopper, NULL, stop_server, NULL), 0);
    UNTIL(settle());
    assert_ends("coo");
    int late = connect_to("127.0.0.1", port);
    pass_ms(999);
    read_up_to(quick, 10), read_up_to(slow, 1);
    assert_ends("cco");
    clock_us += 1000;
    read_up_to(slow, 1);
    assert_ends("ccc");
    pthread_join(stopper, NULL);
    close(late);
    stop();
}

/* --------------------------------------------------------- clients of a node */

static struct home *home;
static struct clients *clients;

static void serve_with(const char *options, struct server_options o) {
    o = completed(o);
    home = open_home(1, options);
    hold_loop(1);
    assert_int_equal(clients_open(&home->host, &o, &clients), STATUS_OK);
    settle();
    opened = 0;
}
#define serve(options, ...) serve_with(options, (struct server_options){__VA_ARGS__})

static struct caller client_says(const char *lines, const char *reply) {
    struct caller c = seen[opened++].caller = call_at("127.0.0.1", home->host.port);
    say(c, lines);
    hear(c, reply);
    return c;
}

static void end(void) {
    free_loop();
    clients_stop(clients);
    clients_free(clients);
    close_home(home);
    while (opened) close(seen[--opened].caller.fd);
}

TEST(a_waiting_client_gets_its_reply_at_its_deadline) {
    serve("", 0);
    struct caller a = client_says("BLPOP l 0.03\nPING\n", ""), b = client_says("BLPOP l 0.25\n", ""), c = client_says("WAIT 1 150\n", "");
    assert_int_equal(pass_ms(29), 0);
    pass_ms(2);
    hear(a, "*-1\r\n+PONG\r\n");
    pass_ms(118);
    hear(c, "");
    pass_ms(2);
    hear(c, ":0\r\n");
    say(a, "BLPOP l 0.01\n");
    pass_ms(98);
    hear(b, "");
    pass_ms(2);
    hear(b, "*-1\r\n");
    clients_wake(clients);
    assert_int_equal(settle(), 0); /* nobody waits */
    end();
}

TEST(waiting_clients_are_served_without_a_tick) {
    serve("", 0);
    struct caller gone = client_says("BLPOP l 0\n", ""), a = client_says("BLPOP l 0\n", ""), b = client_says("PING\n", "+PONG\r\n");
    shut(gone);
    say(b, "RPUSH l x\n");
    hear(b, ":1\r\n");
    hear(a, "*2\r\n$1\r\nl\r\n$1\r\nx\r\n");
    client_says("CLIENT PAUSE 1000\n", "+OK\r\n");
    say(a, "INCR a\n"), say(b, "INCR b\n");
    shut(b);
    settle();
    hear(a, "");
    host_unpause(&home->host);
    clients_wake(clients);
    settle();
    hear(a, ":1\r\n"), hear(b, ":1\r\n");
    end();
}

TEST(client_list_shows_what_waits_for_a_client) {
    serve("", 0);
    struct caller a = client_says("PING\n", "+PONG\r\n");
    struct session *s = home->host.sessions;
    stop_reading(a);
    say(a, "PING\nGET");
    assert_int_equal(s->fd, a.far);
    assert_int_equal(s->shown.requests, 3);
    assert_int_equal(s->shown.replies, 7);
    assert_int_equal(s->shown.memory, clients_buffer_bytes(clients));
    assert_in_range(s->shown.requests_free, 1, s->shown.memory - 10);
    end();
}

TEST(a_long_transaction_gets_its_client_evicted_unless_it_is_spared) {
    char line[3000];
    snprintf(line, sizeof line, "MULTI\nSET k %02000d\n", 0);
    serve("", .buffer_bytes_max = 1000);
    struct caller a = client_says("CLIENT NO-EVICT on\n", "+OK\r\n"), b = client_says("PING\n", "+PONG\r\n");
    say(a, line), say(b, line);
    assert_true(is_open(a.far) && !is_open(b.far));
    assert_int_equal(home->host.evicted_clients, 1);
    assert_int_equal(home->host.client_output_buffer_limit_disconnections, 0);
    end();
}

#define SUBSCRIBED "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"

TEST(subscribers_and_monitors_are_not_idle) {
    serve("", .idle_ms = 1000);
    struct caller a = client_says("SUBSCRIBE c\n", SUBSCRIBED), b = client_says("MONITOR\n", "+OK\r\n");
    pass_ms(2000);
    assert_true(is_open(a.far) && is_open(b.far));
    say(a, "UNSUBSCRIBE\n");
    pass_ms(2000);
    assert_false(is_open(a.far));
    end();
}

TEST(subscribers_have_limits_of_their_own) {
    serve("client-output-buffer-limit pubsub 1mb 0 0", 0);
    struct caller a = client_says("SUBSCRIBE c\n", SUBSCRIBED);
    struct outbox *outbox = host_outbox(&home->host, 1);
    static const uint8_t text[600000];
    struct message *m = message_new(bytes_of(text, sizeof text));
    assert_true(outbox_send(outbox, m));
    assert_false(outbox_send(outbox, m) && outbox_send(outbox, m));
    settle();
    assert_false(is_open(a.far));
    outbox_drop(outbox);
    stop_reading(a = client_says("SUBSCRIBE c\n", SUBSCRIBED));
    outbox = host_outbox(&home->host, 2);
    for (int i = 0; i < 2; i++) {
        assert_true(outbox_send(outbox, m));
        settle();
        assert_int_equal(home->host.client_output_buffer_limit_disconnections, 1 + i);
    }
    outbox_drop(outbox);
    message_drop(m);
    end();
}

TEST(a_client_too_many_is_told_so_in_its_protocol) {
    uint16_t second = reserve_port();
    serve("", .clients_max = 1,
          LISTEN(TCP_AT("127.0.0.1", .protocol = &resp_protocol), TCP_AT("127.0.0.1", .port = second, .protocol = &memcached_protocol)));
    client_says("PING\n", "+PONG\r\n");
    hear(seen[opened++].caller = call_at("127.0.0.1", home->host.port), resp_protocol.too_many);
    hear(seen[opened++].caller = call_at("127.0.0.1", second), memcached_protocol.too_many);
    assert_false(is_open(accepted_fd));
    assert_int_equal(clients_rejected(clients), 2);
    shut(seen[0].caller);
    settle();
    struct caller m = seen[opened++].caller = call_at("127.0.0.1", second);
    say(m, "get k\r\n");
    hear(m, "END\r\n");
    struct clients *others;
    struct server_options taken = completed((struct server_options){LISTEN_AT("127.0.0.1", .port = second)});
    assert_int_equal(clients_open(&home->host, &taken, &others), STATUS_ERR_IO);
    assert_null(others);
    assert_null(home->host.worker_list->next);
    end();
}

TEST(ticks_remove_expired_keys_and_warn_of_a_full_node_once_a_minute) {
    serve("", 0);
    capture_log(LOG_NOTICE);
    client_says("SET a 1 PX 5\nSETRANGE b 9999 x\nCONFIG SET maxmemory 1\n", "+OK\r\n:10000\r\n+OK\r\n");
    assert_like(logged(), "# maxmemory is below 32mb~");
    for (int i = 0; i < 2; i++) {
        pass_ms(100);
        assert_like(logged(), "# the data take more than maxmemory, ~");
        assert_int_equal(home->host.worker_list->alive_us, clock_us);
        pass_ms(59900);
        assert_string_equal(logged(), "");
    }
    assert_int_equal(home->host.expired_keys, 1);
    end();
}

TEST(without_a_password_a_client_from_another_machine_is_sent_away) {
    char reply[9] = "";
    serve("", 0);
    from_afar = true;
    struct caller a = seen[opened++].caller = call_at("127.0.0.1", home->host.port);
    from_afar = false;
    assert_false(is_open(a.far));
    assert_int_equal(recv(a.fd, reply, 8, MSG_WAITALL), 8);
    assert_string_equal(reply, "-DENIED ");
    end();
}

TEST(few_replies_wait_for_a_client_without_the_password) {
    char lines[8001] = "";
    for (size_t i = 0; i < sizeof lines - 1; i++) lines[i] = "x\n"[i % 2];
    serve("requirepass secret", 0);
    struct caller a = client_says("", "");
    stop_reading(a);
    say(a, lines);
    assert_in_range(home->host.sessions->shown.replies, 4097, 4160);
    end();
}

TEST(a_new_soft_limit_applies_to_clients_that_are_connected) {
    serve("", .out_bytes_max = 1 << 30);
    struct caller a = client_says("SETRANGE k 1100000 x\nCONFIG SET client-output-buffer-limit 'normal 0 1mb 1'\n", ":1100001\r\n+OK\r\n");
    stop_reading(a);
    say(a, "GET k\n");
    pass_ms(1100);
    assert_false(is_open(a.far));
    end();
}

TEST(a_slow_script_does_not_hold_up_the_clients_of_its_thread) {
    serve("", 0);
    struct caller a = client_says("", ""), b = client_says("", "");
    for (int paused = 0; paused < 2; paused++) {
        if (paused) say(b, "CLIENT PAUSE 100000\n"), hear(b, "+OK\r\n");
        put(b, "PING\n");
        put(a, "EVAL \"local t = redis.call('INCR', 'k'); while redis.call('PUBSUB', 'NUMPAT') < t do end return t\" 0\nPING\n");
        if (paused) settle(), host_unpause(&home->host), clients_wake(clients);
        home->look_us = 100;
        settle();
        home->look_us = 0;
        hear(b, "+PONG\r\n"), hear(a, "");
        say(client_says("", ""), paused ? "PSUBSCRIBE a\n" : "PSUBSCRIBE b\n");
        UNTIL((settle(), unread(a.fd) == 11));
        hear(a, paused ? ":2\r\n+PONG\r\n" : ":1\r\n+PONG\r\n");
    }
    end();
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_costs_one_wake_one_read_and_one_write),
        cmocka_unit_test(ticks_come_every_100_ms_or_when_asked_for),
        cmocka_unit_test(sockets_have_the_options_that_redis_gives_them),
        cmocka_unit_test(a_connection_knows_both_addresses),
        cmocka_unit_test(there_may_be_16_addresses),
        cmocka_unit_test(a_server_that_cannot_start_leaves_nothing_behind),
        cmocka_unit_test(without_free_files_new_clients_wait_for_the_next_tick),
        cmocka_unit_test(a_failing_socket_is_closed_unless_it_may_work_later),
        cmocka_unit_test(a_client_is_idle_when_it_has_neither_sent_nor_read_for_longer_than_the_limit),
        cmocka_unit_test(clients_whose_requests_did_not_fit_into_one_wake_are_not_idle),
        cmocka_unit_test(an_unfinished_request_is_counted_and_may_be_as_long_as_the_limit),
        cmocka_unit_test(replies_run_ahead_of_a_client_by_one_turn_and_what_it_has_sent),
        cmocka_unit_test(buffers_for_replies_are_used_again_and_do_not_grow_with_what_was_sent),
        cmocka_unit_test(a_full_connection_is_not_read_and_ends_when_its_client_reads_nothing),
        cmocka_unit_test(requests_that_wait_make_a_connection_full),
        cmocka_unit_test(the_last_replies_wait_for_five_seconds_from_the_end_of_the_requests),
        cmocka_unit_test(more_than_the_soft_limit_may_wait_for_a_while),
        cmocka_unit_test(the_soft_limit_is_watched_while_other_clients_come_and_go),
        cmocka_unit_test(a_message_beyond_the_limit_ends_the_connection_at_once),
        cmocka_unit_test(the_connections_that_use_most_memory_are_evicted),
        cmocka_unit_test(a_client_that_yields_or_is_paused_goes_on_later),
        cmocka_unit_test(a_blocked_client_that_closes_its_side_is_gone),
        cmocka_unit_test(clients_are_given_to_the_threads_in_turn_and_may_be_killed_in_any_order),
        cmocka_unit_test(others_are_served_while_a_request_has_stepped_aside),
        cmocka_unit_test(clients_that_wait_for_their_turn_get_it_from_the_new_thread),
        cmocka_unit_test(only_16_requests_step_aside_and_only_if_a_thread_starts),
        cmocka_unit_test(a_server_that_stops_takes_no_new_clients_and_waits_a_while_for_slow_ones),
        cmocka_unit_test(a_waiting_client_gets_its_reply_at_its_deadline),
        cmocka_unit_test(waiting_clients_are_served_without_a_tick),
        cmocka_unit_test(client_list_shows_what_waits_for_a_client),
        cmocka_unit_test(a_long_transaction_gets_its_client_evicted_unless_it_is_spared),
        cmocka_unit_test(subscribers_and_monitors_are_not_idle),
        cmocka_unit_test(subscribers_have_limits_of_their_own),
        cmocka_unit_test(a_client_too_many_is_told_so_in_its_protocol),
        cmocka_unit_test(ticks_remove_expired_keys_and_warn_of_a_full_node_once_a_minute),
        cmocka_unit_test(without_a_password_a_client_from_another_machine_is_sent_away),
        cmocka_unit_test(few_replies_wait_for_a_client_without_the_password),
        cmocka_unit_test(a_new_soft_limit_applies_to_clients_that_are_connected),
        cmocka_unit_test(a_slow_script_does_not_hold_up_the_clients_of_its_thread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
