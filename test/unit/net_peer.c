/* Frames between nodes, and attacks on the port for peers. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <nng/nng.h>
#include <nng/protocol/pipeline0/push.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/clock_posix.h"
#include "net/dial/resolver_posix.h"
#include "net/peers/endings_nng.h"
#include "net/peers/peer.h"
#include "test/unit/held_socket.h"

#define PATIENCE_MS 60000 /* only guards against a hang */
#define UNTIL(condition) for (int naps = 0; !(condition); nap_ms(1)) assert_true(naps++ < PATIENCE_MS)

static int64_t now_ms(void) { return os_mono_us() / 1000; }

static void nap_ms(long ms) { nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL); }

static struct peers_config small(void) {
    struct peers_config c = PEERS_CONFIG_DEFAULT;
    c.host = "127.0.0.1";
    c.stranger_ms = 2 * PATIENCE_MS;
    return c;
}

/* For tests that wait for the watchdog. */
static struct peers_config hasty(void) {
    struct peers_config c = small();
    c.watchdog_ms = 1000;
    return c;
}

static struct peers *open_with(struct peers_config c) {
    enum status status;
    struct peers *p = peers_open(&c, &status);
    assert_int_equal(status, STATUS_OK);
    assert_non_null(p);
    assert_int_not_equal(peers_ports(p).direct, 0);
    return p;
}

/* Opens a port again that was in use a moment ago. Connections that are closing may still block it. */
static struct peers *reopen(struct peers_config c, uint16_t port) {
    enum status status;
    struct peers *p = NULL;
    c.ports.direct = port;
    for (int i = 0; i < PATIENCE_MS / 20 && !(p = peers_open(&c, &status)); i++) nap_ms(20);
    assert_non_null(p);
    return p;
}


static void dial(struct peers *from, int link, const struct peers *to) {
    assert_int_equal(peers_dial(from, link, "127.0.0.1", peers_ports(to).direct, true), STATUS_OK);
}

/* Returns the next event, or false if none comes within so many ms. */
static bool next_within(struct peers *p, struct peer_event *e, int ms) {
    for (int64_t end = now_ms() + ms; !peers_next(p, e);) {
        struct pollfd fd = {.fd = peers_fd(p), .events = POLLIN};
        int64_t left_ms = end - now_ms();
        if (left_ms <= 0) return false;
        poll(&fd, 1, (int)left_ms);
    }
    return true;
}

/* Waits for an event of this kind, and drops all others. Returns false after PATIENCE_MS. */
static bool await(struct peers *p, enum peer_event_kind kind, struct peer_event *e) {
    for (int64_t end = now_ms() + PATIENCE_MS; now_ms() < end;) {
        if (!next_within(p, e, 100)) continue;
        if (e->kind == kind) return true;
        peers_release(e);
    }
    return false;
}

static void await_event(struct peers *p, enum peer_event_kind kind, int link) {
    struct peer_event e;
    assert_true(await(p, kind, &e));
    assert_int_equal(e.link, link);
}

static void send_text(struct peers *p, int link, const char *text) {
    assert_int_equal(peers_send(p, link, bytes_str(text)), STATUS_OK);
}

static void expect_text(struct peers *p, const char *text) {
    struct peer_event e;
    assert_true(await(p, PEER_FRAME, &e));
    assert_int_equal(e.bytes.len, strlen(text));
    assert_memory_equal(e.bytes.data, text, e.bytes.len);
    peers_release(&e);
}

static struct peers_stats stats_of(struct peers *p) {
    struct peers_stats s;
    peers_stats(p, &s);
    return s;
}

/* Waits until there are so many connections. Drops frames meanwhile, since a connection cannot end while its last frame waits. */
static void await_inbound(struct peers *p, uint64_t count) {
    struct peer_event e;
    for (int64_t end = now_ms() + PATIENCE_MS; stats_of(p).inbound != count && now_ms() < end;)
        if (next_within(p, &e, 20)) peers_release(&e);
    assert_int_equal(stats_of(p).inbound, count);
}

/* --- between peers --- */

static size_t fill(uint8_t *frame, uint32_t number) {
    size_t len = number % 7 == 0 ? number % 70000 : number % 300;
    for (size_t i = 0; i < len; i++) frame[i] = (uint8_t)(number + i * 31);
    return len;
}

/* Sends and receives frames in one thread. All must arrive in order, and be reported as sent. */
static void carry(struct peers *a, int link, struct peers *b, uint32_t count) {
    static uint8_t frame[70000];
    uint32_t sent = 0, came = 0, told = 0;
    struct peer_event e;
    for (int64_t end = now_ms() + PATIENCE_MS; (came < count || told < count) && now_ms() < end;) {
        if (sent < count && peers_send(a, link, bytes_of(frame, fill(frame, sent))) == STATUS_OK) sent++;
        while (peers_next(a, &e)) {
            if (e.kind == PEER_SENT && e.link == link) told += e.count;
            peers_release(&e);
        }
        while (peers_next(b, &e)) {
            if (e.kind == PEER_FRAME) {
                assert_int_equal(e.bytes.len, fill(frame, came));
                assert_memory_equal(e.bytes.data, frame, e.bytes.len);
                came++;
            }
            peers_release(&e);
        }
    }
    assert_int_equal(came, count);
    assert_int_equal(told, count);
}

