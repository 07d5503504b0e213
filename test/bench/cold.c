/* The loads of make bench-ssd, in memcached's text protocol: cold PORT LOAD FIRST KEYS REQUESTS CONNECTIONS DEPTH.
 *
 * The keys are the numbers from FIRST on. "fill" writes them in order, and "check" reads them in order. "overwrite" writes random ones, and "zipf"
 * reads them by Zipf's law with skew 0.99. Each connection has one pipeline of DEPTH requests under way, and a refused write is sent again.
 *
 * A value follows from its key, and each reply is checked. Prints two lines of JSON: the counts, and the times of pipelines in microseconds. */
#include <math.h>
#include <sys/epoll.h>

#include "core/clock_posix.h"
#include "core/rng.h"
#include "test/bench/client.h"

enum {
    VALUE_BYTES = 1000,
    NAME_BYTES = 16,
    PIECES = 4093,
    CONNECTIONS_MAX = 256,
    DEPTH_MAX = 64,
    REFUSED_PAUSE_US = 200,
    PATIENCE_MS = 60000
};
#define SKEW 0.99
#define SCATTER 2654435761u /* a prime above any number of keys, so that popular keys are not neighbours in the files */

enum load { FILL, OVERWRITE, CHECK, ZIPF, LOADS };
static const char *const load_names[LOADS] = {"fill", "overwrite", "check", "zipf"};

struct connection {
    struct client client;
    uint64_t keys[DEPTH_MAX];
    size_t sent, answered, refused; /* the refused keys are moved to the front */
    int64_t sent_us;
};

struct run {
    enum load load;
    struct rng rng;
    uint64_t first, keys, requests, depth;
    uint64_t drawn, done, missed, refused;
    int64_t done_us;
    struct buf took_us;
    char text[PIECES + VALUE_BYTES];
    struct connection connections[CONNECTIONS_MAX];
};

/* Inverts the integral of the weights, which needs no table. */
static uint64_t zipf_rank(struct run *r) {
    double low = pow(0.5, 1 - SKEW), high = pow((double)r->keys + 0.5, 1 - SKEW), share = ldexp((double)rng_next(&r->rng), -64);
    return (uint64_t)(pow(low + share * (high - low), 1 / (1 - SKEW)) + 0.5);
}

static uint64_t next_key(struct run *r) {
    uint64_t n = r->drawn++;
    if (r->load == OVERWRITE) n = rng_below(&r->rng, r->keys);
    if (r->load == ZIPF) n = zipf_rank(r) * SCATTER;
    return r->first + n % r->keys;
}

static bool writes(const struct run *r) { return r->load == FILL || r->load == OVERWRITE; }

/* Appends a line with the key's name, and the value unless `after` is NULL. A value is the name, and a piece of random text. */
static void put_item(const struct run *r, struct buf *out, const char *before, uint64_t key, const char *after) {
    char name[32];
    snprintf(name, sizeof name, "page:%011llu", (unsigned long long)key);
    buf_put_str(out, before);
    buf_put(out, name, NAME_BYTES);
    if (after) {
        buf_put_str(out, after);
        buf_put(out, name, NAME_BYTES);
        buf_put(out, r->text + key % PIECES, VALUE_BYTES - NAME_BYTES);
    }
    buf_put_str(out, "\r\n");
}

static void send_pipeline(struct run *r, struct connection *c) {
    if (c->refused) usleep(REFUSED_PAUSE_US);
    for (c->sent = c->refused; c->sent < r->depth && r->drawn < r->requests; c->sent++) c->keys[c->sent] = next_key(r);
    c->answered = c->refused = c->client.in.len = 0;
    for (size_t i = 0; i < c->sent; i++)
        put_item(r, &c->client.out, writes(r) ? "set " : "get ", c->keys[i], writes(r) ? " 0 0 1000\r\n" : NULL);
    c->sent_us = os_mono_us();
    if (c->sent) client_send(&c->client);
}

static bool begins(struct bytes reply, const char *with) {
    return reply.len >= strlen(with) && memcmp(reply.data, with, strlen(with)) == 0;
}

