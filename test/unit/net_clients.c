/* Real clients: messages that other threads send them, and a protocol that is not RESP. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "core/clock_posix.h"
#include "core/mem.h"
#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "net/frontend/server/clients.h"
#include "test/unit/net_listen.h"

static struct now real_now(void *self) {
    (void)self;
    return (struct now){1700000000000, os_mono_us()};
}
static uint64_t entropy(void *self) {
    (void)self;
    return 1;
}

struct home {
    struct config *config;
    struct node *node;
    struct host host;
    struct clients *clients;
};

static void serve_protocol(struct home *p, const struct protocol *protocol) {
    struct node_config node = {.clock = {.now = real_now, .entropy = entropy}, .shards = 4, .cluster_name = "c", .node_id = 1,
                               .log_bytes_max = 1 << 20, .gossip = {GOSSIP_CONFIG_DEFAULT}};
    struct server_options options = {LISTEN_AT("127.0.0.1", .protocol = protocol), .threads = 2, .clients_max = 100, .query_bytes_max = 1 << 20,
                                     .out_bytes_max = 1 << 20, .linger_ms = 60000};
    p->config = config_new(option_table, OPTION_COUNT);
    p->node = node_new(&node);
    assert_int_equal(config_load_args(p->config, 2, (char *[]){"--client-output-buffer-limit", "1mb"}, &(struct buf){0}), STATUS_OK);
    host_init(&p->host, p->node, p->config, NULL);
    assert_int_equal(clients_open(&p->host, &options, &p->clients), STATUS_OK);
}

static void serve(struct home *p) { serve_protocol(p, &resp_protocol); }

static void end(struct home *p) {
    clients_stop(p->clients);
    clients_free(p->clients);
    host_fini(&p->host);
    node_free(p->node);
    config_free(p->config);
}

static void expect(int fd, const char *want) {
    char text[128] = "";
    assert_int_equal(recv(fd, text, strlen(want), MSG_WAITALL), strlen(want));
    assert_string_equal(text, want);
}

static int dial(struct home *p) {
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(clients_port(p->clients)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), small = 4096;
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){.tv_sec = 20}, sizeof(struct timeval));
    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    return fd;
}

static int dial_for_id(struct home *p, uint64_t *id) {
    int fd = dial(p);
    char line[32] = "";
    assert_int_equal(send(fd, "CLIENT ID\r\n", 11, 0), 11);
    for (size_t len = 0; !strchr(line, '\n'); len++) assert_int_equal(recv(fd, line + len, 1, 0), 1);
    *id = strtoull(line + 1, NULL, 10);
    return fd;
}

/* Both threads of the server are asleep, and only the messages wake them. */
static void messages_reach_clients_that_ask_for_nothing(void **state) {
    (void)state;
    struct home p;
    uint64_t ids[4];
    int fds[4];
    struct message *m = message_new(bytes_str("+news\r\n"));
    serve(&p);
    for (int i = 0; i < 4; i++) fds[i] = dial_for_id(&p, &ids[i]);
    for (int round = 0; round < 100; round++)
        for (int i = 0; i < 4; i++) {
            struct outbox *o = host_outbox(&p.host, ids[i]);
            assert_non_null(o);
            assert_true(outbox_send(o, m));
            assert_true(outbox_send(o, m));
            outbox_drop(o);
            expect(fds[i], "+news\r\n+news\r\n");
        }
    assert_int_equal(send(fds[0], "PING\r\n", 6, 0), 6);
    expect(fds[0], "+PONG\r\n");
    message_drop(m);
    for (int i = 0; i < 4; i++) close(fds[i]);
    end(&p);
}

static void a_client_that_reads_no_messages_is_disconnected_and_counted(void **state) {
    (void)state;
    struct home p;
    uint64_t slow_id, other_id;
    char *text = mem_zero(1, 100001);
    memset(text, 'x', 100000);
    struct message *m = message_new(bytes_str(text));
    serve(&p);
    int slow = dial_for_id(&p, &slow_id), other = dial_for_id(&p, &other_id);
    struct outbox *o = host_outbox(&p.host, slow_id);
    while (outbox_send(o, m)) usleep(100); /* until its outbox is full, or it is gone */
    while (!atomic_load(&p.host.client_output_buffer_limit_disconnections)) usleep(100);
    assert_false(outbox_send(o, m));
    assert_null(host_outbox(&p.host, slow_id));
    outbox_drop(o);
    message_drop(m);
    mem_free(text);
    assert_int_equal(send(other, "PING\r\n", 6, 0), 6);
    expect(other, "+PONG\r\n");
    close(slow), close(other);
    end(&p);
}

/* ---------------------------------------------------------- another protocol */

/* A line "key" returns the value and a line end. A line "key value" sets it and returns nothing. Messages are sent as they are. */
struct line_client {
    struct session *session;
    struct buf reply;
};

static void *line_open(struct session *s) {
    struct line_client *c = mem_zero(1, sizeof *c);
    c->session = s;
    return c;
}

static void line_close(void *client) {
    struct line_client *c = client;
    buf_fini(&c->reply);
    mem_free(c);
}

static void obey(struct turn *turn, struct bytes line) {
    const uint8_t *space = memchr(line.data, ' ', line.len);
    size_t key = space ? (size_t)(space - line.data) : line.len;
    struct bytes argv[3] = {bytes_str(space ? "set" : "get"), bytes_of(line.data, key)};
    if (space) argv[2] = bytes_of(space + 1, line.len - key - 1);
    request_run(turn, &(struct call){.argv = argv, .argc = space ? 3 : 2});
}

/* Turns the reply "$3\r\nabc\r\n" into "abc\n", and all others into nothing. */
static void translate(struct bytes reply, struct buf *out) {
    if (reply.data[0] != '$' || reply.data[1] == '-') return;
    const uint8_t *text = (const uint8_t *)memchr(reply.data, '\n', reply.len) + 1;
    buf_put(out, text, (size_t)(reply.data + reply.len - text) - 2);
    buf_put_byte(out, '\n');
}

static bool line_data(void *client, struct bytes *query, struct buf *out) {
    struct line_client *c = client;
    struct turn turn;
    const uint8_t *end;
    turn_begin(&turn, c->session, &c->reply);
    while (turn_goes_on(&turn) && (end = memchr(query->data, '\n', query->len))) {
        size_t len = (size_t)(end - query->data);
        c->reply.len = 0;
        obey(&turn, bytes_of(query->data, len));
        translate(buf_bytes(&c->reply), out);
        *query = bytes_of(end + 1, query->len - len - 1);
    }
    turn_end(&turn);
    return !c->session->closing;
}

static void line_message(void *client, struct bytes message, struct buf *out) {
    (void)client;
    buf_put_bytes(out, message);
}

static void another_protocol_takes_a_parser_and_no_more(void **state) {
    (void)state;
    static const struct protocol lines = {.open = line_open, .close = line_close, .data = line_data, .message = line_message};
    struct home p;
    serve_protocol(&p, &lines);
    int fd = dial(&p);
    const char *asks = "a 1\nb two words\na\nnothing\nb\n";
    assert_int_equal(send(fd, asks, strlen(asks), 0), strlen(asks));
    expect(fd, "1\ntwo words\n");
    close(fd);
    end(&p);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_reach_clients_that_ask_for_nothing),
        cmocka_unit_test(a_client_that_reads_no_messages_is_disconnected_and_counted),
        cmocka_unit_test(another_protocol_takes_a_parser_and_no_more),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