static void frames_arrive_in_order_with_their_bytes(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    dial(a, 3, b);
    await_event(a, PEER_UP, 3);
    carry(a, 3, b, 3000);
    struct peers_stats sa = stats_of(a), sb = stats_of(b);
    assert_int_equal(sa.frames_sent, 3000);
    assert_int_equal(sb.frames_received, 3000);
    assert_int_equal(sa.bytes_sent, sb.bytes_received);
    assert_int_equal(sb.inbound, 2); /* for a alone, and for all */
    peers_close(a);
    await_inbound(b, 0);
    peers_close(b);
}

/* As many as fit into a queue: gossip waits for its peers before there are more. */
static void a_broadcast_reaches_all_in_order(void **state) {
    (void)state;
    struct peers *from = open_with(small()), *to[3];
    uint8_t frame[70000];
    for (int i = 0; i < 3; i++) dial(from, i, to[i] = open_with(small()));
    for (int i = 0; i < 3; i++) assert_true(await(from, PEER_UP, &(struct peer_event){0}));
    for (uint32_t n = 0; n < 1000; n++) assert_int_equal(peers_broadcast(from, bytes_of(frame, fill(frame, n))), STATUS_OK);
    for (int i = 0; i < 3; i++)
        for (uint32_t n = 0; n < 1000; n++) {
            struct peer_event e;
            size_t len = fill(frame, n);
            assert_true(await(to[i], PEER_FRAME, &e));
            assert_int_equal(e.bytes.len, len);
            if (len) assert_memory_equal(e.bytes.data, frame, len);
            peers_release(&e);
        }
    assert_int_equal(stats_of(from).frames_sent, 1000);
    peers_close(from);
    for (int i = 0; i < 3; i++) peers_close(to[i]);
}

static void five_peers_talk_each_to_each(void **state) {
    (void)state;
    struct peers *p[5];
    for (int i = 0; i < 5; i++) p[i] = open_with(small());
    for (int i = 0; i < 5; i++)
        for (int j = 0; j < 5; j++)
            if (i != j) dial(p[i], j, p[j]);
    char text[40];
    for (int i = 0; i < 5; i++)
        for (int j = 0; j < 5; j++)
            for (int n = 0; i != j && n < 10; n++) {
                snprintf(text, sizeof text, "%d %d %d", i, j, n);
                send_text(p[i], j, text);
            }
    for (int j = 0; j < 5; j++) {
        int next[5] = {0}, from, to, n;
        for (int k = 0; k < 40; k++) {
            struct peer_event e;
            assert_true(await(p[j], PEER_FRAME, &e));
            snprintf(text, sizeof text, "%.*s", (int)e.bytes.len, (const char *)e.bytes.data);
            assert_int_equal(sscanf(text, "%d %d %d", &from, &to, &n), 3);
            assert_int_equal(to, j);
            assert_int_equal(n, next[from]++);
            peers_release(&e);
        }
    }
    for (int i = 0; i < 5; i++) peers_close(p[i]);
}

static void a_link_waits_for_its_listener_and_finds_it_again(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    uint16_t port = peers_ports(b).direct;
    peers_close(b);
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", port, true), STATUS_OK);
    send_text(a, 0, "early");
    nap_ms(200);
    b = reopen(small(), port);
    await_event(a, PEER_UP, 0);
    expect_text(b, "early");
    for (int round = 0; round < 3; round++) {
        peers_close(b);
        await_event(a, PEER_DOWN, 0);
        b = reopen(small(), port);
        await_event(a, PEER_UP, 0);
        send_text(a, 0, "again");
        expect_text(b, "again");
    }
    peers_close(a), peers_close(b);
}

static void a_stopped_reader_costs_only_its_own_link(void **state) {
    (void)state;
    struct peers_config c = small();
    c.recv_frames_max = 4, c.recv_bytes_max = 1 << 20;
    struct peers *a = open_with(small()), *stopped = open_with(c), *good = open_with(small());
    dial(a, 0, stopped), dial(a, 1, good);
    static uint8_t frame[60000];
    enum status status = STATUS_OK;
    uint64_t accepted = 0;
    struct peer_event e;
    for (int refused = 0; refused < 300;) {
        status = peers_send(a, 0, bytes_of(frame, sizeof frame));
        if (status == STATUS_OK) accepted++, refused = 0;
        else refused++, nap_ms(1);
        while (peers_next(a, &e)) peers_release(&e);
    }
    assert_int_equal(status, STATUS_ERR_BUSY);
    assert_true(accepted < 400); /* two queues and what the kernel takes */
    assert_true(stats_of(stopped).frames_received <= 4);
    carry(a, 1, good, 500);
    for (uint64_t came = 0; came < accepted; came++) { /* it wakes up: nothing was lost */
        assert_true(await(stopped, PEER_FRAME, &e));
        peers_release(&e);
    }
    peers_close(a), peers_close(stopped), peers_close(good);
}

