/* The loads of users, at a fixed rate: users PORT LOAD KEYS RATE MILLISECONDS. Prints a line of JSON with the times, in microseconds.
 * The loads "fill" and "fill-sessions" write the keys that the others need, as fast as they can.
 *
 * Operation n is due at n / RATE, whatever the server does. It takes a free connection, or waits for one. Its time counts from when it was due,
 * so a server that stops is seen by all operations that should have been sent meanwhile. The program never sleeps: give it a core.
 *
 * The loads a, b, c and f have the shares of YCSB's workloads (Cooper and others 2010), and like them choose keys by Zipf's law with skew 0.99.
 * A value begins with the name of its key, and each reply is checked. */
#include <math.h>
#include <sys/epoll.h>

#include "core/clock_posix.h"
#include "core/mem.h"
#include "core/rng.h"
#include "test/bench/client.h"

enum { CONNECTIONS = 50, VALUE_BYTES = 1000, NAME_BYTES = 16, FILL_BATCH = 100, KEYS_MAX = 10000000, RATE_MAX = 1000000, MS_MAX = 600000 };
#define SKEW 0.99
#define SESSION_S "1800"

enum step { READ, WRITE, READ_THEN_WRITE, REFRESH, WRITE_SESSION, LIMIT };

static const struct load {
    const char *name;
    enum step usual, other;
    unsigned other_percent;
} loads[] = {{"a", READ, WRITE, 50},
             {"b", READ, WRITE, 5},
             {"c", READ, READ, 0},
             {"f", READ, READ_THEN_WRITE, 50},
             {"sessions", REFRESH, WRITE_SESSION, 5},
             {"limiter", LIMIT, LIMIT, 0}};

struct connection {
    struct client client;
    enum step step;
    uint32_t key;
    int64_t due_us;
};

struct run {
    struct rng rng;
    uint32_t keys;
    double *weights;   /* of the keys up to each one */
    uint32_t *limited; /* how often each key's limiter was asked */
    uint64_t nonce;    /* in the names of limiters, so that no earlier run has counted there */
    char text[2 * VALUE_BYTES];
    struct connection connections[CONNECTIONS], *free[CONNECTIONS];
    size_t free_count, done;
    uint64_t *took_us;
};

/* ------------------------------------------------------------ keys and values */

static void name_of(char name[NAME_BYTES + 1], uint32_t key) { snprintf(name, NAME_BYTES + 1, "user:%011u", key); }

/* A value is the key's name, three digits, and the piece of random text that begins at these. */
enum { HEAD_BYTES = NAME_BYTES + 3 };

static void value_of(const struct run *r, char value[VALUE_BYTES + 1], uint32_t key, unsigned piece) {
    name_of(value, key);
    snprintf(value + NAME_BYTES, 4, "%03u", piece % 1000);
    memcpy(value + HEAD_BYTES, r->text + piece % 1000, VALUE_BYTES - HEAD_BYTES);
    value[VALUE_BYTES] = 0;
}

static void run_init(struct run *r, uint32_t keys) {
    *r = (struct run){.keys = keys, .nonce = os_entropy() % 1000000000};
    r->weights = mem_zero(keys, sizeof *r->weights);
    r->limited = mem_zero(keys, sizeof *r->limited);
    rng_seed(&r->rng, 1);
    for (size_t i = 0; i < sizeof r->text; i++) r->text[i] = (char)('0' + rng_below(&r->rng, 64));
    rng_seed(&r->rng, r->nonce); /* all runs have the same text, but each chooses other keys */
    for (uint32_t i = 0; i < keys; i++) r->weights[i] = (i ? r->weights[i - 1] : 0) + pow(i + 1, -SKEW);
}

