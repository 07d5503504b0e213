/* Connections between nodes, with a clock that stands still: the listener one wake at a time, the limits and events of links, the watchdog, and
 * the loop that feeds gossip. */
#define _GNU_SOURCE
#include "net/peers/address.h"
#include "net/peers/inbound.h"
#include "net/peers/replicator_nng.h"
#include "test/unit/net_home.h"

/* ------------------------------------------------------------ the listener */

static struct inbound *in;
static atomic_int frames, frames_of_strangers;
static struct caller callers[80];
static int caller_count, resources_before;

/* Frames of the cluster begin with k. */
static bool take(void *arg, nng_msg *frame, bool from_stranger) {
    bool known = *(char *)nng_msg_body(frame) == 'k';
    (void)arg;
    nng_msg_free(frame);
    frames_of_strangers += from_stranger;
    frames++;
    return known;
}

static struct inbound_config listening(uint32_t connections, uint32_t strangers) {
    return (struct inbound_config){.host = "127.0.0.1", .frame_bytes_max = 100, .connections_max = connections, .strangers_max = strangers,
                                   .stranger_ms = 1000, .take = take};
}

static void listen_with(struct inbound_config config) {
    enum status status;
    frames = frames_of_strangers = 0;
    assert_non_null(in = inbound_open(&config, &status));
    assert_int_equal(status, STATUS_OK);
}

static void start(uint32_t connections, uint32_t strangers) {
    resources_before = resources();
    hold_loop(1);
    listen_with(listening(connections, strangers));
    assert_int_equal(settle(), 0);
    assert_int_equal(loop.timeout_ms, -1);
}

static void stop(void) {
    free_loop();
    inbound_close(in);
    while (caller_count) close(callers[--caller_count].fd);
    assert_int_equal(resources(), resources_before);
}

#define GREETING "\0SP\0\0\x50\0\0"
#define FRAME(byte) "\0\0\0\0\0\0\0\1" byte
#define PUT(caller, bytes) put_bytes(caller, bytes, sizeof bytes - 1)

static struct caller stranger(void) { return callers[caller_count++] = call_at("127.0.0.1", inbound_port(in, 0)); }

static struct caller member(void) {
    struct caller c = stranger();
    PUT(c, GREETING FRAME("k"));
    settle();
    return c;
}

static struct inbound_stats counted(void) {
    struct inbound_stats stats;
    inbound_stats(in, &stats);
    return stats;
}

#define assert_counted(...)                                           \
    do {                                                              \
        struct inbound_stats is = counted(), want = {__VA_ARGS__};    \
        assert_memory_equal(&is, &want, sizeof is);                   \
    } while (0)

TEST(frames_may_come_byte_by_byte_or_many_at_once) {
    static const char bytes[] = GREETING FRAME("x") "\0\0\0\0\0\0\0\3key";
    start(4, 4);
    accepts = 0;
    struct caller c = stranger();
    assert_int_equal(accepts, 3); /* each listener is asked until it has no more */
    assert_true(option_of(c.far, SOL_SOCKET, SO_KEEPALIVE) && option_of(listener_fd, SOL_SOCKET, SO_REUSEADDR));
    for (size_t i = 0; i < sizeof bytes - 1; i++) {
        assert_counted(.connections = 1, .strangers = 1);
        put_bytes(c, bytes + i, 1);
        fail_next("recv", EINTR);
        assert_int_equal(settle(), 1);
    }
    assert_counted(.connections = 1);
    char many[1000][sizeof FRAME("x") - 1];
    for (int i = 0; i < 1000; i++) memcpy(many[i], FRAME("x"), sizeof *many);
    put_bytes(c, *many, sizeof many);
    run(1);
    assert_int_equal(frames, 2 + 8192 / sizeof *many); /* one read; then others have their turn */
    settle();
    assert_int_equal(frames, 1002);
    assert_int_equal(frames_of_strangers, 2);
    shut(c);
    settle();
    assert_counted(0);
    stop();
}

TEST(a_wrong_greeting_or_length_ends_the_connection) {
    start(4, 4);
    PUT(stranger(), "\0SP\0\0\x51\0\0");
    PUT(stranger(), GREETING "\0\0\0\0\0\0\0\x65");
    PUT(stranger(), GREETING "\0\0\0\0\0\0\0\x64");
    PUT(stranger(), GREETING);
    fail_next("send", EAGAIN);
    settle();
    fail_next("epoll_ctl", ENOMEM);
    stranger();
    assert_counted(.connections = 1, .strangers = 1, .strangers_ended = 4);
    stop();
}