static void a_frame_too_large_is_refused_before_it_leaves(void **state) {
    (void)state;
    struct peers_config c = small();
    c.frame_bytes_max = 1000;
    struct peers *a = open_with(c), *b = open_with(c);
    uint8_t frame[1001] = {1};
    assert_int_equal(peers_send(a, 0, bytes_of(frame, 10)), STATUS_ERR_NOT_FOUND);
    dial(a, 0, b);
    assert_int_equal(peers_send(a, 0, bytes_of(frame, 1001)), STATUS_ERR_TOO_LARGE);
    assert_int_equal(peers_send(a, 0, bytes_of(frame, 1000)), STATUS_OK);
    assert_int_equal(peers_send(a, 0, bytes_of(NULL, 0)), STATUS_OK);
    struct peer_event e;
    assert_true(await(b, PEER_FRAME, &e));
    assert_int_equal(e.bytes.len, 1000);
    peers_release(&e);
    expect_text(b, "");
    peers_close(a), peers_close(b);
}

static void connections_above_the_limit_are_refused(void **state) {
    (void)state;
    struct peers_config c = small();
    c.inbound_max = 2;
    struct peers *b = open_with(c), *a[5];
    for (int i = 0; i < 5; i++) {
        a[i] = open_with(small());
        dial(a[i], 0, b);
    }
    for (int i = 0; i < PATIENCE_MS / 20 && stats_of(b).inbound_refused < 10; i++) {
        nap_ms(20);
        assert_true(stats_of(b).inbound <= 5); /* refused ones count until they are gone */
    }
    assert_true(stats_of(b).inbound_refused >= 3);
    for (int i = 0; i < 5; i++) peers_close(a[i]);
    await_inbound(b, 0);
    a[0] = open_with(small());
    dial(a[0], 0, b);
    send_text(a[0], 0, "room again");
    expect_text(b, "room again");
    peers_close(a[0]), peers_close(b);
}

static void malformed_addresses_are_refused(void **state) {
    (void)state;
    enum status status;
    struct peers_config c = small();
    struct peers *a = open_with(c);
    assert_int_equal(peers_dial(a, 0, "", 1, true), STATUS_ERR_INVALID);
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", 0, true), STATUS_ERR_INVALID);
    assert_int_equal(peers_dial(a, 0, "a/b", 1, true), STATUS_ERR_INVALID);
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", 1, true), STATUS_OK); /* nobody there, perhaps later */
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", 2, true), STATUS_ERR_INVALID);
    peers_hangup(a, 0);
    peers_hangup(a, 0);
    c.ports.direct = peers_ports(a).direct;
    assert_null(peers_open(&c, &status));
    assert_int_equal(status, STATUS_ERR_BUSY);
    c.host = "192.0.2.1", c.ports.direct = 0; /* not ours */
    assert_null(peers_open(&c, &status));
    assert_int_not_equal(status, STATUS_OK);
    c.host = "not an address";
    assert_null(peers_open(&c, &status));
    assert_int_equal(status, STATUS_ERR_INVALID);
    peers_close(a);
}

static atomic_bool slow_names_end;
static const char *_Atomic moving_ip; /* of moving.example; NULL: its lookups fail */

/* Replaces the function of libc, also for nng. Some names take until the test lets them end, and then do not exist. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **out) {
    int (*libc)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    *(void **)&libc = dlsym(RTLD_NEXT, "getaddrinfo");
    const char *ip = moving_ip;
    if (name && strstr(name, "moving")) return ip ? libc(ip, service, hints, out) : EAI_AGAIN;
    if (!name || !strstr(name, "slow")) return libc(name, service, hints, out);
    while (!slow_names_end) nap_ms(1);
    return EAI_AGAIN;
}

static void names_that_are_slow_to_resolve_hold_no_other_link_up(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    struct peer_event e;
    for (int link = 0; link < 4; link++) assert_int_equal(peers_dial(a, link, "slow.example", 1, true), STATUS_OK);
    dial(a, 4, b);
    bool up = await(a, PEER_UP, &e);
    slow_names_end = true;
    assert_true(up && e.link == 4);
    peers_close(a), peers_close(b);
}

static void a_link_to_the_last_address_of_a_name_moves_when_dns_is_back(void **state) {
    (void)state;
    struct peers_config c = small();
    struct peers *a = open_with(c), *old = open_with(c);
    struct resolved found;
    c.host = "127.0.0.2";
    struct peers *moved = reopen(c, peers_ports(old).direct);
    moving_ip = "127.0.0.1";
    UNTIL(resolver_ask("moving.example", &found) == RESOLVER_DONE);
    moving_ip = NULL;
    UNTIL(resolver_ask("moving.example", &found) == RESOLVER_DONE && found.has_failed);
    assert_int_equal(peers_dial(a, 0, "moving.example", peers_ports(old).direct, false), STATUS_OK);
    await_event(a, PEER_UP, 0);
    moving_ip = "127.0.0.2";
    await_event(a, PEER_UP, 0);
    send_text(a, 0, "found");
    expect_text(moved, "found");
    peers_close(a), peers_close(old), peers_close(moved);
}

static void version_six_addresses_work(void **state) {
    (void)state;
    enum status status;
    struct peers_config c = small();
    c.host = "::1";
    struct peers *b = peers_open(&c, &status), *a;
    if (!b) skip();
    a = open_with(small());
    assert_int_equal(peers_dial(a, 0, "::1", peers_ports(b).direct, true), STATUS_OK);
    send_text(a, 0, "six");
    expect_text(b, "six");
    peers_close(a), peers_close(b);
}

/* --- strangers --- */

