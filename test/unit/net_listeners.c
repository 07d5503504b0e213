/* A table of four listeners, with two protocols and two kinds of connections. The made-up kind does what TLS does: it begins with a handshake
 * (the client sends "<<", the server answers ">"), changes the bytes (it swaps the case of letters), and reads ahead into a buffer of its own. */
#define _GNU_SOURCE
#include <ctype.h>

#include "net/frontend/memcached/client.h"
#include "net/frontend/server/clients.h"
#include "test/unit/net_home.h"
#include "test/unit/net_listen.h"

#define PIECE 3 /* the most that one read hands out */

struct swapping {
    struct buf ahead;
    int greetings;
    bool owes; /* the client has sent '?', and reading goes on when '!' is written */
};

static atomic_int links; /* that are open; the listeners pass it as their settings */

static void swap_case(uint8_t *to, const uint8_t *from, size_t len) {
    for (size_t i = 0; i < len; i++) to[i] = isalpha(from[i]) ? from[i] ^ 0x20 : from[i];
}

static void swap_open(struct link *link, const struct sockaddr_storage *peer) {
    tcp_kind.open(link, peer);
    link->state = mem_zero(1, sizeof(struct swapping));
    ++*(atomic_int *)link->listener->settings;
}

static enum handshake swap_handshake(struct link *link) {
    struct swapping *s = link->state;
    for (char byte = 0; s->greetings < 2; s->greetings++) {
        if (tcp_kind.read(link, &byte, 1) < 0) return HANDSHAKE_WAITS;
        if (byte != '<') return HANDSHAKE_FAILED;
    }
    link->wants_write = tcp_kind.write(link, ">", 1) < 0;
    return link->wants_write ? HANDSHAKE_WAITS : HANDSHAKE_DONE;
}

static ssize_t swap_read(struct link *link, void *data, size_t len) {
    struct swapping *s = link->state;
    if (!s->ahead.len && !s->owes) {
        buf_reserve(&s->ahead, 4096);
        ssize_t got = tcp_kind.read(link, s->ahead.data, 4096);
        if (got <= 0) return got;
        s->owes = got == 1 && s->ahead.data[0] == '?';
        s->ahead.len = s->owes ? 0 : (size_t)got;
    }
    if (s->owes) {
        s->owes = link->wants_write = tcp_kind.write(link, "!", 1) < 0;
        errno = EAGAIN;
        return -1;
    }
    if (len > PIECE) len = PIECE;
    if (len > s->ahead.len) len = s->ahead.len;
    swap_case(data, s->ahead.data, len);
    buf_drop_front(&s->ahead, len);
    return (ssize_t)len;
}

static ssize_t swap_write(struct link *link, const void *data, size_t len) {
    uint8_t swapped[64];
    if (len > sizeof swapped) len = sizeof swapped;
    swap_case(swapped, data, len);
    return tcp_kind.write(link, swapped, len);
}

static bool swap_pending(const struct link *link) { return ((struct swapping *)link->state)->ahead.len; }

static void swap_close(struct link *link, bool cut) {
    buf_fini(&((struct swapping *)link->state)->ahead);
    mem_free(link->state);
    --*(atomic_int *)link->listener->settings;
    tcp_kind.close(link, cut);
}

enum { RESP, MEMCACHED, SWAPPED_RESP, SWAPPED_MEMCACHED, LISTENERS };
static uint16_t ports[LISTENERS];
static struct home *home;
static struct clients *clients;
static struct caller callers[8];
static int caller_count, resources_before;

static void serve(size_t clients_max) {
    static struct connection_kind swapped;
    swapped = (struct connection_kind){.listen = tcp_kind.listen,
                                       .open = swap_open,
                                       .handshake = swap_handshake,
                                       .read = swap_read,
                                       .write = swap_write,
                                       .pending = swap_pending,
                                       .unacked = tcp_kind.unacked,
                                       .close = swap_close};
    struct listener table[LISTENERS];
    for (int i = 0; i < LISTENERS; i++) {
        ports[i] = reserve_port();
        table[i] = (struct listener){.address = "127.0.0.1",
                                     .port = ports[i],
                                     .protocol = i % 2 ? &memcached_protocol : &resp_protocol,
                                     .kind = i < SWAPPED_RESP ? &tcp_kind : &swapped,
                                     .settings = &links};
    }
    struct server_options options = {.listeners = table,
                                     .listener_count = LISTENERS,
                                     .threads = 1,
                                     .clients_max = clients_max,
                                     .query_bytes_max = 1 << 20,
                                     .out_bytes_max = 1 << 20,
                                     .linger_ms = 1000};
    home = open_home(1, "");
    caller_count = 0;
    resources_before = resources();
    hold_loop(1);
    assert_int_equal(clients_open(&home->host, &options, &clients), STATUS_OK);
    settle();
}