TEST(strangers_make_room_for_each_other_and_members_stay) {
    start(3, 1);
    member(), member(), stranger(), stranger();
    assert_counted(.connections = 3, .strangers = 1, .strangers_ended = 1);
    member();
    assert_false(is_open(stranger().far));
    assert_counted(.connections = 3, .refused = 1, .strangers_ended = 2);
    stop();
}

TEST(a_stranger_is_closed_when_its_time_is_over_and_all_frames_were_read) {
    start(80, 80);
    stranger(), member();
    pass_ms(700);
    stranger();
    assert_counted(.connections = 3, .strangers = 2);
    pass_ms(300);
    assert_counted(.connections = 2, .strangers = 1, .strangers_ended = 1);
    while (caller_count < 70) stranger();
    for (int i = 3; i < 70; i++) PUT(callers[i], GREETING FRAME("k"));
    pass_ms(2000);
    assert_counted(.connections = 68, .strangers_ended = 2);
    stop();
}

TEST(without_free_files_a_stranger_goes_or_the_listener_rests) {
    static const int errors[] = {EMFILE, ENFILE, ENOBUFS, ENOMEM, ECONNABORTED};
    for (int i = 0; i < 5; i++) {
        start(4, 4);
        callers[caller_count++].fd = connect_to("127.0.0.1", inbound_port(in, 0));
        fail_next("accept4", errors[i]);
        UNTIL(settle());
        pass_ms(49);
        assert_int_equal(counted().connections, i == 4);
        pass_ms(1);
        assert_counted(.connections = 1, .strangers = 1);
        assert_int_equal(pass_ms(50), 0);
        fail_next("accept4", errors[i]);
        stranger();
        assert_int_equal(counted().strangers_ended, i < 4);
        stop();
    }
}

/* ------------------------------------------------------------------- links */

static struct peers *peers;
#define NOBODY 1 /* a port */

static struct peers_config small(void) {
    struct peers_config c = PEERS_CONFIG_DEFAULT;
    c.host = "127.0.0.1";
    c.watchdog_ms = 1000;
    c.send_bytes_max = c.frame_bytes_max = 10;
    c.send_frames_max = 3;
    return c;
}

/* Opens `peers`, and `in` as their other side. */
static void open_with(struct peers_config c) {
    enum status status;
    capture_log(LOG_NOTICE);
    assert_non_null(peers = peers_open(&c, &status));
    struct inbound_config other = listening(20, 20);
    for (int i = 0; i < 2; i++) other.ports[i] = reserve_port(); /* some cases close `in`, and go on dialling it */
    other.stranger_ms = 1000000;
    listen_with(other);
    sleep_ms(0);
}

static void close_both(void) {
    peers_close(peers);
    inbound_close(in);
}

static void dial(int link, uint16_t port, bool broadcasts) {
    assert_int_equal(peers_dial(peers, link, "127.0.0.1", port, broadcasts), STATUS_OK);
}

static struct peers_stats stats(void) {
    struct peers_stats s;
    peers_stats(peers, &s);
    return s;
}

static struct peer_event expect(enum peer_event_kind kind, int link) {
    struct peer_event e;
    while (!peers_next(peers, &e)) await_file(peers_fd(peers), POLLIN);
    assert_int_equal(e.kind, kind);
    assert_int_equal(e.link, link);
    peers_release(&e);
    assert_true(!e.owner && !e.bytes.len);
    return e;
}

static bool is_readable(int fd) { return poll(&(struct pollfd){fd, POLLIN, 0}, 1, 0); }

static void expect_nothing(void) {
    assert_false(peers_next(peers, &(struct peer_event){0}));
    assert_false(is_readable(peers_fd(peers)));
}

static void send_and_wait(int link) {
    uint64_t before = stats().frames_sent;
    assert_int_equal(peers_send(peers, link, bytes_str("key")), STATUS_OK);
    UNTIL(stats().frames_sent > before);
}