static uint32_t popular_key(struct run *r) {
    double at = ldexp((double)rng_next(&r->rng), -64) * r->weights[r->keys - 1];
    uint32_t low = 0, high = r->keys - 1;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (r->weights[middle] < at)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* ------------------------------------------------------------------ requests */

static void add_write(struct run *r, struct client *client, uint32_t key, bool expires) {
    char name[NAME_BYTES + 1], value[VALUE_BYTES + 1];
    name_of(name, key);
    value_of(r, value, key, (unsigned)rng_below(&r->rng, 1000));
    client_add(client, CLIENT_WORDS("SET", name, value, "EX", SESSION_S), expires ? 5 : 3);
}

/* The first request of a user begins a window of one second. */
static void add_limit(struct run *r, struct client *client, uint32_t key) {
    char name[48];
    snprintf(name, sizeof name, "rate:%llu:%u", (unsigned long long)r->nonce, key);
    r->limited[key]++;
    CLIENT_ADD(client, "MULTI");
    CLIENT_ADD(client, "INCR", name);
    CLIENT_ADD(client, "EXPIRE", name, "1", "NX");
    CLIENT_ADD(client, "EXEC");
}

static void send_step(struct run *r, struct connection *c) {
    char name[NAME_BYTES + 1];
    name_of(name, c->key);
    switch (c->step) {
    case READ:
    case READ_THEN_WRITE:
        CLIENT_ADD(&c->client, "GET", name);
        break;
    case REFRESH:
        CLIENT_ADD(&c->client, "GETEX", name, "EX", SESSION_S);
        break;
    case WRITE:
    case WRITE_SESSION:
        add_write(r, &c->client, c->key, c->step == WRITE_SESSION);
        break;
    case LIMIT:
        add_limit(r, &c->client, c->key);
        break;
    }
    c->client.in.len = 0;
    client_send(&c->client);
}

/* ------------------------------------------------------------------- replies */

static const size_t reply_lines[] = {[READ] = 2, [WRITE] = 1, [READ_THEN_WRITE] = 2, [REFRESH] = 2, [WRITE_SESSION] = 1, [LIMIT] = 6};

static void check_value(const struct run *r, uint32_t key, struct bytes reply) {
    static const char head[] = "$1000\r\n";
    char value[VALUE_BYTES + 1];
    unsigned piece = 0;
    if (reply.len != strlen(head) + VALUE_BYTES + 2 || memcmp(reply.data, head, strlen(head)) != 0) give_up("no value", reply);
    const uint8_t *got = reply.data + strlen(head);
    for (size_t i = NAME_BYTES; i < HEAD_BYTES; i++) piece = piece * 10 + (unsigned)(got[i] - '0');
    value_of(r, value, key, piece);
    if (memcmp(got, value, VALUE_BYTES) != 0) give_up("a value that was not written to this key", reply);
}

/* The count is at most what was sent, and EXPIRE gives 1 exactly when the window begins. */
static void check_limit(const struct run *r, uint32_t key, struct bytes reply) {
    static const char head[] = "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:";
    char wanted[80];
    unsigned long long count = 0;
    for (size_t i = strlen(head); i < reply.len && reply.data[i] != '\r'; i++) count = count * 10 + (unsigned)(reply.data[i] - '0');
    if (!count || count > r->limited[key]) give_up("a wrong count", reply);
    snprintf(wanted, sizeof wanted, "%s%llu\r\n:%d\r\n", head, count, count == 1);
    expect(reply, wanted);
}

static void take_reply(struct run *r, struct connection *c) {
    client_receive(&c->client);
    if (!client_has_lines(&c->client, reply_lines[c->step])) return;
    int64_t now_us = os_mono_us();
    struct bytes reply = buf_bytes(&c->client.in);
    if (c->step == LIMIT)
        check_limit(r, c->key, reply);
    else if (c->step == WRITE || c->step == WRITE_SESSION)
        expect(reply, "+OK\r\n");
    else
        check_value(r, c->key, reply);
    if (c->step == READ_THEN_WRITE) {
        c->step = WRITE;
        send_step(r, c);
        return;
    }
    r->took_us[r->done++] = (uint64_t)(now_us - c->due_us);
    r->free[r->free_count++] = c;
}

/* ---------------------------------------------------------------------- runs */

static void fill(struct run *r, int64_t port, bool expires) {
    struct client client = client_open(port);
    for (uint32_t key = 0; key < r->keys;) {
        size_t count = 0;
        for (; count < FILL_BATCH && key < r->keys; count++) add_write(r, &client, key++, expires);
        struct bytes replies = client_ask(&client, count);
        for (size_t at = 0; at < replies.len; at += 5)
            expect(bytes_of(replies.data + at, replies.len - at < 5 ? replies.len - at : 5), "+OK\r\n");
    }
    client_close(&client);
}

/* Each connection has had a reply when this returns, so no time includes its accepting. */
static int connect_all(struct run *r, int64_t port) {
    int epoll = epoll_create1(0);
    for (struct connection *c = r->connections; c < r->connections + CONNECTIONS; c++) {
        c->client = client_open(port);
        CLIENT_ADD(&c->client, "PING");
        expect(client_ask(&c->client, 1), "+PONG\r\n");
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = c};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, c->client.fd, &event) != 0) give_up("epoll fails", (struct bytes){0});
        r->free[r->free_count++] = c;
    }
    return epoll;
}