static int raw_listener(uint16_t *port) {
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof at;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(fd, 16), 0);
    getsockname(fd, (struct sockaddr *)&at, &len);
    *port = ntohs(at.sin_port);
    return fd;
}

static int raw_dial(const struct peers *p) {
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(peers_ports(p).direct)};
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    return fd;
}

static void reset(int fd) {
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    close(fd);
}

/* Sends the greeting of nng's PUSH socket, and then the length of a frame without the frame. */
static void claim(const struct peers *p, uint64_t len, bool ends) {
    uint8_t bytes[16 + 8] = {0, 'S', 'P', 0, 0, 0x50, 0, 0};
    for (int i = 0; i < 8; i++) bytes[8 + i] = (uint8_t)(len >> (56 - 8 * i));
    int fd = raw_dial(p);
    assert_int_equal(send(fd, bytes, 16, MSG_NOSIGNAL), 16);
    char sink[64];
    ssize_t n = 1;
    while (ends && (n = recv(fd, sink, sizeof sink, 0)) > 0) {}
    if (ends) assert_true(n == 0 || errno == ECONNRESET);
    close(fd);
}

static void still_alive(struct peers *b) {
    struct peers *a = open_with(small());
    dial(a, 0, b);
    send_text(a, 0, "alive");
    expect_text(b, "alive");
    peers_close(a);
}

static void absurd_lengths_end_only_their_connection(void **state) {
    (void)state;
    struct peers *b = open_with(small());
    const uint64_t lengths[] = {(1u << 20) + 1, UINT32_MAX, UINT64_C(1) << 40, INT64_MAX, UINT64_C(1) << 63,
                                UINT64_MAX - 31, UINT64_MAX};
    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++) claim(b, lengths[i], true);
    claim(b, 1 << 20, false); /* allowed, but never comes */
    await_inbound(b, 0);
    still_alive(b);
    await_inbound(b, 0);
    peers_close(b);
}

static void strangers_do_not_stop_the_listener(void **state) {
    (void)state;
    struct peers_config c = small();
    c.stranger_ms = 5000; /* the silent ones must end */
    struct peers *b = open_with(c);
    int silent[200];
    for (int i = 0; i < 200; i++) {
        reset(raw_dial(b));
        close(raw_dial(b));
        int fd = raw_dial(b);
        shutdown(fd, SHUT_WR);
        reset(fd);
        fd = raw_dial(b);
        (void)!send(fd, "GET / HTTP/1.1\r\n\r\n", 18, MSG_NOSIGNAL);
        close(fd);
        silent[i] = raw_dial(b);
    }
    still_alive(b);
    await_inbound(b, 0);
    for (int i = 0; i < 200; i++) close(silent[i]);
    peers_close(b);
}

static int count_files(void) {
    int count = 0;
    DIR *dir = opendir("/proc/self/fd");
    assert_non_null(dir);
    while (readdir(dir)) count++;
    closedir(dir);
    return count;
}

#define STRANGERS 300
#define STRANGERS_FILES_MAX 80 /* twice strangers_max, and what is under way */

static bool is_ours(void *arg, struct bytes frame) {
    (void)arg;
    return frame.len && frame.data[0] == 'k';
}

static bool takes_none(void *arg, struct bytes frame) {
    (void)arg, (void)frame;
    return false;
}

/* Some say nothing, others greet as a peer does, and some send frames that are none of ours. The last must not keep out who comes, nor
 * end who is there. */