TEST(peers_that_cannot_start_leave_nothing_behind) {
    struct peers_config c = small();
    enum status status;
    replicator_close(replicator_open(&c, &status)); /* nng's threads stay */
    assert_in_range(threads_unjoined, 4, 6);        /* whatever the number of cores */
    int before = resources();
    for (int step = 1; step <= 13; step++) {
        fails_in = step;
        status = STATUS_OK;
        assert_null(replicator_open(&c, &status));
        assert_int_equal(status, step < 13 ? STATUS_ERR_IO : STATUS_ERR_MEMORY);
        assert_int_equal(resources(), before);
    }
    c.broadcast_frames_max = 8192;
    replicator_close(replicator_open(&c, &status));
    assert_int_equal(resources(), before);
    c.host = "no..name";
    assert_null(replicator_open(&c, &status));
    assert_int_equal(status, STATUS_ERR_INVALID);
    c.host = "127.0.0.1";
    c.broadcast_frames_max++;
    assert_null(replicator_open(&c, &status));
    assert_int_equal(status, STATUS_ERR_INVALID);
}

TEST(a_queue_takes_exactly_as_much_as_its_limits_say) {
    char host[257] = "";
    open_with(small());
    dial(0, NOBODY, true), dial(1, NOBODY, false);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(peers_send(peers, 0, bytes_str("1")), i < 3 ? STATUS_OK : STATUS_ERR_BUSY);
        assert_int_equal(peers_send(peers, 1, bytes_str("12345")), i < 2 ? STATUS_OK : STATUS_ERR_BUSY);
    }
    assert_int_equal(peers_broadcast(peers, bytes_str("0123456789")), STATUS_OK);
    assert_int_equal(peers_broadcast(peers, bytes_str("0123456789a")), STATUS_ERR_TOO_LARGE);
    peers_hangup(peers, 0);
    assert_int_equal(peers_send(peers, 0, bytes_str("1")), STATUS_ERR_NOT_FOUND);
    assert_true(stats().frames_sent == 1 && stats().bytes_sent == 10);
    assert_int_equal(peers_dial(peers, 0, memset(host, 'a', 256), 1, true), STATUS_ERR_INVALID);
    expect_nothing();
    close_both();
}

TEST(links_and_frames_take_turns_with_their_events) {
    static const int links[] = {1, 2, 200};
    open_with(small());
    for (int i = 0; i < 3; i++) dial(links[i], inbound_port(in, 0), i == 0), expect(PEER_UP, links[i]);
    UNTIL(counted().connections >= 4);
    assert_int_equal(counted().connections, 4);
    expect_nothing();
    for (int i = 0; i < 6; i++) send_and_wait(links[i % 3]);
    assert_false(is_readable(peers_fd(peers))); /* no sender waits for room */
    for (int i = 0; i < 6; i++) {
        assert_int_equal(expect(PEER_SENT, links[i % 3]).count, i < 3 ? 2 : 1);
        send_and_wait(links[i % 3]);
    }
    peers_hangup(peers, 1);
    UNTIL(counted().connections == 2);
    int fd = connect_to("127.0.0.1", peers_ports(peers).direct);
    assert_int_equal(send(fd, GREETING FRAME("a") FRAME("b"), 26, 0), 26);
    UNTIL(stats().frames_received == 2);
    struct peer_event e[4];
    for (int i = 0; i < 4; i++) {
        assert_true(peers_next(peers, &e[i]) && (!i || e[i].kind != e[i - 1].kind));
        peers_release(&e[i]);
    }
    expect_nothing();
    send_and_wait(200), expect(PEER_SENT, 200);
    close(fd);
    close_both();
}

TEST(reading_stops_when_the_queue_is_full_until_it_is_half_empty) {
    for (int by_bytes = 0; by_bytes < 2; by_bytes++) {
        struct peers_config c = small();
        if (by_bytes) c.recv_bytes_max = 4;
        else c.recv_frames_max = 4;
        open_with(c);
        int silent = connect_to("127.0.0.1", peers_ports(peers).direct);
        UNTIL(stats().strangers == 1);
        int fd = connect_to("127.0.0.1", peers_ports(peers).direct);
        assert_int_equal(send(fd, GREETING, 8, 0), 8);
        for (int i = 0; i < 9; i++) assert_int_equal(send(fd, FRAME("k"), 9, 0), 9);
        UNTIL(stats().pauses == 1);
        expect(PEER_FRAME, -1);
        assert_int_equal(stats().frames_received, 4);
        expect(PEER_FRAME, -1);
        UNTIL(stats().pauses == 2);
        assert_int_equal(stats().bytes_received, 6);
        close_both();
        close(fd), close(silent);
    }
}