static void begin_operation(struct run *r, const struct load *load, int64_t due_us) {
    struct connection *c = r->free[--r->free_count];
    c->step = rng_percent(&r->rng, load->other_percent) ? load->other : load->usual;
    c->key = popular_key(r);
    c->due_us = due_us;
    send_step(r, c);
}

static void drive(struct run *r, const struct load *load, int64_t port, int64_t rate, int64_t ms) {
    size_t count = (size_t)((rate * ms + 999) / 1000), begun = 0;
    int epoll = connect_all(r, port);
    r->took_us = mem_alloc(count * sizeof *r->took_us);
    int64_t began_us = os_mono_us(), heard_us = began_us;
    while (r->done < count) {
        struct epoll_event events[CONNECTIONS];
        int64_t now_us = os_mono_us(), due_us = began_us + (int64_t)begun * 1000000 / rate;
        if (begun < count && r->free_count && due_us <= now_us) {
            begin_operation(r, load, due_us);
            begun++;
        }
        int ready = epoll_wait(epoll, events, CONNECTIONS, 0);
        for (int i = 0; i < ready; i++) take_reply(r, events[i].data.ptr);
        if (ready > 0) heard_us = now_us;
        if (now_us - heard_us > CLIENT_PATIENCE_S * INT64_C(1000000)) give_up("the server does not reply", (struct bytes){0});
    }
    print_times(load->name, r->took_us, count);
    for (size_t i = 0; i < CONNECTIONS; i++) client_close(&r->connections[i].client);
    close(epoll);
    mem_free(r->took_us);
}

static const struct load *load_named(const char *name) {
    for (size_t i = 0; i < sizeof loads / sizeof *loads; i++)
        if (strcmp(loads[i].name, name) == 0) return &loads[i];
    return NULL;
}

int main(int argc, char **argv) {
    static const char usage[] = "usage: users PORT fill|fill-sessions|a|b|c|f|sessions|limiter KEYS RATE MILLISECONDS";
    static struct run run;
    if (argc != 6) give_up(usage, (struct bytes){0});
    int64_t port = number_upto(argv[1], UINT16_MAX), keys = number_upto(argv[3], KEYS_MAX);
    int64_t rate = number_upto(argv[4], RATE_MAX), ms = number_upto(argv[5], MS_MAX);
    const struct load *load = load_named(argv[2]);
    bool sessions = strcmp(argv[2], "fill-sessions") == 0, fills = sessions || strcmp(argv[2], "fill") == 0;
    if (!port || !keys || !rate || !ms || !(load || fills)) give_up(usage, (struct bytes){0});
    run_init(&run, (uint32_t)keys);
    if (load)
        drive(&run, load, port, rate, ms);
    else
        fill(&run, port, sessions);
    mem_free(run.weights);
    mem_free(run.limited);
    return 0;
}