static void end(void) {
    free_loop();
    clients_stop(clients);
    clients_free(clients);
    while (caller_count) close(callers[--caller_count].fd);
    assert_int_equal(links, 0);
    assert_int_equal(resources(), resources_before);
    close_home(home);
}

static struct caller call(int listener) { return callers[caller_count++] = call_at("127.0.0.1", ports[listener]); }

static void talk(struct caller c, const char *request, const char *reply) {
    say(c, request);
    hear(c, reply);
}

static struct caller greet(int listener) {
    struct caller c = call(listener);
    talk(c, "<<", ">");
    return c;
}

static size_t sessions(void) { return home->host.session_count; }

TEST(each_listener_has_its_own_protocol_and_kind) {
    serve(10);
    assert_int_equal(clients_port(clients), ports[RESP]);
    talk(call(RESP), "set k Value\n", "+OK\r\n");
    talk(call(MEMCACHED), "get k\r\n", "VALUE k 0 5\r\nValue\r\nEND\r\n");
    talk(greet(SWAPPED_RESP), "GET K\n", "$5\r\nvALUE\r\n");
    talk(greet(SWAPPED_MEMCACHED), "GET K\r\n", "value K 0 5\r\nvALUE\r\nend\r\n");
    assert_int_equal(links, 2);
    end();
}

TEST(a_session_begins_when_the_handshake_is_done) {
    serve(10);
    struct caller c = call(SWAPPED_RESP);
    talk(c, "<", "");
    stop_reading(c);
    put(c, "<ping\n");
    run(3); /* the greeter has an epoll set of its own, to which the socket seems writable */
    assert_int_equal(sessions(), 0);
    assert_int_equal(read_up_to(c, 100), strlen(">+pong\r\n"));
    assert_int_equal(sessions(), 1);
    pass_ms(2000);
    assert_int_equal(links, 1);
    end();
}

TEST(a_handshake_that_fails_or_takes_too_long_ends_the_connection) {
    serve(10);
    struct caller slow = call(SWAPPED_RESP);
    say(call(SWAPPED_RESP), "ping\n");
    assert_int_equal(links, 1);
    pass_ms(900);
    say(slow, "<");
    assert_int_equal(links, 1);
    pass_ms(200);
    assert_int_equal(links, 0);
    assert_int_equal(home->host.total_connections_received, 0);
    call(SWAPPED_RESP); /* the server stops in the middle of this one */
    end();
}

TEST(bytes_in_the_buffer_of_the_kind_wait_while_the_client_does) {
    serve(10);
    struct caller c = greet(SWAPPED_RESP);
    talk(c, "blpop Q 0\nping\nping\n", "");
    talk(call(RESP), "rpush q x\n", ":1\r\n");
    hear(c, "*2\r\n$1\r\nQ\r\n$1\r\nX\r\n+pong\r\n+pong\r\n");
    end();
}

TEST(a_read_that_must_write_goes_on_when_the_socket_takes_bytes) {
    serve(10);
    struct caller c = greet(SWAPPED_RESP);
    stop_reading(c);
    say(c, "?");
    say(c, "ping\n");
    assert_int_equal(read_up_to(c, 100), strlen("!+pong\r\n"));
    end();
}

TEST(all_listeners_share_the_limit_of_clients) {
    serve(1);
    struct caller late = call(SWAPPED_RESP); /* takes no place before its handshake is done */
    greet(SWAPPED_MEMCACHED);
    hear(call(RESP), resp_protocol.too_many);
    talk(late, "<<", ">-err MAX NUMBER OF CLIENTS REACHED\r\n");
    assert_int_equal(clients_rejected(clients), 2);
    assert_int_equal(links, 1);
    end();
}

TEST(a_client_that_leaves_takes_no_item_though_a_pause_came_first) {
    serve(10);
    struct caller admin = call(RESP), c = call(RESP);
    talk(admin, "client pause 200 write\n", "+OK\r\n");
    talk(c, "blpop q 0\n", "");
    pass_ms(300);
    shut(c);
    settle();
    talk(admin, "rpush q x\n", ":1\r\n");
    talk(admin, "llen q\n", ":1\r\n");
    end();
}

int main(void) {
    alarm(60); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_listener_has_its_own_protocol_and_kind),
        cmocka_unit_test(a_session_begins_when_the_handshake_is_done),
        cmocka_unit_test(a_handshake_that_fails_or_takes_too_long_ends_the_connection),
        cmocka_unit_test(bytes_in_the_buffer_of_the_kind_wait_while_the_client_does),
        cmocka_unit_test(a_read_that_must_write_goes_on_when_the_socket_takes_bytes),
        cmocka_unit_test(all_listeners_share_the_limit_of_clients),
        cmocka_unit_test(a_client_that_leaves_takes_no_item_though_a_pause_came_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