TEST(a_link_without_a_connection_gets_new_diallers_less_and_less_often) {
    static const int waits_s[] = {1, 2, 4, 8, 16, 16};
    open_with(small());
    dial(0, NOBODY, true), dial(1, inbound_port(in, 0), true);
    expect(PEER_UP, 1);
    for (size_t i = 0; i < COUNT(waits_s); i++) {
        sleep_ms(waits_s[i] * 1000 - 300);
        assert_int_equal(stats().diallers_remade, i);
        sleep_ms(300);
        assert_int_equal(stats().diallers_remade, i + 1);
    }
    expect_nothing();
    inbound_close(in);
    expect(PEER_DOWN, 1);
    sleep_ms(1000);
    assert_int_equal(stats().diallers_remade, 7);
    assert_string_equal(logged(), "");
    peers_close(peers);
}

TEST(a_connection_that_was_replaced_is_reported_and_sends_what_waited) {
    open_with(small());
    struct inbound_config again = listening(20, 20);
    again.ports[0] = again.ports[1] = inbound_port(in, 0);
    again.stranger_ms = 1000000;
    dial(0, again.ports[0], false);
    expect(PEER_UP, 0);
    expect_nothing();
    inbound_close(in);
    await_file(peers_fd(peers), POLLIN);
    assert_int_equal(peers_send(peers, 0, bytes_str("key key")), STATUS_OK);
    assert_int_equal(peers_send(peers, 0, bytes_str("key key")), STATUS_ERR_BUSY);
    listen_with(again);
    while (!stats().frames_sent) sleep_ms(1); /* nng dials again */
    expect(PEER_SENT, 0), expect(PEER_DOWN, 0), expect(PEER_UP, 0);
    expect_nothing();
    send_and_wait(0);
    assert_false(is_readable(peers_fd(peers)));
    close_both();
}

/* ---------------------------------------------------------- the replicator */

TEST(addresses_name_a_host_and_one_or_two_ports) {
    struct address read;
    static const char *const good[] = {"a:1", "a:65535", "a:1@65535", "[::1]:7"};
    static const char *const bad[] = {"", "a", ":1", "a:", "a:0", "a:65537", "a:1x", "a:1@", "a:0@1", "[]:1"};
    for (size_t i = 0; i < COUNT(good); i++) assert_true(address_read(good[i], &read));
    for (size_t i = 0; i < COUNT(bad); i++) assert_false(address_read(bad[i], &read));
}

static const char *completed(const char *text) {
    static char out[GOSSIP_ADDRESS_MAX];
    struct address read;
    return address_read_or(text, 9, &read) && address_write(read.host, read.port, out) ? out : "refused";
}

TEST(the_port_of_an_address_to_join_may_be_left_out) {
    static const char *const cases[][2] = {
        {"a.b-c", "a.b-c:9"}, {"10.0.0.1", "10.0.0.1:9"}, {"a:1@2", "a:1"}, {"::1", "[::1]:9"}, {"[::1]", "[::1]:9"}, {"[::1]:7", "[::1]:7"},
        {"fd00::1:5", "[fd00::1:5]:9"}, {"fd00::7000", "[fd00::7000]:9"}, {"::1:7000", "[::1]:7000"}, {"::1:16379", "[::1]:16379"},
        {"a:", "refused"}, {"a:0", "refused"}, {"[a]", "refused"}, {"a/b", "refused"}, {"16379", "refused"}, {"", "refused"}};
    for (size_t i = 0; i < COUNT(cases); i++) assert_string_equal(completed(cases[i][0]), cases[i][1]);
}

static const char *told(uint16_t direct, uint16_t broadcast, const char *advertise) {
    static char out[GOSSIP_ADDRESS_MAX];
    address_of_node("::1", (struct peer_ports){direct, broadcast}, advertise, out);
    return out;
}

TEST(a_node_always_tells_its_broadcast_port) {
    assert_string_equal(told(7, 7, ""), "[::1]:7@7");
    assert_string_equal(told(7, 8, ""), "[::1]:7@8");
    assert_string_equal(told(7, 1007, ""), "[::1]:7@1007");
    assert_string_equal(told(7, 7, "router:20"), "router:20@20");
    assert_string_equal(told(7, 1007, "router:20@30"), "router:20@30");
}

static int sleeps;
static void (*while_asleep)(void); /* happens once */

/* The replicator's sleep takes no real time. */
int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *most, const sigset_t *mask) {
    if (while_asleep) while_asleep();
    while_asleep = NULL;
    int ready = LIBC(ppoll)(fds, count, &(struct timespec){0}, mask);
    assert_true(++sleeps < 100);
    if (!ready) clock_us += us_of(most);
    return ready;
}

