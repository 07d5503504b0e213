/* How long a write takes to another server: seen WRITER-PORT READER-PORT TRIES. Prints a line of JSON for each way, in microseconds.
 *
 * Each time begins before the SET is sent, and ends when the last reply is read. There is a pause before each try, so that all threads
 * of the servers sleep, as they do on a quiet node. */
#include "core/clock_posix.h"
#include "core/mem.h"
#include "core/rng.h"
#include "test/bench/client.h"

enum { KEYS = 1000, PAUSE_US = 1000, WARM_UP = 20, TRIES_MAX = 1000000 };

struct trial {
    struct client writer, reader;
    char key[32], value[72], shown[88]; /* `shown` is the reply to a GET that has the value */
};

static void set(struct trial *t) {
    CLIENT_ADD(&t->writer, "SET", t->key, t->value);
    expect(client_ask(&t->writer, 1), "+OK\r\n");
}

static bool is_shown(struct trial *t) {
    CLIENT_ADD(&t->reader, "GET", t->key);
    struct bytes reply = client_ask(&t->reader, 2);
    if (reply.data[0] != '$') give_up("a wrong reply", reply);
    return bytes_equal(reply, bytes_str(t->shown));
}

static void set_and_see(struct trial *t) {
    int64_t until_us = os_mono_us() + CLIENT_PATIENCE_S * INT64_C(1000000);
    set(t);
    while (!is_shown(t))
        if (os_mono_us() > until_us) give_up("the write does not arrive", bytes_str(t->key));
}

static void set_then_wait(struct trial *t) {
    set(t);
    CLIENT_ADD(&t->writer, "WAIT", "1", "5000");
    expect(client_ask(&t->writer, 1), ":1\r\n");
}

static void set_with_wait(struct trial *t) {
    CLIENT_ADD(&t->writer, "SET", t->key, t->value);
    CLIENT_ADD(&t->writer, "WAIT", "1", "5000");
    expect(client_ask(&t->writer, 2), "+OK\r\n:1\r\n");
}

static const struct way {
    const char *name;
    void (*go)(struct trial *t);
    bool promises; /* the other server has the write afterwards, which is checked outside of the time */
} ways[] = {{"SET", set, false},
            {"SET until a peer shows it", set_and_see, false},
            {"SET, then WAIT 1", set_then_wait, true},
            {"SET and WAIT 1 in one pipeline", set_with_wait, true}};

static void measure(struct trial *t, const struct way *way, size_t tries, struct rng *rng) {
    uint64_t *took_us = mem_zero(WARM_UP + tries, sizeof *took_us);
    for (size_t i = 0; i < WARM_UP + tries; i++) {
        snprintf(t->key, sizeof t->key, "seen:%011llu", (unsigned long long)rng_below(rng, KEYS));
        snprintf(t->value, sizeof t->value, "%064llu", (unsigned long long)rng_next(rng));
        snprintf(t->shown, sizeof t->shown, "$64\r\n%s\r\n", t->value);
        usleep(PAUSE_US);
        int64_t began_us = os_mono_us();
        way->go(t);
        took_us[i] = (uint64_t)(os_mono_us() - began_us);
        if (way->promises && !is_shown(t)) give_up("WAIT has counted a server that lacks the write", bytes_str(t->key));
    }
    print_times(way->name, took_us + WARM_UP, tries);
    mem_free(took_us);
}

int main(int argc, char **argv) {
    if (argc != 4 || !number_upto(argv[1], UINT16_MAX) || !number_upto(argv[2], UINT16_MAX) || !number_upto(argv[3], TRIES_MAX))
        give_up("usage: seen WRITER-PORT READER-PORT TRIES", (struct bytes){0});
    struct trial t = {0};
    struct rng rng;
    t.writer = client_open(number_upto(argv[1], UINT16_MAX));
    t.reader = client_open(number_upto(argv[2], UINT16_MAX));
    rng_seed(&rng, os_entropy());
    for (size_t i = 0; i < sizeof ways / sizeof *ways; i++) measure(&t, &ways[i], (size_t)number_upto(argv[3], TRIES_MAX), &rng);
    client_close(&t.writer);
    client_close(&t.reader);
    return 0;
}