static void strangers_take_few_files_and_keep_no_peer_out(void **state) {
    static const uint8_t says[] = {0, 'S', 'P', 0, 0, 0x50, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 'x'};
    static const size_t lengths[] = {0, 8, sizeof says};
    (void)state;
    for (int kind = 0; kind < 3; kind++) {
        struct peers *b = open_with(small()), *old = open_with(small()), *fresh = open_with(small());
        int held[STRANGERS], before;
        peers_take(b, takes_none, is_ours, NULL);
        dial(old, 0, b);
        send_text(old, 0, "knows");
        expect_text(b, "knows");
        before = count_files();
        for (int i = 0; i < STRANGERS; i++) {
            held[i] = raw_dial(b);
            if (lengths[kind]) assert_int_equal(send(held[i], says, lengths[kind], MSG_NOSIGNAL), lengths[kind]);
            struct peer_event e;
            while (peers_next(b, &e)) peers_release(&e);
        }
        UNTIL(stats_of(b).strangers_ended >= STRANGERS - STRANGERS_FILES_MAX);
        UNTIL(count_files() - before - STRANGERS <= STRANGERS_FILES_MAX);
        dial(fresh, 0, b);
        send_text(fresh, 0, "known");
        for (struct peer_event e; await(b, PEER_FRAME, &e);) {
            bool came = e.bytes.len == 5 && memcmp(e.bytes.data, "known", 5) == 0;
            peers_release(&e);
            if (came) break;
        }
        send_text(old, 0, "kept");
        expect_text(b, "kept");
        assert_true(stats_of(b).inbound >= 2);
        for (int i = 0; i < STRANGERS; i++) close(held[i]);
        peers_close(old), peers_close(fresh), peers_close(b);
    }
}

static void a_connection_ends_once_although_its_socket_is_held(void **state) {
    (void)state;
    struct peers *b = open_with(small());
    int fd = raw_dial(b);
    await_inbound(b, 1);
    int held = hold_other_end(fd);
    close(fd);
    await_inbound(b, 0);
    still_alive(b);
    peers_close(b);
    assert_int_equal(close(held), 0);
}

/* Connections that never send a frame of the cluster. */
static void a_strangers_time_ends(void **state) {
    static const uint8_t greeting[] = {0, 'S', 'P', 0, 0, 0x50, 0, 0};
    (void)state;
    struct peers_config c = small();
    c.stranger_ms = 100;
    struct peers *b = open_with(c);
    char byte[16];
    int silent = raw_dial(b), greets, strangers = 1;
    for (;; close(greets)) { /* after a stall, the time is over before the greeting */
        greets = raw_dial(b);
        assert_true(++strangers < 100);
        (void)!send(greets, greeting, sizeof greeting, MSG_NOSIGNAL);
        if (recv(greets, byte, 8, MSG_WAITALL) == 8) break;
    }
    assert_true(recv(silent, byte, 1, 0) <= 0);
    assert_true(recv(greets, byte, 1, 0) <= 0);
    await_inbound(b, 0);
    assert_int_equal(stats_of(b).strangers_ended, strangers);
    close(silent), close(greets);
    peers_close(b);
}

/* After a reset during the handshake, nng never dials again. The watchdog must do it. */
static void a_dialler_that_was_reset_is_made_anew(void **state) {
    (void)state;
    uint16_t port;
    int listener = raw_listener(&port);
    struct peers *a = open_with(hasty());
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", port, true), STATUS_OK);
    for (int i = 0; i < 3; i++) {
        struct pollfd ready = {.fd = listener, .events = POLLIN};
        if (poll(&ready, 1, 5000) == 1) reset(accept(listener, NULL, NULL));
    }
    close(listener);
    struct peers *b = reopen(small(), port);
    await_event(a, PEER_UP, 0);
    send_text(a, 0, "back");
    expect_text(b, "back");
    peers_close(a), peers_close(b);
}

/* --- many threads --- */

struct sender {
    struct peers *peers;
    int link;
    atomic_bool *stop;
    pthread_t thread;
    uint64_t accepted;
};

static void *send_on(void *arg) {
    struct sender *s = arg;
    static const uint8_t frame[2000] = {7};
    while (!atomic_load(s->stop)) {
        enum status status = peers_send(s->peers, s->link, bytes_of(frame, sizeof frame));
        s->accepted += status == STATUS_OK;
        if (status != STATUS_OK) nap_ms(1);
    }
    return NULL;
}

static void senders_start(struct sender s[3], struct peers *p, atomic_bool *end) {
    atomic_store(end, false);
    for (int i = 0; i < 3; i++) {
        s[i] = (struct sender){.peers = p, .stop = end};
        assert_int_equal(pthread_create(&s[i].thread, NULL, send_on, &s[i]), 0);
    }
}

static uint64_t senders_stop(struct sender s[3], atomic_bool *end) {
    uint64_t accepted = 0;
    atomic_store(end, true);
    for (int i = 0; i < 3; i++) {
        pthread_join(s[i].thread, NULL);
        accepted += s[i].accepted;
    }
    return accepted;
}

static uint64_t drain(struct peers *p, int ms) {
    uint64_t frames = 0;
    struct peer_event e;
    for (int64_t end = now_ms() + ms; now_ms() < end;) {
        if (!next_within(p, &e, 5)) continue;
        frames += e.kind == PEER_FRAME;
        peers_release(&e);
    }
    return frames;
}

static void threads_that_send_at_once_lose_nothing(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    dial(a, 0, b);
    atomic_bool end;
    struct sender s[3];
    senders_start(s, a, &end);
    uint64_t came = drain(b, 500);
    UNTIL((came += drain(b, 2)) > 100);
    uint64_t accepted = senders_stop(s, &end);
    UNTIL((came += drain(b, 2)) >= accepted);
    came += drain(b, 100); /* none comes twice */
    assert_int_equal(came, accepted);
    peers_close(a), peers_close(b);
}