TEST(the_replicator_sleeps_until_something_is_due) {
    enum status status;
    struct peers_config c = small();
    struct replicator *r = replicator_open(&c, &status);
    struct home *h = open_home(1, "");
    int signals = eventfd(1, 0);
    int64_t began_us = clock_us;
    replicator_run(r, h->node, signals, INT64_MAX);
    assert_int_equal(sleeps, 1);
    replicator_wake(r);
    replicator_run(r, h->node, -1, began_us + 1000);
    assert_int_equal(sleeps, 3);
    assert_int_equal(clock_us, began_us + 1000);
    replicator_run(r, h->node, -1, began_us + 3000000);
    assert_in_range(sleeps, 6, 70); /* heartbeats are due in between */
    assert_int_equal(clock_us, began_us + 3000000);
    close_home(h);
    int fd = connect_to("127.0.0.1", replicator_listens(r).direct); /* the node is not used any more */
    struct peers_stats s;
    assert_int_equal(send(fd, GREETING FRAME("k"), 17, 0), 17);
    UNTIL((replicator_stats(r, &s), s.frames_received && !s.strangers));
    replicator_close(r);
    close(fd), close(signals);
}

TEST(gossip_dials_with_or_without_broadcasts) {
    enum status status;
    char address[GOSSIP_ADDRESS_MAX];
    struct peers_config c = small();
    struct peers_stats s;
    struct replicator *r = replicator_open(&c, &status);
    struct transport_port port = replicator_port(r);
    address_of_node("127.0.0.1", replicator_listens(r), "", address);
    assert_int_equal(port.dial(port.self, 0, "127.0.0.1:1x", true), STATUS_ERR_INVALID);
    assert_int_equal(port.dial(port.self, 0, address, true), STATUS_OK);
    UNTIL((replicator_stats(r, &s), s.inbound == 2));
    assert_int_equal(port.dial(port.self, 1, address, false), STATUS_OK);
    UNTIL((replicator_stats(r, &s), s.inbound == 3));
    replicator_close(r);
}

static struct replicator *replicator;
static int wire;

/* Node 2 writes 20 kB, and its frames go to the replicator of node 1. */
static void write_far_away(void) {
    struct peers_stats s;
    struct buf *sent = &homes[1].frames;
    replicator_stats(replicator, &s);
    uint64_t count = s.frames_received;
    ask(&homes[2], "SETRANGE k%d 20000 x", (int)count);
    for (size_t at = 0, len; at < sent->len; at += sizeof len + len, count++) {
        memcpy(&len, sent->data + at, sizeof len);
        assert_int_equal(send(wire, &(uint64_t){htobe64(len)}, 8, 0), 8);
        assert_int_equal(send(wire, sent->data + at + sizeof len, len, 0), len);
    }
    sent->len = 0;
    UNTIL((replicator_stats(replicator, &s), s.frames_received == count));
}

static void write_far_away_and_see_it_evicted(void) {
    write_far_away();
    UNTIL(homes[1].node->room.evicted == 2);
}

static void write_here(void) { gossip_dirty(homes[1].node->gossip, 0); }

TEST(frames_that_fill_the_node_make_room_and_writes_wake_only_a_sleeping_loop) {
    enum status status;
    struct peers_config c = PEERS_CONFIG_DEFAULT;
    struct home *a = open_home(1, ""), *b = open_home(2, "");
    room_set(a->node, 10000, ROOM_ALLKEYS_RANDOM);
    talk_ms(3000);
    c.host = "127.0.0.1";
    replicator = replicator_open(&c, &status);
    assert_int_equal(send(wire = connect_to(c.host, replicator_listens(replicator).direct), GREETING, 8, 0), 8);
    write_far_away();
    replicator_run(replicator, a->node, -1, clock_us + 10000);
    assert_int_equal(a->node->room.evicted, 1);
    while_asleep = write_far_away_and_see_it_evicted;
    replicator_run(replicator, a->node, -1, clock_us + 10000);
    a->gossip_wakes = 0;
    write_here();
    assert_int_equal(a->gossip_wakes, 0);
    replicator_run(replicator, a->node, -1, clock_us + 10000);
    while_asleep = write_here;
    replicator_run(replicator, a->node, -1, clock_us + 10000);
    assert_int_equal(a->gossip_wakes, 1);
    replicator_close(replicator);
    close(wire);
    close_home(a), close_home(b);
}

