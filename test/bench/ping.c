/* The front end with the least a server can do: every request is answered +PONG. What it
 * costs per request is the front end's and the parser's own share; test/bench/ping.sh compares.
 * Ends after so many seconds. Usage: ping PORT SECONDS */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/mem.h"
#include "net/frontend/server/server.h"
#include "net/frontend/server/sockets_posix.h"
#include "net/frontend/resp/parser.h"

static const struct request_limits limits = {.bulk_bytes_max = REQUEST_BULK_BYTES_MAX,
                                          .args_max = REQUEST_ARGS_MAX,
                                          .inline_bytes_max = REQUEST_INLINE_BYTES_MAX,
                                          .query_bytes_max = REQUEST_QUERY_BYTES_MAX};

static void *on_open(void *app, struct connection *c) {
    (void)app, (void)c;
    struct resp_parser *parser = mem_zero(1, sizeof *parser);
    resp_init(parser, &limits);
    return parser;
}

static void on_close(void *session, enum connection_end why) {
    (void)why;
    resp_fini(session);
    mem_free(session);
}

static bool on_data(void *session, struct connection *c, struct bytes *query, struct buf *out) {
    const struct bytes *argv;
    size_t argc;
    enum resp_result result = RESP_MORE;
    while (!connection_turn_over(c) && (result = resp_next(session, *query, &argv, &argc)) == RESP_COMMAND)
        buf_put_str(out, "+PONG\r\n");
    size_t taken = resp_take(session);
    *query = bytes_of(query->data + taken, query->len - taken);
    return result != RESP_ERROR;
}

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    struct server_options options = {.listeners = &(struct listener){.address = "127.0.0.1", .port = (uint16_t)atoi(argv[1]), .kind = &tcp_kind},
                                     .listener_count = 1,
                                     .threads = 1,
                                     .clients_max = 1000,
                                     .query_bytes_max = 1 << 20,
                                     .out_bytes_max = 1 << 20};
    struct server_ops ops = {.open = on_open, .data = on_data, .close = on_close};
    struct server *server;
    if (server_open(&options, &ops, NULL, &server) != STATUS_OK) return 1;
    printf("%u\n", (unsigned)server_port(server, 0));
    fflush(stdout);
    sleep((unsigned)atoi(argv[2]));
    server_stop(&server);
    return 0;
}