static void a_link_may_be_hung_up_and_dialled_under_traffic(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    atomic_bool end;
    struct sender s[3];
    senders_start(s, a, &end);
    for (int i = 0; i < 60; i++) {
        dial(a, 0, b);
        drain(b, i % 12);
        drain(a, 1);
        peers_hangup(a, 0);
    }
    assert_true(senders_stop(s, &end) > 0);
    struct peer_event e;
    while (peers_next(a, &e)) fail();
    await_inbound(b, 0);
    peers_close(a), peers_close(b);
}

/* Only `make test-races` makes this likely to hit a bad moment. */
static void a_link_may_be_hung_up_while_it_dials(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    for (int i = 0; i < 150; i++) {
        for (int link = 0; link < 3; link++) {
            assert_int_equal(peers_dial(a, link, "127.0.0.1", link ? peers_ports(b).direct : 1, true), STATUS_OK);
            send_text(a, link, "hello");
        }
        drain(b, i % 5);
        for (int link = 0; link < 3; link++) peers_hangup(a, link);
    }
    await_inbound(b, 0);
    peers_close(a), peers_close(b);
}

static void set_flag(void *flag) { *(atomic_bool *)flag = true; }

static void *finish_late(void *aio) {
    nap_ms(100);
    nng_aio_finish(aio, 0);
    return NULL;
}

/* nng frees a dialler or a connection when it has stopped their aios. A callback that came later would use freed memory. */
static void nng_waits_for_an_operation_that_cannot_be_cancelled(void **state) {
    (void)state;
    atomic_bool called_back = false;
    nng_aio *aio;
    pthread_t finisher;
    assert_int_equal(nng_aio_alloc(&aio, set_flag, &called_back), 0);
    assert_true(nng_aio_begin(aio));
    assert_int_equal(pthread_create(&finisher, NULL, finish_late, aio), 0);
    nng_aio_stop(aio);
    bool waited = called_back;
    pthread_join(finisher, NULL);
    nng_aio_free(aio);
    assert_true(waited);
}

static void note_pipe(nng_pipe pipe, nng_pipe_ev what, void *id) {
    (void)what;
    *(_Atomic uint32_t *)id = pipe.id;
}

static void a_connection_that_closes_as_a_send_ends_is_not_used_again(void **state) {
    (void)state;
    struct peers *to = open_with(small());
    _Atomic uint32_t newest = 0;
    nng_socket push;
    nng_aio *aio;
    char url[64];
    (void)snprintf(url, sizeof url, "tcp://127.0.0.1:%u", peers_ports(to).direct);
    assert_int_equal(nng_push0_open(&push), 0);
    assert_int_equal(nng_socket_set_ms(push, NNG_OPT_RECONNMINT, 1), 0);
    assert_int_equal(nng_pipe_notify(push, NNG_PIPE_EV_ADD_POST, note_pipe, &newest), 0);
    assert_int_equal(nng_aio_alloc(&aio, NULL, NULL), 0);
    assert_int_equal(nng_dial(push, url, NULL, NNG_FLAG_NONBLOCK), 0);
    nng_pipe closed = {0};
    for (int i = 0; i < 5; i++) {
        nng_msg *frame;
        UNTIL(newest != closed.id);
        closed.id = newest;
        assert_int_equal(nng_msg_alloc(&frame, 0), 0);
        assert_int_equal(nng_msg_append(frame, "last", 4), 0);
        nng_aio_set_msg(aio, frame);
        endings_collect();
        nng_send_aio(push, aio);
        expect_text(to, "last");
        assert_int_equal(nng_pipe_close(closed), 0);
        endings_run();
        nng_aio_wait(aio);
    }
    nng_close(push);
    nng_aio_free(aio);
    peers_close(to);
}

static void closing_under_traffic_ends(void **state) {
    (void)state;
    struct peers *b = open_with(small());
    for (int i = 0; i < 100; i++) {
        struct peers *a = open_with(small());
        dial(a, 0, b), dial(b, 0, a);
        for (int n = 0; n < 40; n++) {
            static const uint8_t frame[20000] = {9};
            (void)!peers_send(a, 0, bytes_of(frame, sizeof frame));
            (void)!peers_send(b, 0, bytes_of(frame, sizeof frame));
        }
        drain(b, i % 10);
        peers_close(a);
        peers_hangup(b, 0);
    }
    await_inbound(b, 0);
    peers_close(b);
}

/* --- who takes frames at once --- */

struct taker {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool wants, stays; /* takes; does not come back until told */
    bool inside;
    int taken, left;
};

static void let_go(struct taker *t) {
    pthread_mutex_lock(&t->lock);
    t->stays = false;
    pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&t->lock);
}

