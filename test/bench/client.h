/* The shared parts of the benches' clients: a connection to a server on loopback, its replies, and ranks of times. Any failure ends the program. */
#ifndef ANNEAL_TEST_BENCH_CLIENT_H
#define ANNEAL_TEST_BENCH_CLIENT_H

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "core/bytes.h"
#include "core/order.h"

enum { CLIENT_PATIENCE_S = 10, CLIENT_READ_BYTES = 16 << 10 };

struct client {
    int fd;
    struct buf out, in;
};

static inline _Noreturn void give_up(const char *why, struct bytes reply) {
    fprintf(stderr, "%s%s%.*s\n", why, reply.len ? ": " : "", reply.len < 80 ? (int)reply.len : 80,
            reply.len ? (const char *)reply.data : "");
    exit(1);
}

/* Returns 0 for anything but a number from 1 to `most`. */
static inline int64_t number_upto(const char *text, int64_t most) {
    int64_t number;
    return bytes_to_i64(bytes_str(text), &number) && number > 0 && number <= most ? number : 0;
}

static inline struct client client_open(int64_t port) {
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct timeval patience = {.tv_sec = CLIENT_PATIENCE_S};
    int one = 1, fd = socket(AF_INET, SOCK_STREAM, 0);
    if (fd < 0 || connect(fd, (struct sockaddr *)&to, sizeof to) != 0) give_up("no connection to the server", (struct bytes){0});
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
    return (struct client){.fd = fd};
}

static inline void client_close(struct client *c) {
    close(c->fd);
    buf_fini(&c->out);
    buf_fini(&c->in);
}

static inline void put_head(struct buf *out, char type, size_t number) {
    char digits[24];
    size_t len = bytes_from_i64((int64_t)number, digits);
    buf_put_byte(out, (uint8_t)type);
    buf_put(out, digits, len);
    buf_put(out, "\r\n", 2);
}

static inline void put_bulk(struct buf *out, const char *word) {
    put_head(out, '$', strlen(word));
    buf_put_str(out, word);
    buf_put(out, "\r\n", 2);
}

/* Adds a command to those that client_send sends. */
#define CLIENT_WORDS(...) ((const char *const[]){__VA_ARGS__})
#define CLIENT_ADD(client, ...) client_add(client, CLIENT_WORDS(__VA_ARGS__), sizeof CLIENT_WORDS(__VA_ARGS__) / sizeof(const char *))
static inline void client_add(struct client *c, const char *const *words, size_t count) {
    put_head(&c->out, '*', count);
    for (size_t i = 0; i < count; i++) put_bulk(&c->out, words[i]);
}

static inline void client_send(struct client *c) {
    if (send(c->fd, c->out.data, c->out.len, MSG_NOSIGNAL) != (ssize_t)c->out.len)
        give_up("the server takes no request", (struct bytes){0});
    c->out.len = 0;
}

/* Waits for some bytes, and appends them to c->in. */
static inline void client_receive(struct client *c) {
    buf_reserve(&c->in, CLIENT_READ_BYTES);
    ssize_t got = recv(c->fd, c->in.data + c->in.len, CLIENT_READ_BYTES, 0);
    if (got <= 0) give_up("the server does not reply", (struct bytes){0});
    c->in.len += (size_t)got;
}

/* True if so many whole lines have arrived, or an error. The values of the benches have no line ends, so lines can stand for replies. */
static inline bool client_has_lines(const struct client *c, size_t lines) {
    for (size_t at = 0; lines; lines--) {
        const uint8_t *end = at < c->in.len ? memchr(c->in.data + at, '\n', c->in.len - at) : NULL;
        if (!end) return false;
        if (c->in.data[at] == '-' || (c->in.data[at] == '$' && c->in.data[at + 1] == '-')) return true;
        at = (size_t)(end - c->in.data) + 1;
    }
    return true;
}

/* Sends, and returns the reply. It is valid until the next one is read. */
static inline struct bytes client_ask(struct client *c, size_t lines) {
    c->in.len = 0;
    client_send(c);
    while (!client_has_lines(c, lines)) client_receive(c);
    return buf_bytes(&c->in);
}

static inline void expect(struct bytes reply, const char *wanted) {
    if (!bytes_equal(reply, bytes_str(wanted))) give_up("a wrong reply", reply);
}

/* Prints a line of JSON. */
static inline void print_times(const char *what, const uint64_t *took_us, size_t count) {
    printf("{\"what\": \"%s\", \"times\": [", what);
    for (size_t i = 0; i < count; i++) printf("%s%llu", i ? "," : "", (unsigned long long)took_us[i]);
    puts("]}");
}

/* Prints a line of JSON. Sorts the times. */
static inline void print_ranks(const char *what, uint64_t *took_us, size_t count) {
    qsort(took_us, count, sizeof *took_us, order_u64);
    printf("{\"what\": \"%s\", \"count\": %zu, \"p50\": %llu, \"p99\": %llu, \"p99.9\": %llu}\n", what, count,
           (unsigned long long)took_us[count / 2], (unsigned long long)took_us[count * 99 / 100],
           (unsigned long long)took_us[count * 999 / 1000]);
}

#endif