size_t strlcpy(char *to, const char *from, size_t size); /* nng needs it; net/peers/libc_compat.c has it for older versions of glibc */

TEST(strlcpy_cuts_a_text_to_its_room) {
    static const char want[][6] = {".....", "\0....", "a\0...", "ab\0..", "abc\0.", "abc\0."};
    for (size_t size = 0; size < COUNT(want); size++) {
        char to[] = ".....";
        assert_int_equal(strlcpy(to, "abc", size), 3);
        assert_memory_equal(to, want[size], sizeof to);
    }
}

TEST(queues_for_a_peer_that_does_not_read_keep_their_limits_in_bytes) {
    static uint8_t frame[256 << 10];
    struct mem_total memory = {0};
    struct queues queues = {.memory = &memory, .maxmemory = 64 << 20};
    struct peers_config c = PEERS_CONFIG_DEFAULT;
    c.host = "127.0.0.1";
    open_with(c);
    peers_count_in(peers, &queues);
    dial(0, peers_ports(peers).direct, true), expect(PEER_UP, 0); /* its own peer */
    dial(1, NOBODY, false), dial(2, NOBODY, false);
    for (int i = 0; i < 6; i++) assert_int_equal(peers_send(peers, 1 + i / 4, bytes_of(frame, sizeof frame)), i == 3 || i == 5 ? STATUS_ERR_BUSY : STATUS_OK);
    for (frame[0] = 0; frame[0] < 250; frame[0]++) assert_int_equal(peers_broadcast(peers, bytes_of(frame, sizeof frame)), STATUS_OK);
    UNTIL(stats().pauses);
    /* The socket may still be taking frames from the queue, and only a broadcast counts that queue. */
    for (int i = 0; i < 100 && queues.bytes[QUEUE_BROADCASTS] < 6 << 20; i++)
        assert_int_equal(peers_broadcast(peers, bytes_of(frame, sizeof frame)), STATUS_OK);
    assert_int_equal(queues.bytes[QUEUE_LINKS], 1 << 20);
    assert_int_equal(queues.bytes[QUEUE_BROADCASTS], 6 << 20);
    assert_int_equal(queues.bytes[QUEUE_RECEIVED], 3 << 19);
    frame[0] = 255;
    assert_int_equal(peers_broadcast(peers, bytes_of(frame, sizeof frame)), STATUS_OK);
    for (bool is_last = false; !is_last;) {
        struct peer_event e;
        while (!peers_next(peers, &e)) await_file(peers_fd(peers), POLLIN);
        is_last = e.kind == PEER_FRAME && e.bytes.data[0] == 255;
        peers_release(&e);
    }
    assert_in_range(stats().frames_received, 24, 200);
    close_both();
    assert_int_equal(queues.sum, 0);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frames_may_come_byte_by_byte_or_many_at_once),
        cmocka_unit_test(a_wrong_greeting_or_length_ends_the_connection),
        cmocka_unit_test(strangers_make_room_for_each_other_and_members_stay),
        cmocka_unit_test(a_stranger_is_closed_when_its_time_is_over_and_all_frames_were_read),
        cmocka_unit_test(without_free_files_a_stranger_goes_or_the_listener_rests),
        cmocka_unit_test(peers_that_cannot_start_leave_nothing_behind),
        cmocka_unit_test(a_queue_takes_exactly_as_much_as_its_limits_say),
        cmocka_unit_test(links_and_frames_take_turns_with_their_events),
        cmocka_unit_test(reading_stops_when_the_queue_is_full_until_it_is_half_empty),
        cmocka_unit_test(a_link_without_a_connection_gets_new_diallers_less_and_less_often),
        cmocka_unit_test(a_connection_that_was_replaced_is_reported_and_sends_what_waited),
        cmocka_unit_test(addresses_name_a_host_and_one_or_two_ports),
        cmocka_unit_test(the_port_of_an_address_to_join_may_be_left_out),
        cmocka_unit_test(a_node_always_tells_its_broadcast_port),
        cmocka_unit_test(the_replicator_sleeps_until_something_is_due),
        cmocka_unit_test(gossip_dials_with_or_without_broadcasts),
        cmocka_unit_test(frames_that_fill_the_node_make_room_and_writes_wake_only_a_sleeping_loop),
        cmocka_unit_test(strlcpy_cuts_a_text_to_its_room),
        cmocka_unit_test(queues_for_a_peer_that_does_not_read_keep_their_limits_in_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