static bool on_take(void *arg, struct bytes frame) {
    struct taker *t = arg;
    (void)frame;
    pthread_mutex_lock(&t->lock);
    t->inside = true;
    pthread_cond_broadcast(&t->changed);
    while (t->stays) pthread_cond_wait(&t->changed, &t->lock);
    bool wants = t->wants;
    t->taken += wants;
    t->left += !wants;
    t->inside = false;
    pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&t->lock);
    return wants;
}

static void await_received(struct peers *p, uint64_t count) {
    UNTIL(stats_of(p).frames_received >= count);
    assert_int_equal(stats_of(p).frames_received, count);
}

/* The taker gets no frame while another one waits for the consumer, or is being handled. */
static void no_frame_overtakes_another(void **state) {
    (void)state;
    struct taker t = {.changed = PTHREAD_COND_INITIALIZER};
    pthread_mutex_init(&t.lock, NULL);
    struct peers *a = open_with(small()), *b = open_with(small());
    struct peer_event e;
    peers_take(b, on_take, NULL, &t);
    dial(a, 0, b);
    send_text(a, 0, "one");
    pthread_mutex_lock(&t.lock);
    while (!t.left) pthread_cond_wait(&t.changed, &t.lock);
    t.wants = true;
    pthread_mutex_unlock(&t.lock);
    send_text(a, 0, "two");
    await_received(b, 2);
    expect_text(b, "one");
    assert_true(await(b, PEER_FRAME, &e)); /* two, and stays in hand */
    assert_int_equal(e.bytes.len, 3);
    send_text(a, 0, "three");
    await_received(b, 3);
    peers_release(&e);
    expect_text(b, "three");
    assert_int_equal(t.taken, 0);
    assert_false(peers_next(b, &e));
    send_text(a, 0, "four");
    await_received(b, 4);
    peers_take(b, NULL, NULL, NULL);
    assert_int_equal(t.taken, 1);
    assert_false(peers_next(b, &e));
    peers_close(a), peers_close(b);
}

struct ender {
    struct peers *peers;
    struct taker *taker;
    bool ran; /* still, when it should no more */
};

static void *end_taking(void *arg) {
    struct ender *e = arg;
    peers_take(e->peers, NULL, NULL, NULL);
    pthread_mutex_lock(&e->taker->lock);
    e->ran = e->taker->inside;
    pthread_mutex_unlock(&e->taker->lock);
    return NULL;
}

static void the_taker_is_not_called_after_it_was_removed(void **state) {
    (void)state;
    struct taker t = {.changed = PTHREAD_COND_INITIALIZER, .wants = true, .stays = true};
    pthread_mutex_init(&t.lock, NULL);
    struct peers *a = open_with(small()), *b = open_with(small());
    struct ender e = {.peers = b, .taker = &t};
    pthread_t thread;
    peers_take(b, on_take, NULL, &t);
    dial(a, 0, b);
    send_text(a, 0, "one");
    pthread_mutex_lock(&t.lock);
    while (!t.inside) pthread_cond_wait(&t.changed, &t.lock);
    pthread_mutex_unlock(&t.lock);
    assert_int_equal(pthread_create(&thread, NULL, end_taking, &e), 0);
    nap_ms(100);
    let_go(&t);
    pthread_join(thread, NULL);
    assert_false(e.ran);
    send_text(a, 0, "two");
    expect_text(b, "two");
    assert_int_equal(t.taken, 1);
    peers_close(a), peers_close(b);
}

/* After ERR_BUSY, the descriptor becomes readable when the queue has room. */
static void a_refused_sender_hears_of_room(void **state) {
    (void)state;
    struct peers_config c = small();
    c.recv_frames_max = 4, c.recv_bytes_max = 1 << 20;
    c.send_frames_max = 1000, c.send_bytes_max = 1 << 20;
    struct peers *a = open_with(c), *b = open_with(c);
    static uint8_t frame[60000];
    struct peer_event e;
    dial(a, 0, b);
    await_event(a, PEER_UP, 0);
    int refused = 0;
    while (refused < 30) { /* for so long that nothing moves any more */
        if (peers_send(a, 0, bytes_of(frame, sizeof frame)) == STATUS_OK) refused = 0;
        else refused++, nap_ms(10);
        while (peers_next(a, &e)) peers_release(&e);
    }
    while (peers_send(a, 0, bytes_of(frame, sizeof frame)) != STATUS_ERR_BUSY) {}
    uint64_t sent = stats_of(a).frames_sent;
    struct pollfd fd = {.fd = peers_fd(a), .events = POLLIN};
    while (stats_of(a).frames_sent == sent) {
        assert_true(await(b, PEER_FRAME, &e));
        peers_release(&e);
    }
    assert_int_equal(poll(&fd, 1, PATIENCE_MS), 1);
    await_event(a, PEER_SENT, 0);
    peers_close(a), peers_close(b);
}