/* Judges the first reply in `in`. Returns its length, or 0 if it is not complete. */
static size_t take_reply(struct run *r, struct connection *c, struct bytes in) {
    const uint8_t *end = in.len ? memchr(in.data, '\n', in.len) : NULL;
    if (!end) return 0;
    size_t len = (size_t)(end - in.data) + 1;
    if (writes(r) && begins(in, "SERVER_ERROR")) {
        if (os_mono_us() - r->done_us > (int64_t)PATIENCE_MS * 1000) give_up("the server refuses all writes", in);
        c->keys[c->refused++] = c->keys[c->answered];
        r->refused++;
        return len;
    }
    if (!writes(r) && begins(in, "VALUE ")) {
        struct buf *wanted = &c->client.out;
        put_item(r, wanted, "VALUE ", c->keys[c->answered], " 0 1000\r\n");
        buf_put_str(wanted, "END\r\n");
        len = wanted->len;
        wanted->len = 0;
        if (in.len < len) return 0;
        if (memcmp(in.data, wanted->data, len) != 0) give_up("a wrong value", in);
    } else {
        if (!begins(in, writes(r) ? "STORED\r" : "END\r")) give_up("a wrong reply", in);
        r->missed += !writes(r);
    }
    r->done++;
    r->done_us = c->sent_us;
    return len;
}

static void receive(struct run *r, struct connection *c) {
    struct buf *in = &c->client.in;
    size_t at = 0;
    client_receive(&c->client);
    for (size_t len; c->answered < c->sent && (len = take_reply(r, c, bytes_of(in->data + at, in->len - at))); c->answered++) at += len;
    in->len -= at;
    memmove(in->data, in->data + at, in->len);
    if (c->answered < c->sent) return;
    uint64_t took_us = (uint64_t)(os_mono_us() - c->sent_us);
    buf_put(&r->took_us, &took_us, sizeof took_us);
    send_pipeline(r, c);
}

static void drive(struct run *r, int64_t port, int64_t connections) {
    struct epoll_event events[CONNECTIONS_MAX];
    int poll = epoll_create1(0);
    int64_t began_us = r->done_us = os_mono_us();
    for (struct connection *c = r->connections; c < r->connections + connections; c++) {
        c->client = client_open(port);
        epoll_ctl(poll, EPOLL_CTL_ADD, c->client.fd, &(struct epoll_event){.events = EPOLLIN, .data.ptr = c});
        send_pipeline(r, c);
    }
    while (r->done < r->requests) {
        int ready = epoll_wait(poll, events, CONNECTIONS_MAX, PATIENCE_MS);
        if (ready == 0) give_up("the server does not reply", (struct bytes){0});
        for (int i = 0; i < ready; i++) receive(r, events[i].data.ptr);
    }
    printf("{\"seconds\": %.6f, \"missed\": %llu, \"refused\": %llu}\n", (double)(os_mono_us() - began_us) / 1e6,
           (unsigned long long)r->missed, (unsigned long long)r->refused);
    print_ranks(load_names[r->load], (void *)r->took_us.data, r->took_us.len / sizeof(uint64_t));
    for (int64_t i = 0; i < connections; i++) client_close(&r->connections[i].client);
    close(poll);
}

int main(int argc, char **argv) {
    static const char usage[] = "usage: cold PORT fill|overwrite|check|zipf FIRST KEYS REQUESTS CONNECTIONS DEPTH";
    static struct run run;
    if (argc != 8) give_up(usage, (struct bytes){0});
    int64_t port = number_upto(argv[1], UINT16_MAX), connections = number_upto(argv[6], CONNECTIONS_MAX);
    while (run.load < LOADS && strcmp(argv[2], load_names[run.load]) != 0) run.load++;
    run.first = (uint64_t)number_upto(argv[3], INT32_MAX);
    run.keys = (uint64_t)number_upto(argv[4], INT32_MAX);
    run.requests = (uint64_t)number_upto(argv[5], INT32_MAX);
    run.depth = (uint64_t)number_upto(argv[7], DEPTH_MAX);
    if (!port || !connections || run.load == LOADS || !run.first || !run.keys || !run.requests || !run.depth)
        give_up(usage, (struct bytes){0});
    rng_seed(&run.rng, 1);
    for (size_t i = 0; i < sizeof run.text; i++) run.text[i] = (char)('0' + rng_below(&run.rng, 64));
    rng_seed(&run.rng, os_entropy());
    drive(&run, port, connections);
    buf_fini(&run.took_us);
    return 0;
}