/* Only recv_bytes_max bytes wait in the queue, and the rest in buffers of the kernel. */
static void the_queue_of_received_frames_is_bounded(void **state) {
    (void)state;
    struct peers_config c = small();
    c.send_frames_max = 1000, c.send_bytes_max = 1 << 20;
    struct peers *a = open_with(c);
    uint16_t port;
    int listener = raw_listener(&port);
    static uint8_t frame[60000];
    uint64_t accepted = 0;
    close(listener); /* nobody is there */
    assert_int_equal(peers_dial(a, 0, "127.0.0.1", port, true), STATUS_OK);
    for (int i = 0; i < 100; i++) accepted += peers_send(a, 0, bytes_of(frame, sizeof frame)) == STATUS_OK;
    assert_int_equal(accepted, (1 << 20) / sizeof frame);
    peers_close(a);
}

static void each_port_takes_both_kinds_of_connection(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    const uint16_t ports[] = {peers_ports(b).direct, peers_ports(b).broadcast};
    assert_int_not_equal(ports[0], ports[1]);
    for (int link = 0; link < 2; link++) {
        assert_int_equal(peers_dial(a, link, "127.0.0.1", ports[link], true), STATUS_OK);
        await_event(a, PEER_UP, link);
        assert_int_equal(peers_broadcast(a, bytes_str("to all")), STATUS_OK);
        expect_text(b, "to all");
        send_text(a, link, "to one");
        expect_text(b, "to one");
        peers_hangup(a, link);
    }
    peers_close(a);
    peers_close(b);
}

static bool take_all(void *arg, struct bytes frame) { return (void)arg, (void)frame, true; }

static void no_frame_overtakes_the_one_that_the_consumer_handles(void **state) {
    (void)state;
    struct peers *a = open_with(small()), *b = open_with(small());
    struct peer_event e;
    dial(a, 0, b);
    send_text(a, 0, "first");
    expect_text(b, "first");
    peers_take(b, take_all, NULL, NULL);
    send_text(a, 0, "second");
    while (stats_of(b).frames_received < 2) nap_ms(1);
    expect_text(b, "second");
    assert_true(await(a, PEER_SENT, &e));
    peers_close(a);
    peers_close(b);
}

static void a_frame_tells_how_long_it_has_waited_for_the_consumer(void **state) {
    (void)state;
    struct peers *from = open_with(small()), *to = open_with(small());
    struct peer_event e;
    int64_t sent_us = os_mono_us();
    dial(from, 0, to);
    send_text(from, 0, "frame");
    assert_int_equal(poll(&(struct pollfd){.fd = peers_fd(to), .events = POLLIN}, 1, PATIENCE_MS), 1);
    nap_ms(5);
    assert_true(await(to, PEER_FRAME, &e));
    assert_in_range(e.waited_us, 5000, os_mono_us() - sent_us);
    peers_release(&e);
    peers_close(from);
    peers_close(to);
}

int main(void) {
    alarm(300); /* a hang is a failure */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frames_arrive_in_order_with_their_bytes),
        cmocka_unit_test(a_broadcast_reaches_all_in_order),
        cmocka_unit_test(five_peers_talk_each_to_each),
        cmocka_unit_test(a_link_waits_for_its_listener_and_finds_it_again),
        cmocka_unit_test(a_stopped_reader_costs_only_its_own_link),
        cmocka_unit_test(a_frame_too_large_is_refused_before_it_leaves),
        cmocka_unit_test(connections_above_the_limit_are_refused),
        cmocka_unit_test(malformed_addresses_are_refused),
        cmocka_unit_test(a_link_to_the_last_address_of_a_name_moves_when_dns_is_back),
        cmocka_unit_test(version_six_addresses_work),
        cmocka_unit_test(names_that_are_slow_to_resolve_hold_no_other_link_up),
        cmocka_unit_test(absurd_lengths_end_only_their_connection),
        cmocka_unit_test(strangers_do_not_stop_the_listener),
        cmocka_unit_test(strangers_take_few_files_and_keep_no_peer_out),
        cmocka_unit_test(a_connection_ends_once_although_its_socket_is_held),
        cmocka_unit_test(a_strangers_time_ends),
        cmocka_unit_test(a_dialler_that_was_reset_is_made_anew),
        cmocka_unit_test(threads_that_send_at_once_lose_nothing),
        cmocka_unit_test(a_link_may_be_hung_up_and_dialled_under_traffic),
        cmocka_unit_test(a_link_may_be_hung_up_while_it_dials),
        cmocka_unit_test(nng_waits_for_an_operation_that_cannot_be_cancelled),
        cmocka_unit_test(a_connection_that_closes_as_a_send_ends_is_not_used_again),
        cmocka_unit_test(closing_under_traffic_ends),
        cmocka_unit_test(no_frame_overtakes_another),
        cmocka_unit_test(the_taker_is_not_called_after_it_was_removed),
        cmocka_unit_test(a_refused_sender_hears_of_room),
        cmocka_unit_test(the_queue_of_received_frames_is_bounded),
        cmocka_unit_test(a_frame_tells_how_long_it_has_waited_for_the_consumer),
        cmocka_unit_test(each_port_takes_both_kinds_of_connection),
        cmocka_unit_test(no_frame_overtakes_the_one_that_the_consumer_handles),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
